//! The backup of `_schemas` in the remote store, and its restore. `README.md` in this folder has the design.

mod contents;
mod history;
mod merge;
mod page;
mod restore;
mod schedule;
mod topic_reader;
mod upload;

pub use merge::{Conflicts, Renaming};
pub use restore::{RestoreTarget, RestoredSchemas, StoredSchemas};
pub use schedule::SchemaBackup;

use corelog_client::error::ClientError;
use corelog_tiering::StoreError;

use crate::log::topic::TOPIC;

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot use the topic {TOPIC}: {0}")]
    Client(#[from] ClientError),
    #[error("cannot use the topic {TOPIC}: {0}")]
    Topic(String),
    #[error("the stored schemas conflict with this cluster's: {0}")]
    Conflicts(#[from] Conflicts),
    #[error(
        "the schemas need {needed_bytes} bytes of memory; raise schema.registry.memory.bytes from {limit_bytes}"
    )]
    Memory {
        needed_bytes: usize,
        limit_bytes: usize,
    },
}
