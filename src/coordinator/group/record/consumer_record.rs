//! The records of consumer groups (KIP-848). Every key starts with the record type and the group id. Values are version 0, in the flexible encoding.
//!
//! ```text
//! type  rest of the key   value
//!  3                      group epoch i32   tagged: 0 = topics hash i64
//!  5    member id         instance id?   rack?   client id   client host   topic names   regex?   rebalance timeout i32   assignor?
//!                         tagged: 0 = present i8, session timeout i32, array of (protocol name, metadata bytes)
//!  6                      assignment epoch i32   tagged: 0 = time i64
//!  7    member id         array of (topic id, array of partition i32)
//!  8    member id         member epoch i32   previous epoch i32   state i8   assigned   revoking
//!                         both arrays of (topic id, array of partition i32, tagged: 0 = array of assignment epoch i32)
//! 16    regex             topic names   metadata version i64   time i64
//! ```
//!
//! Type 4 (partition metadata) is obsolete since Kafka 4.1, so Corelog neither writes nor decodes it.

use std::sync::Arc;

use bytes::Bytes;

use super::bad_record::{BadRecord, RecordPart};
use super::field_reader::FieldReader;
use super::field_writer::FieldWriter;
use crate::group::consumer::{
    ClassicProfile, Current, Entry, GroupEpoch, Holding, Profile, Progress, ResolvedRegex,
    TargetEpoch, sorted,
};
use crate::group::consumer_messages::TopicNames;
use crate::group::id::{GroupId, InstanceId, MemberEpoch, MemberId};
use crate::group::member::Protocols;
use crate::group::request::JoinProtocol;
use crate::group::write::GroupRecord;
use corelog_base::config::Assignor;
use corelog_base::model::{PartitionIndex, TimestampMs, TopicId, TopicName, TopicPartition};

const GROUP_EPOCH: i16 = 3;
const PROFILE: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;

const VALUE_VERSION: i16 = 0;

/// The tag number of every tagged field here. No struct in these records has more than one tagged field.
const TAG: u32 = 0;

pub fn encode_entry(group: &GroupId, entry: &Entry) -> GroupRecord {
    let (kind, name, value) = match entry {
        Entry::GroupEpoch(value) => (GROUP_EPOCH, None, encode(value, write_group_epoch)),
        Entry::Profile(id, value) => (PROFILE, Some(id.as_str()), encode(value, write_profile)),
        Entry::TargetEpoch(value) => (TARGET_EPOCH, None, encode(value, write_target_epoch)),
        Entry::Target(id, value) => {
            let value = encode(value, |writer, target| {
                write_partitions(writer, target, None);
                writer.no_tagged_fields();
            });
            (TARGET, Some(id.as_str()), value)
        }
        Entry::Current(id, value) => (CURRENT, Some(id.as_str()), encode(value, write_current)),
        Entry::Regex(regex, value) => (REGEX, Some(&**regex), encode(value, write_resolved)),
    };
    let mut key = FieldWriter::new(kind, 4 + group.as_str().len() + name.map_or(0, str::len));
    key.string(group.as_str());
    if let Some(name) = name {
        key.string(name);
    }
    GroupRecord {
        key: key.finish(),
        value,
        topic_id: None,
    }
}

