//! Decides from the ACLs what a client may do, with the semantics of Kafka's StandardAuthorizer.
//!
//! Owns: the order of super users, denials and grants, the operations that imply others, and the matching of hosts.
//! Must never know: requests, error codes or connections.
//! Runs on: any thread. The code is pure functions over an immutable ACL table.
//! After a crash: nothing here survives. The metadata log holds the ACLs.

mod decision;
mod host_pattern;

pub use decision::{Authorizer, Resource, Rights, allows};
pub use host_pattern::{HostPattern, InvalidHost};

pub use crate::Operation;
