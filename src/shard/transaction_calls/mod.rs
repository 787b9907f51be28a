//! The requests that transactions need between shards: a partition's leader asks the coordinator to verify or add the partition, and a
//! coordinator asks replicas to sync and leaders to write markers. The leader of a share partition also loads and stores its state this way
//! and writes dead letters, and a damaged replica fetches batches.
//! Requests for this broker go over the mesh (the queues between its shards), and all others over the peer listener.
//!
//! Owns: the choice of the shard that a request goes to (`calls`), the connections to other brokers (`link`) and from them (`server`), and
//! the retries of markers (`markers`). `local` turns a request into a command for a shard of this broker.
//! Must never know: the state of a transaction or of a log.
//! Runs on: every shard. A connection opens with its first request, so a cluster without transactions has none.
//! After a crash: nothing here survives. Producers repeat their batches, and the next coordinator sends the markers again.

mod batch_assembly;
pub mod calls;
pub mod commit_sync;
mod dead_letters;
mod forced_abort;
mod link;
mod local;
pub mod losses;
pub mod markers;
pub mod server;
