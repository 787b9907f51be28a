//! The error for a coordinator's record that cannot be decoded.

/// A record of `__consumer_offsets` or `__transaction_state` that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecord {
    #[error("the {part} ends at byte {at}, in the middle of {field}")]
    Truncated {
        part: RecordPart,
        field: &'static str,
        at: usize,
    },
    #[error("the {part} gives {field} a length of {length}")]
    Length {
        part: RecordPart,
        field: &'static str,
        length: i64,
    },
    #[error("{field} of the {part} is invalid")]
    Illegal {
        part: RecordPart,
        field: &'static str,
    },
    #[error("the value has the unknown version {0}")]
    ValueVersion(i16),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPart {
    Key,
    Value,
}

impl std::fmt::Display for RecordPart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}
