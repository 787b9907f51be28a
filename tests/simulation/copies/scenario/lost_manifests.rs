//! Damages committed manifests, mirrors and pages in the remote store, while the other faults leave abandoned uploads there.

use bytes::Bytes;
use corelog_tiering::{Location, Manifest, Object};
use rand::RngExt;

use super::Scenario;
use super::tiered::GARBAGE_GOES_WITHIN;
use crate::copies::disks::WHOLE_TOPICS;
use crate::copies::remote_logs;

impl Scenario {
    pub(super) fn damage_manifests(&mut self, seed: u64) -> Option<()> {
        // Without all three, a rebuilt manifest may have other pages, which are written only when they are needed.
        let (loses_mirrors, removes_pages) = match seed % 5 {
            0 | 1 => (true, false),
            2 => (false, true),
            _ => return Some(()),
        };
        let (store, image) = (self.stage.store.clone()?, self.load.image());
        for topic in WHOLE_TOPICS {
            let (cluster, partition) = (image.cluster_id(), self.load.partition(topic));
            let location = Location { cluster, partition };
            let manifest = image.remote_pointer(partition).and_then(|pointer| {
                let bytes = store.object(&location.key(Object::Manifest(pointer.manifest)))?;
                Manifest::decode(&bytes, pointer.manifest).ok()
            });
            let (Some(manifest), rng) = (manifest, &mut self.stage.rng) else {
                continue;
            };
            let mut objects = vec![Object::Manifest(manifest.id)];
            objects.extend(loses_mirrors.then_some(Object::Mirror(manifest.id)));
            objects.extend(
                manifest
                    .pages()
                    .iter()
                    .filter(|_| rng.random_bool(0.3))
                    .map(|page| page.object()),
            );
            for object in objects {
                let key = location.key(object);
                let Some(original) = store.object(&key).filter(|bytes| !bytes.is_empty()) else {
                    continue;
                };
                let (mut bytes, position) =
                    (original.to_vec(), rng.random_range(0..original.len()));
                if rng.random_bool(0.5) {
                    bytes.truncate(position);
                } else {
                    bytes[position] ^= 1;
                }
                let is_removed =
                    rng.random_bool(0.3) && (removes_pages || !matches!(object, Object::Page(_)));
                self.stage.world.trace_line(format_args!("{key} is lost"));
                store.replace(&key, (!is_removed).then(|| Bytes::from(bytes)));
                self.load
                    .lost_objects
                    .borrow_mut()
                    .entry(key)
                    .or_insert(original);
            }
        }
        Some(())
    }

    pub(super) fn expect_repaired_manifests(&mut self) -> Option<()> {
        if self.load.lost_objects.borrow().is_empty() {
            return Some(());
        }
        self.heal()?;
        let (store, load) = (self.stage.store.clone()?, self.load.clone());
        let what = "the lost manifests and pages are repaired";
        let is_repaired = || remote_logs::some_garbage(&store, &load.image()).is_ok();
        let half = GARBAGE_GOES_WITHIN / 2;
        let (half_ms, halfway) = (half.as_millis() as u64, self.stage.world.now() + half);
        self.stage.expect(what, half_ms, |stage| {
            is_repaired() || stage.world.now() >= halfway
        })?;
        // Only a sweep finds a page that no consumer reads, and constant moves can end every leader epoch before its first sweep.
        self.without_moves(|scenario| scenario.stage.expect(what, half_ms, |_| is_repaired()))?;
        load.lost_objects.borrow_mut().clear();
        Some(())
    }
}
