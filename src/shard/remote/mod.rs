//! Reads from the remote store: manifests, pages and indexes through a cache of their own, and record batches through the shard's cache.
//! `README.md` in this folder has the design.
//!
//! Owns: what the shard holds in memory of the store, the downloads in flight, and the checks of downloaded batches.
//! Must never know: who reads, or how far a reader may read. It writes nothing to the store.
//! Runs on: the shard's core.
//! After a crash: nothing to recover.

pub(super) mod download_budget;
pub(super) mod evidence;
mod extent;
mod failure_log;
mod object_cache;
pub(super) mod objects;
pub(super) mod recovery;
pub(super) mod scan;
