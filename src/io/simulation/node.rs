//! A simulated machine: its disks, its clock, and whether its process is running.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::disk::Inode;
use super::disks::{DiskId, Disks};
use super::faults::DiskFaults;
use crate::clock::Clock;
use corelog_base::model::TimestampMs;

/// By the order in which they were added.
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

/// Whether the process of a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Life {
    /// There is none.
    Off,
    Running,
    /// Killed in the middle of something: no effect of what it still does is seen by anybody.
    Dying,
}

pub(super) struct Node {
    pub disks: Disks,
    pub faults: DiskFaults,
    /// These replace `faults`.
    pub faults_by_disk: BTreeMap<DiskId, DiskFaults>,
    pub clock: Clock,
    /// Parts in a million by which its clock is fast.
    pub drift_ppm: i64,
    /// What its clock has yet to show, in millionths of a nanosecond: without them many short steps would leave it behind.
    clock_rest: u128,
    pub life: Life,
    /// How many lives there were.
    pub lives: u32,
    /// How often the machine has started anew.
    pub boot_count: u32,
    /// Operations of the disk since the node was added.
    pub disk_operations: u64,
    /// The operation in which the process is killed.
    pub killed_at: Option<u64>,
    /// And only in a change whose description has this word in it.
    pub killed_at_word: Option<&'static str>,
    /// What calls that were under way at a kill may still do.
    pub operations_left: Option<u64>,
    /// Files whose sync has failed in this life: nobody may rely on another one.
    pub failed_syncs: BTreeSet<(DiskId, Inode)>,
    pub next_port: u16,
    /// The name of the operation that a kill struck, for the trace.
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
            life: Life::Off,
            lives: 0,
            boot_count: 0,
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

    /// Its clock goes on while so much of the world's time passes.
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

    /// The world's nanoseconds in which so many of its own pass.
    pub fn world_ns(&self, own_ns: u64) -> u64 {
        let rate = 1_000_000 + i128::from(self.drift_ppm);
        let ns = i128::from(own_ns) * 1_000_000 / rate.max(1);
        u64::try_from(ns).unwrap_or(u64::MAX)
    }
}
