//! One seed of `--tiered`: the replicated scenario or the transactional one, on topics that evict their segments to a faulty remote store.

use std::rc::Rc;
use std::time::Duration;

use corelog_io::planted::Planted;
use corelog_io::simulation::Running;
use corelog_tiering::{SimulatedStore, StoreFaults, StorePermission};
use rand::RngExt;

use super::{Scenario, operators, unclean_elections};
use crate::cluster::stage::Stage;
use crate::copies::consumer::Consumer;
use crate::copies::disks::WHOLE_TOPICS;
use crate::copies::load::{Load, Topic};
use crate::copies::producer::Producer;
use crate::copies::{admin, mover, remote_logs};

const SETTINGS: [(&str, &str); 6] = [
    ("remote.log.storage.system.enable", "true"),
    ("remote.storage.url", "file:///unused"),
    ("remote.log.manager.task.interval.ms", "200"),
    ("remote.log.manager.task.retry.backoff.ms", "100"),
    ("remote.log.manager.task.retry.backoff.max.ms", "1000"),
    ("remote.log.sweep.interval.ms", "8000"),
];

/// A read from the store that hangs ends within this time.
pub const READ_HANGS_FOR: Duration = Duration::from_secs(17);

/// The longest request to the store, and then several sweeps.
pub const GARBAGE_GOES_WITHIN: Duration = Duration::from_secs(180);

/// Gives all machines one store.
pub fn add_store(stage: &mut Stage, seed: u64) {
    let store = SimulatedStore::new(seed);
    for machine in &mut stage.machines {
        for (name, value) in SETTINGS {
            machine.set(name, value);
        }
        machine.broker.store = Some(store.clone());
    }
    stage.store = Some(store);
}

impl Scenario {
    pub(super) fn play_tiered(&mut self, seed: u64, planted: Option<Planted>) -> Option<()> {
        let uses_transactions = self.load.uses_transactions.get();
        let _first = self.load.store.set(self.stage.store.clone()?);
        let mut clients = if uses_transactions {
            self.create_transaction_topics()?;
            self.start_transactions(seed % 4 == 1)?
        } else {
            self.finish("topics are made", vec![self.spawn(admin::create_topics)])?;
            self.watch()?;
            if operators::are_alone(seed, planted) {
                (0..operators::ACTION_COUNT).try_for_each(|action| self.play_operator(action))?;
                return self.expect_no_garbage();
            }
            self.spawn_tiered_clients()
        };
        clients.push(self.spawn(|load| Consumer::new(load, Topic::Kept).look_up_times()));
        // Segments that are sealed meanwhile have no producer snapshots.
        self.stage.pause(4_000)?;
        self.enable_tiering()?;
        self.stage.run_for(1_500)?;
        self.vary_moves(5)?;
        let mut may_hang_until = Duration::ZERO;
        for _ in 0..self.stage.rng.random_range(3..7) {
            self.vary_moves(20)?;
            let hangs_before = self.disturb_store()?;
            self.inject_fault_and_restart()?;
            // Faults that destroy records on a disk end all other faults first.
            if self.disturb_store()? | hangs_before {
                may_hang_until = Duration::MAX;
            }
            if planted.is_none() {
                self.damage_manifests(seed)?;
            }
            self.stage.pause(3_000)?;
        }
        self.expect_repaired_manifests()?;
        if self.stage.rng.random_bool(0.5) {
            self.without_moves(Self::reset_every_replica)?;
        }
        if unclean_elections::are_used(seed, planted) {
            self.without_moves(Self::elect_uncleanly)?;
        }
        self.load.moves.pause_count.set(1);
        self.heal()?;
        self.load.is_over.set(true);
        may_hang_until = may_hang_until.min(self.stage.world.now() + READ_HANGS_FOR);
        let hanging = may_hang_until.saturating_sub(self.stage.world.now());
        self.stage.run_for(hanging.as_millis() as u64)?;
        clients.append(&mut self.move_steps);
        self.finish("every request is answered", clients)?;
        if planted.is_none() {
            self.play_operator(seed / 2 % operators::ACTION_COUNT)?;
        }
        // The second round reads from other replicas.
        for _ in 0..2 {
            self.heal()?;
            if uses_transactions {
                self.inspect_transactions()?;
            } else {
                let readers = WHOLE_TOPICS
                    .map(|topic| self.spawn(move |load| Consumer::new(load, topic).inspect()));
                self.finish("every log is read", readers.into())?;
            }
            self.move_leaders();
        }
        self.heal()?;
        self.expect_no_garbage()
    }

