//! Tracks how much of a fetch response is filled.

use crate::command::{ReadBounds, ReadReply};
use corelog_storage::reading::read_steps::ReadSteps;

/// The replies collected so far, and the remaining limits of the response.
pub(super) struct ReadProgress {
    pub replies: Vec<ReadReply>,
    pub left_bytes: usize,
    pub left_pieces: usize,
    /// The next partition may return its first batch regardless of its size (KIP-74).
    pub may_exceed: bool,
    /// Under `ReadBounds::Granted`, `may_exceed` applies only to the first partition, even if that partition has no records.
    is_granted: bool,
    /// A partition's next batch did not fit into `left_bytes`. The remaining partitions then skip their disk reads.
    pub is_full: bool,
    pub steps: ReadSteps,
}

impl ReadProgress {
    pub fn new(item_count: usize, bounds: ReadBounds, max_pieces: usize) -> Self {
        let (left_bytes, may_exceed) = match bounds {
            ReadBounds::Whole { max_bytes } => (max_bytes, true),
            ReadBounds::Share { share_bytes } => (share_bytes, false),
            ReadBounds::Granted { first_may_exceed } => (usize::MAX, first_may_exceed),
        };
        Self {
            replies: Vec::with_capacity(item_count),
            left_bytes,
            left_pieces: max_pieces,
            may_exceed,
            is_granted: matches!(bounds, ReadBounds::Granted { .. }),
            is_full: false,
            steps: ReadSteps::slice(),
        }
    }

    pub fn add(&mut self, reply: ReadReply) {
        let (bytes, pieces) = match &reply {
            Ok(done) => (done.records_bytes, done.records.len()),
            Err(_) => (0, 0),
        };
        self.left_bytes = self.left_bytes.saturating_sub(bytes);
        self.left_pieces = self.left_pieces.saturating_sub(pieces);
        self.may_exceed &= bytes == 0 && !self.is_granted;
        self.replies.push(reply);
    }
}
