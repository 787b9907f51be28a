//! Scans the replicated logs for damage, pass after pass. Each log directory has its own task, so that a slow disk delays no other.
//!
//! Recovery trusts the data below the recovery point, and clients may never read a follower's log. Without this scan, damage in a follower's
//! log would be found only when the replica is needed.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use super::scrub_pace::{PASS_PAUSE_MIN, ScrubPace};
use super::stored_batches::{StoredBatches, stored_extent};
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::log_dirs::LogDirIndex;
use crate::replication::backlog;
use corelog_base::metrics::{Counter, Gauge};
use corelog_base::model::{FilePosition, Offset, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::{blocking, executor};
use corelog_storage::scrub_files;
use corelog_storage::segment::segment_key::SegmentKey;

/// The pause when no log of a pass can be read, because each is not open or lacks a resource. After `PASS_PAUSE_MIN` of that, the pass ends.
const ALL_POSTPONED_PAUSE: Duration = Duration::from_millis(250);

/// The least time between two writes of a log's position.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

pub struct Scrubber {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    pass_times: RefCell<BTreeMap<LogDirIndex, Duration>>,
}

/// The part of a log that the current pass has not read.
struct Unread {
    id: TopicPartition,
    next: Offset,
    /// The recovery point when the pass reached the log. `None` until then.
    end: Option<Offset>,
    /// Where the batch at `next` is. If the log was reopened, the pass continues at the start of the segment that holds `next`.
    place: Option<(SegmentKey, FilePosition)>,
    /// The position in the log's `scrub-position` file.
    saved: Option<Offset>,
    saved_at: Monotonic,
    is_resumed: bool,
}

impl Scrubber {
    pub fn start(context: &Rc<ShardContext>, table: &Rc<PartitionTable>) {
        if context.config().disk_rates.scrubbing == 0.0 {
            return;
        }
        let scrubber = Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            pass_times: RefCell::default(),
        });
        for (log_dir, _) in context.log_dirs().in_use() {
            executor::spawn_background(scrubber.clone().run(log_dir)).detach();
        }
    }

    async fn run(self: Rc<Self>, log_dir: LogDirIndex) {
        while self.may_read(log_dir) {
            let pause = self.pass(log_dir).await;
            executor::sleep(pause).await;
        }
    }

    fn may_read(&self, log_dir: LogDirIndex) -> bool {
        !self.context.is_stopping() && self.context.log_dirs().get(log_dir).failure().is_none()
    }

    /// Reads one block of each log in round-robin order, so that small logs do not wait for large logs. Returns the pause before the next pass.
    async fn pass(&self, log_dir: LogDirIndex) -> Duration {
        let now = || self.context.clock().monotonic();
        let (mut logs, stored_bytes) = self.logs_in(log_dir);
        if logs.is_empty() {
            return PASS_PAUSE_MIN;
        }
        let pace = ScrubPace::new(&self.context, log_dir, stored_bytes);
        let (started, mut read_at) = (now(), now());
        let (mut read_bytes, mut postponed_count, mut is_resumed) = (0, 0, false);
        while self.may_read(log_dir)
            && let Some(mut unread) = logs.pop_front()
        {
            let before = now();
            let Some(size_bytes) = self.step(&mut unread).await else {
                if self.context.log_dirs().index_of(unread.id) == Some(log_dir) {
                    logs.push_back(unread);
                }
                postponed_count += 1;
                if postponed_count >= logs.len() {
                    if now().since(read_at) > PASS_PAUSE_MIN {
                        break;
                    }
                    postponed_count = 0;
                    executor::sleep(ALL_POSTPONED_PAUSE).await;
                }
                continue;
            };
            is_resumed |= unread.is_resumed;
            if Some(unread.next) < unread.end {
                logs.push_back(unread);
            }
            if size_bytes > 0 {
                read_bytes += size_bytes;
                self.context
                    .metrics()
                    .count(Counter::ScrubbedBytes, size_bytes);
                pace.after_read(size_bytes, now().since(before)).await;
                let seconds =
                    now().since(started).as_secs_f64() * stored_bytes as f64 / read_bytes as f64;
                self.publish(
                    log_dir,
                    Duration::try_from_secs_f64(seconds).unwrap_or_default(),
                );
            }
            (read_at, postponed_count) = (now(), 0);
            executor::yield_if_needed().await;
        }
        self.context.metrics().count(Counter::ScrubPasses, 1);
        if is_resumed {
            return PASS_PAUSE_MIN;
        }
        self.publish(log_dir, read_at.since(started));
        pace.pause_after_pass(read_at.since(started))
    }

    /// The replicated logs, including those that are not open yet, and their size.
    fn logs_in(&self, log_dir: LogDirIndex) -> (VecDeque<Unread>, u64) {
        let (mut open, image) = (self.table.all(), self.context.image());
        open.retain(|partition| {
            partition.log_dir_index() == log_dir && partition.replication().is_replicated()
        });
        let pending = self
            .table
            .pending()
            .into_iter()
            .map(|(id, _)| id)
            .filter(|id| {
                self.context.log_dirs().index_of(*id) == Some(log_dir)
                    && image
                        .partition(*id)
                        .is_some_and(|state| state.is_replicated())
            });
        let saved_at = self.context.clock().monotonic();
        let ids = open.iter().map(|partition| partition.id()).chain(pending);
        let logs = ids.map(|id| Unread {
            id,
            next: Offset::ZERO,
            end: None,
            place: None,
            saved: None,
            saved_at,
            is_resumed: false,
        });
        let sizes = open
            .iter()
            .map(|partition| partition.replica().log().size_bytes());
        (logs.collect(), sizes.sum())
    }

    fn publish(&self, log_dir: LogDirIndex, pass_time: Duration) {
        let mut times = self.pass_times.borrow_mut();
        times.insert(log_dir, pass_time);
        let longest = times.values().max().unwrap_or(&pass_time);
        self.context
            .metrics()
            .set_gauge(Gauge::ScrubPassSeconds, longest.as_secs_f64().ceil() as u64);
    }

    /// Reads about one block of the log, and returns the number of intact bytes. Returns `None` if the log cannot be read now.
    async fn step(&self, unread: &mut Unread) -> Option<u64> {
        let partition = self.table.get(unread.id)?;
        if unread.end.is_none() && !partition.replica().log().sealed().is_empty() {
            let directory = partition.directory().path().to_owned();
            unread.saved = blocking::run(move || scrub_files::read_position(&directory)).await;
            (unread.next, unread.is_resumed) =
                (unread.saved.unwrap_or_default(), unread.saved.is_some());
        }
        let recovery_point = partition.writer().status().recovery_point;
        let end = unread
            .end
            .map_or(recovery_point, |end| end.min(recovery_point));
        unread.end = Some(end);
        let size_bytes = if unread.next.max(partition.replica().log().local_start()) < end {
            self.read(&partition, unread, end).await?
        } else {
            unread.next = end;
            0
        };
        self.save(&partition, unread).await;
        Some(size_bytes)
    }

    async fn read(
        &self,
        partition: &HostedPartition,
        unread: &mut Unread,
        end: Offset,
    ) -> Option<u64> {
        let first = unread.next.max(partition.replica().log().start());
        let (key, size) = stored_extent(partition, first);
        let end = end.min(partition.segment_around(first).end);
        let (mut next, from) = match unread.place {
            Some((known, position)) if known == key => (unread.next, position),
            // The segment was just written again. Starting it over could keep the pass in a busy compacted log for ever.
            Some((known, _)) if known.log == key.log && key.segment < unread.next => {
                unread.next = end;
                return Some(0);
            }
            _ => (key.segment, FilePosition::ZERO),
        };
        let mut stored = StoredBatches::open(&self.context, partition, key, from..size)
            .await
            .ok()?;
        let is_damaged = loop {
            if !stored.pass_intact(&mut next).await? {
                break true;
            }
            if next >= end || stored.is_drained() {
                break false;
            }
            executor::yield_if_needed().await;
        };
        let mut position = stored.position();
        let size_bytes = position.0 - from.0;
        if is_damaged {
            let start = partition.replica().log().start();
            let mut first_kept = None;
            if next < start {
                let batch = backlog::batch_of(&self.context, partition, start)
                    .await
                    .ok()?;
                first_kept = backlog::mark_of(&self.context, partition, batch).await;
            }
            if partition.is_gone()
                || self.context.files().is_retired(key)
                || !partition.replica().log().has_segment(key)
            {
                return None;
            }
            match first_kept.filter(|mark| mark.segment == key.segment && mark.position > position)
            {
                Some(mark) => (next, position) = (mark.offset, mark.position),
                None => {
                    let offset = next.max(partition.replica().log().start());
                    if offset < end {
                        partition.report_unreadable(offset, &self.context);
                    }
                    next = end;
                }
            }
        }
        (unread.next, unread.place) = (next, Some((key, position)));
        Some(size_bytes)
    }

    async fn save(&self, partition: &HostedPartition, unread: &mut Unread) {
        let now = self.context.clock().monotonic();
        let segment = partition.segment_around(unread.next).start;
        let is_midway =
            Some(unread.next) < unread.end && segment > partition.replica().log().base();
        let position = is_midway.then_some(segment);
        if position == unread.saved || is_midway && now.since(unread.saved_at) < SAVE_INTERVAL {
            return;
        }
        (unread.saved, unread.saved_at) = (position, now);
        if let Some(lock) = partition.directory().lock().await
            && let Err(error) = lock
                .change(move |dir| scrub_files::write_position(dir, position))
                .await
        {
            tracing::debug!(%error, "cannot store the position of scrubbing");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosted::table::OpenReason;
    use crate::partition_error::PartitionError;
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
            Scrubber::start(context, table);
            executor::sleep(Duration::from_millis(1)).await;
            table.insert(partition.clone());

            shard.pass(1).await;
            assert_eq!(partition.damaged_ranges()[0].offsets.start, Offset(1));
        });
    }
}
