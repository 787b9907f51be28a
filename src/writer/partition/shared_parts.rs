//! What a partition's invariants read from the parts that a writer's partitions share.

use corelog_storage::journal::ring::BlockSequence;

/// The shared parts hold partitions, so a partition cannot name them. Release builds never call
/// these methods.
pub trait SharedParts {
    /// The oldest block that the journal has not freed.
    fn journal_tail(&self) -> Option<BlockSequence>;

    fn assert_journal_blocks_in_flight(&self);

    /// The oldest block that the ack buffer has not freed.
    fn ack_buffer_tail(&self) -> Option<BlockSequence>;

    fn write_back_bytes(&self) -> usize;
}
