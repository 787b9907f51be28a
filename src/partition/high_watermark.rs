//! Tracks the high watermark as an exact byte position in the log.
//!
//! The log's written and synced byte positions cannot be used for this, because a write often ends inside a batch. A fetch would then count
//! bytes that it may not read yet.

use std::collections::VecDeque;

use corelog_base::model::{LogMark, Offset};

/// The most uncommitted batches whose end positions are tracked. At the limit, a new batch is merged with the previous batch, and both count
/// as committed once the new batch is.
const UNCOMMITTED_ENDS_MAX: usize = 4096;

#[derive(Debug)]
pub struct HighWatermark {
    end: LogMark,
    /// The ends of the uncommitted batches, oldest first.
    uncommitted: VecDeque<LogMark>,
}

impl HighWatermark {
    /// Starts tracking a log that is committed up to `end`.
    pub fn new(end: LogMark) -> Self {
        Self {
            end,
            uncommitted: VecDeque::new(),
        }
    }

    pub fn mark(&self) -> LogMark {
        self.end
    }

    /// The highest offset to which the high watermark can advance.
    pub(crate) fn appended_end(&self) -> Offset {
        self.uncommitted.back().unwrap_or(&self.end).offset
    }

    /// Records that a batch ending at `end` was appended.
    pub fn on_appended(&mut self, end: LogMark) {
        self.uncommitted.truncate(UNCOMMITTED_ENDS_MAX - 1);
        self.uncommitted.push_back(end);
    }

    /// Marks everything below `up_to` as committed, and returns the number of newly committed bytes. If those bytes span more than one
    /// segment, returns `u64::MAX`, which satisfies any waiting fetch.
    pub fn advance(&mut self, up_to: Offset) -> u64 {
        let before = self.end;
        while let Some(&next) = self.uncommitted.front()
            && next.offset <= up_to
        {
            self.end = next;
            self.uncommitted.pop_front();
        }
        bytes_between(before, self.end)
    }

    /// Like `advance`, for a batch boundary that may be missing from `uncommitted`, such as one that log recovery has found.
    pub(super) fn advance_to(&mut self, mark: LogMark) -> u64 {
        let before = self.end;
        self.advance(mark.offset);
        if self.end.offset < mark.offset {
            self.end = mark;
        }
        bytes_between(before, self.end)
    }
}

/// The bytes from `before` to the later mark `now`. `u64::MAX` if they span more than one segment.
pub fn bytes_between(before: LogMark, now: LogMark) -> u64 {
    if now.offset == before.offset {
        0
    } else if now.segment == before.segment {
        now.position.0.saturating_sub(before.position.0)
    } else if now.segment == before.offset {
        now.position.0
    } else {
        u64::MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::FilePosition;

    fn mark(segment: i64, position: u64, offset: i64) -> LogMark {
        LogMark {
            segment: Offset(segment),
            position: FilePosition(position),
            offset: Offset(offset),
        }
    }

    #[test]
    fn only_whole_committed_batches_count() {
        let mut end = HighWatermark::new(mark(0, 100, 5));
        end.on_appended(mark(0, 150, 6));
        end.on_appended(mark(0, 300, 9));
        assert_eq!(end.advance(Offset(5)), 0);
        assert_eq!(end.advance(Offset(8)), 50);
        assert_eq!(end.mark(), mark(0, 150, 6));
        assert_eq!(end.advance(Offset(9)), 150);
        assert_eq!(end.advance(Offset(9)), 0);
    }

    #[test]
    fn bytes_are_counted_into_the_next_segment_and_no_further() {
        let mut end = HighWatermark::new(mark(0, 100, 5));
        end.on_appended(mark(5, 40, 6));
        assert_eq!(end.advance(Offset(6)), 40);
        end.on_appended(mark(5, 80, 7));
        end.on_appended(mark(7, 40, 8));
        assert_eq!(end.advance(Offset(8)), u64::MAX);
    }
}
