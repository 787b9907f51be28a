//! Reads the replicated logs that a start has found, once and slowly. A recovery believes what lies below its recovery point, and nobody
//! reads a follower's log: damage there would be found only when the copy is needed.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crate::io::executor;
use crate::model::limits::SHORTAGE_RETRY_MS;
use crate::model::{Offset, TopicPartition};
use crate::shard::context::ShardContext;
use crate::shard::copies::backlog;
use crate::shard::hosted::table::PartitionTable;

pub struct Scrubber {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    /// How far each is read, and is to be.
    logs: VecDeque<(TopicPartition, Range<Offset>)>,
}

impl Scrubber {
    pub fn new(context: &Rc<ShardContext>, table: &Rc<PartitionTable>) -> Self {
        let replicated = table.all().into_iter().filter(|it| it.is_replicated.get());
        let logs = replicated.map(|it| (it.partition, Offset::ZERO..it.checkpoints.last().offset));
        Self {
            context: context.clone(),
            table: table.clone(),
            logs: logs.collect(),
        }
    }

    /// A block of each in turn, so that small logs do not wait for large ones.
    pub async fn run(mut self) {
        let bytes_per_second = self.context.config().replication.scrub_bytes_per_second as f64
            / f64::from(self.context.router().shard_count());
        while bytes_per_second > 0.0
            && !self.context.is_stopping()
            && let Some((id, rest)) = self.logs.pop_front()
        {
            let Some(partition) = self.table.get(id) else {
                if self.context.image().partition(id).is_some() {
                    self.put_off(id, rest).await;
                }
                continue;
            };
            let from = rest.start.max(partition.replica.borrow().log().base());
            if from >= rest.end.min(partition.replica.borrow().durable_end())
                || partition.health.damage().is_some_and(|it| it.from <= from)
            {
                continue;
            }
            match backlog::read(&self.context, &partition, from)
                .await
                .map(|it| (it.next, it.run.len()))
            {
                Some((next, size_bytes)) => {
                    self.logs.push_back((id, next..rest.end));
                    executor::sleep(Duration::from_secs_f64(
                        size_bytes as f64 / bytes_per_second,
                    ))
                    .await;
                }
                None => self.put_off(id, rest).await,
            }
        }
    }

    async fn put_off(&mut self, id: TopicPartition, rest: Range<Offset>) {
        self.logs.push_back((id, rest));
        executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
    }
}
