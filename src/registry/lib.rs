//! The schema registry: its state in the topic `_schemas`, and Confluent's REST API. `README.md` has the formats, the protocol and the limits.
//!
//! Owns: subjects, versions, ids, configs and modes; the records of `_schemas` and their backup; the registry's listener and ACL
//! rules; its HTTP client.
//! Must never know: the syntax of a schema, which `corelog-schema` handles in a child process, or the shards. It uses the topic as a Kafka client.
//! Runs on: its own threads, which are not pinned to a core. If the registry is off, only the backup thread of a broker with a remote store runs.
//! After a crash: the state is read from the topic again.

mod backup;
mod client;
mod error;
mod log;
mod metrics;
mod reader;
mod registry;
mod rest;
mod rules;
mod state;

pub use backup::{
    BackupError, Conflicts, Renaming, RestoreTarget, RestoredSchemas, SchemaBackup, StoredSchemas,
};
pub use client::{CallError, Client, Method, path_segment};
pub use error::ApiError;
pub use metrics::{BackupMetrics, MetricKind, MetricValue};
pub use reader::{Described, Reader};
pub use registry::Registry;
pub use rest::{RegistryError, RegistryServer, check_own_client};
pub use state::definition::Definition;
