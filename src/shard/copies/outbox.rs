//! What a leader has to say to one follower shard, in order, and how it is cut into messages.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::model::Offset;
use crate::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use crate::peer::copy_message::{Cut, Delivery, FromLeader, ITEMS_PER_MESSAGE_MAX, Ticket};
use crate::storage::reading::byte_run::ByteRun;

/// A message ends with the item that brings it to so many bytes of batches; and while so many wait, nothing more is read for it.
const MESSAGE_BYTES: usize = 1024 * 1024;

#[derive(Default)]
pub struct Outbox {
    items: VecDeque<(Ticket, FromLeader, Option<ByteRun>)>,
    size_bytes: usize,
}

impl Outbox {
    pub fn has_room(&self) -> bool {
        self.size_bytes < MESSAGE_BYTES && self.items.len() < ITEMS_PER_MESSAGE_MAX
    }

    /// No follower that reads its answers gets it so far.
    pub fn overflows(&self) -> bool {
        self.items.len() > 2 * PARTITIONS_PER_CLUSTER_MAX
    }

    pub fn push_batches(&mut self, ticket: Ticket, run: Option<ByteRun>, high_watermark: Offset) {
        let size_bytes = run.as_ref().map_or(0, ByteRun::len);
        self.size_bytes += size_bytes;
        let size_bytes = u32::try_from(size_bytes).expect("a run lies in one segment");
        self.items.push_back((
            ticket,
            FromLeader::Batches {
                size_bytes,
                high_watermark,
            },
            run,
        ));
    }

    pub fn push_cut(&mut self, ticket: Ticket, cut: Cut) {
        self.items.push_back((ticket, FromLeader::Cut(cut), None));
    }

    /// The next message, and the batches that follow it.
    pub fn take(&mut self) -> (Delivery, Vec<Bytes>) {
        let (mut delivery, mut batches, before_bytes) =
            (Delivery::new(), Vec::new(), self.size_bytes);
        while delivery.len() < ITEMS_PER_MESSAGE_MAX
            && before_bytes - self.size_bytes < MESSAGE_BYTES
            && let Some((ticket, item, run)) = self.items.pop_front()
        {
            delivery.push((ticket, item));
            self.size_bytes -= run.as_ref().map_or(0, ByteRun::len);
            batches.extend(run.into_iter().flat_map(ByteRun::into_pieces));
        }
        (delivery, batches)
    }
}
