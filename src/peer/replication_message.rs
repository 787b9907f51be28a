//! Defines the replication messages between a follower shard and a leader shard. The follower connects. Each message is one `Message`
//! frame.
//!
//! ```text
//! follower -> leader   | frame header | Report (rkyv)   |    (a Fields frame with the FollowerStatus may come first)
//! leader -> follower   | frame header | Delivery (rkyv) | the batches of its first item | of its second | ...
//! ```
//!
//! The frame's checksum does not cover the batches, because each batch has its own CRC. The rkyv layout of these types is the wire format.

use crate::tagged_fields::{Tag, TaggedFields};
use corelog_base::model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use corelog_metadata::{ClusterLevel, LogEnd};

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

/// The state of the follower's shard, which every `Report` to the leader carries.
///
/// From `ClusterLevel::Tiering` on it travels in tagged fields. Below that level, each field that is not 0 is encoded as one more item at the
/// end of the report: a `Cancel` for a partition that does not exist, with the field's value in `Ticket::number`. A leader of an earlier release
/// that does not know the field finds nothing to cancel, and so ignores it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerStatus {
    /// Consumers read from follower replicas of this shard, so the shard wants each new high watermark at once.
    pub has_consumers: bool,
    /// How full the follower's disk is: 0 if it accepts all writes, 1 if it refuses produce requests, 2 if it also refuses writes to internal
    /// topics. When encoded as an item, it comes last in the report, because earlier releases look for it only there.
    pub guard_level: u64,
}

const GUARD_LEVEL_INDEX: PartitionIndex = PartitionIndex(-1);
const HAS_CONSUMERS_INDEX: PartitionIndex = PartitionIndex(-2);

impl Report {
    /// Adds `status` in the form that the nodes of a cluster at `level` understand, and returns the report's tagged fields.
    pub fn attach_status(&mut self, status: FollowerStatus, level: ClusterLevel) -> TaggedFields {
        let mut fields = TaggedFields::default();
        if level >= ClusterLevel::Tiering {
            fields.push_number(Tag::HasConsumers, status.has_consumers.into());
            fields.push_number(Tag::GuardLevel, status.guard_level);
        } else {
            self.push_status(status);
        }
        fields
    }

    /// Takes the follower's status from the tagged fields or from the report's last items. Accepts both forms, because the follower may see a new
    /// cluster level before or after its leader.
    pub fn detach_status(&mut self, fields: &TaggedFields) -> FollowerStatus {
        let of_items = self.pop_status();
        FollowerStatus {
            has_consumers: of_items.has_consumers || fields.number(Tag::HasConsumers) > 0,
            guard_level: of_items.guard_level.max(fields.number(Tag::GuardLevel)),
        }
    }

    pub fn push_status(&mut self, status: FollowerStatus) {
        self.push_value(HAS_CONSUMERS_INDEX, status.has_consumers.into());
        self.push_value(GUARD_LEVEL_INDEX, status.guard_level);
    }

    pub fn pop_status(&mut self) -> FollowerStatus {
        let guard_level = self.pop_value(GUARD_LEVEL_INDEX);
        FollowerStatus {
            has_consumers: self.pop_value(HAS_CONSUMERS_INDEX) > 0,
            guard_level,
        }
    }

    fn push_value(&mut self, index: PartitionIndex, value: u64) {
        if value > 0 {
            let ticket = Ticket {
                partition: status_partition(index),
                leader_epoch: LeaderEpoch::UNKNOWN,
                number: value,
            };
            self.items.push((ticket, FromFollower::Cancel));
        }
    }

    fn pop_value(&mut self, index: PartitionIndex) -> u64 {
        self.items
            .pop_if(|(ticket, _)| ticket.partition == status_partition(index))
            .map_or(0, |(ticket, _)| ticket.number)
    }
}

fn status_partition(index: PartitionIndex) -> TopicPartition {
    TopicPartition {
        topic: TopicId::ZERO,
        partition: index,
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
    /// The follower's log is compacted up to this offset. Valid until the subscription ends. Needs `ClusterLevel::DiskFaults`.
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
    /// Like `StartOver`, but the remote store has the records below this offset, so the follower rebuilds its log state from the store. Needs
    /// `ClusterLevel::Tiering`.
    Evicted(Offset),
    /// Like `StartOver`, for a tiered log whose earlier records neither the remote store nor a running replica has. The follower moves its segments
    /// aside instead of deleting them, and continues at this offset with the same log start offset. Needs `ClusterLevel::StoreIdentity`.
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
    fn a_status_leaves_the_items_only_from_level_5_on() {
        let status = FollowerStatus {
            has_consumers: true,
            guard_level: 2,
        };
        for (level, item_count) in [(ClusterLevel::DiskFaults, 2), (ClusterLevel::Tiering, 0)] {
            let mut report = Report {
                window_bytes: 0,
                has_clients: false,
                receipt_count: 0,
                items: Vec::new(),
            };
            let fields = report.attach_status(status, level);
            assert_eq!(report.items.len(), item_count);
            assert_eq!(fields.as_bytes().is_empty(), item_count > 0);
            assert_eq!(report.detach_status(&fields), status);
            assert!(report.items.is_empty());
        }
    }

    #[test]
    fn a_status_travels_as_cancellations_with_the_guard_level_last() {
        for (has_consumers, guard_level, item_count) in [(false, 0, 0), (true, 0, 1), (true, 2, 2)]
        {
            let status = FollowerStatus {
                has_consumers,
                guard_level,
            };
            let mut report = Report {
                window_bytes: 0,
                has_clients: false,
                receipt_count: 0,
                items: Vec::new(),
            };
            report.push_status(status);
            assert_eq!(report.items.len(), item_count);
            assert_eq!(report.clone().pop_value(GUARD_LEVEL_INDEX), guard_level);
            assert_eq!(report.pop_status(), status);
            assert!(report.items.is_empty());
        }
    }
}
