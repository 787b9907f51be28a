//! The APIs that describe and change configs.

pub mod alter_configs;
pub mod broker_loggers;
pub(crate) mod config_changes;
pub(crate) mod config_resource;
pub mod describe_configs;
pub mod incremental_alter_configs;
pub mod list_config_resources;
pub(crate) mod store_changes;
