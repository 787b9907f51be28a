//! All nodes are killed, and one disk loses records in a way that recovery may not notice. That node starts first.

use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_base::record::header::CRC_COVERS_FROM;
use corelog_io::simulation::{Files, PowerLoss};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::Scenario;
use super::journal_faults::{BLOCK_BYTES_MIN, ack_buffer_or_not, ring_of_kept};
use super::lost_journals::accept_loss;
use crate::committed::SYNCED_AFTER;
use crate::copies::disks;
use crate::copies::journal::RingKind;
use crate::copies::load::Topic;

const LOSS_REPORTED_WITHIN_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    /// A flipped bit, or a last page of zeros.
    LastBatch,
    NewestJournalBlock,
    /// Unsynced writes are lost, and the boot id stays the same.
    FailedVolume,
}

impl Scenario {
    pub(super) fn damage_one_of_all_killed(&mut self) -> Option<()> {
        self.settle()?;
        let mut others = self.load.state(Topic::Kept).replicas;
        others.shuffle(&mut self.stage.rng);
        let victim = others.pop()?.0 as usize;
        let mut damage = [
            Damage::LastBatch,
            Damage::NewestJournalBlock,
            Damage::FailedVolume,
            Damage::FailedVolume,
        ][self.stage.rng.random_range(0..4)];
        // With min.insync.replicas=1, the last broker acknowledges records alone. No transaction stays whole if those are lost.
        let may_ack_alone = self.load.allows_min_isr_1;
        let is_killed_last = self.stage.rng.random_bool(0.5)
            && !(may_ack_alone && self.load.uses_transactions.get());
        if is_killed_last {
            if may_ack_alone {
                damage = Damage::FailedVolume;
            }
            for node in &others {
                self.stage.kill(node.0 as usize);
                self.stage.pause(400)?;
            }
        }
        let all = 0..self.stage.machines.len();
        all.clone().for_each(|at| self.stage.kill(at));
        self.harmed.borrow_mut().insert(victim);
        self.damage_disk(victim, damage);
        if is_killed_last && may_ack_alone {
            self.forget_unsynced_except_on(&others);
        }
        // The nodes without a replica may complete a controller majority.
        for at in all.filter(|at| !others.contains(&NodeId(*at as i32))) {
            self.stage.start(at);
        }
        for node in others {
            let time_ms = self.stage.rng.random_range(0..4_000);
            self.stage.run_for(time_ms)?;
            self.stage.start(node.0 as usize);
        }
        if is_killed_last && may_ack_alone {
            self.accept_noticed_losses()?;
        }
        self.heal()
    }

    /// A last in-sync replica that notices its loss leaves no replica for a clean election.
    fn accept_noticed_losses(&mut self) -> Option<()> {
        self.stage.run_for(LOSS_REPORTED_WITHIN_MS)?;
        let (image, mut elections) = (self.load.image(), Vec::new());
        for topic in image.topics() {
            let (id, state) = topic.partitions_from(0).next()?;
            if state.leader.is_none() && state.elr.is_empty() && state.last_known.is_empty() {
                self.stage
                    .watcher
                    .allow_unclean_election(id, state.leader_epoch);
                let name = topic.name.to_string();
                elections.push(self.spawn(move |load| accept_loss(load, name)));
            }
        }
        self.finish("an accepted loss ends the wait", elections)
    }

    fn damage_disk(&mut self, at: usize, damage: Damage) {
        let (stage, partition) = (&mut self.stage, self.load.partition(Topic::Kept));
        let (world, host, rng) = (&stage.world, stage.machines[at].host, &mut stage.rng);
        world.trace_line(format_args!("silent damage at node {at}: {damage:?}"));
        stage.counts.disk_faults += 1;
        match damage {
            Damage::LastBatch => {
                world.with_files(host, |mut files| damage_last_batch(&mut files, rng));
            }
            Damage::NewestJournalBlock => {
                world.with_files(host, |mut files| {
                    damage_newest_block(&mut files, partition, rng)
                });
            }
            Damage::FailedVolume => world.fail_volume(host, PowerLoss::random(rng)),
        }
        self.load.journals.borrow_mut().forget();
    }

    /// Records that only the victim had may be gone. What all of `keepers` have of `Kept` must stay.
    fn forget_unsynced_except_on(&self, keepers: &[NodeId]) {
        let (load, world) = (&self.load, &self.stage.world);
        let lacks_from = |node: &NodeId| disks::compare(world, load, Topic::Kept, *node).err();
        let kept_to = keepers.iter().filter_map(lacks_from).min();
        load.history(Topic::Kept)
            .borrow_mut()
            .forget_from(kept_to.unwrap_or(i64::MAX));
        let mut commits = load.commits.borrow_mut();
        commits.retain(|(_, since)| *since + SYNCED_AFTER < load.now());
        self.forget_newest(&[Topic::Deleting, Topic::Compacted]);
    }
}

fn damage_last_batch(files: &mut Files<'_>, rng: &mut StdRng) {
    let Some(last) = disks::batches(files, &[], Topic::Kept, 0, None).pop() else {
        return;
    };
    let path = disks::segment_path(files, Topic::Kept, last.segment);
    let end = last.position + last.header.size_bytes() as u64;
    if rng.random_bool(0.5) {
        let page = end.next_multiple_of(PAGE_BYTES as u64) - PAGE_BYTES as u64;
        let from = page.max(last.position);
        files.overwrite(&path, from, &vec![0; (end - from) as usize]);
    } else {
        let position = rng.random_range(last.position + CRC_COVERS_FROM as u64..end);
        files.flip_bit(&path, position);
    }
}

fn damage_newest_block(files: &mut Files<'_>, partition: TopicPartition, rng: &mut StdRng) {
    let buffer = ack_buffer_or_not(files, partition, rng);
    let Some(ring) = buffer.or_else(|| ring_of_kept(files, partition, RingKind::Journal)) else {
        return;
    };
    let newest = ring.blocks_from(files, ring.tail()).last();
    if let Some((position, ..)) = newest {
        // Recovery can correct one bit.
        for _ in 0..rng.random_range(1..4) {
            files.flip_bit(&ring.path, position + rng.random_range(0..BLOCK_BYTES_MIN));
        }
    }
}
