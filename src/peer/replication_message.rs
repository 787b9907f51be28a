//! Defines the replication messages between a follower shard and a leader shard. The follower connects. Each message is one `Message`
//! frame.
//!
//! ```text
//! follower -> leader   | frame header | Report (rkyv)   |    (a Fields frame with the FollowerStatus may come first)
//! leader -> follower   | frame header | Delivery (rkyv) | the batches of its first item | of its second | ...
//!                      (a Fields frame with the WindowDemand may come first)
//! ```
//!
//! The frame's checksum does not cover the batches, because each batch has its own CRC. The rkyv layout of these types is the wire format.

use crate::tagged_fields::{Tag, TaggedFields};
use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};
use corelog_metadata::LogEnd;

/// The most items (per-partition entries) in one message, so that the message fits into a frame. Further items go into the next message.
pub const ITEMS_PER_MESSAGE_MAX: usize = 512;

/// Identifies a replication subscription: a follower's standing request for one partition's batches. Each item of a message carries one, and
/// the receiver ignores an item whose subscription has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Ticket {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// Increases with each subscription that the follower's shard makes, over all its connections, until the process exits.
    pub number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Report {
    /// The leader stops sending while this many bytes of batches are unacknowledged.
    pub window_bytes: u32,
    /// Since the last report, the follower's shard has served a client or has received batches that a producer was waiting for.
    pub has_clients: bool,
    /// How many catch-up messages and leader-check probes the follower has read from the socket since its last report. Each counts as one receipt.
    pub receipt_count: u32,
    pub items: Vec<(Ticket, FromFollower)>,
}

/// The state of the follower's shard, which every `Report` to the leader carries in tagged fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerStatus {
    /// Consumers read from follower replicas of this shard, so the shard wants each new high watermark at once.
    pub has_consumers: bool,
    /// How full the follower's disk is: 0 if it accepts all writes, 1 if it refuses produce requests, 2 if it also refuses writes to internal
    /// topics.
    pub guard_level: u64,
}

impl FollowerStatus {
    pub fn to_fields(self) -> TaggedFields {
        let mut fields = TaggedFields::default();
        fields.push_number(Tag::HasConsumers, self.has_consumers.into());
        fields.push_number(Tag::GuardLevel, self.guard_level);
        fields
    }

    pub fn of_fields(fields: &TaggedFields) -> Self {
        Self {
            has_consumers: fields.number(Tag::HasConsumers) > 0,
            guard_level: fields.number(Tag::GuardLevel),
        }
    }
}

/// How much flow-control window a leader needs. It sends this in tagged fields, with its first
/// message and after each change. Leaders up to 0.5.0 send none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WindowDemand {
    /// The window that would not slow the connection down. Never 0 in a message.
    pub wanted_bytes: usize,
    /// The window that unacknowledged batches occupy. The follower must not lend it to another
    /// connection yet, even if it has granted less meanwhile.
    pub used_bytes: usize,
}

impl WindowDemand {
    pub fn to_fields(self) -> TaggedFields {
        let mut fields = TaggedFields::default();
        fields.push_number(Tag::WindowWanted, self.wanted_bytes as u64);
        fields.push_number(Tag::WindowUsed, self.used_bytes as u64);
        fields
    }

    pub fn of_fields(fields: &TaggedFields) -> Option<Self> {
        let bytes = |tag| usize::try_from(fields.number(tag)).unwrap_or(usize::MAX);
        let wanted_bytes = bytes(Tag::WindowWanted);
        (wanted_bytes > 0).then(|| Self {
            wanted_bytes,
            used_bytes: bytes(Tag::WindowUsed),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum FromFollower {
    /// Asks the leader to stream the partition's batches from this position. Replaces any earlier subscription to the partition.
    Subscribe(Position),
    /// A follower with a damaged log asks to copy this offset range again. It deletes the range only after the leader has read its own copy of it.
    RequestRepair(Span),
    /// The follower's log is durable up to this offset.
    Acknowledge(Offset),
    Cancel,
    /// The follower's log is compacted up to this offset. Valid until the subscription ends.
    /// A tagged field adds the offset below which the follower has deleted its local segments because the remote store has them (tiered storage).
    Compacted(Offset),
}

/// The end of a follower's log, all of which is durable, and the follower's high watermark.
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
    /// The leader accepts the subscription, and `size_bytes` of batches follow the message. The size is 0 if only the high watermark is new.
    Batches {
        size_bytes: u32,
        /// A large run (sequence) of batches is sent in several parts, and this is the size of the whole run. A connection splits only one run at a
        /// time, but unsplit runs of other partitions may come between its parts.
        run_bytes: u32,
        /// The batches are catch-up data, and must yield to clients that use the same network and disk.
        is_low_priority: bool,
        high_watermark: Offset,
    },
    /// The subscription has ended, and the follower must truncate.
    Truncate(Truncation),
}

/// Whether the follower must tell the leader, with a receipt, that it has read this message from the socket. True for catch-up data and probes.
pub fn wants_receipt(delivery: &Delivery) -> bool {
    delivery.iter().any(|(_, it)| {
        matches!(
            it,
            FromLeader::Batches {
                is_low_priority: true,
                ..
            }
        )
    })
}

/// How a follower must truncate its log before it subscribes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Truncation {
    /// The leader's last epoch that is not after the follower's last epoch, and its end offset in the leader's log (KIP-279).
    Diverged(LogEnd),
    /// The follower's log ends before the leader's log starts, or cannot be matched to it. The follower discards its log and restarts at this offset.
    StartOver(Offset),
    /// For a repair: the leader can restore the follower's records from this offset on, so the follower truncates to it.
    Repair(Offset),
    /// Like `StartOver`, but the remote store has the records below this offset, so the follower rebuilds its log state from the store.
    Evicted(Offset),
    /// Like `StartOver`, for a tiered log whose earlier records neither the remote store nor a running replica has. The follower moves its segments
    /// aside instead of deleting them, and continues at this offset with the same log start offset.
    Unavailable(Offset),
    /// The follower must copy again the records that it has deleted from its local disk under tiered storage. It leaves the ISR and asks for a
    /// repair of its whole log. Sent only to a follower that has reported how far it has deleted its local segments.
    Recopy,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::PIECE_BYTES;

    #[test]
    fn the_largest_messages_fit_a_frame() {
        let item_bytes = size_of::<rkyv::Archived<(Ticket, FromFollower)>>()
            .max(size_of::<rkyv::Archived<(Ticket, FromLeader)>>());
        assert!(
            (ITEMS_PER_MESSAGE_MAX + 2) * item_bytes + size_of::<ArchivedReport>() <= PIECE_BYTES
        );
    }

    #[test]
    fn a_demand_travels_in_tagged_fields_and_may_be_absent() {
        let demand = WindowDemand {
            wanted_bytes: 1 << 24,
            used_bytes: 5,
        };
        assert_eq!(WindowDemand::of_fields(&demand.to_fields()), Some(demand));
        assert_eq!(WindowDemand::of_fields(&TaggedFields::default()), None);
    }

    #[test]
    fn a_status_travels_in_tagged_fields() {
        let status = FollowerStatus {
            has_consumers: true,
            guard_level: 2,
        };
        assert_eq!(FollowerStatus::of_fields(&status.to_fields()), status);
    }
}
