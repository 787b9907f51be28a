//! Reads from the remote store. Manifests (a partition's list of remote segments), their pages and segment indexes have a cache of their own,
//! and record batches go through the shard's cache. `README.md` in this folder has the design.
//!
//! Owns: the shard's cache of remote objects, the downloads in flight, and the checks of downloaded batches.
//! Must never know: the clients, or up to which offset a client may read. It writes nothing to the store.
//! Runs on: the shard's core.
//! After a crash: nothing to recover.

pub(super) mod evidence;
mod extent;
mod failure_log;
mod object_cache;
pub(super) mod objects;
pub(super) mod recovery;
pub(super) mod scan;
