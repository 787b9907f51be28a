//! Tracks the snapshots that a leader has sent and that its followers have not acknowledged.
//!
//! The peer network does not report delivery, but it keeps messages in order. The leader therefore does not resend an unacknowledged
//! snapshot. Instead it probes with an append that continues from the snapshot. A follower that has received the snapshot accepts the
//! append, however long the transfer took. A follower that rejects the append has lost the snapshot, and Raft sends another.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};
use raft::{RawNode, SnapshotStatus};

use super::store::Store;

/// After 3 s without an acknowledgement of a snapshot, the leader sends the append that tests whether the follower has received it.
const PROBE_AFTER_TICKS: u64 = 60;

/// How long the leader keeps the Raft entries that follow a snapshot while it waits for the follower to acknowledge that snapshot: 5 minutes.
/// A slower follower may need another snapshot.
const RETAIN_TICKS_MAX: u64 = 6_000;

#[derive(Default)]
pub(super) struct SnapshotTransfers {
    /// Keyed by the follower's Raft id.
    unacknowledged: BTreeMap<u64, Transfer>,
}

struct Transfer {
    index: u64,
    age_ticks: u64,
}

impl SnapshotTransfers {
    pub fn on_sent(&mut self, message: &Message) {
        if message.msg_type == MessageType::MsgSnapshot {
            let index = message.get_snapshot().get_metadata().index;
            let transfer = Transfer {
                index,
                age_ticks: 0,
            };
            self.unacknowledged.insert(message.to, transfer);
        }
    }

    /// Reports a dropped snapshot to Raft. Raft sends a follower no entries until it learns the outcome of the follower's snapshot.
    pub fn on_dropped(node: &mut RawNode<Store>, message: &Message) {
        if message.msg_type == MessageType::MsgSnapshot {
            node.report_snapshot(message.to, SnapshotStatus::Failure);
        }
    }

    pub fn tick(&mut self, node: &mut RawNode<Store>) {
        self.unacknowledged.retain(|&to, transfer| {
            transfer.age_ticks += 1;
            if transfer.age_ticks == PROBE_AFTER_TICKS {
                node.report_snapshot(to, SnapshotStatus::Finish);
            }
            let progress = node.raft.prs().get(to);
            progress.is_some_and(|progress| progress.matched < transfer.index)
                && transfer.age_ticks < RETAIN_TICKS_MAX
        });
    }

    /// Returns the index up to which the in-memory Raft log may be dropped. That is `stored_index`, the end of the snapshot on disk, or less while a
    /// follower still needs the entries after an older snapshot that was sent to it.
    pub fn compactable_index(&self, stored_index: u64) -> u64 {
        let sent = self.unacknowledged.values().map(|transfer| transfer.index);
        sent.fold(stored_index, u64::min)
    }
}
