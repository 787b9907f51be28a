//! In which steps kills struck: each step changes more than one file, or files and what others know of them.

use std::collections::BTreeMap;
use std::fmt;

use rand::RngExt;
use rand::rngs::StdRng;

/// A step of the broker, told by the operation and the file in which the process died.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Append,
    MoveCopy,
    MoveRename,
    MoveCount,
    LogDirTable,
    LogDirStamp,
    AckBuffer,
    Journal,
    CachingMark,
    SegmentRoll,
    SegmentSeal,
    SegmentIndexes,
    AbortedIndex,
    Checkpoint,
    ProducerSnapshot,
    LeaderEpochs,
    CompactionWrites,
    CompactionSwap,
    CleanerCheckpoint,
    SegmentRemoval,
    Truncation,
    DirectoryOfNewPartition,
    DirectoryOfDeletedPartition,
    StrayDirectory,
    MetadataChange,
    MetadataSnapshot,
    Formatting,
    DirectorySync,
    /// Nothing was being changed.
    Reading,
    Other,
}

/// The first one whose word is in the line is the step. `next-segment.tmp` stands before the segment whose name it gets.
const WORDS: [(&str, Step); 36] = [
    ("move.count", Step::MoveCount),
    ("-future to", Step::MoveRename),
    ("-future", Step::MoveCopy),
    ("log-directories", Step::LogDirTable),
    ("directory.stamp", Step::LogDirStamp),
    (".acks", Step::AckBuffer),
    ("journal", Step::Journal),
    ("write.caching", Step::CachingMark),
    ("truncating", Step::Truncation),
    ("__metadata.new", Step::Formatting),
    ("next-segment", Step::SegmentRoll),
    (".swap", Step::CompactionSwap),
    (".cleaned", Step::CompactionWrites),
    (".deleted", Step::SegmentRemoval),
    ("-delete", Step::DirectoryOfDeletedPartition),
    ("-stray", Step::StrayDirectory),
    ("cleaner.checkpoint", Step::CleanerCheckpoint),
    ("partition.checkpoint", Step::Checkpoint),
    ("partition.metadata", Step::DirectoryOfNewPartition),
    ("leader-epoch-checkpoint", Step::LeaderEpochs),
    (".producers", Step::ProducerSnapshot),
    (".txnindex", Step::AbortedIndex),
    (".index", Step::SegmentIndexes),
    (".timeindex", Step::SegmentIndexes),
    ("metadata.snapshot", Step::MetadataSnapshot),
    ("meta.properties", Step::Formatting),
    ("metadata.log", Step::MetadataChange),
    ("metadata.end", Step::MetadataChange),
    ("__metadata", Step::Formatting),
    ("Remove of", Step::SegmentRemoval),
    ("Resize of", Step::SegmentSeal),
    ("Allocate of", Step::Append),
    ("Create of /data", Step::DirectoryOfNewPartition),
    ("Write of", Step::Append),
    (".log", Step::Append),
    ("Sync of", Step::DirectorySync),
];

/// A word of an operation that changes more than a log's end, for a kill in it.
pub fn some_word(rng: &mut StdRng) -> &'static str {
    const RARE: [&str; 12] = [
        ".ring",
        ".acks",
        "truncating",
        ".swap",
        ".cleaned",
        "next-segment",
        "metadata.snapshot",
        "cleaner",
        ".producers",
        ".deleted",
        "-delete",
        "Remove of",
    ];
    RARE[rng.random_range(0..RARE.len())]
}

impl Step {
    fn of(killed_in: &str) -> Self {
        if ["Look ", "Open ", "Read "]
            .iter()
            .any(|it| killed_in.starts_with(it))
        {
            return Self::Reading;
        }
        let found = WORDS.iter().find(|(word, _)| killed_in.contains(word));
        found.map_or(Self::Other, |(_, step)| *step)
    }
}

/// So many seeds are named for each step.
const SEEDS_NAMED: usize = 3;

/// How often each step was struck, and the first seeds that did.
#[derive(Clone, Debug, Default)]
pub struct Struck(BTreeMap<Step, (u64, Vec<u64>)>);

impl Struck {
    /// `killed_in` is what the world says: `Rename of /data/a to /data/b`.
    pub fn note(&mut self, seed: u64, killed_in: &str) {
        self.add_to(Step::of(killed_in), 1, &[seed]);
    }

    pub fn add(&mut self, other: &Self) {
        for (&step, (count, seeds)) in &other.0 {
            self.add_to(step, *count, seeds);
        }
    }

    fn add_to(&mut self, step: Step, more: u64, by: &[u64]) {
        let (count, seeds) = self.0.entry(step).or_default();
        *count += more;
        seeds.extend(by);
        seeds.sort_unstable();
        seeds.dedup();
        seeds.truncate(SEEDS_NAMED);
    }
}

impl fmt::Display for Struck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (step, (count, seeds))) in self.0.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            let seeds: Vec<String> = seeds.iter().map(u64::to_string).collect();
            write!(f, "{comma}{step:?} {count} (seeds {})", seeds.join(" "))?;
        }
        Ok(())
    }
}
