//! The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup: Kafka's ConsumerProtocol.
//!
//! ```text
//! subscription  version i16   array of topic string   user data bytes?   1..: owned partitions   2..: generation i32   3..: rack string?
//! assignment    version i16   partitions   user data bytes?
//! partitions    array of (topic string, array of partition i32)
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::cluster::Topics;
use super::consumer::sorted;
use super::consumer_messages::{Partitions, TopicNames};
use crate::bad_record::{BadRecord, RecordPart};
use crate::field_reader::FieldReader;
use crate::field_writer::FieldWriter;
use corelog_base::model::limits::PARTITIONS_PER_TOPIC_MAX;
use corelog_base::model::{PartitionIndex, TopicName, TopicPartition};

/// The protocol type of groups whose members embed these messages.
pub const CONSUMER: &str = "consumer";

const WITH_OWNED: i16 = 1;
const WITH_RACK: i16 = 3;
const NEWEST: i16 = 3;

type NamedPartitions<'a> = Vec<(&'a str, Vec<i32>)>;

pub struct Subscription<'a> {
    pub topics: TopicNames,
    pub rack: Option<Arc<str>>,
    owned: NamedPartitions<'a>,
}

impl<'a> Subscription<'a> {
    /// Returns `None` if `metadata` is not a consumer subscription. Trailing fields are optional, because some clients omit fields that their
    /// declared version requires.
    pub fn decode(metadata: &'a [u8]) -> Option<Self> {
        let mut reader = FieldReader::new(RecordPart::Value, metadata);
        let (version, topics) = read_topics(&mut reader)?;
        let mut subscription = Self {
            topics: sorted(topics),
            rack: None,
            owned: Vec::new(),
        };
        let _omitted = subscription.read_later_fields(&mut reader, version);
        Some(subscription)
    }

    fn read_later_fields(
        &mut self,
        reader: &mut FieldReader<'a>,
        version: i16,
    ) -> Result<(), BadRecord> {
        reader.nullable_bytes("user data")?;
        if version >= WITH_OWNED {
            self.owned = read_partitions(reader)?;
        }
        if version >= WITH_RACK {
            reader.i32("generation")?;
            let rack = reader.nullable_string("rack")?;
            self.rack = rack.filter(|rack| !rack.is_empty()).map(Arc::from);
        }
        Ok(())
    }

    /// The partitions that the member still owned when it joined. A member with an eager assignor owns none.
    pub fn owned_partitions(&self, topics: &dyn Topics) -> Partitions {
        existing(&self.owned, topics)
    }
}

/// Decodes only the topics of a subscription. Returns `None` if `metadata` is not a consumer subscription.
pub fn subscribed_topics(metadata: &[u8]) -> Option<BTreeSet<TopicName>> {
    let (_, topics) = read_topics(&mut FieldReader::new(RecordPart::Value, metadata))?;
    Some(topics.into_iter().collect())
}

/// Reads the version and the topics of a subscription. Skips invalid topic names.
fn read_topics(reader: &mut FieldReader<'_>) -> Option<(i16, Vec<TopicName>)> {
    let version = reader.i16("version").ok().filter(|version| *version >= 0)?;
    let mut topics = Vec::new();
    for _ in 0..reader.i32("topics").ok()? {
        topics.extend(TopicName::new(reader.string("topic").ok()?).ok());
    }
    Some((version, topics))
}

#[derive(Default)]
pub struct Assignment {
    pub partitions: Partitions,
    pub has_user_data: bool,
}

impl Assignment {
    /// Decodes an assignment. Empty input is valid, and means that the group leader assigned nothing to the member.
    pub fn decode(bytes: &[u8], topics: &dyn Topics) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        let mut reader = FieldReader::new(RecordPart::Value, bytes);
        reader.i16("version").ok().filter(|version| *version >= 0)?;
        let partitions = existing(&read_partitions(&mut reader).ok()?, topics);
        let user_data = reader.nullable_bytes("user data").ok().flatten();
        Some(Self {
            partitions,
            has_user_data: user_data.is_some_and(|data| !data.is_empty()),
        })
    }
}

/// Encodes an assignment in the same version as the member's `subscription`. Partitions of deleted topics are left out.
pub fn encode_assignment(
    subscription: &[u8],
    partitions: &[TopicPartition],
    topics: &dyn Topics,
) -> Bytes {
    let version = subscription
        .first_chunk()
        .map_or(0, |bytes| i16::from_be_bytes(*bytes));
    let by_topic = partitions.chunk_by(|left, right| left.topic == right.topic);
    let named: Vec<_> = by_topic
        .filter_map(|of_topic| Some((topics.name_of(of_topic[0].topic)?, of_topic)))
        .collect();
    let mut writer = FieldWriter::new(version.clamp(0, NEWEST), 64 + 4 * partitions.len());
    writer.count(named.len());
    for (name, of_topic) in named {
        writer.string(name.as_str());
        writer.count(of_topic.len());
        of_topic.iter().for_each(|id| writer.i32(id.partition.0));
    }
    // Null user data.
    writer.i32(-1);
    writer.finish()
}

fn read_partitions<'a>(reader: &mut FieldReader<'a>) -> Result<NamedPartitions<'a>, BadRecord> {
    let mut named = Vec::new();
    for _ in 0..reader.nullable_count("topics", 6)?.unwrap_or(0) {
        let name = reader.string("topic")?;
        let indexes = (0..reader.count("partitions", 4)?).map(|_| reader.i32("partition"));
        named.push((name, indexes.collect::<Result<_, _>>()?));
    }
    Ok(named)
}

fn existing(named: &NamedPartitions<'_>, topics: &dyn Topics) -> Partitions {
    let mut partitions = Vec::new();
    for (name, indexes) in named {
        let Some((topic, _)) = topics.find(name) else {
            continue;
        };
        // Do not check against the topic's partition count: a classic group's leader may learn of new partitions before this broker does.
        let indexes = indexes
            .iter()
            .filter(|index| (0..PARTITIONS_PER_TOPIC_MAX).contains(*index));
        partitions.extend(indexes.map(|&index| TopicPartition {
            topic,
            partition: PartitionIndex(index),
        }));
    }
    sorted(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(metadata: &[u8]) -> Option<Vec<String>> {
        let topics = subscribed_topics(metadata)?;
        Some(topics.iter().map(TopicName::to_string).collect())
    }

    #[test]
    fn the_topics_of_every_version_are_found() {
        for version in 0..=3 {
            let metadata = [
                &[0, version][..],
                b"\0\0\0\x02\0\x02t2\0\x02t1\xff\xff\xff\xffmore",
            ]
            .concat();
            assert_eq!(names(&metadata), Some(vec!["t1".into(), "t2".into()]));
        }
        assert_eq!(names(b"\0\0\0\0\0\0"), Some(Vec::new()));
    }

    #[test]
    fn an_invalid_subscription_has_no_topics() {
        for other in [
            &b""[..],
            b"\0",
            b"\0\x01\0\0",
            b"\0\x01\x7f\xff\xff\xff\0\x01t",
            b"\0\x01\0\0\0\x01\x7f\xfft",
            b"\0\x01\0\0\0\x01\xff\xfft",
            b"\xff\xff\0\0\0\0",
        ] {
            assert_eq!(names(other), None, "{other:?}");
        }
    }
}
