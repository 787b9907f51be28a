//! A simulated machine: its disks, its clock, and whether its process is running.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::disk::Inode;
use super::disks::{DiskId, Disks};
use super::faults::DiskFaults;
use crate::clock::Clock;
use corelog_base::model::TimestampMs;

/// Nodes are numbered in the order in which they were added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u16);

impl NodeId {
    pub fn address(self) -> IpAddr {
        let [high, low] = self.0.to_be_bytes();
        IpAddr::V4(Ipv4Addr::new(10, high, low, 1))
    }

    pub(super) fn index(self) -> usize {
        self.0.into()
    }
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessState {
    /// The node has no process.
    Off,
    Running,
    /// The process was killed in the middle of an operation. Its code may still run, but no other node or client sees the effects.
    Dying,
}

pub(super) struct Node {
    pub disks: Disks,
    pub faults: DiskFaults,
    /// Fault rates for individual disks, which override `faults`.
    pub faults_by_disk: BTreeMap<DiskId, DiskFaults>,
    pub clock: Clock,
    /// How much too fast the node's clock runs, in parts per million.
    pub drift_ppm: i64,
    /// The rounding remainder of the drift, in millionths of a nanosecond. Without it, many short steps would make the clock lag.
    clock_rest: u128,
    pub process: ProcessState,
    /// The number of processes that have started on this node, which is also the current incarnation.
    pub incarnation: u32,
    /// How often the machine has rebooted.
    pub boot_count: u32,
    /// How often each disk was mounted again without a reboot.
    pub remount_counts: BTreeMap<DiskId, u32>,
    /// The number of disk operations since the node was added.
    pub disk_operations: u64,
    /// The number of the disk operation during which the process will be killed.
    pub killed_at: Option<u64>,
    /// If set, the kill is delayed until the first disk change at or after operation `killed_at` whose description contains this text.
    pub killed_at_word: Option<&'static str>,
    /// How many more disk operations the in-flight calls of a killed process may perform.
    pub operations_left: Option<u64>,
    /// Files whose sync has failed in this incarnation. The process must not rely on a later sync of these files.
    pub failed_syncs: BTreeSet<(DiskId, Inode)>,
    pub next_port: u16,
    /// The description of the operation during which the process was killed, for the trace.
    pub killed_in: Option<String>,
}

impl Node {
    pub fn new(capacity_bytes: u64, wall: TimestampMs) -> Self {
        Self {
            disks: Disks::new(capacity_bytes),
            faults_by_disk: BTreeMap::new(),
            faults: DiskFaults::default(),
            clock: Clock::manual(wall),
            drift_ppm: 0,
            clock_rest: 0,
            process: ProcessState::Off,
            incarnation: 0,
            boot_count: 0,
            remount_counts: BTreeMap::new(),
            disk_operations: 0,
            killed_at: None,
            killed_at_word: None,
            operations_left: None,
            failed_syncs: BTreeSet::new(),
            next_port: 40_000,
            killed_in: None,
        }
    }

    pub fn faults_of(&self, disk: DiskId) -> DiskFaults {
        *self.faults_by_disk.get(&disk).unwrap_or(&self.faults)
    }

    /// Advances the node's clock by `world_ns` of world time, adjusted for its drift.
    pub fn let_pass(&mut self, world_ns: u64) {
        if self.drift_ppm == 0 {
            return self.clock.advance(Duration::from_nanos(world_ns));
        }
        let rate =
            u128::try_from(1_000_000 + self.drift_ppm).expect("a clock does not run backwards");
        let passed = u128::from(world_ns) * rate + self.clock_rest;
        self.clock_rest = passed % 1_000_000;
        let own_ns = u64::try_from(passed / 1_000_000).expect("less than 584 years");
        self.clock.advance(Duration::from_nanos(own_ns));
    }

    /// Converts a duration on the node's clock into world time.
    pub fn world_ns(&self, own_ns: u64) -> u64 {
        let rate = 1_000_000 + i128::from(self.drift_ppm);
        let ns = i128::from(own_ns) * 1_000_000 / rate.max(1);
        u64::try_from(ns).unwrap_or(u64::MAX)
    }
}
