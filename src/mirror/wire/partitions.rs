//! Requests to partition leaders: one request for each leader, and one result for each partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerId, DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, ListOffsetsRequest,
    ProduceRequest, ProduceResponse,
};
use kafka_protocol::protocol::Request;

use corelog_base::model::{
    CoordinatorEpoch, Marker, Offset, ProducerEpoch, ProducerId, TransactionOutcome,
};
use corelog_base::protocol::own_tags::MIRROR_COPY;
use corelog_base::record::RecordBatchHeader;
use corelog_client::metadata::TopicPartition;

use super::{Address, Failure, Link, Route, topic_name};

/// How long a leader may wait for its followers in a probe or a deletion. It is short, because the
/// caller's other partitions wait too.
const REPLICA_WAIT_MS: i32 = 1_000;

/// The `max_bytes` of a fetch for single batches.
const LOOKUP_BYTES: i32 = 1024 * 1024;

/// The timestamps with a special meaning in ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The most partitions in a fetch for single batches. A full response leaves the rest unanswered.
const LOOKUP_PARTITIONS_MAX: usize = 256;

pub(crate) type Results<T> = BTreeMap<TopicPartition, Result<T, Failure>>;
pub(crate) type Offsets = BTreeMap<TopicPartition, Offset>;

/// The partitions of one leader, by topic.
type Led<'a> = BTreeMap<&'a str, Vec<&'a TopicPartition>>;

/// Fails with the first partition that failed.
pub(crate) fn all<T>(results: Results<T>) -> Result<BTreeMap<TopicPartition, T>, Failure> {
    let named = |(name, result): (TopicPartition, Result<T, Failure>)| match result {
        Ok(value) => Ok((name, value)),
        Err(failure) => Err(failure.about(name)),
    };
    results.into_iter().map(named).collect()
}

/// Leaves out the partitions that failed.
pub(crate) fn known<T>(results: Results<T>) -> BTreeMap<TopicPartition, T> {
    results
        .into_iter()
        .filter_map(|(name, result)| Some((name, result.ok()?)))
        .collect()
}

/// Asks all leaders at once. The result has exactly the partitions of `routes`.
fn scatter<R: Request, T>(
    link: &mut Link,
    routes: &[Route],
    build: impl Fn(&Led<'_>) -> R,
    read: impl Fn(R::Response) -> Results<T>,
) -> Results<T> {
    let mut results = Results::new();
    let mut leaders: BTreeMap<&Address, Led<'_>> = BTreeMap::new();
    for (name, leader) in routes {
        if let Some(leader) = leader {
            leaders
                .entry(leader)
                .or_default()
                .entry(&name.topic)
                .or_default()
                .push(name);
        } else {
            results.insert(
                name.clone(),
                Err(Failure::retriable("the partition has no leader")),
            );
        }
    }
    let sent: Vec<_> = leaders
        .iter()
        .map(|(leader, led)| link.ask(leader, |broker| broker.send(&build(led))))
        .collect();
    for ((leader, led), sent) in leaders.into_iter().zip(sent) {
        let response =
            sent.and_then(|sent| link.resume(leader, |broker| broker.receive_response::<R>(sent)));
        let mut answered = response.map(&read);
        for name in led.into_values().flatten() {
            results.insert(name.clone(), take_result(&mut answered, name));
        }
    }
    results
}

/// One partition's result from a response, or the failure of the whole request.
pub(crate) fn take_result<T>(
    answered: &mut Result<Results<T>, Failure>,
    name: &TopicPartition,
) -> Result<T, Failure> {
    let results = answered.as_mut().map_err(|failure| failure.clone())?;
    results
        .remove(name)
        .unwrap_or_else(|| Err(Failure::retriable("the response lacks the partition")))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    LogStart,
    HighWatermark,
    LastStable,
}

pub(crate) fn offsets(link: &mut Link, routes: &[Route], mark: Mark) -> Results<Offset> {
    let timestamp = if mark == Mark::LogStart {
        EARLIEST
    } else {
        LATEST
    };
    let partition = |name: &&TopicPartition| {
        ListOffsetsPartition::default()
            .with_partition_index(name.partition)
            .with_timestamp(timestamp)
    };
    let timeout_ms = link.broker_timeout_ms();
    let build = |led: &Led<'_>| {
        let topics = led.iter().map(|(topic, names)| {
            ListOffsetsTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(names.iter().map(partition).collect())
        });
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level((mark == Mark::LastStable).into())
            .with_timeout_ms(timeout_ms)
            .with_topics(topics.collect())
    };
    scatter(link, routes, build, |response| {
        let mut results = Results::new();
        for topic in response.topics {
            for part in &topic.partitions {
                let name = TopicPartition::new(&topic.name, part.partition_index);
                // A partition without an offset counts as missing from the response.
                let offset = (part.offset >= 0).then_some(Offset(part.offset));
                let result = Failure::check(part.error_code, None).map(|()| offset);
                results.extend(result.transpose().map(|result| (name, result)));
            }
        }
        results
    })
}

