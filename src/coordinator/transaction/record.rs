//! Encodes and decodes the records of `__transaction_state`. The format is Kafka's (TransactionLogKey and TransactionLogValue), so Kafka's
//! tools can read them. Corelog writes version 1 of the value, which is flexible, and also reads version 0.
//!
//! ```text
//! key    version i16 = 0 | transactional id: string
//! value  version i16 | producer id i64 | epoch i16 | timeout ms i32 | state i8 | topics: nullable array | updated i64 | started i64 | tags
//! topic  name: string | partitions: array of i32 | tags
//!
//! tags of the value  0 previous producer id i64 | 1 next producer id i64 | 2 transaction version i16 | 3 next epoch i16
//!                    10000 previous epoch i16 | 10001 metadata version at the start u64
//!                    10002 producer id i64 and epoch i16 of a refused commit
//! tags of a topic    10000 topic id
//! ```
//!
//! Tags from 10000 on are Corelog's, and Kafka skips them. The previous epoch lets the next coordinator recognise a retry. The topic id distinguishes
//! a deleted topic from a new topic with the same name.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::producer_transaction::ProducerTransaction;
use super::request::Producer;
use super::state::TransactionState;
use crate::bad_record::{BadRecord, RecordPart};
use crate::field_reader::FieldReader;
use crate::field_writer::FieldWriter;
use corelog_base::model::{
    ImageVersion, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId, TopicName,
    TopicPartition, TransactionFlow, TransactionalId,
};

const KEY_VERSION: i16 = 0;
const FLEXIBLE_VALUE_VERSION: i16 = 1;

const PREVIOUS_ID_TAG: u32 = 0;
const NEXT_ID_TAG: u32 = 1;
const TRANSACTION_VERSION_TAG: u32 = 2;
const NEXT_EPOCH_TAG: u32 = 3;
const PREVIOUS_EPOCH_TAG: u32 = 10_000;
const STARTED_IN_TAG: u32 = 10_001;
const REFUSED_COMMIT_TAG: u32 = 10_002;
const TOPIC_ID_TAG: u32 = 10_000;

const TRANSACTION_VERSION_2: i16 = 2;

pub fn encode_key(id: &TransactionalId) -> Bytes {
    let mut key = FieldWriter::new(KEY_VERSION, 2 + id.as_str().len());
    key.string(id.as_str());
    key.finish()
}

pub fn decode_key(key: &[u8]) -> Result<TransactionalId, BadRecord> {
    let mut reader = FieldReader::new(RecordPart::Key, key);
    if reader.i16("version")? != KEY_VERSION {
        return Err(reader.illegal("version"));
    }
    let id = TransactionalId::new(reader.string("transactional id")?);
    reader.end().map(|()| id)
}

/// Encodes a TransactionLogValue. `topic_name` returns `None` for a deleted topic. Such a topic needs no marker and is omitted.
pub fn encode_value(
    transaction: &ProducerTransaction,
    topic_name: impl Fn(TopicId) -> Option<TopicName>,
) -> Bytes {
    let partitions: Vec<_> = transaction.partitions.iter().collect();
    let topics: Vec<_> = partitions
        .chunk_by(|left, right| left.topic == right.topic)
        .filter_map(|partitions| Some((topic_name(partitions[0].topic)?, partitions)))
        .collect();
    let capacity_bytes = 64 + 64 * topics.len() + 4 * partitions.len();
    let mut value = FieldWriter::new(FLEXIBLE_VALUE_VERSION, capacity_bytes);
    value.i64(transaction.producer.id.0);
    value.i16(transaction.producer.epoch.0);
    value.i32(transaction.timeout_ms);
    value.i8(transaction.state.code());
    value.compact_count((transaction.state != TransactionState::Empty).then_some(topics.len()));
    for (name, partitions) in topics {
        value.compact_string(name.as_str());
        value.compact_count(Some(partitions.len()));
        for partition in partitions {
            value.i32(partition.partition.0);
        }
        value.tagged_field(TOPIC_ID_TAG, partitions[0].topic.0.as_bytes());
    }
    value.i64(transaction.updated.0);
    value.i64(transaction.started.0);

    let previous_id = transaction.previous.map(|held| held.id.0.to_be_bytes());
    let previous_epoch = transaction.previous.map(|held| held.epoch.0.to_be_bytes());
    let next_id = transaction.next_id.map(|id| id.0.to_be_bytes());
    let next_epoch = transaction.next_id.map(|_| 0i16.to_be_bytes());
    let version =
        (transaction.flow == TransactionFlow::V2).then_some(TRANSACTION_VERSION_2.to_be_bytes());
    let started_in = transaction
        .started_in
        .map(|version| version.0.to_be_bytes());
    let refused_commit = (transaction.refused_commit).map(|refused| {
        [
            &refused.id.0.to_be_bytes()[..],
            &refused.epoch.0.to_be_bytes(),
        ]
        .concat()
    });
    value.tagged_fields(&[
        (PREVIOUS_ID_TAG, as_slice(&previous_id)),
        (NEXT_ID_TAG, as_slice(&next_id)),
        (TRANSACTION_VERSION_TAG, as_slice(&version)),
        (NEXT_EPOCH_TAG, as_slice(&next_epoch)),
        (PREVIOUS_EPOCH_TAG, as_slice(&previous_epoch)),
        (STARTED_IN_TAG, as_slice(&started_in)),
        (REFUSED_COMMIT_TAG, refused_commit.as_deref()),
    ]);
    value.finish()
}

