//! Reads from /proc the CPU time, memory, disk and network use of this process, a local broker and the machine.
//!
//! This module has no state and does not know what the resources were used for.

mod control_group;
mod find;
mod interface;
mod machine;
mod volume;

pub use control_group::WriteThrottle;
pub use find::pid_listening_on;
pub use interface::{Interface, InterfaceBytes};
pub use machine::{MachineCpu, MachineShare};
pub use volume::{VolumeUse, device_name};

use std::collections::BTreeMap;
use std::io;

use procfs::ProcResult;
use procfs::process::{Process, Stat, Task};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use self::control_group::ControlGroups;

/// A process of this machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Pid(pub u32);

impl Pid {
    pub fn this() -> Self {
        Self(std::process::id())
    }
}

/// User and system time of this process so far, to the nanosecond.
pub fn this_process_cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

/// User and system time of the calling thread so far.
pub fn this_thread_cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct CpuTime {
    user_s: f64,
    system_s: f64,
}

impl CpuTime {
    fn of(stat: &Stat) -> Self {
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        Self {
            user_s: seconds(stat.utime),
            system_s: seconds(stat.stime),
        }
    }
}

#[derive(Clone, Debug)]
struct ThreadCpu {
    name: String,
    time: CpuTime,
    runnable_s: Option<f64>,
    voluntary_switches: u64,
    involuntary_switches: u64,
}

impl ThreadCpu {
    fn of(task: &Task) -> ProcResult<Self> {
        let stat = task.stat()?;
        let switches = task.status().map_or_default(|status| {
            (
                status.voluntary_ctxt_switches,
                status.nonvoluntary_ctxt_switches,
            )
        });
        Ok(Self {
            time: CpuTime::of(&stat),
            name: stat.comm,
            runnable_s: (task.schedstat().ok()).map(|times| times.run_delay as f64 / 1e9),
            voluntary_switches: switches.0.unwrap_or(0),
            involuntary_switches: switches.1.unwrap_or(0),
        })
    }
}

/// A snapshot of the resource use of a process and its threads.
#[derive(Clone, Debug)]
pub struct CpuSnapshot {
    pid: Pid,
    /// The CPU time of the whole process, including threads that have exited.
    process: CpuTime,
    threads: BTreeMap<u32, ThreadCpu>,
    /// The start time in clock ticks since boot. It distinguishes the process from a later process with the same pid.
    started_ticks: u64,
    rss_bytes: u64,
    rss_peak_bytes: u64,
    disk: Option<DiskBytes>,
    cpu_quota_cores: Option<f64>,
    volumes: Vec<VolumeUse>,
}

/// The bytes that a process has read from and written to disks, including later write-back from the page cache.
#[derive(Clone, Copy, Debug)]
struct DiskBytes {
    written: u64,
    read: u64,
}

