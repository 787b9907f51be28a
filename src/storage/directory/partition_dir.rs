use std::fmt;

use corelog_base::model::{PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_io::random;

/// The longest name of a directory entry (NAME_MAX).
const FILE_NAME_BYTES_MAX: usize = 255;

/// The length of a UUID in hex digits.
const UNIQUE_DIGITS: usize = 32;

/// The name of a partition's directory, `<topic>-<partition>` as in Kafka. Parsing splits at the last `-`, so a topic name may contain `-`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PartitionDirName {
    pub topic: TopicName,
    pub partition: PartitionIndex,
}

impl PartitionDirName {
    /// Parses a partition directory's name. Returns `None` for any other name, including one that is not spelled as the broker writes it.
    pub fn parse(name: &str) -> Option<Self> {
        let (topic, partition) = name.rsplit_once('-')?;
        Some(Self {
            topic: TopicName::new(topic).ok()?,
            partition: parse_partition(partition)?,
        })
    }
}

impl fmt::Display for PartitionDirName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Why a directory no longer belongs to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Removal {
    /// Its topic was deleted, or a reassignment removed the replica.
    Deleted,
    /// The broker found the directory at startup or while creating a topic, and no topic owns it.
    Stray,
}

impl Removal {
    const ALL: [Self; 2] = [Self::Deleted, Self::Stray];

    fn suffix(self) -> &'static str {
        match self {
            Self::Deleted => "-delete",
            Self::Stray => "-stray",
        }
    }
}

/// The name of a directory that awaits deletion and no longer belongs to a partition: `<topic>-<partition>.<32 hex digits>-delete` or
/// `-stray`, as in Kafka.
///
/// It never parses as a live partition's name, which ends in a number. The hex digits are the topic id or random, and distinguish
/// directories that had the same name. The topic name is only for human readers, and is shortened if the file name would be too long.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RemovedDirName {
    pub removal: Removal,
    partition: PartitionIndex,
    unique: uuid::Uuid,
    topic_shown: String,
}

impl RemovedDirName {
    pub fn deleted(topic: &TopicName, topic_id: TopicId, partition: PartitionIndex) -> Self {
        Self::new(Removal::Deleted, topic, partition, topic_id.0)
    }

    /// The name for a replica that a reassignment has removed. It is random, because the same partition can be removed from this broker again
    /// before the first directory is deleted.
    pub fn reassigned(topic: &TopicName, partition: PartitionIndex) -> Self {
        Self::new(Removal::Deleted, topic, partition, random::uuid())
    }

    /// The name for a stray directory. It is random, so each call returns a new one.
    pub fn stray(topic: &TopicName, partition: PartitionIndex) -> Self {
        Self::new(Removal::Stray, topic, partition, random::uuid())
    }

    /// The name for a stray directory that the metadata does not know. It has the topic id, which
    /// marks the directory as the replica's only one.
    pub fn unknown(topic: &TopicName, id: TopicPartition) -> Self {
        Self::new(Removal::Stray, topic, id.partition, id.topic.0)
    }

    /// The partition that this name stands for if [`Self::unknown`] has made it. The directory's
    /// files must confirm that.
    pub fn as_unknown(&self) -> Option<TopicPartition> {
        (self.removal == Removal::Stray).then_some(TopicPartition {
            topic: TopicId(self.unique),
            partition: self.partition,
        })
    }

    fn new(
        removal: Removal,
        topic: &TopicName,
        partition: PartitionIndex,
        unique: uuid::Uuid,
    ) -> Self {
        let fixed_bytes = format!("-{partition}.").len() + UNIQUE_DIGITS + removal.suffix().len();
        let shown_bytes = topic.as_str().len().min(FILE_NAME_BYTES_MAX - fixed_bytes);
        Self {
            removal,
            partition,
            unique,
            topic_shown: topic.as_str()[..shown_bytes].to_owned(),
        }
    }

    pub fn partition(&self) -> PartitionIndex {
        self.partition
    }

    /// Parses the name of a removed directory. Returns `None` for any other name.
    pub fn parse(name: &str) -> Option<Self> {
        let with_suffix = |removal: Removal| Some((removal, name.strip_suffix(removal.suffix())?));
        let (removal, rest) = Removal::ALL.into_iter().find_map(with_suffix)?;
        let (rest, unique) = rest.rsplit_once('.')?;
        let (topic, partition) = rest.rsplit_once('-')?;
        if unique.len() != UNIQUE_DIGITS {
            return None;
        }
        Some(Self {
            removal,
            partition: parse_partition(partition)?,
            unique: uuid::Uuid::try_parse(unique).ok()?,
            topic_shown: topic.to_owned(),
        })
    }
}

impl fmt::Display for RemovedDirName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{}.{}{}",
            self.topic_shown,
            self.partition,
            self.unique.simple(),
            self.removal.suffix()
        )
    }
}

/// The copy of a replica that is moving between log directories: `<topic>-<partition>.<topic id>-future`, as in Kafka.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FutureDirName {
    pub id: TopicPartition,
    topic_shown: String,
}

