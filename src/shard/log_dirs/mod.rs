//! A broker's log directories, and which of them holds each replica. [README.md](README.md) has the rules and their reasons.
//!
//! Owns: the identity of each directory, the location of each replica, the choice for a new replica, and the list of moves.
//! Must never know: open logs, roles or requests.
//! Runs on: the thread that starts the broker, and then any shard. All shards share one `LogDirs`.
//! After a crash: the location table says where each replica is. A replica is served from a directory only after that entry is durable.

mod copies;
mod error;
mod home;
mod home_move;
mod inspect;
mod last_start;
mod placement;
pub(crate) mod reserve;
mod shared;
mod stamp;
mod start;
mod survey;
mod table;
#[cfg(test)]
mod tests;

pub use copies::REPLACED_COPY_FILE;
pub use error::{LogDirsError, is_process_shortage};
pub use home::{Home, find_home, keeps_table, settle_home};
pub(crate) use home_move::CREATED_REPLICAS_FILE;
pub use inspect::{damaged_stamp, offline_at_start};
pub use shared::{LogDirs, MoveProgress, MoveRefusal, Placing, ReplicaMove};
pub use stamp::{KEEP_OFFLINE, REPLACED_FILE, is_formatted};
pub use start::{GivenUp, StartedLogDirs, check, start};
pub use table::LogDirIndex;
