//! Queues what a leader sends to one follower shard, and splits the queued data into messages.
//!
//! Live batches, which producers are waiting for, go first. The backlog (catch-up data) follows in parts, so that a live batch waits for one
//! part instead of a whole 1 MiB run of batches. The items of one partition keep their order.

use std::collections::VecDeque;

use bytes::Bytes;

use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_base::model::{FilePosition, Offset};
use corelog_partition::replication::window::PriorityClass;
use corelog_peer::replication_message::{
    Delivery, FromLeader, ITEMS_PER_MESSAGE_MAX, Ticket, Truncation,
};
use corelog_storage::reading::byte_run::ByteRun;

/// A message stops taking items from a queue once it has at least this many bytes from that queue. While a queue holds this many bytes, the
/// leader reads no more batches for it.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// The size of one part of the catch-up backlog: about 1 ms at 250 MB/s. With smaller parts, the extra event-loop iterations on both shards
/// cost more time than a live batch gains. If the live batches in a message are larger, the part grows to their size, so that they never
/// starve the backlog.
const PART_BYTES: usize = 256 * 1024;

/// How much of the catch-up backlog a message takes.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    Full,
    Part,
    Wait,
}

#[derive(Default)]
pub struct Outbox {
    live: Queue,
    backlog: Queue,
}

#[derive(Default)]
struct Queue {
    items: VecDeque<(Ticket, Item)>,
    unsent_bytes: usize,
}

enum Item {
    Batches {
        unsent: ByteRun,
        /// The size of the whole run of batches, including the parts that were already sent.
        run_bytes: u32,
        high_watermark: Offset,
    },
    Truncate(Truncation),
}

/// One message, and the batches that follow it.
#[derive(Default)]
pub struct Message {
    pub delivery: Delivery,
    pub batches: Vec<Bytes>,
}

impl Outbox {
    /// Whether the queue accepts more batches. Each queue may fill at most half of a message's items.
    pub fn has_room(&self, priority: PriorityClass) -> bool {
        let queue = match priority {
            PriorityClass::Live => &self.live,
            PriorityClass::Backlog | PriorityClass::Throttled => &self.backlog,
        };
        queue.unsent_bytes < MESSAGE_BYTES && queue.items.len() < ITEMS_PER_MESSAGE_MAX / 2
    }

    /// Whether the queue of live items has grown beyond two for each possible partition. Only a follower that keeps sending requests without
    /// reading the responses can cause this.
    pub fn overflows(&self) -> bool {
        self.live.items.len() > 2 * PARTITIONS_PER_CLUSTER_MAX
    }

    pub fn push_batches(
        &mut self,
        ticket: Ticket,
        priority: PriorityClass,
        run: Option<ByteRun>,
        high_watermark: Offset,
    ) {
        let unsent = run.unwrap_or(ByteRun::starting_at(FilePosition::ZERO));
        let item = Item::Batches {
            run_bytes: u32::try_from(unsent.len()).expect("a run lies in one segment"),
            unsent,
            high_watermark,
        };
        match priority {
            PriorityClass::Live => self.push_live(ticket, item),
            PriorityClass::Backlog | PriorityClass::Throttled => self.backlog.push(ticket, item),
        }
    }

    pub fn push_truncation(&mut self, ticket: Ticket, truncation: Truncation) {
        self.push_live(ticket, Item::Truncate(truncation));
    }

    pub fn take(&mut self, backlog: Pace) -> Message {
        let mut message = Message::default();
        let live_bytes = self.live.take_into(&mut message, None);
        // Send backlog only when the live queue is empty. Otherwise a partition's backlog could overtake its live batches.
        if self.live.items.is_empty() {
            match backlog {
                Pace::Full => self.backlog.take_into(&mut message, None),
                Pace::Part => self
                    .backlog
                    .take_into(&mut message, Some(PART_BYTES.max(live_bytes))),
                Pace::Wait => 0,
            };
        }
        message
    }

    /// Queues a live item. The partition's queued backlog moves to the live queue first, which preserves the order.
    fn push_live(&mut self, ticket: Ticket, item: Item) {
        let is_earlier = |(it, _): &(Ticket, Item)| it.partition == ticket.partition;
        while let Some(at) = self.backlog.items.iter().position(is_earlier) {
            let (ticket, earlier) = self
                .backlog
                .items
                .remove(at)
                .expect("the entry was just found");
            self.backlog.unsent_bytes -= earlier.unsent_bytes();
            self.live.push(ticket, earlier);
        }
        self.live.push(ticket, item);
    }
}

impl Queue {
    fn push(&mut self, ticket: Ticket, item: Item) {
        self.unsent_bytes += item.unsent_bytes();
        self.items.push_back((ticket, item));
    }

