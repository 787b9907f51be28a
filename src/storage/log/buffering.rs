//! Connects a log with the shard's ack buffer: what to copy into it, and how those bytes reach the disk afterwards.

use super::Log;
use crate::journal::block::BlockBuilder;
use crate::marks::Reach;
use corelog_base::model::limits::SECTOR_BYTES;
use corelog_base::model::{FilePosition, TopicPartition};

impl Log {
    /// The size of the entry that would make the whole log durable. `None` if that takes bytes of an earlier segment.
    ///
    /// An entry repeats the durable bytes of its first sector. A power loss may take their segment write after the buffer has freed them.
    /// Replay would then leave zeros before the entry in that sector, and recovery would report a torn write as damage.
    #[doc(hidden)]
    pub fn buffer_entry_bytes(&self) -> Option<u64> {
        let end = self.appender.end();
        let new_bytes = end.bytes - self.marks.durable_reach().bytes;
        let start = end.mark.position.0.checked_sub(new_bytes)?;
        Some(new_bytes + start % SECTOR_BYTES)
    }

    /// Adds that entry to `block`, and returns its end for [`Self::on_buffered`].
    #[doc(hidden)]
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

    #[doc(hidden)]
    pub fn on_buffered(&mut self, end: Reach) {
        self.marks.on_buffered(end);
        self.assert_invariants();
    }

    /// Requests segment writes, after which the log's entry has at most `entry_bytes_max`.
    #[doc(hidden)]
    pub fn bypass_ack_buffer(&mut self, entry_bytes_max: u64) {
        let durable_bytes = self.marks.durable_reach().bytes;
        self.appender
            .bypass_ack_buffer(durable_bytes, entry_bytes_max - SECTOR_BYTES);
        self.assert_invariants();
    }

    /// Requests the write of the buffered bytes below `end_bytes`: to the segment if `threshold_bytes` have gathered, and otherwise to the
    /// journal. Returns false if they are on their way already.
    #[doc(hidden)]
    pub fn flush_buffered(&mut self, end_bytes: u64, threshold_bytes: u64) -> bool {
        assert!(end_bytes <= self.marks.buffered_bytes());
        self.appender.flush_buffered(end_bytes, threshold_bytes)
    }

    /// Whether buffered bytes wait for [`Self::add_to_block`].
    #[doc(hidden)]
    pub fn is_journal_due(&self) -> bool {
        self.appender.is_journal_due()
    }
}
