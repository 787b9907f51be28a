//! Decides which unsynced changes survive a simulated power loss.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Body, Disk, Inode, ROOT};

/// The rates at which unsynced changes survive a power loss.
#[derive(Clone, Copy, Debug)]
pub struct PowerLoss {
    /// The share of changes to directory entries that survive, from 0 to 1.
    pub names_kept: f64,
    pub changes_kept: f64,
    /// The share of the lost writes that are torn instead, so that some of their sectors survive.
    pub changes_torn: f64,
}

impl PowerLoss {
    /// Picks random rates. Each rate is often exactly 0 or 1, because intermediate rates would almost never keep nothing or everything.
    pub fn random(rng: &mut StdRng) -> Self {
        let share = |rng: &mut StdRng| match rng.random_range(0..4) {
            0 => 0.0,
            1 => 1.0,
            _ => rng.random::<f64>(),
        };
        Self {
            names_kept: share(rng),
            changes_kept: share(rng),
            changes_torn: share(rng),
        }
    }
}

impl Disk {
    /// Puts the file system into the state that it has after a power loss and a reboot. All files are closed.
    pub fn lose_power(&mut self, loss: PowerLoss, rng: &mut StdRng) {
        for change in mem::take(&mut self.unsynced_names) {
            if rng.random_bool(loss.names_kept) {
                self.keep(&change);
            }
        }
        for inode in self.inodes() {
            let node = self.node_mut(inode);
            node.open_count = 0;
            match &mut node.body {
                Body::Directory { now, durable } => now.clone_from(durable),
                Body::File(file) => {
                    // Apply the changes in order, because no device lets an older write overwrite a newer one. Any change may be lost, though.
                    for lost in mem::take(&mut file.unsynced) {
                        if rng.random_bool(loss.changes_kept) {
                            file.durable.apply(&lost.change);
                        } else if rng.random_bool(loss.changes_torn) {
                            let kept = rng.random::<f64>();
                            file.durable
                                .apply_torn(&lost.change, || rng.random_bool(kept));
                        }
                    }
                    file.lose_stores(loss.changes_kept, rng);
                    file.now = file.durable.clone();
                }
            }
        }
        self.drop_unreachable();
        self.used_bytes = self.count_used_bytes();
    }

    /// Removes the inodes that cannot be reached from the root directory, and recounts the hard links of the others.
    fn drop_unreachable(&mut self) {
        let mut links: BTreeMap<Inode, u64> = BTreeMap::from([(ROOT, 1)]);
        let mut seen = BTreeSet::from([ROOT]);
        let mut waiting = vec![ROOT];
        while let Some(directory) = waiting.pop() {
            let Body::Directory { now, .. } = &self.nodes[&directory].body else {
                continue;
            };
            for &inode in now.values() {
                *links.entry(inode).or_default() += 1;
                if seen.insert(inode) {
                    waiting.push(inode);
                }
            }
        }
        self.nodes.retain(|inode, _| seen.contains(inode));
        for (inode, node) in &mut self.nodes {
            node.link_count = links[inode];
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rand::SeedableRng;

    use super::*;

    const NOTHING: PowerLoss = PowerLoss {
        names_kept: 0.0,
        changes_kept: 0.0,
        changes_torn: 0.0,
    };
    const ALL: PowerLoss = PowerLoss {
        names_kept: 1.0,
        changes_kept: 1.0,
        ..NOTHING
    };

    fn rng() -> StdRng {
        StdRng::seed_from_u64(1)
    }

    fn text(disk: &Disk, path: &str) -> Option<String> {
        let inode = disk.find(Path::new(path)).ok()?;
        let mut bytes = vec![0; disk.stat(inode).size_bytes as usize];
        disk.read(inode, 0, &mut bytes).unwrap();
        Some(String::from_utf8(bytes).unwrap())
    }

    fn disk_with_file(path: &str, content: &str) -> (Disk, Inode) {
        let mut disk = Disk::new(1 << 20);
        let file = disk.create_file(Path::new(path), 0).unwrap();
        disk.write(file, 0, content.as_bytes(), 0).unwrap();
        (disk, file)
    }

    #[test]
    fn a_synced_file_in_a_synced_directory_stays() {
        let (mut disk, file) = disk_with_file("/a", "one");
        disk.sync_file(file, disk.mark(file));
        disk.sync_directory(ROOT);
        disk.write(file, 0, b"two", 0).unwrap();
        disk.lose_power(NOTHING, &mut rng());
        assert_eq!(text(&disk, "/a").as_deref(), Some("one"));
    }

    #[test]
    fn a_synced_file_without_its_name_is_gone() {
        let (mut disk, file) = disk_with_file("/a", "one");
        disk.sync_file(file, disk.mark(file));
        disk.lose_power(NOTHING, &mut rng());
        assert_eq!(text(&disk, "/a"), None);
    }

    #[test]
    fn a_name_may_stay_without_the_bytes() {
        let (mut disk, _) = disk_with_file("/a", "one");
        disk.sync_directory(ROOT);
        disk.lose_power(NOTHING, &mut rng());
        assert_eq!(text(&disk, "/a").as_deref(), Some(""));
    }

    #[test]
    fn a_rename_that_was_not_synced_comes_back_with_the_old_file_under_the_name() {
        let (mut disk, old) = disk_with_file("/a", "old");
        disk.sync_file(old, disk.mark(old));
        disk.sync_directory(ROOT);
        let new = disk.create_file(Path::new("/a.tmp"), 0).unwrap();
        disk.write(new, 0, b"new", 0).unwrap();
        disk.sync_file(new, disk.mark(new));
        disk.rename(Path::new("/a.tmp"), Path::new("/a")).unwrap();
        assert_eq!(text(&disk, "/a").as_deref(), Some("new"));
        disk.lose_power(NOTHING, &mut rng());
        assert_eq!(text(&disk, "/a").as_deref(), Some("old"));
    }

    #[test]
    fn everything_may_be_kept() {
        let (mut disk, _) = disk_with_file("/a", "one");
        disk.rename(Path::new("/a"), Path::new("/b")).unwrap();
        disk.lose_power(ALL, &mut rng());
        assert_eq!(text(&disk, "/a"), None);
        assert_eq!(text(&disk, "/b").as_deref(), Some("one"));
    }

    #[test]
    fn a_removed_file_frees_its_space_at_once_and_may_come_back() {
        let (mut disk, file) = disk_with_file("/a", "one");
        disk.sync_file(file, disk.mark(file));
        disk.sync_directory(ROOT);
        disk.remove_file(Path::new("/a")).unwrap();
        assert_eq!(disk.used_bytes(), 0);
        disk.lose_power(NOTHING, &mut rng());
        assert_eq!(text(&disk, "/a").as_deref(), Some("one"));
    }

    #[test]
    fn a_write_abandoned_by_a_failed_sync_is_not_saved_by_the_next_sync() {
        let (mut disk, file) = disk_with_file("/a", "one");
        disk.sync_directory(ROOT);
        disk.abandon(file, disk.mark(file));
        disk.sync_file(file, disk.mark(file));
        disk.lose_power(NOTHING, &mut rng());
        assert_eq!(text(&disk, "/a").as_deref(), Some(""));
    }
}
