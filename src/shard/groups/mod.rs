//! Hosts the coordinators of consumer groups. The group logic itself is in `crate::group`.
//!
//! Owns: loading a coordinator, passing requests to it and unloading it, as its partition gains and loses leadership.
//! Must never know: how leaders are chosen.
//! Runs on: the core that owns the group's partition of the offsets topic.
//! After a crash: the committed records of that partition remain.

mod batch;
pub(super) mod host;
mod hosted_groups;
mod late_appends;
mod leader_checks;
mod loader;