fn as_slice<const N: usize>(bytes: &Option<[u8; N]>) -> Option<&[u8]> {
    bytes.as_ref().map(|bytes| &bytes[..])
}

/// Decodes a TransactionLogValue. `topic_id` looks up a topic by name if the record has no topic id, as in records that Kafka wrote.
pub fn decode_value(
    value: &[u8],
    topic_id: impl Fn(&str) -> Option<TopicId>,
) -> Result<ProducerTransaction, BadRecord> {
    let mut reader = FieldReader::new(RecordPart::Value, value);
    match reader.i16("version")? {
        0 => {}
        FLEXIBLE_VALUE_VERSION => reader.flexible(),
        version => return Err(BadRecord::ValueVersion(version)),
    }
    let producer = Producer {
        id: ProducerId(reader.i64("producer id")?),
        epoch: ProducerEpoch(reader.i16("producer epoch")?),
    };
    let timeout_ms = reader.i32("timeout")?;
    let state = TransactionState::from_code(reader.i8("state")?);
    let state = state.ok_or_else(|| reader.illegal("state"))?;
    let partitions = decode_partitions(&mut reader, topic_id)?;
    let updated = TimestampMs(reader.i64("update time")?);
    let started = TimestampMs(reader.i64("start time")?);
    let (mut previous_id, mut previous_epoch, mut next_id) = (None, None, None);
    let (mut flow, mut started_in, mut refused_commit) = (TransactionFlow::Classic, None, None);
    reader.tagged_fields(|tag, mut field| {
        match tag {
            PREVIOUS_ID_TAG => previous_id = Some(ProducerId(field.i64("previous id")?)),
            PREVIOUS_EPOCH_TAG => {
                previous_epoch = Some(ProducerEpoch(field.i16("previous epoch")?))
            }
            STARTED_IN_TAG => {
                started_in = Some(ImageVersion(field.i64("metadata version")? as u64))
            }
            REFUSED_COMMIT_TAG => {
                refused_commit = Some(Producer {
                    id: ProducerId(field.i64("refused id")?),
                    epoch: ProducerEpoch(field.i16("refused epoch")?),
                });
            }
            NEXT_ID_TAG => next_id = Some(ProducerId(field.i64("next id")?)),
            TRANSACTION_VERSION_TAG if field.i16("flow")? >= TRANSACTION_VERSION_2 => {
                flow = TransactionFlow::V2;
            }
            _ => {}
        }
        Ok(())
    })?;
    reader.end()?;
    let previous = previous_id.zip(previous_epoch);
    let transaction = ProducerTransaction {
        producer,
        previous: previous.map(|(id, epoch)| Producer { id, epoch }),
        next_id: next_id.filter(|id| id.is_some()),
        timeout_ms,
        state,
        flow,
        partitions,
        started,
        started_in,
        refused_commit,
        updated,
    };
    if !transaction.is_valid() {
        return Err(reader.illegal("the combination of fields"));
    }
    Ok(transaction)
}

fn decode_partitions(
    reader: &mut FieldReader<'_>,
    topic_id: impl Fn(&str) -> Option<TopicId>,
) -> Result<BTreeSet<TopicPartition>, BadRecord> {
    let mut partitions = BTreeSet::new();
    for _ in 0..reader.nullable_count("topics", 3)?.unwrap_or(0) {
        let name = reader.string("topic")?;
        let indexes = (0..reader.count("partitions", 4)?)
            .map(|_| reader.i32("partition").map(PartitionIndex))
            .collect::<Result<Vec<_>, _>>()?;
        let mut stored_id = None;
        reader.tagged_fields(|tag, mut field| {
            if tag == TOPIC_ID_TAG {
                stored_id = Some(TopicId(field.uuid("topic id")?));
            }
            Ok(())
        })?;
        if let Some(topic) = stored_id.or_else(|| topic_id(name)) {
            let indexes = indexes.into_iter();
            partitions.extend(indexes.map(|partition| TopicPartition { topic, partition }));
        }
    }
    Ok(partitions)
}
