//! Connects a log with the shard's ack buffer: a page-cache file that holds unwritten log bytes, so that small batches can be acknowledged before
//! a disk write. Decides what to copy into the buffer, and how those bytes reach the disk afterwards.

use super::Log;
use crate::journal::block::BlockBuilder;
use crate::marks::Reach;
use corelog_base::model::limits::SECTOR_BYTES;
use corelog_base::model::{FilePosition, TopicPartition};

impl Log {
    /// How many bytes must be copied to the ack buffer, as one entry, so that the whole log survives a process kill. `None` if that would need
    /// bytes of an earlier segment.
    ///
    /// An entry starts on a sector boundary, so it repeats some bytes that are already durable. A power loss may drop the segment write of those
    /// bytes after the ack buffer has freed them. Without the repetition, replay would then leave zeros before the entry in that sector, and
    /// recovery would report a torn write as damage.
    pub fn buffer_entry_bytes(&self) -> Option<u64> {
        let end = self.appender.end();
        let new_bytes = end.bytes - self.marks.durable_reach().bytes;
        let start = end.mark.position.0.checked_sub(new_bytes)?;
        Some(new_bytes + start % SECTOR_BYTES)
    }

    /// Adds the bytes that are not durable yet to `block`, as one ack buffer entry. Returns the entry's end, for [`Self::on_buffered`].
    pub fn add_to_buffer_block(
        &self,
        block: &mut BlockBuilder,
        partition: TopicPartition,
    ) -> Reach {
        let len_bytes = self
            .buffer_entry_bytes()
            .expect("an entry lies in one segment");
        let end = self.end();
        let bytes = self.unwritten(
            end.segment,
            FilePosition(end.position.0 - len_bytes)..end.position,
        );
        assert_eq!(
            bytes.len() as u64,
            len_bytes,
            "bytes that are not durable are in memory"
        );
        let batches = self.newest_batches.newest_first();
        block.append_batches(partition, (end.segment, end.offset), bytes, batches);
        self.appender.end()
    }

    pub fn on_buffered(&mut self, end: Reach) {
        self.marks.on_buffered(end);
        self.assert_invariants();
    }

    /// Sends the bulk of a large append straight to the segment, so that at most `entry_bytes_max` remain to be copied to the ack buffer.
    pub fn bypass_ack_buffer(&mut self, entry_bytes_max: u64) {
        let durable_bytes = self.marks.durable_reach().bytes;
        self.appender
            .bypass_ack_buffer(durable_bytes, entry_bytes_max - SECTOR_BYTES);
        self.assert_invariants();
    }

    /// Requests a disk write of the bytes below `end_bytes` that are only in the ack buffer. They go to the segment if at least
    /// `threshold_bytes` have accumulated, and otherwise to the journal. Returns false if their write was already requested.
    pub fn flush_buffered(&mut self, end_bytes: u64, threshold_bytes: u64) -> bool {
        assert!(end_bytes <= self.marks.buffered_bytes());
        self.appender.flush_buffered(end_bytes, threshold_bytes)
    }

    /// Whether bytes that are only in the ack buffer (a page-cache file) must now be written to the journal, through [`Self::add_to_block`].
    pub fn is_journal_due(&self) -> bool {
        self.appender.is_journal_due()
    }
}
