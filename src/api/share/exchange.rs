//! Code shared by ShareFetch and ShareAcknowledge: it updates the share session, applies the acknowledgements and encodes the response.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::BufMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::codec::ResponseWriter;
use super::{Failure, admit, denied, invalid};
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::Operation;
use crate::owners::{Asked, ByOwner};
use crate::records::leader_hints::LeaderHints;
use crate::reply::{Reply, RequestId};
use corelog_base::model::{Offset, TopicPartition};
use corelog_base::protocol::response;
use corelog_coordinator::group::MemberId;
use corelog_shard::command::Command;
use corelog_shard::share_command::{
    AcknowledgeItem, Acknowledgement, Delivery, FetchItem, Holder, ShareCommand, ShareError,
};
use corelog_shard::share_sessions::{SessionKey, SessionView};

pub const OPENING_EPOCH: i32 = 0;
pub const CLOSING_EPOCH: i32 = -1;

/// The longest member id, as in Kafka: the length of a UUID written with hyphens.
const MEMBER_ID_BYTES_MAX: usize = 36;

/// The first version whose ShareAcknowledge response carries the acquisition lock timeout.
const RENEWAL_FROM: i16 = 2;

/// An acknowledgement batch of a request: its first offset, its last offset, and either one acknowledge type for all offsets or one per offset.
pub type WireBatch = (i64, i64, Vec<i8>);

/// The fields that ShareFetch and ShareAcknowledge requests have in common.
pub struct SessionRequest<'a> {
    pub group: Option<&'a str>,
    pub member: Option<&'a str>,
    pub epoch: i32,
    pub is_renewal: bool,
    pub partitions: Vec<(TopicPartition, Vec<WireBatch>)>,
    pub forgotten: Vec<TopicPartition>,
}

#[derive(Default)]
pub struct PartitionResult {
    pub fetch_error: Option<Failure>,
    pub acknowledge_error: Option<Failure>,
    pub delivery: Option<Box<Delivery>>,
}

pub type Results = BTreeMap<TopicPartition, PartitionResult>;

/// A ShareFetch or ShareAcknowledge request in progress. Its acknowledgements have been sent to the shards that own the partitions.
pub struct Exchange {
    pub session: SessionKey,
    /// The result so far for each partition that the response will list.
    pub results: Results,
    acknowledged: Vec<TopicPartition>,
    asked: Asked<Result<(), ShareError>>,
}

impl Exchange {
    /// Applies the request to its share session, and sends its acknowledgements to the partitions' shards. If the request closes the session, this
    /// also releases the records that the session still holds, and the returned `SessionView` has no partitions.
    pub fn begin(
        context: &ApiContext,
        key: ApiKey,
        request: SessionRequest<'_>,
    ) -> Result<(Self, SessionView), Failure> {
        let name = request
            .group
            .filter(|name| !name.is_empty())
            .ok_or_else(|| invalid("Invalid group id in the request."))?;
        let group = admit(context, Operation::Read, name)?;
        let member = request
            .member
            .filter(|member| (1..=MEMBER_ID_BYTES_MAX).contains(&member.len()))
            .ok_or_else(|| invalid("Invalid member id in the request."))?;
        let session = (group, MemberId::new(member));
        let mut view = enter_session(context, key, &session, &request)?;
        let mut batches = BTreeMap::<_, Vec<_>>::new();
        for (id, of_partition) in request.partitions {
            batches.entry(id).or_default().extend(of_partition);
        }
        let (mut results, mut acknowledged, mut by_owner) =
            (Results::new(), Vec::new(), ByOwner::default());
        for (partition, batches) in batches {
            let result = results.entry(partition).or_default();
            if batches.is_empty() {
                continue;
            }
            match check_partition(context, partition)
                .and_then(|()| ranges_of(&batches, request.is_renewal))
            {
                Ok(ranges) => {
                    by_owner.push(
                        context.shard.router(),
                        partition,
                        acknowledged.len(),
                        AcknowledgeItem { partition, ranges },
                    );
                    acknowledged.push(partition);
                }
                Err(failure) => result.acknowledge_error = Some(failure),
            }
        }
        let asked = by_owner.ask(|owner, items| {
            let command = |reply| {
                Command::Share(Box::new(ShareCommand::Acknowledge(
                    view.holder.clone(),
                    items,
                    reply,
                )))
            };
            context.shard.call(owner, command)
        });
        if request.epoch == CLOSING_EPOCH {
            release(context, &view.holder, &std::mem::take(&mut view.items));
        }
        Ok((
            Self {
                session,
                results,
                acknowledged,
                asked,
            },
            view,
        ))
    }