/// Returns each mirror partition's log start and log end, once its whole log is committed and its
/// leader has the config that `config_of` gives for the topic.
pub(crate) fn probe(
    link: &mut Link,
    routes: &[Route],
    config_of: impl Fn(&str) -> String,
) -> Results<Range<Offset>> {
    let partition = |name: &&TopicPartition| {
        PartitionProduceData::default()
            .with_index(name.partition)
            .with_records(Some(Bytes::new()))
    };
    let build = |led: &Led<'_>| {
        let topics = led.iter().map(|(topic, names)| {
            TopicProduceData::default()
                .with_name(topic_name(topic))
                .with_partition_data(names.iter().map(partition).collect())
                .with_unknown_tagged_field(MIRROR_COPY, config_of(topic).into())
        });
        ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(REPLICA_WAIT_MS)
            .with_topic_data(topics.collect())
    };
    scatter(link, routes, build, copy_results)
}

/// Reads the response to a copy or a probe: each partition's log start and log end.
pub(crate) fn copy_results(response: ProduceResponse) -> Results<Range<Offset>> {
    let mut results = Results::new();
    for topic in response.responses {
        for part in topic.partition_responses {
            let result = Failure::check_copy(part.error_code, part.error_message.as_deref())
                .map(|()| Offset(part.log_start_offset)..Offset(part.base_offset));
            results.insert(TopicPartition::new(&topic.name, part.index), result);
        }
    }
    results
}

/// Deletes the records before `starts`, and returns the new log start offsets.
pub(crate) fn delete_records(
    link: &mut Link,
    routes: &[Route],
    starts: &Offsets,
) -> Results<Offset> {
    let partition = |name: &&TopicPartition| {
        DeleteRecordsPartition::default()
            .with_partition_index(name.partition)
            .with_offset(starts[*name].0)
    };
    let build = |led: &Led<'_>| {
        let topics = led.iter().map(|(topic, names)| {
            DeleteRecordsTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(names.iter().map(partition).collect())
        });
        DeleteRecordsRequest::default()
            .with_timeout_ms(REPLICA_WAIT_MS)
            .with_topics(topics.collect())
    };
    scatter(link, routes, build, |response| {
        let mut results = Results::new();
        for topic in response.topics {
            for part in topic.partitions {
                let result =
                    Failure::check(part.error_code, None).map(|()| Offset(part.low_watermark));
                results.insert(
                    TopicPartition::new(&topic.name, part.partition_index),
                    result,
                );
            }
        }
        results
    })
}

/// A marker that would abort each open transaction, with the oldest transaction's last.
pub(crate) fn abort_markers(link: &mut Link, routes: &[Route]) -> Results<Vec<Marker>> {
    let build = |led: &Led<'_>| {
        let topics = led.iter().map(|(topic, names)| {
            TopicRequest::default()
                .with_name(topic_name(topic))
                .with_partition_indexes(names.iter().map(|name| name.partition).collect())
        });
        DescribeProducersRequest::default().with_topics(topics.collect())
    };
    scatter(link, routes, build, |response| {
        let mut results = Results::new();
        for topic in response.topics {
            for part in topic.partitions {
                let mut open = part.active_producers;
                open.retain(|producer| producer.current_txn_start_offset >= 0);
                open.sort_by_key(|producer| -producer.current_txn_start_offset);
                let markers = open.iter().map(|producer| Marker {
                    producer_id: ProducerId(producer.producer_id.0),
                    producer_epoch: ProducerEpoch(producer.producer_epoch.max(0) as i16),
                    coordinator_epoch: CoordinatorEpoch(producer.coordinator_epoch.max(0)),
                    outcome: TransactionOutcome::Abort,
                });
                let result = Failure::check(part.error_code, part.error_message.as_deref())
                    .map(|()| markers.collect());
                results.insert(
                    TopicPartition::new(&topic.name, part.partition_index),
                    result,
                );
            }
        }
        results
    })
}

