//! What the process learns from its machine: limits, the boot id and the terminal.

pub mod boot;
pub(crate) mod control_groups;
pub mod cpu_quota;
pub mod descriptors;
pub mod memory_limit;
pub mod page_cache;
pub mod pod;
pub mod terminal;
