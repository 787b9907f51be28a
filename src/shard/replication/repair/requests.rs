//! Checks the repair requests of one follower shard. Before a damaged follower deletes a range of offsets, the leader reads that range in
//! its own log. The leader's log may be damaged too, and then the follower holds the last intact copy of some records.

use std::cell::RefCell;

use rustc_hash::FxHashMap;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::replication::backlog::{self, Unreadable};
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_base::model::{Offset, TopicPartition};
use corelog_partition::recovery::bounds;
use corelog_partition::recovery::facts::{Facts, Metadata};
use corelog_peer::replication_message::{Span, Ticket, Truncation};

#[derive(Default)]
pub struct RepairRequests {
    asked: RefCell<FxHashMap<TopicPartition, Asked>>,
}

#[derive(Clone, Copy)]
struct Asked {
    ticket: Ticket,
    span: Span,
    sound_to: Offset,
}

pub enum Checked {
    InPart,
    Wholly(Ticket, Truncation),
}

impl RepairRequests {
    pub fn ask(&self, ticket: Ticket, span: Span) {
        self.asked.borrow_mut().insert(
            ticket.partition,
            Asked {
                ticket,
                span,
                sound_to: span.from,
            },
        );
    }

    pub fn cancel(&self, id: TopicPartition) {
        self.asked.borrow_mut().remove(&id);
    }

    pub fn count(&self) -> usize {
        self.asked.borrow().len()
    }

    pub fn has(&self, id: TopicPartition) -> bool {
        self.asked.borrow().contains_key(&id)
    }

    /// Reads the next `READ_BLOCK_BYTES` of the requested range from the leader's log, to verify that they are intact.
    pub async fn check(
        &self,
        context: &ShardContext,
        partition: &HostedPartition,
    ) -> Result<Checked, Unreadable> {
        let id = partition.id();
        let Asked {
            ticket,
            span,
            sound_to,
        } = *self.asked.borrow().get(&id).ok_or(Unreadable::Retry)?;
        if partition.leader_epoch() != Ok(ticket.leader_epoch) {
            return Err(Unreadable::Retry);
        }
        let has_lost_start = |facts: &Facts<'_>, metadata: Metadata<'_>| {
            bounds::has_lost_start(facts, metadata, span.from)
        };
        if partition.decide(context, has_lost_start) == Some(true) {
            // The follower may have the last copy of the earlier records, so it gets no proof.
            self.cancel(id);
            let start = backlog::first_offset(partition);
            return Ok(Checked::Wholly(ticket, Truncation::StartOver(start)));
        }
        let from = sound_to.max(backlog::first_offset(partition));
        if from >= span.end.min(partition.replica().log().end().offset) {
            self.cancel(id);
            return Ok(Checked::Wholly(ticket, Truncation::Repair(span.from)));
        }
        // Start at the leader's batch that holds `from`. The logs may have diverged, so the follower's batch boundary may lie inside that batch.
        let from = if from == span.from {
            backlog::batch_of(context, partition, from).await?
        } else {
            from
        };
        let read = backlog::read(context, partition, from, READ_BLOCK_BYTES).await?;
        self.asked
            .borrow_mut()
            .get_mut(&id)
            .filter(|asked| asked.ticket == ticket)
            .ok_or(Unreadable::Retry)?
            .sound_to = read.next;
        Ok(Checked::InPart)
    }
}
