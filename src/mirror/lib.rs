//! Mirroring with equal offsets: `corelog mirror`. The design is in `README.md`.
//!
//! Owns: copying ACLs, batches, configs and group offsets from a source cluster to a target
//! cluster, the state topic, promotion, and the way back.
//! Must never know: the inside of a broker, flags or terminals. It is a client of both clusters.
//! Runs on: the calling thread, which it blocks. `run` starts threads of its own.
//! After a crash: nothing local survives. The position is the target's log end, and the rest is in
//! the state topic.

mod acls;
pub mod back;
mod configs;
mod copy;
mod deletions;
mod durability;
mod error;
mod groups;
mod identity;
mod inventory;
mod pattern;
pub mod promote;
pub mod run;
mod source;
mod state;
pub mod status;
pub mod trim;
mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use configs::is_local as is_local_config;
pub use error::MirrorError;
pub use pattern::Pattern;
pub use state::{Problem, ProblemKind, STATE_TOPIC};
pub use wire::{Endpoint, Failure};

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
