//! A tiered partition during one leader epoch of this broker, and which of its segments are due for upload.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::config::TopicConfig;
use corelog_base::model::{IsolationLevel, LeaderEpoch, Offset, TimestampMs};
use corelog_io::clock::Monotonic;
use corelog_io::random;
use corelog_metadata::RemotePointer;
use corelog_storage::segment::sealed_segment::SealedSegment;
use corelog_tiering::Location;

/// After an election or a failure, the partition's sweep for unreferenced remote objects runs within this time.
const EARLY_SWEEP_MAX: Duration = Duration::from_secs(60);

/// The state of a tiered partition that this broker leads. Its uploader and the shard's sweep for unreferenced objects share it.
pub struct LedLog {
    context: Rc<ShardContext>,
    pub partition: Rc<HostedPartition>,
    pub epoch: LeaderEpoch,
    pub location: Location,
    is_uploader_running: Cell<bool>,
    sweep_at: Cell<Monotonic>,
    /// The next manifest's sequence number, if the sweep has found leftovers of failed uploads that carry it. They can be deleted only after a
    /// manifest with that number is committed.
    unsettled_sequence: Cell<Option<u64>>,
}

/// The sealed segments that `remote.copy.lag.*` no longer holds back and the store lacks.
#[derive(Default)]
pub struct Backlog {
    pub size_bytes: u64,
    /// The oldest of these segments that are ready for upload, which means synced and below the last stable offset.
    pub ready: Vec<Rc<SealedSegment>>,
}

impl LedLog {
    /// The leader epoch in which this replica may upload. `None` unless it leads, is usable, and cannot have lost records in a crash.
    pub fn epoch_of(partition: &HostedPartition) -> Option<LeaderEpoch> {
        let is_sound = partition.check_usable().is_ok() && !partition.is_unverified_leader();
        partition.leader_epoch().ok().filter(|_| is_sound)
    }

    pub fn new(
        context: &Rc<ShardContext>,
        partition: Rc<HostedPartition>,
        epoch: LeaderEpoch,
    ) -> Rc<Self> {
        let log = Self {
            context: context.clone(),
            location: context.store_location(partition.id()),
            partition,
            epoch,
            is_uploader_running: Cell::new(false),
            sweep_at: Cell::default(),
            unsettled_sequence: Cell::new(None),
        };
        log.postpone_sweep();
        log.request_sweep();
        Rc::new(log)
    }

    pub fn is_led(&self) -> bool {
        Self::epoch_of(&self.partition) == Some(self.epoch) && !self.context.is_stopping()
    }

    pub fn pointer(&self) -> Option<RemotePointer> {
        self.context
            .newest_image()
            .remote_pointer(self.partition.id())
            .copied()
    }

    pub fn start(&self) -> Offset {
        self.partition.replica().log().start()
    }

    /// Where the next upload continues the remote log. `None` if the store has no record from the log start on.
    pub fn remote_end(&self, pointer: Option<RemotePointer>) -> Option<Offset> {
        let end = pointer.filter(|pointer| !pointer.is_empty())?.end;
        (end > self.start()).then_some(end)
    }

    /// The segments that wait for upload. `Backlog::ready` has at most `count_max` of them.
    pub fn backlog(&self, count_max: usize) -> Backlog {
        let (config, mut backlog) = (self.partition.config(), Backlog::default());
        if config.tiering.is_copy_disabled {
            return backlog;
        }
        let from = self.remote_end(self.pointer()).unwrap_or(self.start());
        let replica = self.partition.replica();
        let stable_end = replica.visible_end(IsolationLevel::ReadCommitted).offset;
        let (mut newer_bytes, now) = (replica.log().size_bytes(), self.context.judging_time());
        for segment in replica.log().sealed().settled() {
            newer_bytes -= segment.size().0;
            if segment.next_offset() <= from {
                continue;
            }
            if !is_copy_due(&config, segment.newest(), newer_bytes, now) {
                break;
            }
            backlog.size_bytes += segment.size().0;
            if segment.next_offset() <= stable_end && backlog.ready.len() < count_max {
                backlog.ready.push(segment.clone());
            }
        }
        backlog
    }

