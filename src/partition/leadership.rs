//! The inputs of a replica that becomes or remains the leader.

use corelog_io::clock::Monotonic;
use corelog_metadata::Partition;

/// The leader's inputs from the metadata and the topic config.
#[derive(Clone, Copy, Debug)]
pub struct Leadership<'a> {
    pub state: &'a Partition,
    pub min_in_sync_count: usize,
    pub now: Monotonic,
}