/// Decodes a consumer group record. Returns `None` for a record of another type.
pub fn decode_entry(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<(GroupId, Entry)>, BadRecord> {
    let mut key = FieldReader::new(RecordPart::Key, key);
    let kind = key.i16("version")?;
    if ![GROUP_EPOCH, PROFILE, TARGET_EPOCH, TARGET, CURRENT, REGEX].contains(&kind) {
        return Ok(None);
    }
    let group = GroupId::new(key.string("group")?);
    let mut member = || key.string("member id").map(MemberId::new);
    let entry = match kind {
        GROUP_EPOCH => Entry::GroupEpoch(decode(value, read_group_epoch)?),
        PROFILE => Entry::Profile(member()?, decode(value, read_profile)?),
        TARGET_EPOCH => Entry::TargetEpoch(decode(value, read_target_epoch)?),
        TARGET => {
            let target = decode(value, |reader| {
                let target = read_partitions(reader, MemberEpoch::JOIN)?;
                skip_tags(reader)?;
                Ok(target.partitions().clone())
            })?;
            Entry::Target(member()?, target)
        }
        CURRENT => Entry::Current(member()?, decode(value, read_current)?),
        _ => Entry::Regex(key.string("regex")?.into(), decode(value, read_resolved)?),
    };
    key.end()?;
    Ok(Some((group, entry)))
}

fn encode<V>(value: &Option<V>, write: impl FnOnce(&mut FieldWriter, &V)) -> Option<Bytes> {
    let value = value.as_ref()?;
    let mut writer = FieldWriter::new(VALUE_VERSION, 126);
    write(&mut writer, value);
    Some(writer.finish())
}

fn decode<V>(
    bytes: Option<&[u8]>,
    read: impl FnOnce(&mut FieldReader<'_>) -> Result<V, BadRecord>,
) -> Result<Option<V>, BadRecord> {
    let Some(bytes) = bytes else {
        return Ok(None);
    };
    let mut reader = FieldReader::new(RecordPart::Value, bytes);
    let version = reader.i16("version")?;
    if version != VALUE_VERSION {
        return Err(BadRecord::ValueVersion(version));
    }
    reader.flexible();
    let value = read(&mut reader)?;
    reader.end()?;
    Ok(Some(value))
}

fn skip_tags(reader: &mut FieldReader<'_>) -> Result<(), BadRecord> {
    reader.tagged_fields(|_, _| Ok(()))
}

fn read_tagged<V>(
    reader: &mut FieldReader<'_>,
    read: impl Fn(&mut FieldReader<'_>) -> Result<V, BadRecord>,
) -> Result<Option<V>, BadRecord> {
    let mut value = None;
    reader.tagged_fields(|tag, mut field| {
        if tag == TAG {
            value = Some(read(&mut field)?);
        }
        Ok(())
    })?;
    Ok(value)
}

/// Writes `number` as a tagged field. Like Kafka, omits the field if it has the default value 0.
fn write_tagged_number(writer: &mut FieldWriter, number: i64) {
    let bytes = number.to_be_bytes();
    writer.tagged_fields(&[(TAG, (number != 0).then_some(&bytes[..]))]);
}

fn write_group_epoch(writer: &mut FieldWriter, value: &GroupEpoch) {
    writer.i32(value.epoch.0);
    write_tagged_number(writer, value.topics_hash);
}

fn read_group_epoch(reader: &mut FieldReader<'_>) -> Result<GroupEpoch, BadRecord> {
    Ok(GroupEpoch {
        epoch: MemberEpoch(reader.i32("epoch")?),
        topics_hash: read_tagged(reader, |field| field.i64("hash"))?.unwrap_or(0),
    })
}

fn write_target_epoch(writer: &mut FieldWriter, value: &TargetEpoch) {
    writer.i32(value.epoch.0);
    write_tagged_number(writer, value.time.0);
}

fn read_target_epoch(reader: &mut FieldReader<'_>) -> Result<TargetEpoch, BadRecord> {
    Ok(TargetEpoch {
        epoch: MemberEpoch(reader.i32("assignment epoch")?),
        time: TimestampMs(read_tagged(reader, |field| field.i64("time"))?.unwrap_or(0)),
    })
}

fn write_profile(writer: &mut FieldWriter, profile: &Profile) {
    writer.compact_nullable_string(profile.instance.as_ref().map(InstanceId::as_str));
    writer.compact_nullable_string(profile.rack.as_deref());
    writer.compact_string(&profile.client_id);
    writer.compact_string(&profile.client_host);
    write_names(writer, &profile.topics);
    // Kafka writes the empty string for no regex.
    writer.compact_string(profile.regex.as_deref().unwrap_or_default());
    writer.i32(profile.rebalance_timeout_ms);
    writer.compact_nullable_string(profile.assignor.map(Assignor::name));
    let classic = profile.classic.as_ref().map(|classic| {
        let mut field = FieldWriter::default();
        field.i8(1);
        field.i32(classic.session_timeout_ms);
        field.compact_count(Some(classic.protocols.iter().count()));
        for (name, metadata) in classic.protocols.iter() {
            field.compact_string(name);
            field.compact_bytes(metadata);
            field.no_tagged_fields();
        }
        field.no_tagged_fields();
        field.finish()
    });
    writer.tagged_fields(&[(TAG, classic.as_deref())]);
}

fn read_profile(reader: &mut FieldReader<'_>) -> Result<Profile, BadRecord> {
    let assignor_named = |name: &str| {
        let mut known = [Assignor::Uniform, Assignor::Range].into_iter();
        known.find(|assignor| assignor.name() == name)
    };
    Ok(Profile {
        instance: reader.nullable_string("instance id")?.map(InstanceId::new),
        rack: reader.nullable_string("rack")?.map(Arc::from),
        client_id: reader.string("client id")?.into(),
        client_host: reader.string("client host")?.into(),
        topics: read_names(reader)?,
        regex: reader
            .nullable_string("regex")?
            .filter(|regex| !regex.is_empty())
            .map(Arc::from),
        rebalance_timeout_ms: reader.i32("rebalance timeout")?,
        assignor: reader.nullable_string("assignor")?.and_then(assignor_named),
        classic: read_tagged(reader, read_classic)?.flatten(),
    })
}

fn read_classic(reader: &mut FieldReader<'_>) -> Result<Option<ClassicProfile>, BadRecord> {
    if reader.i8("classic member")? <= 0 {
        return Ok(None);
    }
    let session_timeout_ms = reader.i32("session timeout")?;
    let mut protocols = Vec::new();
    for _ in 0..reader.count("protocols", 3)? {
        protocols.push(JoinProtocol {
            name: reader.string("protocol name")?.into(),
            metadata: Bytes::copy_from_slice(reader.bytes("protocol metadata")?),
        });
        skip_tags(reader)?;
    }
    Ok(Some(ClassicProfile {
        session_timeout_ms,
        protocols: Protocols::new(&protocols),
    }))
}

fn write_current(writer: &mut FieldWriter, current: &Current) {
    writer.i32(current.epoch.0);
    writer.i32(current.previous_epoch.0);
    writer.i8(current.progress as i8);
    for holding in [&current.assigned, &current.revoking] {
        write_partitions(writer, holding.partitions(), Some(holding.epochs()));
    }
    writer.no_tagged_fields();
}

fn read_current(reader: &mut FieldReader<'_>) -> Result<Current, BadRecord> {
    let epoch = MemberEpoch(reader.i32("member epoch")?);
    let since = epoch.max(MemberEpoch::JOIN);
    let current = Current {
        epoch,
        previous_epoch: MemberEpoch(reader.i32("previous epoch")?),
        progress: match reader.i8("state")? {
            0 => Progress::Stable,
            1 => Progress::Unrevoked,
            // An unknown state also maps to `Unreleased`, so that the member reconciles at its next heartbeat.
            _ => Progress::Unreleased,
        },
        assigned: read_partitions(reader, since)?,
        revoking: read_partitions(reader, since)?,
    };
    skip_tags(reader)?;
    Ok(current)
}

fn write_resolved(writer: &mut FieldWriter, resolved: &ResolvedRegex) {
    write_names(writer, &resolved.topics);
    writer.i64(resolved.version);
    writer.i64(resolved.time.0);
    writer.no_tagged_fields();
}

fn read_resolved(reader: &mut FieldReader<'_>) -> Result<ResolvedRegex, BadRecord> {
    let resolved = ResolvedRegex {
        topics: read_names(reader)?,
        version: reader.i64("metadata version")?,
        time: TimestampMs(reader.i64("time")?),
    };
    skip_tags(reader)?;
    Ok(resolved)
}

fn write_names(writer: &mut FieldWriter, names: &[TopicName]) {
    writer.compact_count(Some(names.len()));
    for name in names {
        writer.compact_string(name.as_str());
    }
}

/// Reads an array of topic names. Skips invalid names.
fn read_names(reader: &mut FieldReader<'_>) -> Result<TopicNames, BadRecord> {
    let mut names = Vec::new();
    for _ in 0..reader.count("topics", 1)? {
        names.extend(TopicName::new(reader.string("topic")?).ok());
    }
    Ok(sorted(names))
}

/// Writes the partitions, grouped by topic. `epochs`, if given, has the assignment epoch of each partition.
fn write_partitions(
    writer: &mut FieldWriter,
    partitions: &[TopicPartition],
    mut epochs: Option<&[MemberEpoch]>,
) {
    let by_topic = || partitions.chunk_by(|left, right| left.topic == right.topic);
    writer.compact_count(Some(by_topic().count()));
    for of_topic in by_topic() {
        writer.uuid(of_topic[0].topic.0);
        writer.compact_count(Some(of_topic.len()));
        of_topic.iter().for_each(|id| writer.i32(id.partition.0));
        let own = epochs
            .as_mut()
            .and_then(|rest| rest.split_off(..of_topic.len()));
        let field = own.map(|own| {
            let mut field = FieldWriter::default();
            field.compact_count(Some(own.len()));
            own.iter().for_each(|epoch| field.i32(epoch.0));
            field.finish()
        });
        writer.tagged_fields(&[(TAG, field.as_deref())]);
    }
}

/// Partitions without an assignment epoch, which Kafka wrote before 4.3, get `default_epoch`.
fn read_partitions(
    reader: &mut FieldReader<'_>,
    default_epoch: MemberEpoch,
) -> Result<Holding, BadRecord> {
    let mut pairs = Vec::new();
    for _ in 0..reader.count("topics", 18)? {
        let topic = TopicId(reader.uuid("topic id")?);
        let indexes = read_numbers(reader)?;
        let epochs = read_tagged(reader, read_numbers)?.unwrap_or_default();
        pairs.extend(indexes.into_iter().enumerate().map(|(place, index)| {
            let partition = PartitionIndex(index);
            let epoch = epochs
                .get(place)
                .map_or(default_epoch, |&epoch| MemberEpoch(epoch));
            (TopicPartition { topic, partition }, epoch)
        }));
    }
    Ok(Holding::from_iter(pairs))
}

fn read_numbers(reader: &mut FieldReader<'_>) -> Result<Vec<i32>, BadRecord> {
    let count = reader.nullable_count("partitions", 4)?.unwrap_or(0);
    (0..count).map(|_| reader.i32("partition")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: &[u8] = b"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x09";

    fn partition(index: i32) -> TopicPartition {
        TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(9)),
            partition: PartitionIndex(index),
        }
    }

    /// Each entry with its key and value, written by hand from Kafka's schemas.
    fn examples() -> Vec<(Entry, &'static [u8], Vec<u8>)> {
        let (member, epoch) = (MemberId::new("m"), MemberEpoch(5));
        let topics: TopicNames = [TopicName::new("t").unwrap()].into();
        let profile = Profile {
            instance: Some(InstanceId::new("i")),
            rack: None,
            client_id: "c".into(),
            client_host: "/h".into(),
            topics: topics.clone(),
            regex: Some("r.*".into()),
            rebalance_timeout_ms: 7,
            assignor: Some(Assignor::Range),
            classic: Some(ClassicProfile {
                session_timeout_ms: 8,
                protocols: Protocols::chosen("p", b"xy"),
            }),
        };
        let current = Current {
            epoch,
            previous_epoch: MemberEpoch(4),
            progress: Progress::Unrevoked,
            assigned: Holding::default(),
            revoking: Holding::from_iter([(partition(2), MemberEpoch(3))]),
        };
        let time = TimestampMs(6);
        let resolved = ResolvedRegex {
            topics,
            version: 1,
            time,
        };
        vec![
            (
                Entry::GroupEpoch(Some(GroupEpoch { epoch, topics_hash: 0 })),
                b"\0\x03\0\x01g",
                b"\0\0\0\0\0\x05\0".to_vec(),
            ),
            (
                Entry::Profile(member.clone(), Some(profile)),
                b"\0\x05\0\x01g\0\x01m",
                b"\0\0\x02i\0\x02c\x03/h\x02\x02t\x04r.*\0\0\0\x07\x06range\x01\0\x0d\x01\0\0\0\x08\x02\x02p\x03xy\0\0".to_vec(),
            ),
            (
                Entry::TargetEpoch(Some(TargetEpoch { epoch, time })),
                b"\0\x06\0\x01g",
                b"\0\0\0\0\0\x05\x01\0\x08\0\0\0\0\0\0\0\x06".to_vec(),
            ),
            (
                Entry::Target(member.clone(), Some([partition(1), partition(2)].into())),
                b"\0\x07\0\x01g\0\x01m",
                [b"\0\0\x02", TOPIC, b"\x03\0\0\0\x01\0\0\0\x02\0\0"].concat(),
            ),
            (
                Entry::Current(member, Some(current)),
                b"\0\x08\0\x01g\0\x01m",
                [b"\0\0\0\0\0\x05\0\0\0\x04\x01\x01\x02", TOPIC, b"\x02\0\0\0\x02\x01\0\x05\x02\0\0\0\x03\0"].concat(),
            ),
            (
                Entry::Regex("r.*".into(), Some(resolved)),
                b"\0\x10\0\x01g\0\x03r.*",
                b"\0\0\x02\x02t\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x06\0".to_vec(),
            ),
        ]
    }

    #[test]
    fn entries_have_kafkas_bytes() {
        let group = GroupId::new("g");
        for (entry, key, value) in examples() {
            let record = encode_entry(&group, &entry);
            assert_eq!(
                (&record.key[..], record.value.as_deref()),
                (key, Some(&value[..]))
            );
            assert_eq!(
                decode_entry(key, Some(&value)),
                Ok(Some((group.clone(), entry)))
            );
            let (_, tombstone) = decode_entry(key, None).unwrap().unwrap();
            let record = encode_entry(&group, &tombstone);
            assert_eq!((&record.key[..], record.value), (key, None));
        }
        assert_eq!(decode_entry(b"\0\x04\0\x01g", None), Ok(None));
    }

    #[test]
    fn a_truncated_record_is_refused() {
        for (_, key, value) in examples() {
            for length in 0..key.len() {
                assert!(decode_entry(&key[..length], Some(&value)).is_err());
            }
            for length in 0..value.len() {
                assert!(decode_entry(key, Some(&value[..length])).is_err());
            }
        }
    }
}