impl CpuSnapshot {
    pub fn take(pid: Pid) -> io::Result<Self> {
        let process = Process::new(pid.0.cast_signed()).map_err(io::Error::other)?;
        let stat = process.stat().map_err(io::Error::other)?;
        if stat.state == 'Z' {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("process {} has exited", pid.0),
            ));
        }
        // A thread that cannot be read has exited during this scan.
        let threads = (process.tasks().map_err(io::Error::other)?.flatten())
            .filter_map(|task| Some((task.tid.cast_unsigned(), ThreadCpu::of(&task).ok()?)))
            .collect();
        // The CPU times do not depend on `status`, which lacks fields in sandboxes such as gVisor.
        let (rss_kib, rss_peak_kib) = process
            .status()
            .map_or_default(|status| (status.vmrss, status.vmhwm));
        let groups = ControlGroups::of(pid);
        Ok(Self {
            pid,
            process: CpuTime::of(&stat),
            threads,
            started_ticks: stat.starttime,
            rss_bytes: rss_kib.unwrap_or(0) * 1024,
            rss_peak_bytes: rss_peak_kib.unwrap_or(0) * 1024,
            // Only root and the process's owner may read these.
            disk: process.io().ok().map(|io| DiskBytes {
                written: io.write_bytes,
                read: io.read_bytes,
            }),
            cpu_quota_cores: groups.cpu_quota_cores(),
            volumes: VolumeUse::all_of(pid, &groups),
        })
    }

    pub fn pid(&self) -> Pid {
        self.pid
    }

    pub fn is_of_same_process(&self, other: &Self) -> bool {
        (self.pid, self.started_ticks) == (other.pid, other.started_ticks)
    }

    /// Returns the resource use since `earlier`, a snapshot of the same process.
    pub fn since(&self, earlier: &Self) -> CpuUse {
        let mut threads = Vec::new();
        for (&tid, thread) in &self.threads {
            let before = earlier.threads.get(&tid);
            let time = |of: fn(&CpuTime) -> f64| {
                of(&thread.time) - before.map_or(0.0, |before| of(&before.time))
            };
            let used = ThreadUse {
                tid,
                name: thread.name.clone(),
                user_s: time(|time| time.user_s),
                system_s: time(|time| time.system_s),
                runnable_s: thread.runnable_s.map(|runnable_s| {
                    runnable_s - before.and_then(|before| before.runnable_s).unwrap_or(0.0)
                }),
                voluntary_switches: thread
                    .voluntary_switches
                    .saturating_sub(before.map_or(0, |before| before.voluntary_switches)),
                involuntary_switches: thread
                    .involuntary_switches
                    .saturating_sub(before.map_or(0, |before| before.involuntary_switches)),
            };
            threads.push(used);
        }
        threads.sort_by(|a, b| (b.user_s + b.system_s).total_cmp(&(a.user_s + a.system_s)));
        let (user_s, system_s) = (
            self.process.user_s - earlier.process.user_s,
            self.process.system_s - earlier.process.system_s,
        );
        let disk_bytes =
            |of: fn(&DiskBytes) -> u64| Some(of(&self.disk?).saturating_sub(of(&earlier.disk?)));
        let switches = |of: fn(&ThreadUse) -> u64| Some(threads.iter().map(of).sum());
        CpuUse {
            pid: Some(self.pid),
            cpu_s: user_s + system_s,
            user_s: Some(user_s),
            system_s: Some(system_s),
            rss_bytes: Some(self.rss_bytes),
            rss_peak_bytes: Some(self.rss_peak_bytes),
            disk_written_bytes: disk_bytes(|disk| disk.written),
            disk_read_bytes: disk_bytes(|disk| disk.read),
            disk_write_wait_s: None,
            cpu_quota_cores: self.cpu_quota_cores,
            volumes: (self.volumes.iter())
                .filter_map(|volume| volume.since(&earlier.volumes))
                .collect(),
            network_received_bytes: None,
            network_sent_bytes: None,
            replication_received_bytes: None,
            replication_sent_bytes: None,
            voluntary_switches: switches(|thread| thread.voluntary_switches),
            involuntary_switches: switches(|thread| thread.involuntary_switches),
            threads: threads
                .into_iter()
                .filter(|it| it.user_s + it.system_s > 0.0)
                .collect(),
        }
    }
}

/// The resource use of one or more processes during an interval. A field is None if it could not be measured.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CpuUse {
    /// None if this is a sum over several processes, or if the process runs on another machine.
    pub pid: Option<Pid>,
    pub cpu_s: f64,
    pub user_s: Option<f64>,
    pub system_s: Option<f64>,
    /// The resident memory at the end of the interval.
    pub rss_bytes: Option<u64>,
    /// The peak resident memory since the process started.
    pub rss_peak_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
    pub disk_read_bytes: Option<u64>,
    /// The sum of the durations of all disk writes, from a Corelog broker's metrics page. `CpuUse::sum` clears it and the next two fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_write_wait_s: Option<f64>,
    /// The CPU quota of the process's cgroup, in cores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_quota_cores: Option<f64>,
    /// The write statistics of the block devices that hold a local broker's log directories.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<VolumeUse>,
    /// Network bytes, from the broker's metrics.
    pub network_received_bytes: Option<u64>,
    pub network_sent_bytes: Option<u64>,
    /// Replication traffic between brokers, from a Corelog broker's metrics page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication_received_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication_sent_bytes: Option<u64>,
    /// Context switches, summed over the threads that are still running.
    pub voluntary_switches: Option<u64>,
    pub involuntary_switches: Option<u64>,
    /// The threads that used CPU time, the busiest first.
    #[serde(default)]
    pub threads: Vec<ThreadUse>,
}

