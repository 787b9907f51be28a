//! Counts the broker steps that kills have hit. Each step changes several files, or a file and the state that refers to it.

use std::collections::BTreeMap;
use std::fmt;

use rand::RngExt;
use rand::rngs::StdRng;

/// A step of the broker, identified by the operation and the file at which the process was killed.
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

/// The first entry that occurs in the operation's description gives the step. So `next-segment.tmp` comes before the segment that it is renamed to.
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

/// Returns a random pattern that aims a kill at an operation that does more than append to a log.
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

/// The number of example seeds listed for each step.
const SEEDS_NAMED: usize = 3;

/// How many kills hit each step, and the first seeds in which they did.
#[derive(Clone, Debug, Default)]
pub struct KilledSteps(BTreeMap<Step, (u64, Vec<u64>)>);

impl KilledSteps {
    /// `killed_in` is the simulation's description of the operation, such as `Rename of /data/a to /data/b`.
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

impl fmt::Display for KilledSteps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (step, (count, seeds))) in self.0.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            let seeds: Vec<String> = seeds.iter().map(u64::to_string).collect();
            write!(f, "{comma}{step:?} {count} (seeds {})", seeds.join(" "))?;
        }
        Ok(())
    }
}
