//! The clients and the order of the steps in a seed of `--copies`.

use corelog_io::planted::Planted;
use rand::RngExt;

use super::{
    Scenario, bad_sectors, lasting_faults, lost_deletion, lost_journals, only_replica,
    self_healing, short_winners, stored_retries, tombstones, unknown_producers,
};
use crate::copies::consumer::Consumer;
use crate::copies::disks::WHOLE_TOPICS;
use crate::copies::group::Member;
use crate::copies::load::Topic;
use crate::copies::producer::Producer;
use crate::copies::{admin, mover, offsets};

impl Scenario {
    pub(super) fn play(&mut self, seed: u64, planted: Option<Planted>) -> Option<()> {
        self.finish("topics are made", vec![self.spawn(admin::create_topics)])?;
        self.watch()?;
        if tombstones::is_used(seed, planted) {
            self.compact_with_lagging_cleaner(tombstones::Removal::Tombstones)?;
        }
        if tombstones::restores_replica(seed, planted) {
            self.restore_compacted_replica()?;
        }
        if let Some(replication_factor) = bad_sectors::replication_factor(seed, planted) {
            self.break_sectors(replication_factor)?;
        }
        if only_replica::is_used(seed, planted) {
            self.damage_only_replica()?;
        }
        self.damage_aged_log(seed, planted)?;
        let mut clients = vec![
            self.spawn(admin::run),
            self.spawn(|it| Member::new(it).run()),
            self.spawn(offsets::change_and_reread),
            self.spawn(offsets::commit_for_recreated_topic),
        ];
        for topic in Topic::ALL {
            clients.push(self.spawn(move |it| Producer::new(it, topic).run_idempotent()));
            clients.push(self.spawn(move |it| Consumer::new(it, topic).run()));
            clients.push(self.spawn(move |load| Consumer::new(load, topic).run_on_followers()));
            clients.push(self.spawn(move |load| Consumer::new(load, topic).list_latest()));
        }
        clients.extend(
            WHOLE_TOPICS.map(|topic| self.spawn(move |it| Producer::new(it, topic).run_plain())),
        );
        if self.load.moves.are_used.get() {
            clients.push(self.spawn(mover::run));
        }
        self.stage.run_for(300)?;
        self.provoke(planted)?;
        self.vary_moves(3)?;
        if self.stage.rng.random_bool(0.3) {
            self.outlast_group_writes()?;
        }
        for _ in 0..self.stage.rng.random_range(3..10) {
            if self.stage.rng.random_bool(0.06) {
                self.lose_cleaner_checkpoints()?;
            }
            if self.stage.rng.random_bool(0.06) {
                self.without_moves(Self::cache_writes)?;
            }
            self.vary_moves(20)?;
            self.inject_fault_and_restart()?;
        }
        if self.stage.rng.random_bool(0.25) {
            self.without_moves(Self::check_disk_rules)?;
        }
        self.load.moves.pause_count.set(1);
        if lasting_faults::are_used(seed, planted) {
            self.endure_lasting_fault()?;
        }
        if self_healing::is_used(seed, planted) {
            self.lose_broker_with_self_healing()?;
        }
        self.heal()?;
        self.load.is_over.set(true);
        clients.append(&mut self.move_steps);
        self.finish("every request is answered", clients)?;
        if self.stage.rng.random_bool(0.15) {
            self.without_moves(Self::resume_expired_producer)?;
        }
        // Each round reads from different replicas.
        for _ in 0..3 {
            self.finish(
                "every log is read",
                Topic::ALL
                    .map(|topic| self.spawn(move |it| Consumer::new(it, topic).inspect()))
                    .into(),
            )?;
            self.move_leaders();
        }
        if stored_retries::are_used(seed, planted) {
            self.without_moves(Self::retry_stored_batch)?;
        }
        if unknown_producers::are_used(seed, planted) {
            self.start_unknown_producers(seed)?;
        }
        if lost_journals::are_used(seed, planted) {
            self.without_moves(Self::lose_journal_of_only_replica)?;
        }
        if lost_deletion::is_used(seed, planted) {
            self.without_moves(Self::lose_deleted_records)?;
        }
        if short_winners::are_used(seed, planted) {
            self.without_moves(Self::elect_short_logs)?;
        }
        self.heal()?;
        self.expect_removed_replicas_deleted()?;
        match seed % 5 {
            _ if planted.is_some() => Some(()),
            0 => self.endure_wrong_clock(3),
            1 => self.grow_to_default_factor(),
            2 => self.start_with_unknown_log(),
            _ => Some(()),
        }
    }
}
