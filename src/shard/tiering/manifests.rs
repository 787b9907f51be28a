//! Loads a partition's manifest (its list of remote segments), manifest pages and indexes for the tiering tasks, and rewrites any that are
//! lost. These loads bypass the consumers' object cache, because a sweep for unreferenced objects would evict everything else from it.

use std::cell::RefCell;
use std::rc::Rc;

use crate::lost_objects::Derived;
use crate::remote::recovery::{Loaded, Loss, Recovery, is_needed};
use crate::tiering::store_access::StoreAccess;
use corelog_base::metrics::Counter;
use corelog_io::executor;
use corelog_metadata::RemotePointer;
use corelog_tiering::identity::Broker;
use corelog_tiering::{
    Failure, Location, Manifest, Object, Page, PageEntry, SegmentEntry, SegmentIndex, StoreError,
};

/// Loads remote objects, and first rewrites any that are lost. So every object that it returns is intact in the remote store.
pub struct ManifestLoader<'a> {
    access: &'a StoreAccess,
    location: Location,
    recovery: Recovery<'a>,
    last_page: RefCell<Option<Rc<Page>>>,
}

impl<'a> ManifestLoader<'a> {
    pub fn new(access: &'a StoreAccess, location: Location) -> Self {
        Self {
            access,
            location,
            recovery: Recovery::new(&access.context, &access.store, location),
            last_page: RefCell::default(),
        }
    }

    pub async fn manifest(&self, pointer: RemotePointer) -> Result<Manifest, StoreError> {
        self.count(Counter::RemoteDownloadRequests);
        self.repaired(self.recovery.manifest(pointer).await?).await
    }

    /// Loads the manifest. Also writes its mirror (backup copy) if that is lost, or if an earlier release committed the manifest without one.
    pub async fn mirrored_manifest(&self, pointer: RemotePointer) -> Result<Manifest, StoreError> {
        let manifest = self.manifest(pointer).await?;
        self.count(Counter::RemoteDownloadRequests);
        let mirror = self
            .access
            .store
            .read_committed_manifest(self.location, Object::Mirror(manifest.id), pointer)
            .await;
        // Only log a failed mirror write, because a full store must still be swept for unreferenced objects.
        if mirror.is_err_and(|error| error.is_lost())
            && let Err(error) = self
                .write(
                    &Derived::Manifest(pointer),
                    Object::Mirror(manifest.id),
                    manifest.encode(),
                )
                .await
        {
            tracing::warn!(%error, "cannot write the mirror of a manifest; the next sweep tries again");
        }
        Ok(manifest)
    }

    pub async fn page(&self, entry: PageEntry) -> Result<Rc<Page>, StoreError> {
        let last = self.last_page.borrow().clone();
        if let Some(page) = last.filter(|page| page.id() == entry.id) {
            return Ok(page);
        }
        self.count(Counter::RemoteDownloadRequests);
        let page = Rc::new(self.repaired(self.recovery.page(entry).await?).await?);
        self.last_page.replace(Some(page.clone()));
        Ok(page)
    }

    pub async fn index(&self, segment: &SegmentEntry) -> Result<SegmentIndex, StoreError> {
        self.count(Counter::RemoteDownloadRequests);
        self.repaired(self.recovery.index(segment).await?).await
    }

    async fn repaired<T>(&self, loaded: Loaded<T>) -> Result<T, StoreError> {
        if let Some(Loss {
            lost,
            error,
            content,
        }) = loaded.loss
        {
            if !self.write(&lost, lost.object(), content.into()).await? {
                return Err(error);
            }
            self.count(Counter::RemoteObjectsRepaired);
            tracing::warn!(%error, "repaired a lost object of the remote store");
        }
        Ok(loaded.value)
    }

    /// Writes the rebuilt `content` of a lost object. Returns false instead if `part` no longer belongs to the remote log. It first asks the
    /// controller for current metadata, because only that shows whether the object was lost or was deleted on purpose after a later commit.
    async fn write(
        &self,
        part: &Derived,
        object: Object,
        content: Vec<u8>,
    ) -> Result<bool, StoreError> {
        let key = self.location.key(object);
        let image = self.access.update(None).await.ok_or_else(|| {
            let failure = Failure::Other("the controller does not answer".into());
            self.access.store.error("repair", &key, failure)
        })?;
        if !is_needed(&image, self.location.partition, part) {
            return Ok(false);
        }
        self.access.verify_identity().await?;
        self.access.put(&key, content).await?;
        Ok(true)
    }

    fn count(&self, counter: Counter) {
        self.access.context.metrics().count(counter, 1);
    }
}

/// Repairs the objects that readers have found lost, one at a time.
pub async fn run_repairs(access: Rc<StoreAccess>) {
    let (context, losses) = (&access.context, access.context.lost_objects());
    loop {
        executor::sleep(access.config().task_interval).await;
        while access.store.standing().may_write()
            && let Some((partition, lost)) = losses.next_repair()
        {
            let loader = ManifestLoader::new(&access, context.store_location(partition));
            let failure = match lost {
                Derived::Manifest(pointer) => loader.manifest(pointer).await.err(),
                Derived::Page(entry) => loader.page(entry).await.err(),
                Derived::Index(segment) => loader.index(&segment).await.err(),
            };
            if let Some(error) = failure.filter(|error| !is_lost(error)) {
                tracing::warn!(%error, "cannot repair a lost object of the remote store; retrying");
                losses.request_repair(partition, lost);
                executor::sleep(access.config().retry_backoff_max).await;
            }
        }
    }
}

/// Whether the object is missing or damaged, so that no retry can read it.
pub fn is_lost(error: &StoreError) -> bool {
    error.is_not_found() || error.is_damage()
}
