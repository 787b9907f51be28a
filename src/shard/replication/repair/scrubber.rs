//! Scans the replicated logs found at startup for damage, once and at a limited rate. This includes logs that are not open yet.
//!
//! Recovery trusts the data below the recovery point, and clients may never read a follower's log. Without this scan, damage in a follower's
//! log would be found only when the replica is needed.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::table::PartitionTable;
use crate::replication::backlog;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::executor;
use corelog_storage::log::LogId;
use corelog_writer::Background;

/// The pause when no log can be read, because each log is either not open or damaged at the next offset to scan.
const ALL_POSTPONED_PAUSE: Duration = Duration::from_millis(250);

pub struct Scrubber {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    logs: VecDeque<Unread>,
}

struct Unread {
    id: TopicPartition,
    /// The log that the offsets in `rest` refer to, or `None` until the log is open. It detects a truncation, which replaces the log: `rest`
    /// might not start at a batch boundary of the new log.
    log: Option<LogId>,
    rest: Range<Offset>,
}

impl Scrubber {
    pub fn new(context: &Rc<ShardContext>, table: &Rc<PartitionTable>) -> Self {
        let replicated = table
            .all()
            .into_iter()
            .filter(|it| it.replication().is_replicated());
        let open = replicated.map(|it| Unread {
            id: it.id(),
            log: Some(it.log_id()),
            rest: Offset::ZERO..it.writer().status().recovery_point,
        });
        let image = context.image();
        let pending = table.pending().into_iter().filter_map(|(id, _)| {
            image.partition(id)?.is_replicated().then_some(Unread {
                id,
                log: None,
                rest: Offset::ZERO..Offset(i64::MAX),
            })
        });
        Self {
            context: context.clone(),
            table: table.clone(),
            logs: open.chain(pending).collect(),
        }
    }

    /// Reads one block of each log in round-robin order, so that small logs do not wait for large logs.
    pub async fn run(mut self) {
        let is_enabled = self.context.config().disk_rates.scrubbing > 0.0;
        let mut postponed_count = 0;
        while is_enabled
            && !self.context.is_stopping()
            && let Some(mut unread) = self.logs.pop_front()
        {
            let read_bytes = self.read(&mut unread).await;
            if !unread.rest.is_empty() && self.context.image().partition(unread.id).is_some() {
                self.logs.push_back(unread);
            }
            match read_bytes {
                Some(bytes) => {
                    postponed_count = 0;
                    self.context
                        .disk()
                        .pace(Background::Scrubbing, bytes as u64)
                        .await;
                }
                None if postponed_count < self.logs.len() => {
                    postponed_count += 1;
                    executor::yield_if_needed().await;
                }
                None => {
                    postponed_count = 0;
                    executor::sleep(ALL_POSTPONED_PAUSE).await;
                }
            }
        }
    }

    /// Reads one block, advances `rest` and returns the number of bytes read. Returns `None` if the log cannot be read now.
    async fn read(&self, Unread { id, log, rest }: &mut Unread) -> Option<usize> {
        let partition = self.table.get(*id)?;
        *rest = rest.start.max(backlog::first_offset(&partition))
            ..rest.end.min(partition.replica().durable_end());
        if rest.start >= rest.end
            || partition
                .health()
                .damage()
                .is_some_and(|it| it.from <= rest.start)
        {
            return None;
        }
        if *log != Some(partition.log_id()) {
            rest.start = backlog::batch_of(&self.context, &partition, rest.start)
                .await
                .ok()?;
            *log = Some(partition.log_id());
        }
        let read = backlog::read(&self.context, &partition, rest.start, READ_BLOCK_BYTES)
            .await
            .ok()?;
        rest.start = read.next;
        Some(read.run.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::PartitionError;
    use crate::hosted::table::OpenReason;
    use crate::test_shard::TestShard;
    use corelog_base::model::NodeId;
    use corelog_io::fs;

    #[test]
    fn a_log_that_failed_to_open_at_startup_is_scanned_once_it_opens() {
        TestShard::run(async |shard| {
            let written = shard.create("t", &[]).await;
            shard.fill_segments(&written, 3).await;
            let (shard, id) = (shard.restart().await, written.id());
            let (context, table) = (&shard.parts.context, &shard.parts.table);
            let partition = table.get(id).unwrap();
            shard
                .change_partition(&partition, |it| it.replicas.push(NodeId(2)))
                .await;
            fs::remove_file(partition.replica().log().segment_path(Offset(1))).unwrap();

            table.set_pending(id, OpenReason::Start, PartitionError::NotLeader);
            let scrubber = Scrubber::new(context, table);
            table.insert(partition.clone());
            executor::spawn_local(scrubber.run()).detach();
            shard.pass(1).await;
            assert_eq!(partition.health().damage().unwrap().from, Offset(1));
        });
    }
}
