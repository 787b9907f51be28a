//! A broker's log directories, and which of them holds each replica. [README.md](README.md) has the rules and their reasons.
//!
//! Owns: the identity of each directory, the location of each replica, the choice for a new replica, and the list of moves.
//! Must never know: open logs, roles or requests.
//! Runs on: the thread that starts the broker, and then any shard. All shards share one `LogDirs`.
//! After a crash: the location table says where each replica is. A replica is served from a directory only after that entry is durable.

mod copies;
mod error;
mod home;
mod inspect;
mod placement;
mod shared;
mod stamp;
mod start;
mod survey;
mod table;
#[cfg(test)]
mod tests;

pub use error::{LogDirsError, is_process_shortage};
pub use home::find_home;
pub use inspect::{damaged_stamp, offline_at_start};
pub use shared::{LogDirs, MoveProgress, MoveRefusal, Placing, ReplicaMove};
pub use stamp::{REPLACED_FILE, is_formatted};
pub use start::{StartedLogDirs, check, start};
pub use table::LogDirIndex;
