//! Tracks the segment files that must not be opened again, because they are deleted, about to be deleted, or replaced by a cleaned segment.

use std::collections::VecDeque;

use rustc_hash::FxHashSet;

use crate::segment::segment_key::{LogId, SegmentKey};

/// A segment file, or all files of a log, that must not be opened again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Retired {
    Log(LogId),
    Segment(SegmentKey),
}

impl Retired {
    pub fn covers(self, key: SegmentKey) -> bool {
        match self {
            Self::Log(log) => key.log == log,
            Self::Segment(segment) => key == segment,
        }
    }
}

/// The `limit` most recently retired (deleted or replaced) files. Older entries can be forgotten, because only a read that was planned before
/// a file was retired can still ask for it. If such a read asks for a forgotten file, it gets a disk error, and its client retries.
pub struct RetiredFiles {
    latest: VecDeque<Retired>,
    members: FxHashSet<Retired>,
    limit: usize,
}

impl RetiredFiles {
    pub fn new(limit: usize) -> Self {
        assert!(
            limit > 0,
            "the most recently retired file must be remembered"
        );
        Self {
            latest: VecDeque::new(),
            members: FxHashSet::default(),
            limit,
        }
    }

    pub fn insert(&mut self, what: Retired) {
        if !self.members.insert(what) {
            return;
        }
        if self.latest.len() == self.limit {
            let oldest = self.latest.pop_front().expect("the limit is not zero");
            self.members.remove(&oldest);
        }
        self.latest.push_back(what);
    }

    pub fn contains(&self, key: SegmentKey) -> bool {
        self.members.contains(&Retired::Log(key.log))
            || self.members.contains(&Retired::Segment(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::Offset;

    #[test]
    fn the_oldest_retired_file_is_forgotten_at_the_limit() {
        let key = |segment| SegmentKey::appended(LogId(1), Offset(segment));
        let mut retired = RetiredFiles::new(3);
        for segment in 0..3 {
            retired.insert(Retired::Segment(key(segment)));
        }
        retired.insert(Retired::Segment(key(2)));
        assert!(retired.contains(key(0)), "the same again takes no room");
        retired.insert(Retired::Log(LogId(2)));
        assert!(!retired.contains(key(0)));
        assert!(retired.contains(key(1)));
        assert!(retired.contains(SegmentKey::appended(LogId(2), Offset(7))));
        assert!(!retired.contains(SegmentKey::appended(LogId(3), Offset(1))));
    }
}
