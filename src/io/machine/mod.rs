//! Reads facts about the machine: resource limits, the boot id and terminal input.

pub mod boot;
pub(crate) mod control_groups;
pub mod cpu_quota;
pub mod descriptors;
pub mod memory_limit;
pub mod mounts;
pub(crate) mod numa;
pub mod page_cache;
pub mod pod;
pub mod terminal;