    /// The size of the local log from `offset` on. It leaves out a segment that is partly below `offset`, so retention counts no record twice.
    pub fn bytes_above(&self, offset: Offset) -> u64 {
        let replica = self.partition.replica();
        let log = replica.log();
        match log.sealed().find(offset) {
            Some(segment) if segment.base_offset() < offset => {
                log.bytes_from(segment.next_offset())
            }
            None if log.active().base_offset() < offset => 0,
            _ => log.bytes_from(offset),
        }
    }

    pub fn is_uploader_running(&self) -> bool {
        self.is_uploader_running.get()
    }

    pub fn set_uploader_running(&self, is_running: bool) {
        self.is_uploader_running.set(is_running);
    }

    pub fn is_sweep_due(&self, now: Monotonic) -> bool {
        now >= self.sweep_at.get()
    }

    /// Schedules an early sweep for unreferenced remote objects, after a random delay. The delay spreads out the sweeps of many partitions, and
    /// lets the uploads that a previous leader still had in flight complete first.
    pub fn request_sweep(&self) {
        let half = self
            .context
            .config()
            .remote_log
            .sweep_interval
            .min(EARLY_SWEEP_MAX)
            / 2;
        let wait = half + Duration::from_millis(random::up_to(half.as_millis() as u64));
        let at = self.context.clock().monotonic() + wait;
        self.sweep_at.set(self.sweep_at.get().min(at));
    }

    pub fn postpone_sweep(&self) {
        const YEAR: Duration = Duration::from_secs(365 * 86_400);
        let interval = self.context.config().remote_log.sweep_interval.min(YEAR);
        self.sweep_at
            .set(self.context.clock().monotonic() + interval);
    }

    pub fn request_commit(&self, sequence: u64) {
        self.unsettled_sequence.set(Some(sequence));
    }

    pub fn is_commit_requested(&self, sequence: u64) -> bool {
        self.unsettled_sequence.get() == Some(sequence)
    }
}

/// Whether `remote.copy.lag.*` allows a segment's upload. A timestamp in the future counts as old, or it would block all later uploads too.
fn is_copy_due(
    config: &TopicConfig,
    newest: TimestampMs,
    newer_bytes: u64,
    now: TimestampMs,
) -> bool {
    let age_ms = u64::try_from(now.0.saturating_sub(newest.0)).unwrap_or(u64::MAX);
    match (config.copy_lag_ms(), config.copy_lag_bytes()) {
        (None, None) => true,
        (ms, bytes) => {
            ms.is_some_and(|ms| age_ms >= ms) || bytes.is_some_and(|bytes| newer_bytes >= bytes)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_due(configs: &[(&str, &str)], age_ms: i64, newer_bytes: u64) -> bool {
        let overrides = configs.iter().copied().collect();
        let config = TopicConfig::default().with_overrides(&overrides).unwrap();
        is_copy_due(
            &config,
            TimestampMs(10_000 - age_ms),
            newer_bytes,
            TimestampMs(10_000),
        )
    }

    #[test]
    fn a_segment_is_uploaded_when_either_lag_is_reached() {
        assert!(is_due(&[], 0, 0));
        let lags = [
            ("remote.copy.lag.ms", "500"),
            ("remote.copy.lag.bytes", "100"),
        ];
        assert!(!is_due(&lags, 499, 99));
        assert!(is_due(&lags, 500, 0) && is_due(&lags, 0, 100) && is_due(&lags, -1, 0));
    }

    #[test]
    fn a_lag_of_minus_one_waits_for_the_local_retention_if_there_is_one() {
        let lag = ("remote.copy.lag.ms", "-1");
        let configs = [lag, ("local.retention.ms", "700")];
        assert!(!is_due(&configs, 699, u64::MAX) && is_due(&configs, 700, 0));
        assert!(is_due(&[lag, ("retention.ms", "-1")], 0, 0));
    }
}
