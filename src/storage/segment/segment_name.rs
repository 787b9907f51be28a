use std::fmt;
use std::path::{Path, PathBuf};

use corelog_base::model::Offset;

/// Kafka's names are 20 digits wide, so that they sort as their offsets do.
const DIGITS: usize = 20;

/// The suffix of a file that was renamed for deletion, as in Kafka. The file is no longer part of the log.
pub const DELETED_SUFFIX: &str = ".deleted";

/// The suffix of a file that is still being written. If a crash leaves such a file, it was never part of the log.
pub use corelog_io::atomic_file::UNFINISHED_SUFFIX;

/// The suffix of a file that compaction is writing. The file is not part of the log until it is swapped in for the original segments.
pub const CLEANED_SUFFIX: &str = ".cleaned";

/// The suffix of a cleaned segment while it replaces other segments. Recovery completes an interrupted swap.
pub const SWAP_SUFFIX: &str = ".swap";

/// The kinds of file that belong to a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SegmentFileKind {
    /// The record batches, end to end.
    Log,
    /// The sparse index from offsets to file positions.
    OffsetIndex,
    /// The sparse index from timestamps to offsets.
    TimeIndex,
    /// The aborted transactions whose markers are in the segment. Checkpoints create and remove these files.
    TransactionIndex,
    /// The producer state at exactly this offset. The format differs from Kafka's `.snapshot`, which keeps a single batch per producer. The
    /// suffix differs too, because Kafka's tool would misread the file.
    Producers,
}

impl SegmentFileKind {
    pub const ALL: [Self; 5] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TransactionIndex,
        Self::Producers,
    ];

    pub fn suffix(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TransactionIndex => ".txnindex",
            Self::Producers => ".producers",
        }
    }
}

/// The largest base offset accepted in a file name. No log reaches it, and the offsets in a segment that starts here cannot overflow.
const BASE_OFFSET_MAX: i64 = 1 << 62;

/// The name of a file in a partition's directory that belongs to an offset: `<20 digits>.<kind>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentFileName {
    pub base_offset: Offset,
    pub kind: SegmentFileKind,
}

impl SegmentFileName {
    pub fn new(base_offset: Offset, kind: SegmentFileKind) -> Self {
        debug_assert!(base_offset.0 >= 0, "a segment starts at an offset");
        Self { base_offset, kind }
    }

    /// Parses a segment file's name. Returns `None` for any other name, including one that is not spelled as the broker writes it.
    pub fn parse(name: &str) -> Option<Self> {
        let (digits, suffix) = name.split_at_checked(DIGITS)?;
        let kind = SegmentFileKind::ALL
            .into_iter()
            .find(|kind| kind.suffix() == suffix)?;
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let base_offset = digits
            .parse()
            .ok()
            .filter(|offset| *offset <= BASE_OFFSET_MAX)?;
        Some(Self {
            base_offset: Offset(base_offset),
            kind,
        })
    }
}

impl fmt::Display for SegmentFileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0DIGITS$}{}", self.base_offset.0, self.kind.suffix())
    }
}

/// The name of the preallocated file that becomes the next segment. A crash may leave this file behind.
pub fn spare_file() -> String {
    format!("next-segment{UNFINISHED_SUFFIX}")
}

/// Whether a file is left over from an operation that a crash interrupted. Recovery removes such files.
pub fn is_leftover(name: &str) -> bool {
    [DELETED_SUFFIX, UNFINISHED_SUFFIX, CLEANED_SUFFIX]
        .iter()
        .any(|suffix| name.ends_with(suffix))
}

pub(crate) fn log_path(dir: &Path, segment: Offset) -> PathBuf {
    dir.join(SegmentFileName::new(segment, SegmentFileKind::Log).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_twenty_digits_and_a_kind() {
        let name = SegmentFileName::new(Offset(4_096), SegmentFileKind::TimeIndex);
        assert_eq!(name.to_string(), "00000000000000004096.timeindex");
    }

    #[test]
    fn every_name_reads_back() {
        for kind in SegmentFileKind::ALL {
            for offset in [0, 1, 12_345, BASE_OFFSET_MAX] {
                let name = SegmentFileName::new(Offset(offset), kind);
                assert_eq!(SegmentFileName::parse(&name.to_string()), Some(name));
            }
        }
    }

    #[test]
    fn other_files_are_not_mistaken_for_segments() {
        for other in [
            "",
            "0.log",
            "leader-epoch-checkpoint",
            "00000000000000000000",
            "00000000000000000000.logs",
            "00000000000000000000.log.deleted",
            "00000000000000000000.snapshot",
            "+0000000000000000001.log",
            "-0000000000000000001.log",
            "99999999999999999999.log",
            "04611686018427387905.log",
            "09223372036854775806.log",
            "09223372036854775807.log",
            "000000000000000000000.log",
            "0000000000000000000\u{e9}.log",
        ] {
            assert_eq!(SegmentFileName::parse(other), None, "{other:?}");
        }
    }

    #[test]
    fn leftovers_are_recognised_by_their_suffix() {
        assert!(is_leftover("00000000000000000000.log.deleted"));
        assert!(is_leftover("partition.checkpoint.tmp"));
        assert!(is_leftover("00000000000000000000.index.cleaned"));
        assert!(!is_leftover("00000000000000000000.log.swap"));
        assert!(!is_leftover("00000000000000000000.log"));
    }
}