impl FutureDirName {
    /// This has the same length as `-delete`, so that a long topic name is shortened in the same way in both.
    const SUFFIX: &str = "-future";

    pub fn new(topic: &TopicName, id: TopicPartition) -> Self {
        let topic_shown = RemovedDirName::deleted(topic, id.topic, id.partition).topic_shown;
        Self { id, topic_shown }
    }

    /// Parses the name of a `-future` directory. Returns `None` for any other name.
    pub fn parse(name: &str) -> Option<Self> {
        let stem = name.strip_suffix(Self::SUFFIX)?;
        let like = RemovedDirName::parse(&format!("{stem}{}", Removal::Deleted.suffix()))?;
        let id = TopicPartition {
            topic: TopicId(like.unique),
            partition: like.partition,
        };
        Some(Self {
            id,
            topic_shown: like.topic_shown,
        })
    }

    /// The name under which this directory awaits deletion. It is random, so each call returns a new one.
    pub fn for_deletion(&self) -> RemovedDirName {
        RemovedDirName {
            removal: Removal::Deleted,
            partition: self.id.partition,
            unique: random::uuid(),
            topic_shown: self.topic_shown.clone(),
        }
    }
}

impl fmt::Display for FutureDirName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (topic, unique) = (&self.topic_shown, self.id.topic.0.simple());
        write!(f, "{topic}-{}.{unique}{}", self.id.partition, Self::SUFFIX)
    }
}

/// Accepts only digits without a sign or leading zeros, so that each partition has exactly one name.
fn parse_partition(digits: &str) -> Option<PartitionIndex> {
    let index: i32 = digits.parse().ok()?;
    (index >= 0 && index.to_string() == digits).then_some(PartitionIndex(index))
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::limits::{PARTITIONS_PER_TOPIC_MAX, TOPIC_NAME_BYTES_MAX};

    fn topic(name: &str) -> TopicName {
        TopicName::new(name).unwrap()
    }

    fn id(number: u128) -> TopicId {
        TopicId(uuid::Uuid::from_u128(number))
    }

    #[test]
    fn the_last_dash_divides_topic_and_partition() {
        for name in ["orders", "a-b", "a-1", "a.b-c_d", "-", "x-delete", "..."] {
            let dir = PartitionDirName {
                topic: topic(name),
                partition: PartitionIndex(17),
            };
            assert_eq!(dir.to_string(), format!("{name}-17"));
            assert_eq!(PartitionDirName::parse(&dir.to_string()), Some(dir));
        }
    }

    #[test]
    fn a_partition_has_only_one_name() {
        for other in [
            "orders",
            "orders-",
            "orders-01",
            "orders-+1",
            "orders--1x",
            "-1",
            "orders-2147483648",
            "o/x-1",
        ] {
            assert_eq!(PartitionDirName::parse(other), None, "{other:?}");
        }
        assert_eq!(
            PartitionDirName::parse("orders--1").unwrap().topic.as_str(),
            "orders-"
        );
    }

    #[test]
    fn a_removed_directory_reads_back_and_is_never_a_live_one() {
        for name in ["orders", "a-1.b-2", "x-delete", "x-stray"] {
            let (name, partition) = (topic(name), PartitionIndex(3));
            for dir in [
                RemovedDirName::deleted(&name, id(0xfeed), partition),
                RemovedDirName::stray(&name, partition),
            ] {
                assert_eq!(RemovedDirName::parse(&dir.to_string()), Some(dir.clone()));
                assert_eq!(PartitionDirName::parse(&dir.to_string()), None);
            }
        }
        for live in [
            "x-0.0000000000000000000000000000feed-delete",
            "x-0.0000000000000000000000000000feed-stray",
        ] {
            let live = PartitionDirName {
                topic: topic(live),
                partition: PartitionIndex(0),
            };
            assert_eq!(RemovedDirName::parse(&live.to_string()), None);
        }
    }

    #[test]
    fn the_longest_names_fit_a_file_name_and_stay_distinct() {
        let long = topic(&"x".repeat(TOPIC_NAME_BYTES_MAX));
        let partition = PartitionIndex(PARTITIONS_PER_TOPIC_MAX - 1);
        let live = PartitionDirName {
            topic: long.clone(),
            partition,
        };
        assert!(live.to_string().len() <= FILE_NAME_BYTES_MAX);
        let names = [
            RemovedDirName::deleted(&long, id(1), partition),
            RemovedDirName::deleted(&long, id(2), partition),
            RemovedDirName::stray(&long, partition),
            RemovedDirName::stray(&long, partition),
        ];
        for (index, name) in names.iter().enumerate() {
            assert_eq!(name.to_string().len(), FILE_NAME_BYTES_MAX);
            assert_eq!(
                RemovedDirName::parse(&name.to_string()).as_ref(),
                Some(name)
            );
            assert!(!names[..index].contains(name));
        }
    }
}
