//! Hosts the coordinators of consumer groups, whose rules are in `crate::group`.
//!
//! Owns: loading, feeding and dismissing a coordinator as the role of its partition changes. Must never know: who decides on a role.
//! Runs on: the core that owns the group's partition of the offsets topic. After a crash: what was confirmed of that partition.

mod batch;
pub(super) mod host;
mod hosted_groups;
mod late_appends;
mod leader_checks;
mod loader;
