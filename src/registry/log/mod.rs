//! The topic `_schemas`: following it, and committing changes to it.

mod backlog;
pub(crate) mod commit;
pub(crate) mod follower;
#[cfg(test)]
mod tests;
pub(crate) mod topic;
pub(crate) mod writer;
