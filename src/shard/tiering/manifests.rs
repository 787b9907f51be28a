//! Loads a partition's manifest and pages for the leader's own work. They bypass the consumers' cache, which a sweep would flush.

use std::cell::RefCell;
use std::rc::Rc;

use crate::tiering::store_access::StoreAccess;
use corelog_base::metrics::Counter;
use corelog_tiering::{Location, Manifest, ObjectId, Page, PageEntry, StoreError};

pub struct ManifestLoader<'a> {
    access: &'a StoreAccess,
    location: Location,
    last_page: RefCell<Option<Rc<Page>>>,
}

impl<'a> ManifestLoader<'a> {
    pub fn new(access: &'a StoreAccess, location: Location) -> Self {
        Self {
            access,
            location,
            last_page: RefCell::default(),
        }
    }

    pub async fn manifest(&self, id: ObjectId) -> Result<Manifest, StoreError> {
        self.count_request();
        self.access.store.read_manifest(self.location, id).await
    }

    pub async fn page(&self, entry: PageEntry) -> Result<Rc<Page>, StoreError> {
        let last = self.last_page.borrow().clone();
        if let Some(page) = last.filter(|page| page.id() == entry.id) {
            return Ok(page);
        }
        self.count_request();
        let page = Rc::new(self.access.store.read_page(self.location, entry).await?);
        self.last_page.replace(Some(page.clone()));
        Ok(page)
    }

    fn count_request(&self) {
        self.access
            .context
            .metrics()
            .count(Counter::RemoteDownloadRequests, 1);
    }
}

/// Whether no retry will read the object.
pub fn is_lost(error: &StoreError) -> bool {
    error.is_not_found() || error.is_damage()
}