    /// Waits until the acknowledgements are replicated or have failed, and then encodes the response.
    pub async fn respond(
        self,
        context: &ApiContext,
        id: RequestId,
    ) -> Result<Reply, response::ResponseError> {
        let Self {
            session,
            mut results,
            acknowledged,
            asked,
        } = self;
        let mut outcomes = vec![None; acknowledged.len()];
        asked.collect_into(&mut outcomes).await;
        for (partition, outcome) in acknowledged.into_iter().zip(outcomes) {
            results.entry(partition).or_default().acknowledge_error =
                outcome.and_then(Result::err).as_ref().map(failure_of);
        }
        let lock_duration_ms = lock_duration(context, &session).as_millis() as i32;
        encode(context, id, None, lock_duration_ms, results)
    }
}

pub fn lock_duration(context: &ApiContext, (group, _): &SessionKey) -> std::time::Duration {
    let (config, image) = (context.config(), context.image());
    let overrides = image.group_configs().get(group.as_str());
    config.share_groups.rules(overrides).lock_duration
}

fn enter_session(
    context: &ApiContext,
    api: ApiKey,
    key: &SessionKey,
    request: &SessionRequest<'_>,
) -> Result<SessionView, Failure> {
    let (sessions, is_fetch) = (
        context.shard.budgets().share_sessions(),
        api == ApiKey::ShareFetch,
    );
    let added: Vec<_> = request
        .partitions
        .iter()
        .map(|(id, _)| *id)
        .filter(|_| is_fetch)
        .collect();
    let view = match request.epoch {
        OPENING_EPOCH if !is_fetch => {
            return Err((
                ResponseError::InvalidShareSessionEpoch,
                "only a ShareFetch request opens a share session".into(),
            ));
        }
        OPENING_EPOCH
            if request
                .partitions
                .iter()
                .any(|(_, batches)| !batches.is_empty()) =>
        {
            return Err(invalid(
                "the request that opens a share session cannot acknowledge records",
            ));
        }
        OPENING_EPOCH => {
            let owner = context.fetch_session.share_owner(sessions);
            owner.open(key, &added, context.config().share_groups.session_count_max)
        }
        CLOSING_EPOCH => sessions.close(key),
        epoch => sessions.resume(key, epoch, &added, &request.forgotten),
    };
    view.map_err(|error| (error_code::of_share_session(error), error.to_string()))
}

fn release(context: &ApiContext, holder: &Arc<Holder>, items: &[FetchItem]) {
    let mut by_owner = ByOwner::default();
    for item in items {
        by_owner.push(context.shard.router(), item.partition, 0, item.partition);
    }
    by_owner.tell(|owner, partitions| {
        context.shard.tell(
            owner,
            Command::Share(Box::new(ShareCommand::Release(holder.clone(), partitions))),
        );
    });
}

/// Checks that the partition exists and that the client may read its topic.
pub fn check_partition(context: &ApiContext, id: TopicPartition) -> Result<(), Failure> {
    let topic =
        context
            .topic_by_id_for(Operation::Read, id.topic)
            .map_err(|error| match error {
                ResponseError::UnknownTopicId => (error, "no topic has this id".into()),
                _ => denied(error),
            })?;
    let partition = topic.partition(id.partition).map(drop);
    partition.ok_or_else(|| {
        (
            ResponseError::UnknownTopicOrPartition,
            "the topic has no such partition".into(),
        )
    })
}

pub fn failure_of(error: &ShareError) -> Failure {
    (error_code::of_share(error), error.to_string())
}

fn ranges_of(
    batches: &[WireBatch],
    allows_renewal: bool,
) -> Result<Vec<(Range<Offset>, Acknowledgement)>, Failure> {
    let mut ranges = Vec::<(Range<Offset>, _)>::new();
    for &(first, last, ref types) in batches {
        let floor = ranges.last().map_or(0, |(offsets, _)| offsets.end.0);
        if first < floor || last < first || last == i64::MAX {
            return Err(invalid(
                "the acknowledged ranges must ascend without overlap",
            ));
        }
        let count = last - first + 1;
        if types.len() != 1 && types.len() as i64 != count {
            return Err(invalid(
                "a range needs one acknowledge type, or one for each offset",
            ));
        }
        let step = if types.len() == 1 { count } else { 1 };
        for (index, code) in (0..).zip(types) {
            let kind = match code {
                0 => Acknowledgement::Gap,
                1 => Acknowledgement::Accept,
                2 => Acknowledgement::Release,
                3 => Acknowledgement::Reject,
                4 if allows_renewal => Acknowledgement::Renew,
                _ => {
                    return Err(invalid(
                        "the acknowledge type is unknown, or is a renewal without IsRenewAck",
                    ));
                }
            };
            let offsets = Offset(first + index)..Offset(first + index + step);
            match ranges.last_mut() {
                Some((before, of_before)) if (before.end, *of_before) == (offsets.start, kind) => {
                    before.end = offsets.end
                }
                _ => ranges.push((offsets, kind)),
            }
        }
    }
    Ok(ranges)
}

