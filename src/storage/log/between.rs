//! Returns the batches between two known boundaries, without an index lookup or a look at a header.

use super::Log;
use crate::reading::byte_run::ByteRun;
use crate::reading::read_steps::ReadSteps;
use corelog_base::model::{FilePosition, LogMark};

impl Log {
    /// The batches from `start` to `end`. `None` unless there are some, all of them were appended
    /// to the active segment since the log was opened, they are in memory, and they fit the limits.
    pub fn between(
        &self,
        start: LogMark,
        end: LogMark,
        max_bytes: usize,
        steps: &mut ReadSteps,
    ) -> Option<ByteRun> {
        let (from, to) = (self.active_position(start)?, self.active_position(end)?);
        if to <= from || to.0 - from.0 > max_bytes as u64 {
            return None;
        }
        let run = self.in_memory(self.active_key(), from, from, to, steps);
        run.filter(|run| run.end() == to)
    }

    /// Marks from before the log was opened are not used: their bytes may come from disk unverified.
    fn active_position(&self, mark: LogMark) -> Option<FilePosition> {
        let (base, opened_at) = (self.active.base_offset(), self.opened_at);
        if mark.offset < opened_at.offset.max(base) {
            None
        } else if mark.offset == base {
            Some(FilePosition::ZERO)
        } else if mark.offset == opened_at.offset {
            Some(opened_at.position)
        } else {
            (mark.segment == base).then_some(mark.position)
        }
    }
}