enum Lookup {
    Found(RecordBatchHeader),
    NoBatch,
    ResponseFull,
    /// The response would have exceeded a quota.
    Throttled(Duration),
}

/// The header of the batch that holds each offset of `wanted`, or else of the next batch. `None`
/// if there is no batch from that offset up to the high watermark.
pub(crate) fn batches_at(
    link: &mut Link,
    routes: &[Route],
    wanted: &Offsets,
) -> Results<Option<RecordBatchHeader>> {
    let mut results = Results::new();
    let (mut pending, mut ask_count) = (routes.to_vec(), LOOKUP_PARTITIONS_MAX);
    let mut answered_at = Instant::now();
    while !pending.is_empty() {
        let asked = pending.split_off(pending.len().saturating_sub(ask_count));
        let (mut found, done_count) = (Ok(look_up(link, &asked, wanted)), results.len());
        let (mut unanswered, mut throttle, mut found_count) = (Vec::new(), None, 0);
        for route in asked {
            let result = match take_result(&mut found, &route.0) {
                Ok(Lookup::ResponseFull) => {
                    unanswered.push(route);
                    continue;
                }
                Ok(Lookup::Throttled(wait)) if answered_at.elapsed() + wait < link.timeout() => {
                    throttle = throttle.max(Some(wait));
                    unanswered.push(route);
                    continue;
                }
                Ok(Lookup::Throttled(_)) => {
                    Err(Failure::retriable("a consumer quota throttles the fetch"))
                }
                Ok(Lookup::Found(header)) => Ok(Some(header)),
                Ok(Lookup::NoBatch) => Ok(None),
                Err(failure) => Err(failure),
            };
            found_count += usize::from(result.is_ok());
            results.insert(route.0, result);
        }
        if let Some(wait) = throttle {
            ask_count = 1;
            pending.append(&mut unanswered);
            sleep(wait);
        } else if results.len() > done_count {
            // Once a quota has refused a partition for good, the others do not wait as well.
            if found_count > 0 {
                answered_at = Instant::now();
            }
            ask_count = LOOKUP_PARTITIONS_MAX.min(2 * (results.len() - done_count));
            pending.append(&mut unanswered);
        }
        let unreadable = Failure::lasting("the leader returned no readable batch");
        results.extend(
            unanswered
                .into_iter()
                .map(|(name, _)| (name, Err(unreadable.clone()))),
        );
    }
    results
}

fn look_up(link: &mut Link, routes: &[Route], wanted: &Offsets) -> Results<Lookup> {
    let partition = |name: &&TopicPartition| {
        FetchPartition::default()
            .with_partition(name.partition)
            .with_fetch_offset(wanted[*name].0)
            .with_partition_max_bytes(LOOKUP_BYTES)
    };
    let build = |led: &Led<'_>| {
        let topics = led.iter().map(|(topic, names)| {
            FetchTopic::default()
                .with_topic(topic_name(topic))
                .with_partitions(names.iter().map(partition).collect())
        });
        FetchRequest::default()
            // A broker always returns the first batch.
            .with_max_bytes(if routes.len() == 1 { 1 } else { LOOKUP_BYTES })
            .with_topics(topics.collect())
    };
    scatter(link, routes, build, |response| {
        if response.throttle_time_ms > 0 && response.responses.is_empty() {
            let wait = Duration::from_millis(response.throttle_time_ms as u64);
            let throttled = |(name, _): &Route| (name.clone(), Ok(Lookup::Throttled(wait)));
            return routes.iter().map(throttled).collect();
        }
        let mut parts = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        let has_records = parts.any(|part| {
            part.records
                .as_ref()
                .is_some_and(|records| !records.is_empty())
        });
        let mut results = Results::new();
        for topic in &response.responses {
            for part in &topic.partitions {
                let name = TopicPartition::new(&topic.topic, part.partition_index);
                let is_visible = wanted
                    .get(&name)
                    .is_some_and(|offset| offset.0 < part.high_watermark);
                let header = RecordBatchHeader::parse(part.records.as_deref().unwrap_or_default());
                let result = Failure::check(part.error_code, None).and_then(|()| match header {
                    Ok(header) => Ok(Lookup::Found(header)),
                    Err(_) if has_records => Ok(Lookup::ResponseFull),
                    Err(_) if is_visible && response.throttle_time_ms == 0 => Ok(Lookup::NoBatch),
                    Err(_) => Err(Failure::retriable(
                        "the leader does not serve the offset yet",
                    )),
                });
                results.insert(name, result);
            }
        }
        results
    })
}