pub fn refuse(
    context: &ApiContext,
    id: RequestId,
    failure: &Failure,
) -> Result<Reply, response::ResponseError> {
    encode(context, id, Some(failure), 0, Results::new())
}

fn encode(
    context: &ApiContext,
    id: RequestId,
    failure: Option<&Failure>,
    lock_duration_ms: i32,
    results: Results,
) -> Result<Reply, response::ResponseError> {
    let (is_fetch, mut hints) = (id.key == ApiKey::ShareFetch, LeaderHints::new(context));
    let mut out = ResponseWriter::new(id, context.throttle.time_ms(&context.shard));
    out.error(failure);
    if is_fetch || id.version >= RENEWAL_FROM {
        out.head().put_i32(lock_duration_ms);
    }
    let mut results = Vec::from_iter(results);
    out.count(results.chunk_by(|a, b| a.0.topic == b.0.topic).count());
    for topic in results.chunk_by_mut(|a, b| a.0.topic == b.0.topic) {
        out.topic_id(topic[0].0.topic);
        out.count(topic.len());
        for (partition, result) in topic {
            out.head().put_i32(partition.partition.0);
            if is_fetch {
                out.error(result.fetch_error.as_ref());
            }
            out.error(result.acknowledge_error.as_ref());
            let mut errors = result.fetch_error.iter().chain(&result.acknowledge_error);
            let leader = errors.find_map(|(error, _)| hints.of(*partition, error.code()));
            out.head()
                .put_i32(leader.map_or(-1, |leader| leader.node.0));
            out.head()
                .put_i32(leader.map_or(-1, |leader| leader.epoch.0));
            out.end_struct();
            if is_fetch {
                write_delivery(&mut out, result.delivery.take());
            }
            out.end_struct();
        }
        out.end_struct();
    }
    let endpoints = hints.into_endpoints();
    out.count(endpoints.len());
    for endpoint in endpoints {
        out.head().put_i32(endpoint.node.0);
        out.string(Some(&endpoint.host));
        out.head().put_i32(endpoint.port);
        out.string(endpoint.rack.as_deref());
        out.end_struct();
    }
    out.finish()
}

fn write_delivery(out: &mut ResponseWriter, delivery: Option<Box<Delivery>>) {
    let (pieces, acquired) = delivery
        .map(|delivery| (delivery.pieces, delivery.acquired))
        .unwrap_or_default();
    out.records(pieces);
    out.count(acquired.len());
    for run in acquired {
        out.head().put_i64(run.offsets.start.0);
        out.head().put_i64(run.offsets.end.0 - 1);
        out.head().put_i16(run.delivery_count.into());
        out.end_struct();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledged_ranges_must_ascend_and_have_one_type_or_one_for_each_offset() {
        let ranges = ranges_of(
            &[(0, 2, vec![1]), (3, 5, vec![1, 2, 2]), (9, 9, vec![4])],
            true,
        )
        .unwrap();
        let expected = [
            (0, 4, Acknowledgement::Accept),
            (4, 6, Acknowledgement::Release),
            (9, 10, Acknowledgement::Renew),
        ];
        assert_eq!(
            ranges,
            expected.map(|(start, end, kind)| (Offset(start)..Offset(end), kind))
        );
        for bad in [
            vec![(0, 2, vec![1]), (2, 3, vec![1])],
            vec![(3, 2, vec![1])],
            vec![(-1, 2, vec![1])],
            vec![(0, i64::MAX, vec![1])],
            vec![(0, 2, vec![])],
            vec![(0, 2, vec![1, 1])],
            vec![(0, 0, vec![4])],
            vec![(0, 0, vec![-1])],
        ] {
            assert_eq!(
                ranges_of(&bad, false).unwrap_err().0,
                ResponseError::InvalidRequest,
                "{bad:?}"
            );
        }
    }
}
