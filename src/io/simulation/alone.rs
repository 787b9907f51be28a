//! A simulation with one node and one task, for unit tests of the modules above `io`.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use super::{DiskFaults, NodeId, Outcome, World, break_sector};

const DISK_BYTES: u64 = 1 << 30;

/// Lets a test manipulate the disk of its node.
pub struct TestDisk {
    world: Rc<World>,
    node: NodeId,
}

impl TestDisk {
    pub fn set_faults(&self, faults: DiskFaults) {
        self.world.set_disk_faults(self.node, faults);
    }

    pub fn set_free_bytes(&self, free_bytes: u64) {
        let used_bytes = self.world.disk_used_bytes(self.node);
        self.world
            .set_disk_capacity_bytes(self.node, used_bytes + free_bytes);
    }

    pub fn set_full(&self, is_full: bool) {
        let used_bytes = self.world.disk_used_bytes(self.node);
        self.world
            .set_disk_capacity_bytes(self.node, if is_full { used_bytes } else { DISK_BYTES });
    }
}

/// Like [`super::break_sector`], on the disk of a unit test.
pub fn break_test_sector(disk: &TestDisk, path: &Path, position: u64) {
    (disk.world).with_files(disk.node, |mut files| {
        break_sector(&mut files, path, position)
    });
}

/// Runs `test` with a few seeds, each of which orders the tasks differently. Panics if the test panics or takes over ten simulated minutes.
pub fn run_alone(test: impl AsyncFnOnce(TestDisk) + Copy + 'static) {
    for seed in 0..4 {
        let world = Rc::new(World::new(seed, false));
        let node = world.add_node(DISK_BYTES);
        world.start_process(node);
        let disk = TestDisk {
            world: world.clone(),
            node,
        };
        let running = world.spawn_on(node, "test", move || test(disk));
        let outcome = world.run_until(Duration::from_secs(600), || running.is_finished());
        world.kill(node);
        assert_eq!(
            outcome,
            Outcome::Done,
            "seed {seed}: {}",
            world.failure().unwrap_or_default()
        );
    }
}