    /// Moves queued items into `message` and returns the number of bytes moved. Without `part_bytes`, it takes whole items until it reaches
    /// `MESSAGE_BYTES`. With `part_bytes`, it takes items or parts of items up to that size, and flags them as low priority (`is_low_priority`).
    fn take_into(&mut self, message: &mut Message, part_bytes: Option<usize>) -> usize {
        let mut taken_bytes = 0;
        while taken_bytes < part_bytes.unwrap_or(MESSAGE_BYTES)
            && message.delivery.len() < ITEMS_PER_MESSAGE_MAX
            && let Some((ticket, item)) = self.items.front_mut()
        {
            let size_bytes = item.unsent_bytes().min(part_bytes.unwrap_or(usize::MAX));
            let said = item.take(size_bytes, part_bytes.is_some(), &mut message.batches);
            message.delivery.push((*ticket, said));
            taken_bytes += size_bytes;
            if item.unsent_bytes() == 0 {
                self.items.pop_front();
            }
        }
        self.unsent_bytes -= taken_bytes;
        taken_bytes
    }
}

impl Item {
    fn unsent_bytes(&self) -> usize {
        match self {
            Self::Batches { unsent, .. } => unsent.len(),
            Self::Truncate(_) => 0,
        }
    }

    fn take(
        &mut self,
        size_bytes: usize,
        is_low_priority: bool,
        batches: &mut Vec<Bytes>,
    ) -> FromLeader {
        match *self {
            Self::Truncate(truncation) => FromLeader::Truncate(truncation),
            Self::Batches {
                ref mut unsent,
                run_bytes,
                high_watermark,
            } => {
                batches.extend(unsent.split_to(size_bytes).into_pieces());
                FromLeader::Batches {
                    size_bytes: size_bytes as u32,
                    run_bytes,
                    is_low_priority,
                    high_watermark,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

    const UNIT_BYTES: usize = PART_BYTES / 8;
    const MESSAGE: usize = MESSAGE_BYTES / UNIT_BYTES;

    /// Queues a run in which every byte is the partition number.
    fn push(outbox: &mut Outbox, partition: u8, priority: PriorityClass, unit_count: usize) {
        let ticket = Ticket {
            partition: TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(partition.into()),
            },
            leader_epoch: LeaderEpoch::FIRST,
            number: 0,
        };
        let mut run = ByteRun::starting_at(FilePosition::ZERO);
        run.push(vec![partition; unit_count * UNIT_BYTES].into());
        outbox.push_batches(ticket, priority, Some(run), Offset::ZERO);
    }

    /// Takes one message. Returns (partition, size, run size) for each item, with the sizes in units of `UNIT_BYTES`.
    fn take(outbox: &mut Outbox) -> Vec<(u8, usize, usize)> {
        let Message { delivery, batches } = outbox.take(Pace::Part);
        let item = |(ticket, item): (Ticket, _)| match item {
            FromLeader::Batches {
                size_bytes,
                run_bytes,
                ..
            } => (
                ticket.partition.partition.0 as u8,
                size_bytes as usize / UNIT_BYTES,
                run_bytes as usize / UNIT_BYTES,
            ),
            FromLeader::Truncate(_) => unreachable!("none is pushed"),
        };
        let items: Vec<_> = delivery.into_iter().map(item).collect();
        let announced = items
            .iter()
            .flat_map(|&(partition, unit_count, _)| vec![partition; unit_count * UNIT_BYTES]);
        assert!(announced.eq(batches.concat()));
        items
    }

    #[test]
    fn a_live_batch_waits_for_one_part_of_a_backlog_and_does_not_starve_the_backlog() {
        let mut outbox = Outbox::default();
        push(&mut outbox, 1, PriorityClass::Backlog, 51);
        assert_eq!(take(&mut outbox), [(1, 8, 51)]);
        push(&mut outbox, 2, PriorityClass::Live, 3);
        assert_eq!(take(&mut outbox), [(2, 3, 3), (1, 8, 51)]);
        push(&mut outbox, 2, PriorityClass::Live, 30);
        assert_eq!(take(&mut outbox), [(2, 30, 30), (1, 30, 51)]);
        push(&mut outbox, 3, PriorityClass::Backlog, 7);
        assert_eq!(take(&mut outbox), [(1, 5, 51), (3, 7, 7)]);
        assert_eq!(take(&mut outbox), []);
    }

    #[test]
    fn a_partition_keeps_its_order_across_the_live_and_backlog_queues() {
        let mut outbox = Outbox::default();
        push(&mut outbox, 1, PriorityClass::Backlog, 25);
        push(&mut outbox, 2, PriorityClass::Backlog, 5);
        assert_eq!(take(&mut outbox), [(1, 8, 25)]);
        push(&mut outbox, 1, PriorityClass::Live, 3);
        assert_eq!(take(&mut outbox), [(1, 17, 25), (1, 3, 3), (2, 5, 5)]);

        push(&mut outbox, 2, PriorityClass::Live, MESSAGE);
        push(&mut outbox, 1, PriorityClass::Live, 3);
        push(&mut outbox, 1, PriorityClass::Backlog, 4);
        assert_eq!(take(&mut outbox), [(2, MESSAGE, MESSAGE)]);
        assert_eq!(take(&mut outbox), [(1, 3, 3), (1, 4, 4)]);
    }
}
