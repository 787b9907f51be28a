//! What a leader has to say to one follower shard, and how it is cut into messages.
//!
//! What producers wait for goes first. A backlog follows in parts, so that a live batch waits for one part of it and not for a run of a
//! megabyte. The items of one partition keep their order.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use crate::model::{FilePosition, Offset};
use crate::peer::copy_message::{Cut, Delivery, FromLeader, ITEMS_PER_MESSAGE_MAX, Ticket};
use crate::replication::window::Lane;
use crate::storage::reading::byte_run::ByteRun;

/// What a message takes of a lane ends with the item that brings it to so many bytes. While so many wait in a lane, nothing is read for it.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// A millisecond at 250 MB/s; smaller parts cost both shards more turns than they save a live batch. A part is as large as the live batches
/// before it, if that is more: they never shut a backlog out.
const PART_BYTES: usize = 256 * 1024;

/// How much of the backlog a message takes.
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
        /// With what has left in parts.
        run_bytes: u32,
        high_watermark: Offset,
    },
    Cut(Cut),
}

/// One message, and the batches that follow it.
#[derive(Default)]
pub struct Message {
    pub delivery: Delivery,
    pub batches: Vec<Bytes>,
}

impl Outbox {
    /// A lane fills at most half of the items of a message.
    pub fn has_room(&self, lane: Lane) -> bool {
        let queue = match lane {
            Lane::Live => &self.live,
            Lane::Backlog => &self.backlog,
        };
        queue.unsent_bytes < MESSAGE_BYTES && queue.items.len() < ITEMS_PER_MESSAGE_MAX / 2
    }

    /// No follower that reads its answers gets it so far.
    pub fn overflows(&self) -> bool {
        self.live.items.len() > 2 * PARTITIONS_PER_CLUSTER_MAX
    }

    pub fn push_batches(
        &mut self,
        ticket: Ticket,
        lane: Lane,
        run: Option<ByteRun>,
        high_watermark: Offset,
    ) {
        let unsent = run.unwrap_or(ByteRun::starting_at(FilePosition::ZERO));
        let item = Item::Batches {
            run_bytes: u32::try_from(unsent.len()).expect("a run lies in one segment"),
            unsent,
            high_watermark,
        };
        match lane {
            Lane::Live => self.push_live(ticket, item),
            Lane::Backlog => self.backlog.push(ticket, item),
        }
    }

    pub fn push_cut(&mut self, ticket: Ticket, cut: Cut) {
        self.push_live(ticket, Item::Cut(cut));
    }

    pub fn take(&mut self, backlog: Pace) -> Message {
        let mut message = Message::default();
        let live_bytes = self.live.take_into(&mut message, None);
        // Else a partition's backlog could overtake its live batches.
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

    /// The partition's backlog moves in front of it.
    fn push_live(&mut self, ticket: Ticket, item: Item) {
        let is_earlier = |(it, _): &(Ticket, Item)| it.partition == ticket.partition;
        while let Some(at) = self.backlog.items.iter().position(is_earlier) {
            let (ticket, earlier) = self.backlog.items.remove(at).expect("it was found there");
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

    /// Takes whole items up to a message's size, or items and parts of them that make way up to `part_bytes`. Says how many bytes it took.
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
            Self::Cut(_) => 0,
        }
    }

    fn take(&mut self, size_bytes: usize, makes_way: bool, batches: &mut Vec<Bytes>) -> FromLeader {
        match *self {
            Self::Cut(cut) => FromLeader::Cut(cut),
            Self::Batches {
                ref mut unsent,
                run_bytes,
                high_watermark,
            } => {
                batches.extend(unsent.split_to(size_bytes).into_pieces());
                FromLeader::Batches {
                    size_bytes: size_bytes as u32,
                    run_bytes,
                    makes_way,
                    high_watermark,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

    const UNIT_BYTES: usize = PART_BYTES / 8;
    const MESSAGE: usize = MESSAGE_BYTES / UNIT_BYTES;

    /// Each byte of the run is the number of its partition.
    fn push(outbox: &mut Outbox, partition: u8, lane: Lane, unit_count: usize) {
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
        outbox.push_batches(ticket, lane, Some(run), Offset::ZERO);
    }

    /// Of each item its partition, its units and those of its run.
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
            FromLeader::Cut(_) => unreachable!("none is pushed"),
        };
        let items: Vec<_> = delivery.into_iter().map(item).collect();
        let announced = items
            .iter()
            .flat_map(|&(partition, unit_count, _)| vec![partition; unit_count * UNIT_BYTES]);
        assert!(announced.eq(batches.concat()));
        items
    }

    #[test]
    fn a_live_batch_waits_for_one_part_of_a_backlog_and_does_not_shut_it_out() {
        let mut outbox = Outbox::default();
        push(&mut outbox, 1, Lane::Backlog, 51);
        assert_eq!(take(&mut outbox), [(1, 8, 51)]);
        push(&mut outbox, 2, Lane::Live, 3);
        assert_eq!(take(&mut outbox), [(2, 3, 3), (1, 8, 51)]);
        push(&mut outbox, 2, Lane::Live, 30);
        assert_eq!(take(&mut outbox), [(2, 30, 30), (1, 30, 51)]);
        push(&mut outbox, 3, Lane::Backlog, 7);
        assert_eq!(take(&mut outbox), [(1, 5, 51), (3, 7, 7)]);
        assert_eq!(take(&mut outbox), []);
    }

    #[test]
    fn a_partition_keeps_its_order_whichever_lane_comes_first() {
        let mut outbox = Outbox::default();
        push(&mut outbox, 1, Lane::Backlog, 25);
        push(&mut outbox, 2, Lane::Backlog, 5);
        assert_eq!(take(&mut outbox), [(1, 8, 25)]);
        push(&mut outbox, 1, Lane::Live, 3);
        assert_eq!(take(&mut outbox), [(1, 17, 25), (1, 3, 3), (2, 5, 5)]);

        push(&mut outbox, 2, Lane::Live, MESSAGE);
        push(&mut outbox, 1, Lane::Live, 3);
        push(&mut outbox, 1, Lane::Backlog, 4);
        assert_eq!(take(&mut outbox), [(2, MESSAGE, MESSAGE)]);
        assert_eq!(take(&mut outbox), [(1, 3, 3), (1, 4, 4)]);
    }
}
