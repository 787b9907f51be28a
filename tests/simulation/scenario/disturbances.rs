//! Faults that a broker must survive without a restart.

use std::time::Duration;

use corelog_base::model::TimestampMs;
use corelog_io::simulation::{DiskFaults, Outcome};
use rand::RngExt;

use super::{DISK_BYTES, Scenario};
use crate::ledger::Place;
use crate::{faults, probe};

impl Scenario {
    /// Cuts the link between the broker and its clients for a while, in one or both directions.
    pub(super) fn cut_link(&mut self) {
        self.counts.link_cuts += 1;
        self.load.set_slow(true);
        let ways = [(self.node, self.clients), (self.clients, self.node)];
        let ways = [&ways[..1], &ways[1..], &ways[..]][self.rng.random_range(0..3)];
        ways.iter()
            .for_each(|&(from, to)| self.world.set_link(from, to, false));
        let time = Duration::from_millis(self.rng.random_range(10..2_000));
        self.run_for(time);
        ways.iter()
            .for_each(|&(from, to)| self.world.set_link(from, to, true));
    }

    /// Gives partitions new leader epochs, including the partitions of `__consumer_offsets`.
    pub(super) fn elect_leaders(&mut self) {
        let mut places = self.load.places();
        let offsets_topic = self.load.with(|it| it.offsets_topic);
        for partition in 0..2 {
            places.extend(offsets_topic.map(|topic| Place { topic, partition }));
        }
        for place in places {
            if self.rng.random_bool(0.6) {
                self.counts.elections += 1;
                self.broker.elect_leader(place);
                let pause = Duration::from_millis(self.rng.random_range(0..3) * 40);
                self.run_for(pause);
            }
        }
    }

    /// Leaves the disk with little or no space for a while. The broker must then recover by itself.
    pub(super) fn fill_disk(&mut self) {
        self.counts.full_disks += 1;
        let used = self.world.disk_used_bytes(self.node);
        let left = match self.rng.random_bool(0.5) {
            true => self.rng.random_range(0..300_000),
            false => self.rng.random_range(0..3 << 20),
        };
        self.world
            .set_disk_capacity_bytes(self.node, (used + left) & !4095);
        let time = Duration::from_millis(self.rng.random_range(500..8_000));
        self.run_for(time);
        if self.rng.random_bool(0.3) {
            // The next start finds the disk full, and must still serve consumers.
            self.is_disk_full = true;
            return;
        }
        self.world.set_disk_capacity_bytes(self.node, DISK_BYTES);
        self.expect_service("the disk had been full");
    }

    pub(super) fn use_up_descriptors(&mut self) {
        let faults = DiskFaults {
            no_descriptor: self.rng.random_range(0.0..0.5),
            ..DiskFaults::default()
        };
        self.counts.used_up_descriptors += 1;
        self.is_disk_slow = true;
        self.world.set_disk_faults(self.node, faults);
        let time = Duration::from_millis(self.rng.random_range(500..5_000));
        self.run_for(time);
        self.world.set_disk_faults(self.node, DiskFaults::default());
        self.expect_service("descriptors had been used up");
    }

    /// For a while segment writes are slow and the journal is not, so the ring fills and journal writes overtake segment writes.
    pub(super) fn stall_segment_writes(&mut self) {
        if self.is_disk_broken {
            return;
        }
        self.load.set_slow(true);
        self.is_disk_slow = true;
        let faults = DiskFaults {
            segment_write_stalls: self.rng.random_range(0.1..0.6),
            stall: Duration::from_secs(3),
            ..DiskFaults::default()
        };
        self.world.set_disk_faults(self.node, faults);
        let time = Duration::from_millis(self.rng.random_range(1_000..5_000));
        self.run_for(time);
        self.world.set_disk_faults(self.node, DiskFaults::default());
    }

    /// Makes some disk operations fail for the rest of this incarnation.
    pub(super) fn break_disk(&mut self) {
        self.counts.disk_faults += 1;
        self.is_disk_broken = true;
        self.note_unsynced();
        let faults = faults::of_broken_disk(&mut self.rng);
        self.world.set_disk_faults(self.node, faults);
        if faults.fails_in.is_some() {
            // Cause a metadata change while the disk fails.
            self.elect_leaders();
        }
    }

    pub(super) fn jump_clock(&mut self) {
        self.counts.clock_jumps += 1;
        let by_ms: i64 = self.rng.random_range(-1_500_000..1_500_000);
        let drift_ppm = self.rng.random_range(-2_000..2_000);
        let clock = self.world.clock(self.node);
        clock.set_wall(TimestampMs(clock.now().0 + by_ms));
        self.world.set_clock_drift(self.node, drift_ppm);
        // The wall clock jumps either for the broker and its clients, or for the broker alone.
        let is_for_all = self.rng.random_bool(0.5);
        if is_for_all {
            let clients = self.world.clock(self.clients);
            clients.set_wall(clock.now());
        }
        let is_for = if is_for_all { "all" } else { "the broker" };
        self.world.trace_line(format_args!(
            "the wall clock jumps by {by_ms} ms, for {is_for}"
        ));
        let until = match is_for_all {
            true => self.load.now(),
            false => Duration::MAX,
        };
        self.load.with(|it| it.note_clock_jump(until));
    }

    /// Checks that the broker serves all requests within 30 s, unless a fault is still active.
    pub(super) fn expect_service(&mut self, after: &str) {
        if self.is_disk_broken
            || self.is_disk_full
            || self.has_failed()
            || !self.world.is_alive(self.node)
        {
            return;
        }
        self.end_stalls();
        let load = self.load.clone();
        let probe = self
            .world
            .spawn_on(self.clients, "probe", || probe::run(load));
        let (world, node) = (&self.world, self.node);
        let is_over = || probe.is_finished() || !world.is_alive(node);
        let outcome = world.run_until(Duration::from_secs(120), is_over);
        if outcome == Outcome::TimedOut {
            world.fail(format!("a probe has not ended: {after}"));
        } else if probe.is_finished()
            && let Err(what) = probe.join()
        {
            world.fail(format!(
                "{what} for 30 s although nothing is broken: {after}"
            ));
        }
    }

    /// Ends disk stalls. Call it before a check with a deadline.
    pub(super) fn end_stalls(&self) {
        if self.is_disk_slow {
            self.world.set_disk_faults(self.node, DiskFaults::default());
        }
    }
}
