//! The rates at which a disk fails, drawn from the seed.

use corelog_io::simulation::{DiskFaults, NodeId, PowerLoss, World};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::{killed_steps, log_lines};

pub fn of_broken_disk(rng: &mut StdRng) -> DiskFaults {
    log_lines::note_failing_reads();
    if rng.random_bool(0.4) {
        // Aim at steps that random failures seldom hit.
        let words = [
            killed_steps::some_word(rng),
            "Write of",
            "Resize of /data/__metadata",
        ];
        return DiskFaults {
            fails_in: Some((words[rng.random_range(0..words.len())], 0.5)),
            ..DiskFaults::default()
        };
    }
    let share = [0.0005, 0.003, 0.02][rng.random_range(0..3)];
    DiskFaults {
        fails: sometimes(rng, 0.8, share),
        sync_fails: sometimes(rng, 0.33, 0.03),
        no_space: sometimes(rng, 0.3, share),
        short: sometimes(rng, 0.4, 3.0 * share),
        ..DiskFaults::default()
    }
}

/// Fault rates for a broker start, which performs a few hundred disk operations.
pub fn of_start(rng: &mut StdRng) -> DiskFaults {
    DiskFaults {
        fails: sometimes(rng, 0.5, 0.003),
        no_space: sometimes(rng, 0.3, 0.05),
        short: sometimes(rng, 0.5, 0.2),
        no_descriptor: sometimes(rng, 0.3, 0.02),
        ..DiskFaults::default()
    }
}

/// A start cannot open the first or the second partition of any topic, so the journal has to keep their entries.
pub fn of_unopened_partitions(rng: &mut StdRng) -> DiskFaults {
    DiskFaults {
        no_descriptor_in: Some(["-0/0", "-1/0"][rng.random_range(0..2)]),
        ..DiskFaults::default()
    }
}

fn sometimes(rng: &mut StdRng, chance: f64, share: f64) -> f64 {
    if rng.random_bool(chance) { share } else { 0.0 }
}

/// One power loss in three is a remount instead: the disks lose their unsynced writes, and the boot id stays.
pub fn lose_power_or_remount(world: &World, node: NodeId, loss: PowerLoss) {
    if world.event_count().is_multiple_of(3) {
        world.remount_disks(node, loss);
    } else {
        world.lose_power(node, loss);
    }
}
