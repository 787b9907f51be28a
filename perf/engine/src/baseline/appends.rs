//! Measures the latency of a disk and a core at almost no load. A thread sleeps until each small append is due, and another thread
//! syncs the file in the background, as a broker syncs its log.

use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate};
use serde::{Deserialize, Serialize};

use super::disk::DiskError;
use super::ring::AlignedBuffer;
use super::scratch_file::ScratchFile;
use crate::probe::histogram::{LatencyHistogram, LatencySummary};

const APPEND_BYTES: usize = 16 * 1024;
const APPENDS_PER_S: u64 = 1000;

/// The bytes written between two fdatasyncs.
const SYNCED_EVERY_BYTES: usize = 256 * 1024;

/// The minimum duration: a p99 needs a few hundred appends, however short the other baselines are.
const AT_LEAST: Duration = Duration::from_secs(1);

/// The latency of small appends at a fixed rate, without a broker. It is a lower bound: only latency above it is caused by the broker.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PacedAppends {
    pub append_bytes: usize,
    pub appends_per_s: u64,
    /// The bytes between fdatasyncs. Another thread runs them, one at a time, while the appends continue.
    pub synced_every_bytes: usize,
    /// The time from an append's scheduled start to its completion.
    pub latency: LatencySummary,
    /// How late the sleeping thread woke up, because of timers, the scheduler or a VM's host. Counts only appends that did not wait for the
    /// previous append. None if all of them did.
    pub wake_up: Option<LatencySummary>,
    pub fdatasync: Option<LatencySummary>,
}

impl PacedAppends {
    /// Measures the append latency for `each` (the duration of every baseline measurement), but for at least a second.
    pub fn measure(directory: &Path, each: Duration) -> Result<Self, DiskError> {
        let file = ScratchFile::create(directory, "appends")?;
        let count = each.max(AT_LEAST).as_millis() as u64 * APPENDS_PER_S / 1000;
        // Preallocate the file, as a broker does for a new segment. If that fails, each append allocates its own disk blocks.
        let _ = fallocate(
            file.file(),
            FallocateFlags::KEEP_SIZE,
            0,
            count * APPEND_BYTES as u64,
        );
        let (written, is_due) = sync_channel(1);
        let (appended, synced) = thread::scope(|scope| {
            let file = &file;
            let syncs = scope.spawn(move || sync_on_demand(file, is_due));
            // The appends get their own thread because they change its timer slack. When it exits, the channel closes and the sync thread exits.
            let appends = scope.spawn(move || append_on_schedule(file, count, written));
            (
                appends.join().expect("appending does not panic"),
                syncs.join().expect("syncing does not panic"),
            )
        });
        let (latency, wake_up) = appended?;
        Ok(Self {
            append_bytes: APPEND_BYTES,
            appends_per_s: APPENDS_PER_S,
            synced_every_bytes: SYNCED_EVERY_BYTES,
            latency,
            wake_up,
            fdatasync: synced?,
        })
    }
}

/// Makes `count` appends. Returns their latencies and the wake-up delays.
fn append_on_schedule(
    file: &ScratchFile,
    count: u64,
    written: SyncSender<()>,
) -> Result<(LatencySummary, Option<LatencySummary>), DiskError> {
    // Reduce the timer slack: the default of 50 us would dominate the measurement. If the call fails, the measured wake-up delays show it.
    let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
    let buffer = AlignedBuffer::filled(APPEND_BYTES);
    let (mut latency, mut wake_up) = (LatencyHistogram::new(), LatencyHistogram::new());
    let begin = Instant::now();
    for number in 0..count {
        let due = begin + Duration::from_nanos(number * 1_000_000_000 / APPENDS_PER_S);
        let left = due.saturating_duration_since(Instant::now());
        if !left.is_zero() {
            thread::sleep(left);
            wake_up.record_ns(due.elapsed().as_nanos() as u64);
        }
        let position = number * APPEND_BYTES as u64;
        (file.file().write_all_at(&buffer, position)).map_err(file.io("append"))?;
        latency.record_ns(due.elapsed().as_nanos() as u64);
        let end = position as usize + APPEND_BYTES;
        if end.is_multiple_of(SYNCED_EVERY_BYTES) {
            // Ignore a send error. If the channel is full, the pending sync covers this write too. If the sync thread has failed, it reports that.
            let _ = written.try_send(());
        }
    }
    let latency = latency.summary().expect("there was at least one append");
    Ok((latency, wake_up.summary()))
}

/// Runs an fdatasync of `file` whenever the appending thread asks for one on `is_due`, until that thread exits. Returns their latencies.
fn sync_on_demand(
    file: &ScratchFile,
    is_due: Receiver<()>,
) -> Result<Option<LatencySummary>, DiskError> {
    let mut latency = LatencyHistogram::new();
    for () in is_due {
        let begin = Instant::now();
        file.file().sync_data().map_err(file.io("fdatasync"))?;
        latency.record_ns(begin.elapsed().as_nanos() as u64);
    }
    Ok(latency.summary())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_are_paced_and_synced_and_the_file_is_gone_afterwards() {
        let directory =
            std::env::temp_dir().join(format!("corelog-perf-appends-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let appends = PacedAppends::measure(&directory, Duration::ZERO).unwrap();
        assert_eq!(appends.latency.count, APPENDS_PER_S);
        let wake_up = appends
            .wake_up
            .expect("a second has a millisecond without a write");
        assert!(wake_up.count <= APPENDS_PER_S && appends.latency.max_ms >= wake_up.p50_ms);
        assert!(appends.fdatasync.is_some());
        assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0);
        std::fs::remove_dir(&directory).unwrap();
    }
}
