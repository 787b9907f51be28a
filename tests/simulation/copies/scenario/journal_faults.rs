//! Faults aimed at the journal. After damage to its journal a broker must start, and must not be eligible for the records that it held.

use std::time::Duration;

use corelog_base::model::TopicPartition;
use corelog_io::simulation::{DiskFaults, Files};
use corelog_storage::journal::ring::{HEADER_BYTES, Ring, RingId};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::{DISK_ERRORS, Scenario};
use crate::copies::disks;
use crate::copies::journal::{RingFile, RingKind};
use crate::copies::load::Topic;

/// Every block is at least this long.
pub(super) const BLOCK_BYTES_MIN: u64 = 64;

#[derive(Clone, Copy, Debug)]
enum Damage {
    MissingRing,
    MissingDirectory,
    ForeignRing,
    Header,
    AcknowledgedBlock,
    Manifest,
    StaleAckBuffer,
}

impl Scenario {
    /// Segment writes are slow and the journal is not, so the ring fills and journal writes overtake segment writes.
    pub(super) fn stall_segment_writes(&mut self, at: usize) {
        let stall = Duration::from_millis(self.stage.rng.random_range(100..2_000));
        self.stall_max = self.stall_max.max(stall);
        let faults = DiskFaults {
            segment_write_stalls: 0.3,
            stall,
            ..DiskFaults::default()
        };
        self.stage
            .world
            .set_disk_faults(self.stage.machines[at].host, faults);
    }

    /// After a kill, the broker cannot open `Kept` until the faults end. Its journal has to keep the entries meanwhile.
    pub(super) fn restart_without_opening(&mut self, at: usize) -> Option<()> {
        if self.broken == Some(at) {
            return Some(());
        }
        let stage = &mut self.stage;
        stage.kill(at);
        stage.counts.used_up_descriptors += 1;
        stage.machines[at].allowed_exit_errors = DISK_ERRORS;
        let faults = DiskFaults {
            no_descriptor_in: Some("/kept-0/0"),
            ..DiskFaults::default()
        };
        stage.world.set_disk_faults(stage.machines[at].host, faults);
        stage.start(at);
        stage.pause(2_000)
    }

    /// Kills all replicas of `Kept`, and damages as many of their journals as the cluster can tolerate. Those brokers return first.
    pub(super) fn damage_journals(&mut self) -> Option<()> {
        self.settle()?;
        let (mut victims, spared) = self.choose_victims();
        spared.iter().for_each(|at| self.stage.kill(*at));
        self.harmed.borrow_mut().extend(&victims);
        victims.retain(|at| self.damage_journal(*at));
        self.expect_ineligible(&victims)
    }

    /// Kills the node, and damages the ring or the ack buffer that holds `Kept`. False if the node had no journal.
    pub(super) fn damage_journal(&mut self, at: usize) -> bool {
        let (stage, partition) = (&mut self.stage, self.load.partition(Topic::Kept));
        stage.kill(at);
        let done = stage
            .world
            .with_files(stage.machines[at].host, |mut files| {
                let ring = ring_of_kept(&files, partition, RingKind::Journal)?;
                let Some(buffer) = ack_buffer_or_not(&files, partition, &mut stage.rng) else {
                    return Some((RingKind::Journal, damage(&mut files, &ring, &mut stage.rng)));
                };
                let pages = files.read(&ring.path, 0, HEADER_BYTES as usize)?;
                if ring.header.buffered_below(&pages).0 > 0 && stage.rng.random_bool(0.3) {
                    let empty = Ring::new(buffer.header.id, buffer.header.size_bytes);
                    files.overwrite(&buffer.path, 0, &empty.first_header());
                    return Some((RingKind::AckBuffer, Damage::StaleAckBuffer));
                }
                Some((
                    RingKind::AckBuffer,
                    damage(&mut files, &buffer, &mut stage.rng),
                ))
            });
        stage
            .world
            .trace_line(format_args!("journal damage at node {at}: {done:?}"));
        stage.counts.damaged_journals += u64::from(done.is_some());
        done.is_some()
    }
}

pub(super) fn ring_of_kept(
    files: &Files<'_>,
    partition: TopicPartition,
    kind: RingKind,
) -> Option<RingFile> {
    RingFile::of(files, &disks::log_dir(files, Topic::Kept), partition, kind)
}

pub(super) fn ack_buffer_or_not(
    files: &Files<'_>,
    partition: TopicPartition,
    rng: &mut StdRng,
) -> Option<RingFile> {
    ring_of_kept(files, partition, RingKind::AckBuffer).filter(|_| rng.random_bool(0.5))
}

fn damage(files: &mut Files<'_>, ring: &RingFile, rng: &mut StdRng) -> Damage {
    let blocks = acknowledged_blocks(files, ring);
    let kind = match rng.random_range(0..8) {
        0..3 if !blocks.is_empty() => Damage::AcknowledgedBlock,
        3 => Damage::MissingDirectory,
        4 => Damage::ForeignRing,
        5 => Damage::Header,
        6 => Damage::Manifest,
        _ => Damage::MissingRing,
    };
    match kind {
        Damage::MissingRing | Damage::StaleAckBuffer => files.remove(&ring.path),
        Damage::MissingDirectory => {
            files.remove(ring.path.parent().expect("a ring is in a directory"))
        }
        Damage::ForeignRing => {
            let foreign = Ring::new(RingId(rng.random()), ring.header.size_bytes);
            files.overwrite(&ring.path, 0, &foreign.first_header());
        }
        Damage::Header => files.overwrite(&ring.path, 0, &[0; HEADER_BYTES as usize]),
        Damage::AcknowledgedBlock => {
            let position = blocks.choose(rng).expect("there are blocks");
            files.flip_bit(&ring.path, position + rng.random_range(0..BLOCK_BYTES_MIN));
        }
        Damage::Manifest => {
            // The file has two slots, and either is enough.
            let path = &ring.manifest_path;
            let slot_bytes = files.size_bytes(path).expect("a ring has a manifest") / 2;
            for slot in 0..2 {
                files.flip_bit(path, slot * slot_bytes + rng.random_range(0..40));
            }
        }
    }
    kind
}

/// The positions of the blocks that the header or a later block reports as written. Damage to a newer block looks like a torn tail.
fn acknowledged_blocks(files: &Files<'_>, ring: &RingFile) -> Vec<u64> {
    let blocks = ring.blocks_from(files, ring.tail());
    let heads: Vec<_> = blocks.map(|(at, block, _)| (at, block.head)).collect();
    let reports = heads.iter().map(|(_, head)| head.progress.written_below);
    let written_below = reports.fold(ring.header.progress.written_below, Ord::max);
    let written = heads
        .iter()
        .filter(|(_, head)| head.sequence < written_below);
    written.map(|(at, _)| *at).collect()
}
