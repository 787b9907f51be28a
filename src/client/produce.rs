//! Sends record batches to partition leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, InitProducerIdRequest, ProduceRequest, ProducerId as WireProducerId,
};

use corelog_base::model::{Offset, ProducerEpoch, ProducerId, Sequence};
use corelog_base::protocol::own_tags::EXPECTED_LOG_END;

use super::cluster::Cluster;
use super::connection::Connection;
use super::error::{ClientError, ErrorCode};
use super::metadata::{TopicPartition, by_topic, topic_name};
use super::outage::Outage;
use super::sequences::{Sequences, has_producer};

const UNKNOWN_PRODUCER_ID: ErrorCode = ErrorCode(59);

/// The transaction timeout that Kafka's clients send in InitProducerId for a producer without transactions.
const NO_TRANSACTIONS_MS: i32 = i32::MAX;

/// The producer's `acks` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: the broker sends no response.
    None,
    /// `acks=1`: the leader has the batch.
    Leader,
    /// `acks=all`: every in-sync replica has the batch.
    All,
}

impl Acks {
    fn to_wire(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// How batches are delivered.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub acks: Acks,
    /// Whether a batch is stored at most once, however often it is retried. The client gives each
    /// batch a producer id and a sequence number, unless the batch has its own. With `Acks::None`
    /// it adds neither, and does not resend such a batch if the batch may be written.
    pub is_idempotent: bool,
    /// How long a failed batch is retried, like `delivery.timeout.ms`.
    pub timeout: Duration,
}

impl Delivery {
    /// Returns `Ok(error)` if the delivery settings allow resending the batch after this error, and `Err(error)` otherwise.
    fn retriable(
        &self,
        error: ClientError,
        has_producer: bool,
    ) -> Result<ClientError, ClientError> {
        let is_open = match error.code() {
            // Do not retry, because a resent batch would still be out of order.
            Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) => return Err(error),
            Some(code) => code.leaves_open_whether_written(),
            None => !matches!(
                error,
                ClientError::Connect { .. } | ClientError::NoBroker { .. }
            ),
        };
        let may_repeat = if self.is_idempotent {
            has_producer
        } else {
            // The client never learns what was written, so it accepts the risk of duplicates.
            self.acks == Acks::None
        };
        if !is_open || may_repeat {
            Ok(error)
        } else {
            Err(error)
        }
    }
}

/// The result of each partition's batch, with its base offset if the broker reported that offset.
type Answers = Vec<(TopicPartition, Result<Option<Offset>, ClientError>)>;

