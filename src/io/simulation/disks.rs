//! The disks of one node: the root disk, and further ones that a test mounts at a path.

use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};

use super::disk::{Disk, PowerLoss};
use super::faults::DiskFaults;
use super::node::NodeId;
use super::world::World;

/// A node's disks are numbered in the order in which they were added. The number is also the device number of their files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskId(pub usize);

impl DiskId {
    /// The node's root disk, which holds every path that is not below a mount point.
    pub const ROOT: Self = Self(0);
}

#[derive(Clone, Debug)]
pub(super) struct Disks(Vec<Disk>);

impl Disks {
    pub fn new(root_capacity_bytes: u64) -> Self {
        Self(vec![Disk::new(root_capacity_bytes)])
    }

    /// The disk that holds `path`.
    pub fn id_of(&self, path: &Path) -> DiskId {
        let holds =
            |disk: &Disk| (disk.mount_point.as_ref()).is_some_and(|at| path.starts_with(at));
        self.0.iter().position(holds).map_or(DiskId::ROOT, DiskId)
    }

    pub fn of(&self, path: &Path) -> &Disk {
        &self[self.id_of(path)]
    }

    pub fn of_mut(&mut self, path: &Path) -> &mut Disk {
        let id = self.id_of(path);
        &mut self[id]
    }

    pub fn is_any_tampered(&self) -> bool {
        self.0.iter().any(|disk| disk.is_tampered)
    }

    pub fn set_tampered(&mut self) {
        self.iter_mut().for_each(|disk| disk.is_tampered = true);
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Disk> {
        self.0.iter_mut()
    }
}

impl Index<DiskId> for Disks {
    type Output = Disk;

    fn index(&self, id: DiskId) -> &Disk {
        &self.0[id.0]
    }
}

impl IndexMut<DiskId> for Disks {
    fn index_mut(&mut self, id: DiskId) -> &mut Disk {
        &mut self.0[id.0]
    }
}

/// A saved copy of one simulated disk. See [`OneDisk::snapshot`].
#[derive(Clone, Debug)]
pub struct DiskSnapshot(Disk);

/// Lets a test manipulate one disk of a node.
#[derive(Clone, Copy)]
pub struct OneDisk<'a> {
    world: &'a World,
    node: NodeId,
    id: DiskId,
}

impl World {
    /// Adds an empty disk that is not mounted.
    pub fn add_disk(&self, node: NodeId, capacity_bytes: u64) -> DiskId {
        let mut state = self.shared.state.borrow_mut();
        let Disks(disks) = &mut state.node_mut(node).disks;
        let mut disk = Disk::new(capacity_bytes);
        disk.device = disks.len() as u64;
        disks.push(disk);
        DiskId(disks.len() - 1)
    }

    pub fn disk(&self, node: NodeId, id: DiskId) -> OneDisk<'_> {
        OneDisk {
            world: self,
            node,
            id,
        }
    }

    /// The disk that holds `path` now.
    pub fn disk_at(&self, node: NodeId, path: &Path) -> OneDisk<'_> {
        let id = self.shared.state.borrow().node(node).disks.id_of(path);
        self.disk(node, id)
    }
}

impl OneDisk<'_> {
    pub fn id(self) -> DiskId {
        self.id
    }

    fn with<T>(self, work: impl FnOnce(&mut Disk) -> T) -> T {
        let mut state = self.world.shared.state.borrow_mut();
        work(&mut state.node_mut(self.node).disks[self.id])
    }

    fn trace_line(self, what: std::fmt::Arguments<'_>) {
        let (node, disk) = (self.node.0, self.id.0);
        (self.world).trace_line(format_args!("node {node}, disk {disk}: {what}"));
    }

    pub fn mount_point(self) -> Option<PathBuf> {
        self.with(|disk| disk.mount_point.clone())
    }

    /// Mounts the disk at a path. `None` unmounts it, so that the path belongs to the root disk again. Open files stay usable.
    pub fn mount(self, at: Option<&Path>) {
        assert!(self.id != DiskId::ROOT, "the root disk stays");
        self.trace_line(format_args!("mounted at {at:?}"));
        self.with(|disk| disk.mount_point = at.map(Path::to_owned));
    }

    /// Sets fault rates for this disk, which override the node's. With `hangs`, only the requests and blocking calls that use this disk hang.
    pub fn set_faults(self, faults: Option<DiskFaults>) {
        self.trace_line(format_args!("{faults:?}"));
        let mut state = self.world.shared.state.borrow_mut();
        let all = &mut state.node_mut(self.node).faults_by_disk;
        match faults {
            Some(faults) => all.insert(self.id, faults),
            None => all.remove(&self.id),
        };
    }

    pub fn used_bytes(self) -> u64 {
        self.with(|disk| disk.used_bytes())
    }

    pub fn capacity_bytes(self) -> u64 {
        self.with(|disk| disk.capacity_bytes())
    }

    pub fn set_capacity_bytes(self, bytes: u64) {
        self.trace_line(format_args!("{bytes} bytes"));
        self.with(|disk| disk.set_capacity_bytes(bytes));
    }

    /// Discards unsynced changes at the rates in `loss`, as when the disk drops out and is mounted again. The node's process must not be running.
    pub fn lose_unsynced(self, loss: PowerLoss) {
        assert!(!self.world.is_alive(self.node), "the node is at rest");
        self.trace_line(format_args!("{loss:?}"));
        let state = &mut *self.world.shared.state.borrow_mut();
        let node = &mut state.nodes[self.node.index()];
        node.disks[self.id].lose_power(loss, &mut state.rng);
        *node.remount_counts.entry(self.id).or_default() += 1;
    }

    /// Takes a snapshot of the disk. If the node is running, the snapshot has only what a power loss might leave.
    pub fn snapshot(self) -> DiskSnapshot {
        let mut copy = self.with(|disk| disk.clone());
        if self.world.is_alive(self.node) {
            let rng = &mut self.world.shared.state.borrow_mut().rng;
            copy.lose_power(PowerLoss::random(rng), rng);
        }
        DiskSnapshot(copy)
    }

    /// Replaces the disk's content with the snapshot, and keeps its mount point. The node's process must not be running.
    pub fn restore(self, snapshot: &DiskSnapshot) {
        self.trace_line(format_args!("restored from a snapshot"));
        self.replace_with(snapshot.0.clone());
    }

    /// Replaces the disk with an empty one of the same size. The node's process must not be running.
    pub fn erase(self) {
        self.trace_line(format_args!("erased"));
        self.replace_with(Disk::new(self.capacity_bytes()));
    }

    fn replace_with(self, mut other: Disk) {
        assert!(!self.world.is_alive(self.node), "the node is at rest");
        self.with(|disk| {
            (other.mount_point, other.device) = (disk.mount_point.take(), disk.device);
            other.is_tampered = true;
            *disk = other;
        });
    }
}

