//! The HTTP admin listener: Prometheus metrics, liveness and readiness checks, `/can-stop` (is it safe to stop this node), and the web console.
//!
//! Owns: the admin listener and its thread, its logins, the readiness state of the process, and the output format of metrics.
//! Must never know: clients or the log. It reads metrics, the cluster's metadata and the readiness state, and asks brokers as a Kafka client.
//! Runs on: its own thread, which is not pinned to a core, so that a scrape never runs on a shard's event loop.
//! After a crash: nothing survives. The process starts as not ready.

mod access;
mod can_stop;
mod cluster_metrics;
mod cluster_state;
mod commit;
mod connection_flags;
mod console;
mod disk_growth;
mod in_sync;
mod liveness;
mod log_dirs;
mod metrics_page;
mod node_metrics;
mod process;
mod readiness;
mod registry_metrics;
mod replica_metrics;
mod series;
mod server;
mod shard_series;
mod tls_metrics;
pub mod tool_metrics;

use corelog_http::{own_client, viewer, worker};

pub use commit::set_commit;
pub use readiness::{Phase, Readiness};
pub use server::{AdminError, AdminServer};
