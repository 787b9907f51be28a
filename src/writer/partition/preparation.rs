//! The state of the preallocated space after a log's end.
//!
//! Invariants:
//! - At most one task prepares space for a partition.
//! - At most one roll is in progress.
//! - At most one spare file (the preallocated file for the next segment) exists.

use std::cell::Cell;

use corelog_base::model::FilePosition;

#[derive(Default)]
pub struct Preparation {
    is_running: Cell<bool>,
    is_rolling: Cell<bool>,
    is_out_of_space: Cell<bool>,
    spare: Cell<Spare>,
}

/// The state of the spare file: a preallocated file that becomes the next segment at a roll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spare {
    #[default]
    Absent,
    /// The spare file exists, with this size.
    Ready(FilePosition),
    /// Creating the spare file failed. It is not retried before the next roll: on a nearly full disk, each attempt would briefly take all free space.
    Failed,
}

impl Spare {
    pub fn size_bytes(self) -> u64 {
        match self {
            Self::Ready(prepared) => prepared.0,
            Self::Absent | Self::Failed => 0,
        }
    }
}

impl Preparation {
    /// Whether a task is preallocating space or creating the next segment.
    pub fn is_running(&self) -> bool {
        self.is_running.get()
    }

    pub fn begin(&self) {
        assert!(
            !self.is_running.replace(true),
            "one task at a time prepares space"
        );
    }

    pub fn end(&self) {
        assert!(self.is_running.replace(false), "only a running task ends");
    }

    /// Whether a roll is in progress. The new segment's file is named after the log end offset, so nothing may be appended meanwhile.
    pub fn is_rolling(&self) -> bool {
        self.is_rolling.get()
    }

    pub fn begin_roll(&self) {
        assert!(!self.is_rolling.replace(true), "one roll at a time");
    }

    pub fn end_roll(&self) {
        assert!(
            self.is_rolling.replace(false),
            "only a roll in progress ends"
        );
    }

    /// Whether the last preallocation failed, and the failure was logged.
    pub fn is_out_of_space(&self) -> bool {
        self.is_out_of_space.get()
    }

    /// Records a failed preallocation. Returns whether it is the first failure since the last success.
    pub fn on_out_of_space(&self) -> bool {
        !self.is_out_of_space.replace(true)
    }

    pub fn on_prepared(&self) {
        self.is_out_of_space.set(false);
    }

    pub fn spare(&self) -> Spare {
        self.spare.get()
    }

    /// Records the result of an attempt to make the spare file.
    pub fn set_spare(&self, spare: Spare) {
        assert_eq!(
            self.spare.replace(spare),
            Spare::Absent,
            "a log has one spare file"
        );
    }

    /// Hands the spare file to the roll in progress. The state becomes `Failed`, which stops new spare files, until the roll succeeds and calls
    /// `forget_spare`.
    pub fn use_spare(&self) -> Spare {
        assert!(self.is_rolling(), "only a roll uses the spare file");
        self.spare.replace(Spare::Failed)
    }

    /// Call this when the spare file has become a segment or is being removed. Returns its last state.
    pub fn forget_spare(&self) -> Spare {
        self.spare.take()
    }
}
