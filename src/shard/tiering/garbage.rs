//! Deletes the remote objects that a new manifest no longer refers to. The periodic sweep (`sweep`) finds any that this misses.

use std::rc::Rc;
use std::time::Duration;

use crate::tiering::led_log::LedLog;
use crate::tiering::manifests::ManifestLoader;
use crate::tiering::store_access::StoreAccess;
use corelog_io::executor;
use corelog_tiering::{Dropped, Location, Object, SegmentEntry, StoreError};

/// How long deletion is delayed, because reads in flight and replicas whose metadata lags may still use the previous manifest (segment list).
pub const READERS_GRACE: Duration = Duration::from_secs(3);

/// Objects that no manifest will refer to again.
#[derive(Default)]
pub struct Garbage {
    /// These objects are deleted before the segments in `dropped`, so that no old manifest remains that lists deleted segments.
    pub objects: Vec<Object>,
    pub dropped: Dropped,
}

impl Garbage {
    pub fn delete_later(self, access: &Rc<StoreAccess>, log: &Rc<LedLog>) {
        if self.objects.is_empty() && self.dropped == Dropped::default() {
            return;
        }
        let Some(slot) = access.garbage_lists.try_acquire(1) else {
            return log.request_sweep();
        };
        // Hold the log only weakly, so that the task does not keep a deleted partition in memory.
        let (access, location, log) = (access.clone(), log.location, Rc::downgrade(log));
        executor::spawn_background(async move {
            let _slot = slot;
            executor::sleep(READERS_GRACE).await;
            if let Err(error) = self.delete(&access, location).await {
                access.report_delete_failure(&error);
                log.upgrade().inspect(|log| log.request_sweep());
            }
        })
        .detach();
    }

    async fn delete(self, access: &StoreAccess, location: Location) -> Result<(), StoreError> {
        let delete = async |objects: &[Object]| {
            let keys: Vec<_> = objects.iter().map(|object| location.key(*object)).collect();
            access.delete(&keys).await
        };
        delete(&self.objects).await?;
        for entry in &self.dropped.pages {
            let page = ManifestLoader::new(access, location).page(*entry).await?;
            delete(&objects_of(page.segments(entry))).await?;
            delete(&[entry.object()]).await?;
        }
        delete(&objects_of(&self.dropped.segments)).await
    }
}

pub fn objects_of(segments: &[SegmentEntry]) -> Vec<Object> {
    let objects = segments
        .iter()
        .flat_map(|segment| [segment.data(), segment.index()]);
    objects.collect()
}
