//! Loads a partition of the offsets topic into its coordinator. The load runs in steps and yields to other tasks between them.

use std::cell::RefCell;
use std::time::Duration;

use crate::group::{Coordinator, Replayed, TopicIds};
use crate::io::executor;
use crate::io::turns::{Turn, Turns};
use crate::metrics::Counter;
use crate::model::limits::READ_BLOCK_BYTES;
use crate::model::{FilePosition, Offset, TopicName};
use crate::record::InflateBounds;
use crate::record::header::RecordBatchHeader;
use crate::record::records::RecordReader;
use crate::shard::context::ShardContext;
use crate::shard::groups::batch::topic_id_in;
use crate::shard::hosted::partition::HostedPartition;
use crate::storage::log::ReadPlan;
use crate::storage::reading::batch_selection::Wanted;
use crate::storage::reading::byte_run::ByteRun;
use crate::storage::reading::read_steps::ReadSteps;
use crate::storage::reading::reader::{ReadError, read_batches};

/// How long loading groups waits after a read that the disk failed.
const GROUP_LOAD_RETRY_MS: u64 = 1_000;

pub struct Loader<'a, T> {
    context: &'a ShardContext,
    partition: &'a HostedPartition,
    coordinator: &'a RefCell<Coordinator<T>>,
    /// For offsets that an older release stored without a topic id.
    topic_ids: TopicIds<'a>,
}

impl<'a, T> Loader<'a, T> {
    pub fn new(
        context: &'a ShardContext,
        partition: &'a HostedPartition,
        coordinator: &'a RefCell<Coordinator<T>>,
        topic_ids: TopicIds<'a>,
    ) -> Self {
        Self {
            context,
            partition,
            coordinator,
            topic_ids,
        }
    }

    /// Hands every record of the log to the coordinator. What is damaged, and no other copy has, is skipped, counted, and named in the
    /// broker's log. While it waits others have its `turn` of `loads`.
    pub async fn replay_log(
        &self,
        loads: &Turns,
        mut turn: Option<Turn>,
        is_wanted: impl Fn() -> bool,
    ) -> Option<Turn> {
        let pause = async |turn| {
            drop(turn);
            executor::sleep(Duration::from_millis(GROUP_LOAD_RETRY_MS)).await;
            loads.take().await
        };
        let (mut offset, end) = {
            let replica = self.partition.replica.borrow();
            (replica.log().start(), replica.high_watermark())
        };
        let mut damaged_since: Option<Offset> = None;
        while offset < end && is_wanted() {
            let read = self.read_for_load(offset, end).await;
            let is_damaged = read
                .as_ref()
                .map_or_else(|it| it.shortage().is_none(), ByteRun::is_empty);
            if is_damaged && self.partition.report_damage(offset, self.context) {
                turn = pause(turn).await;
                continue;
            }
            let run = match read {
                Ok(run) => run,
                Err(error @ (ReadError::Disk(_) | ReadError::Index(_))) => {
                    // Not what the log holds but the disk: without the rest, groups would seem to have committed less.
                    tracing::error!(partition = %self.partition.partition.partition, %error, "cannot load groups yet; retrying");
                    turn = pause(turn).await;
                    continue;
                }
                Err(error @ ReadError::Corrupt { .. }) => {
                    if damaged_since.is_none() {
                        self.skip(offset, &error);
                        damaged_since = Some(offset);
                    }
                    // The batch behind the damaged one is found by its offset, which only trying tells.
                    offset = offset.plus(1);
                    executor::yield_if_needed().await;
                    continue;
                }
            };
            if run.is_empty() {
                offset = offset.plus(1);
                executor::yield_if_needed().await;
                continue;
            }
            damaged_since = None;
            let bytes = run.to_contiguous();
            let mut rest = &bytes[..];
            while let Ok(header) = RecordBatchHeader::parse(rest) {
                let (batch, behind) = rest.split_at(header.size_bytes());
                self.replay_batch(batch).await;
                // A damaged base offset, which no checksum covers, must not lead back.
                offset = offset.max(header.next_offset());
                rest = behind;
            }
        }
        turn
    }

    async fn replay_batch(&self, batch: &[u8]) {
        let mut reader = match RecordReader::new(batch, InflateBounds::WIDEST) {
            Ok(reader) if reader.header().attributes.is_control() => return,
            Ok(reader) => reader,
            Err(error) => {
                let base_offset =
                    RecordBatchHeader::parse(batch).map_or(Offset::UNKNOWN, |it| it.base_offset);
                return self.skip(base_offset, &error);
            }
        };
        let base_offset = reader.header().base_offset;
        loop {
            // A batch may hold thousands of commits.
            executor::yield_if_needed().await;
            match reader.next_record() {
                Ok(Some(record)) => {
                    let Some(key) = record.key else {
                        self.skip(record.offset, &"the record has no key");
                        continue;
                    };
                    let topic_id = |name: &TopicName| {
                        topic_id_in(record.headers).or_else(|| (self.topic_ids)(name))
                    };
                    match self
                        .coordinator
                        .borrow_mut()
                        .replay(key, record.value, topic_id)
                    {
                        Ok(Replayed::Applied | Replayed::OtherKind(_)) => {}
                        Err(error) => self.skip(record.offset, &error),
                    }
                }
                Ok(None) => return,
                Err(error) => return self.skip(base_offset, &error),
            }
        }
    }

    fn skip(&self, offset: Offset, why: &dyn std::fmt::Display) {
        self.context
            .metrics()
            .count(Counter::GroupRecordsSkipped, 1);
        let (topic, index) = (&self.partition.topic, self.partition.partition.partition);
        tracing::error!(%topic, partition = %index, %offset, reason = %why, "skipping damaged data while loading groups");
    }

    /// Batches from `offset` on, as much as one read takes.
    async fn read_for_load(&self, offset: Offset, end: Offset) -> Result<ByteRun, ReadError> {
        let wanted = Wanted {
            offset,
            max_bytes: READ_BLOCK_BYTES,
            first_whole: true,
            below: end,
        };
        let plan = self.partition.replica.borrow().log().plan_read(
            wanted,
            None,
            &mut ReadSteps::unbounded(),
        );
        match plan {
            ReadPlan::Nothing => Ok(ByteRun::starting_at(FilePosition::ZERO)),
            ReadPlan::Memory { run, .. } => Ok(run),
            ReadPlan::Disk(read) => {
                let key = read.key;
                let run = read_batches(read, self.context.read_ahead()).await;
                if run.is_err()
                    && self.context.files().is_retired(key)
                    && self.partition.segment_replaced(key).await.is_ok()
                {
                    return Box::pin(self.read_for_load(offset, end)).await;
                }
                run
            }
            ReadPlan::Corrupt { segment, position } => {
                let path = self.partition.replica.borrow().log().segment_path(segment);
                Err(ReadError::Corrupt { path, position })
            }
        }
    }
}