impl CpuUse {
    /// Sums the use of several processes. A field is None if any process lacks it.
    pub fn sum(mut parts: impl Iterator<Item = Self>) -> Option<Self> {
        let mut all = parts.next()?;
        for part in parts {
            (all.pid, all.disk_write_wait_s, all.cpu_quota_cores) = (None, None, None);
            all.volumes.clear();
            all.cpu_s += part.cpu_s;
            for (sum, more) in [
                (&mut all.user_s, part.user_s),
                (&mut all.system_s, part.system_s),
            ] {
                *sum = sum.zip(more).map(|(sum, more)| sum + more);
            }
            for (sum, more) in [
                (&mut all.rss_bytes, part.rss_bytes),
                (&mut all.rss_peak_bytes, part.rss_peak_bytes),
                (&mut all.disk_written_bytes, part.disk_written_bytes),
                (&mut all.disk_read_bytes, part.disk_read_bytes),
                (&mut all.network_received_bytes, part.network_received_bytes),
                (&mut all.network_sent_bytes, part.network_sent_bytes),
                (
                    &mut all.replication_received_bytes,
                    part.replication_received_bytes,
                ),
                (&mut all.replication_sent_bytes, part.replication_sent_bytes),
                (&mut all.voluntary_switches, part.voluntary_switches),
                (&mut all.involuntary_switches, part.involuntary_switches),
            ] {
                *sum = sum.zip(more).map(|(sum, more)| sum + more);
            }
            all.threads.extend(part.threads);
        }
        all.threads
            .sort_by(|a, b| (b.user_s + b.system_s).total_cmp(&(a.user_s + a.system_s)));
        Some(all)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ThreadUse {
    pub tid: u32,
    pub name: String,
    pub user_s: f64,
    pub system_s: f64,
    /// The time that the thread was runnable but waited for a core. None if the kernel has no scheduler statistics.
    pub runnable_s: Option<f64>,
    pub voluntary_switches: u64,
    pub involuntary_switches: u64,
}

impl ThreadUse {
    pub fn total_s(&self) -> f64 {
        self.user_s + self.system_s
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_name_with_brackets_and_spaces_does_not_shift_the_fields() {
        let named = std::thread::Builder::new().name("a ) (b".to_owned());
        let snapshot = named.spawn(|| CpuSnapshot::take(Pid::this())).unwrap();
        let threads = snapshot.join().unwrap().unwrap().threads;
        assert!(threads.values().any(|thread| thread.name == "a ) (b"));
    }

    #[test]
    fn this_process_can_be_read_and_its_time_does_not_go_back() {
        let before = CpuSnapshot::take(Pid::this()).unwrap();
        let used = CpuSnapshot::take(Pid::this()).unwrap().since(&before);
        assert!(used.cpu_s >= 0.0);
        assert!(used.rss_bytes.unwrap() > 0 && used.rss_peak_bytes >= used.rss_bytes);
    }

    #[test]
    fn a_sum_lacks_every_value_that_one_of_its_parts_lacks() {
        let part = |cpu_s, rss_bytes, disk_written_bytes| CpuUse {
            pid: Some(Pid(1)),
            cpu_s,
            rss_bytes,
            disk_written_bytes,
            ..CpuUse::default()
        };
        let parts = [part(1.0, Some(5), Some(7)), part(2.0, Some(6), None)];
        let sum = CpuUse::sum(parts.into_iter()).unwrap();
        assert_eq!((sum.pid, sum.cpu_s, sum.rss_bytes), (None, 3.0, Some(11)));
        assert_eq!(sum.disk_written_bytes, None);
        assert!(CpuUse::sum(std::iter::empty()).is_none());
    }
}
