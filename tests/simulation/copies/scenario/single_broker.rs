//! One seed of `--transactions --single-broker`. No other replica can hide a mistake of recovery, and every kill hits the coordinators and
//! the partitions together.

use corelog_io::planted::Planted;
use rand::RngExt;

use super::{DISK_ERRORS, HARMLESS_FAULT_KIND_COUNT, Scenario};
use crate::{faults, killed_steps};

/// The position of the only machine.
const BROKER: usize = 0;

impl Scenario {
    pub(super) fn play_single_broker(
        &mut self,
        seed: u64,
        planted: Option<Planted>,
        mixes_flows: bool,
    ) -> Option<()> {
        self.create_transaction_topics()?;
        self.lose_records_of_only_replica(seed, planted)?;
        let clients = self.start_transactions(mixes_flows)?;
        if planted == Some(Planted::CommitWithoutSync)
            || planted.is_none() && seed.is_multiple_of(10)
        {
            // The outcome is synced, and the markers that would sync the batches are not.
            for _ in 0..4 {
                self.lose_all_power_after(|scenario| scenario.await_end_acknowledgement(BROKER))?;
                self.heal()?;
            }
        }
        for _ in 0..self.stage.rng.random_range(3..8) {
            self.inject_single_broker_fault()?;
            if self.stage.rng.random_bool(0.2) {
                self.kill_during_start()?;
            }
            self.stage.start(BROKER);
            self.stage.pause(1_500)?;
        }
        self.end_transactions(clients)?;
        self.inspect_transactions()?;
        self.crash();
        self.heal()?;
        self.inspect_transactions()?;
        if planted.is_none() && seed % 5 == 1 {
            // The other steps run without a hold time.
            self.stage.machines[BROKER].set("log.retention.clock.jump.hold.ms", "86400000");
            self.stage.kill(BROKER);
            self.heal()?;
            self.endure_wrong_clock(1)?;
        }
        Some(())
    }

    fn inject_single_broker_fault(&mut self) -> Option<()> {
        let host = self.stage.machines[BROKER].host;
        match self.stage.rng.random_range(0..14) {
            0 => {
                self.await_end_acknowledgement(BROKER)?;
                self.crash();
            }
            // Between the writes of a commit: the decision, the markers and the completion.
            1..4 => {
                self.await_end_request()?;
                let operation_count = self.stage.rng.random_range(0..12);
                self.stage.world.kill_at_operation(host, operation_count);
                self.crash_after_kill()?;
            }
            4..6 => {
                let word = [".txnindex", killed_steps::some_word(&mut self.stage.rng)];
                let word = word[self.stage.rng.random_range(0..2)];
                let operation_count = self.stage.rng.random_range(0..60);
                self.stage.world.kill_in(host, word, operation_count);
                self.crash_after_kill()?;
            }
            // A failed fsync loses writes, as a power loss does.
            6 if self.is_synced => {
                self.stage.counts.disk_faults += 1;
                self.stage.machines[BROKER].allowed_exit_errors = DISK_ERRORS;
                let faults = faults::of_broken_disk(&mut self.stage.rng);
                self.stage.world.set_disk_faults(host, faults);
                self.stage.pause(1_000)?;
                self.stage.lose_power(BROKER);
                self.stage.end_faults();
            }
            6 => self.stall_segment_writes(BROKER),
            7 => self.restart_without_opening(BROKER)?,
            8..10 => self.lose_all_power()?,
            _ => {
                self.inject_fault_among(HARMLESS_FAULT_KIND_COUNT)?;
                self.stage.pause(1_000)?;
            }
        }
        if self.stage.rng.random_bool(0.5) {
            self.stage.end_faults();
        }
        Some(())
    }

    fn kill_during_start(&mut self) -> Option<()> {
        self.crash();
        self.stage.start(BROKER);
        self.stage.pause(100)?;
        self.stage.counts.kills_in_start += u64::from(!self.stage.machines[BROKER].broker.serves());
        self.crash();
        Some(())
    }

    /// Waits for the kill that is set to hit a disk operation. The broker also crashes if no such operation comes.
    fn crash_after_kill(&mut self) -> Option<()> {
        self.aim(|stage| !stage.world.is_alive(stage.machines[BROKER].host))?;
        self.crash();
        Some(())
    }

    /// A kill, or with `flush.messages=1` often a power loss.
    fn crash(&mut self) {
        if self.is_synced && self.stage.rng.random_bool(0.7) {
            self.stage.lose_power(BROKER);
        } else {
            self.stage.kill(BROKER);
        }
    }
}
