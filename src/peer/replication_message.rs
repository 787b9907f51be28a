//! Defines the replication messages between a follower shard and a leader shard. The follower connects. Each message is one `Message`
//! frame.
//!
//! ```text
//! follower -> leader   | frame header | Report (rkyv)   |
//! leader -> follower   | frame header | Delivery (rkyv) | the batches of its first item | of its second | ...
//! ```
//!
//! The frame's checksum does not cover the batches, because each batch has its own CRC. The rkyv layout of these types is the wire format.

use crate::metadata::LogEnd;
use crate::model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

/// Items of one message, which then fits into a frame. The others go with the next one.
pub const ITEMS_PER_MESSAGE_MAX: usize = 512;

/// What every item begins with. One whose subscription is over at the other end is passed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Ticket {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// Rises with each subscription in one life of the follower's shard, over all its connections.
    pub number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Report {
    /// The credit: nothing more is sent while so many bytes of batches are not acknowledged.
    pub window_bytes: u32,
    /// Since the last report somebody has waited for the shard: a client of its own, or of any of its leaders.
    pub has_clients: bool,
    /// Messages that have arrived since the last report, of those that want a receipt.
    pub receipt_count: u32,
    pub items: Vec<(Ticket, FromFollower)>,
}

/// The follower's disk guard level, unless it is 0, travels as one more item at the end of every report: a `Cancel` for this partition, which no topic
/// has, with the level as the ticket's number. A leader that does not know the item finds nothing to cancel.
const GUARD_LEVEL_PARTITION: TopicPartition = TopicPartition {
    topic: TopicId::ZERO,
    partition: PartitionIndex(-1),
};

impl Report {
    pub fn push_guard_level(&mut self, level: u64) {
        if level > 0 {
            let ticket = Ticket {
                partition: GUARD_LEVEL_PARTITION,
                leader_epoch: LeaderEpoch::UNKNOWN,
                number: level,
            };
            self.items.push((ticket, FromFollower::Cancel));
        }
    }

    pub fn pop_guard_level(&mut self) -> u64 {
        self.items
            .pop_if(|(ticket, _)| ticket.partition == GUARD_LEVEL_PARTITION)
            .map_or(0, |(ticket, _)| ticket.number)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum FromFollower {
    /// In the place of any earlier one for the partition.
    Subscribe(Position),
    /// The same of a damaged log. It would drop this much, and does so when the leader has read all of that in its own.
    AskRefill(Span),
    /// The log is durable up to here.
    Acknowledge(Offset),
    Cancel,
}

/// Where a follower stands; all of its log is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Position {
    pub end: LogEnd,
    pub high_watermark: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Span {
    pub from: Offset,
    pub end: Offset,
}

pub type Delivery = Vec<(Ticket, FromLeader)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum FromLeader {
    /// The subscription stands, and so many bytes follow; perhaps none.
    Batches {
        size_bytes: u32,
        /// Of the run of whole batches that they are, or are the next part of. A connection has one run in parts at a time; between its
        /// parts come whole runs of other partitions.
        run_bytes: u32,
        /// They are of a backlog, and clients wait for the same network and disk.
        makes_way: bool,
        high_watermark: Offset,
    },
    /// The subscription is over.
    Cut(Cut),
}

/// Whether the follower is to say that it has taken this message off the socket.
pub fn wants_receipt(delivery: &Delivery) -> bool {
    delivery.iter().any(|(_, it)| {
        matches!(
            it,
            FromLeader::Batches {
                makes_way: true,
                ..
            }
        )
    })
}

/// What a follower is to do with its log before it subscribes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Cut {
    /// The leader's last epoch that is not after the follower's, and where it ends there (KIP-279).
    Diverged(LogEnd),
    /// The leader's log does not reach back to the follower's, and begins here.
    StartOver(Offset),
    /// The leader can give back what the follower has from here on.
    Refill(Offset),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::frame::PIECE_BYTES;

    #[test]
    fn the_largest_messages_fit_a_frame() {
        let item_bytes = size_of::<rkyv::Archived<(Ticket, FromFollower)>>()
            .max(size_of::<rkyv::Archived<(Ticket, FromLeader)>>());
        assert!(
            (ITEMS_PER_MESSAGE_MAX + 1) * item_bytes + size_of::<ArchivedReport>() <= PIECE_BYTES
        );
    }
}