impl World {
    /// Like `lose_power`, but all disks of the node drop out and are mounted again, without a reboot.
    pub fn remount_disks(&self, node: NodeId, loss: PowerLoss) {
        if self.is_alive(node) {
            self.kill(node);
        }
        let disk_count = self.shared.state.borrow().node(node).disks.0.len();
        (0..disk_count).for_each(|id| self.disk(node, DiskId(id)).lose_unsynced(loss));
    }

    /// How often the node has lost unsynced writes, through a power loss or a remount.
    pub fn loss_count(&self, node: NodeId) -> u32 {
        let state = self.shared.state.borrow();
        let node = state.node(node);
        node.boot_count + node.remount_counts.values().sum::<u32>()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::disk::FileSystemSpace;
    use crate::{blocking, fs};

    const NOTHING_KEPT: PowerLoss = PowerLoss {
        names_kept: 0.0,
        changes_kept: 0.0,
        changes_torn: 0.0,
    };

    fn node_with_two_mounts(world: &World) -> (NodeId, [OneDisk<'_>; 2]) {
        let node = world.add_node(1 << 20);
        let disks = [("/a", 2 << 20), ("/b", 3 << 20)].map(|(path, capacity_bytes)| {
            let disk = world.disk(node, world.add_disk(node, capacity_bytes));
            disk.mount(Some(Path::new(path)));
            disk
        });
        world.start_process(node);
        (node, disks)
    }

    #[test]
    fn each_disk_has_its_own_space_device_number_and_syncfs() {
        let world = World::new(1, false);
        let (node, _) = node_with_two_mounts(&world);
        world.run_on(node, || {
            let space = FileSystemSpace::of(Path::new("/b")).unwrap();
            assert_eq!(space.total_bytes(), 3 << 20);
            assert_eq!(fs::metadata("/b").unwrap().device(), 2);
            let synced = fs::File::create("/a/file").unwrap();
            fs::File::create("/b/file").unwrap();
            let crossing = fs::rename("/a/file", "/b/other").unwrap_err();
            assert_eq!(crossing.raw_os_error(), Some(libc::EXDEV));
            synced.sync_file_system().unwrap();
        });
        assert_eq!(world.failure(), None);
        world.lose_power(node, NOTHING_KEPT);
        let count = |path| world.with_files(node, |files| files.list(Path::new(path)).len());
        assert_eq!((count("/a"), count("/b")), (1, 0));
    }

    #[test]
    fn only_the_calls_that_use_a_hung_disk_wait_for_it() {
        let world = World::new(1, false);
        let (node, [hung, _]) = node_with_two_mounts(&world);
        hung.set_faults(Some(DiskFaults {
            hangs: true,
            ..DiskFaults::default()
        }));
        let [on_hung, on_other] = ["/a", "/b"].map(|path| {
            world.spawn_on(node, path, move || {
                blocking::run(move || fs::metadata(path).is_ok())
            })
        });
        world.run_for(Duration::from_secs(1));
        assert!(!on_hung.is_finished() && on_other.is_finished());
        hung.set_faults(None);
        world.run_for(Duration::from_secs(1));
        assert!(on_hung.join());
    }
}