    pub(super) fn spawn_tiered_clients(&self) -> Vec<Running<()>> {
        let mut clients = vec![self.spawn(admin::run)];
        for topic in Topic::ALL {
            clients.extend([
                self.spawn(move |load| Producer::new(load, topic).run_idempotent()),
                self.spawn(move |load| Consumer::new(load, topic).run()),
                self.spawn(move |load| Consumer::new(load, topic).list_latest()),
            ]);
        }
        for topic in WHOLE_TOPICS {
            clients.extend([
                self.spawn(move |load| Producer::new(load, topic).run_plain()),
                self.spawn(move |load| Consumer::new(load, topic).run_on_followers()),
                self.spawn(move |load| Consumer::new(load, topic).read_old_offsets()),
            ]);
        }
        if self.load.moves.are_used.get() {
            clients.push(self.spawn(mover::run));
        }
        clients
    }

    pub(super) fn enable_tiering(&mut self) -> Option<()> {
        let limits = WHOLE_TOPICS.map(|_| {
            [
                ("local.retention.bytes", "1"),
                ("local.retention.bytes", "100000"),
                ("local.retention.ms", "1"),
                ("local.retention.ms", "2000"),
            ][self.stage.rng.random_range(0..4)]
        });
        let enabled = self.spawn(move |load: Rc<Load>| async move {
            for (topic, (name, value)) in WHOLE_TOPICS.into_iter().zip(limits) {
                admin::insist_on_config(&load, Some(topic), name, value).await;
                admin::insist_on_config(&load, Some(topic), "remote.storage.enable", "true").await;
            }
        });
        self.finish("tiered storage is enabled", vec![enabled])
    }

    /// The faults last until the next call, or until all faults end. Returns whether a request may hang.
    pub(super) fn disturb_store(&mut self) -> Option<bool> {
        let rng = &mut self.stage.rng;
        let mut faults = StoreFaults {
            delay_max: Duration::from_millis([1, 20, 20, 300][rng.random_range(0..4)]),
            ..StoreFaults::default()
        };
        match rng.random_range(0..16) {
            0..2 => faults.error_share = 1.0,
            2 => faults.hang_share = [0.05, 1.0][rng.random_range(0..2)],
            3..9 => {
                faults.error_share = rng.random_range(0.0..0.1);
                faults.lost_answer_share = rng.random_range(0.0..0.15);
                faults.late_share = rng.random_range(0.0..0.15);
            }
            9 => faults.link_bytes_per_second = Some(rng.random_range(2_000..100_000)),
            10 => {
                let all = StorePermission::ALL;
                faults.missing_permission = Some(all[rng.random_range(0..all.len())]);
            }
            _ => {}
        }
        self.stage.counts.tiering.store_faults += 1;
        self.stage.world.trace_line(format_args!("{faults:?}"));
        self.stage.store.as_ref()?.set_faults(faults);
        Some(faults.hang_share > 0.0)
    }

    fn expect_no_garbage(&mut self) -> Option<()> {
        let store = self.stage.store.clone()?;
        let until = self.stage.world.now() + GARBAGE_GOES_WITHIN;
        loop {
            store.land_late_changes();
            match remote_logs::some_garbage(&store, &self.load.image()) {
                Ok(None) => return Some(()),
                Ok(Some(_)) if self.stage.world.now() < until => {}
                Ok(Some(key)) => self
                    .stage
                    .world
                    .fail(format!("an unreferenced object stays: {key}")),
                Err(violation) => self.stage.world.fail(violation),
            }
            self.stage.start_all();
            self.stage.run_for(500)?;
        }
    }
}
