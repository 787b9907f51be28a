//! The object store of tiered storage, and the format of its objects. `README.md` in this folder has the design.
//!
//! Owns: all access to the store, the keys of objects, the formats of manifests, pages and indexes, and the copying of a topic for a restore.
//! Must never know: when a segment is uploaded or deleted, who leads a partition, or what is cached.
//! Runs on: the caller's thread, which may be a shard. The requests themselves run on the store's own unpinned threads.
//! After a crash: every object whose write completed is whole. An unfinished upload appears in listings, and deleting its key frees it.

mod error;
mod format;
pub mod identity;
mod key;
mod rebuild;
pub mod restore;
mod store;

pub use error::{Failure, OpenError, StoreError};
pub use format::{
    Damage, Dropped, IndexPoint, Manifest, Page, PageEntry, SegmentEntry, SegmentIndex,
    SegmentIndexBuilder, Span, TopicDescription,
};
pub use key::{Key, Location, Object, ObjectId, ParsedKey, fresh_id};
pub use rebuild::Rebuild;
#[cfg(any(test, feature = "simulation"))]
pub use store::simulated::{SimulatedStore, StoreFaults, StorePermission};
pub use store::{
    Access, DamagedUpload, Listed, Listing, SchemaBarrier, SchemaWaiter, Standing, Store,
    StoreResources, Upload,
};