impl Cluster {
    /// Gets a producer id and epoch. Returns `None` if the cluster is too old to support InitProducerId.
    pub fn producer_id(&mut self) -> Result<Option<(ProducerId, ProducerEpoch)>, ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(NO_TRANSACTIONS_MS)
            .with_producer_id(WireProducerId(-1))
            .with_producer_epoch(-1);
        let given = self.until_ready(|cluster| {
            cluster.ask(&cluster.contact(), |broker| {
                let response = broker.call(&request)?;
                let about = "a producer id";
                broker.refuse_error(ApiKey::InitProducerId, about, response.error_code, None)?;
                let id = ProducerId(response.producer_id.0);
                Ok((id, ProducerEpoch(response.producer_epoch)))
            })
        });
        match given {
            Ok(given) => Ok(Some(given)),
            Err(ClientError::Version { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends one batch to each partition, and calls `on_ack` with the base offset of each acknowledged batch. Retries transient errors and
    /// outages until the delivery timeout. A batch that may already be written is resent only with idempotence or acks=0. Calls `report` at most
    /// once per outage. After an error, a batch without an acknowledgement may or may not be written.
    pub fn produce(
        &mut self,
        delivery: &Delivery,
        batches: BTreeMap<TopicPartition, Bytes>,
        on_ack: impl FnMut(&TopicPartition, Option<Offset>),
        report: impl FnMut(&ClientError),
    ) -> Result<(), ClientError> {
        self.step(|cluster| cluster.deliver(delivery, batches, on_ack, report))
    }

    /// A conditional append, which is a Corelog extension: appends the batch with `acks=all` only if the partition's log end offset is `end`.
    /// Otherwise the broker answers OFFSET_OUT_OF_RANGE. Does not retry.
    pub fn produce_at(
        &mut self,
        at: &TopicPartition,
        end: Offset,
        batch: Bytes,
    ) -> Result<(), ClientError> {
        let batches = BTreeMap::from([(at.clone(), batch)]);
        let mut request = request(Acks::All, self.change_timeout_ms(), &[at], &batches);
        let tags = &mut request.topic_data[0].partition_data[0].unknown_tagged_fields;
        tags.insert(
            EXPECTED_LOG_END,
            Bytes::copy_from_slice(&end.0.to_be_bytes()),
        );
        let leader = self.leader(at)?;
        self.ask(&leader, |broker| {
            for (_, answer) in send(broker, &request, &[at])? {
                if answer? != Some(end) {
                    return Err(
                        broker.protocol(format!("the batch was not appended at offset {end}"))
                    );
                }
            }
            Ok(())
        })
    }

    fn deliver(
        &mut self,
        delivery: &Delivery,
        mut batches: BTreeMap<TopicPartition, Bytes>,
        mut on_ack: impl FnMut(&TopicPartition, Option<Offset>),
        mut report: impl FnMut(&ClientError),
    ) -> Result<(), ClientError> {
        let mut outage = Outage::new(delivery.timeout);
        // Only a success puts the sequences back.
        let mut sequences = std::mem::take(&mut self.sequences);
        // Without responses, one lost batch would put all later ones out of order unnoticed.
        let is_numbering = delivery.is_idempotent && delivery.acks != Acks::None;
        let mut unnumbered: BTreeSet<_> = batches
            .iter()
            .filter(|(_, batch)| is_numbering && !has_producer(batch))
            .map(|(at, _)| at.clone())
            .collect();
        while !batches.is_empty() {
            if unnumbered.iter().any(|at| sequences.needs_producer(at)) {
                match self.producer_id() {
                    Ok(producer) => sequences.set_producer(producer),
                    Err(error) => {
                        outage.prepare_retry(self, error, &mut report)?;
                        continue;
                    }
                }
            }
            let continuing = number(
                &mut sequences,
                std::mem::take(&mut unnumbered),
                &mut batches,
            );
            let (answers, failed) = self.produce_once(delivery.acks, &batches);
            let mut errors: Vec<ClientError> = failed.into_iter().collect();
            for (at, answer) in answers {
                match answer {
                    Ok(base_offset) => {
                        batches.remove(&at);
                        on_ack(&at, base_offset);
                    }
                    // The partition has forgotten the producer. No earlier attempt can have written
                    // the batch, so it may get a new producer id.
                    Err(error)
                        if error.code() == Some(UNKNOWN_PRODUCER_ID)
                            && continuing.contains(&at) =>
                    {
                        sequences.restart(&at);
                        unnumbered.insert(at);
                    }
                    Err(error) => errors.push(error),
                }
            }
            // Handle the errors last, so that every acknowledged batch is reported even if another batch fails permanently.
            let mut delayed = None;
            for error in errors {
                let have_producers = batches.values().all(|batch| has_producer(batch));
                delayed = Some(delivery.retriable(error, have_producers)?);
            }
            if let Some(error) = delayed {
                outage.prepare_retry(self, error, &mut report)?;
            }
        }
        self.sequences = sequences;
        Ok(())
    }

    /// Sends each batch once. Returns the leaders' results, and any error that prevented sending the remaining batches.
    fn produce_once(
        &mut self,
        acks: Acks,
        batches: &BTreeMap<TopicPartition, Bytes>,
    ) -> (Answers, Option<ClientError>) {
        let timeout_ms = i32::try_from(self.options().response_timeout.as_millis());
        let mut answers = Vec::new();
        let leaders = match self.by_leader(batches.keys()) {
            Ok(leaders) => leaders,
            Err(error) => return (answers, Some(error)),
        };
        for (leader, partitions) in leaders {
            let request = request(acks, timeout_ms.unwrap_or(i32::MAX), &partitions, batches);
            let answered = self.ask(&leader, |broker| match acks {
                Acks::None => {
                    broker.send(&request)?;
                    let sent = partitions.iter().map(|&at| (at.clone(), Ok(None)));
                    Ok(sent.collect())
                }
                Acks::Leader | Acks::All => send(broker, &request, &partitions),
            });
            match answered {
                Ok(answered) => answers.extend(answered),
                Err(error) => return (answers, Some(error)),
            }
        }
        (answers, None)
    }
}

/// Numbers the batches of `partitions`. Returns the partitions whose batch is not their first.
fn number(
    sequences: &mut Sequences,
    mut partitions: BTreeSet<TopicPartition>,
    batches: &mut BTreeMap<TopicPartition, Bytes>,
) -> BTreeSet<TopicPartition> {
    partitions.retain(|at| {
        let sequence = batches
            .get_mut(at)
            .and_then(|batch| sequences.number(at, batch));
        sequence.is_some_and(|sequence| sequence != Sequence::FIRST)
    });
    partitions
}

fn request(
    acks: Acks,
    timeout_ms: i32,
    partitions: &[&TopicPartition],
    batches: &BTreeMap<TopicPartition, Bytes>,
) -> ProduceRequest {
    let part = |(index, batch): (i32, &Bytes)| {
        PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(batch.clone()))
    };
    let topics = by_topic(partitions.iter().map(|&at| (at, &batches[at])))
        .into_iter()
        .map(|(topic, parts)| {
            TopicProduceData::default()
                .with_name(topic_name(topic))
                .with_partition_data(parts.into_iter().map(part).collect())
        })
        .collect();
    ProduceRequest::default()
        .with_acks(acks.to_wire())
        .with_timeout_ms(timeout_ms)
        .with_topic_data(topics)
}

fn send(
    broker: &mut Connection,
    request: &ProduceRequest,
    partitions: &[&TopicPartition],
) -> Result<Answers, ClientError> {
    let response = broker.call_that_waits(
        request,
        Duration::from_millis(request.timeout_ms.max(0) as u64),
    )?;
    let mut answers = Vec::new();
    for topic in &response.responses {
        for part in &topic.partition_responses {
            let at = TopicPartition::new(&topic.name, part.index);
            let message = part
                .record_errors
                .iter()
                .find_map(|error| error.batch_index_error_message.as_deref())
                .or(part.error_message.as_deref());
            let about = format!("records for {at}");
            let refused = broker.refuse_error(ApiKey::Produce, &about, part.error_code, message);
            let answer = match ErrorCode(part.error_code) {
                // The batch is already in the log, but too old for the broker to remember its offset.
                ErrorCode::DUPLICATE_SEQUENCE_NUMBER => Ok(None),
                _ => refused.map(|()| Some(Offset(part.base_offset))),
            };
            answers.push((at, answer));
        }
    }
    let is_missing = |at: &&&TopicPartition| answers.iter().all(|(answered, _)| answered != **at);
    match partitions.iter().find(is_missing) {
        Some(missing) => Err(broker.protocol(format!(
            "a Produce response without the partition {missing}"
        ))),
        None => Ok(answers),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn closed() -> ClientError {
        ClientError::Closed {
            address: "a:1".to_owned(),
            api: ApiKey::Produce,
        }
    }

    fn refused(code: ErrorCode) -> ClientError {
        ClientError::Refused {
            address: "a:1".to_owned(),
            api: ApiKey::Produce,
            about: "t-0".to_owned(),
            code,
            message: None,
        }
    }

    #[test]
    fn a_batch_that_may_be_written_is_resent_only_if_duplicates_are_prevented_or_accepted() {
        let may_repeat = |acks, is_idempotent, error| {
            let timeout = Duration::ZERO;
            let delivery = Delivery {
                acks,
                is_idempotent,
                timeout,
            };
            delivery.retriable(error, is_idempotent).is_ok()
        };
        for (acks, is_idempotent, repeats) in [
            (Acks::All, true, true),
            (Acks::All, false, false),
            (Acks::Leader, false, false),
            (Acks::None, false, true),
        ] {
            assert_eq!(may_repeat(acks, is_idempotent, closed()), repeats);
            let timed_out = refused(ErrorCode::REQUEST_TIMED_OUT);
            assert_eq!(may_repeat(acks, is_idempotent, timed_out), repeats);
            let no_leader = refused(ErrorCode::LEADER_NOT_AVAILABLE);
            assert!(may_repeat(acks, is_idempotent, no_leader), "nobody took it");
            let out_of_order = refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
            assert!(!may_repeat(acks, is_idempotent, out_of_order));
        }
    }

    #[test]
    fn an_idempotent_delivery_resends_no_batch_that_lacks_a_producer_id() {
        for acks in [Acks::None, Acks::Leader, Acks::All] {
            let delivery = Delivery {
                acks,
                is_idempotent: true,
                timeout: Duration::ZERO,
            };
            assert!(delivery.retriable(closed(), false).is_err());
        }
    }
}
