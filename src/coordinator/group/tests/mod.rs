//! Tests that drive the coordinator from outside, with requests and time. Some check one rule each, and others run random schedules.

mod committing;
mod consumer_migration;
mod consumer_offsets;
mod consumer_schedule;
mod consumer_stage;
mod consumer_subscriptions;
mod consumer_writes;
mod consumers;
mod deleted_topics;
mod fake_cluster;
mod joining;
mod limits;
mod lost_records;
mod restarting;
mod schedule;
mod share_groups;
mod stage;
mod static_members;
mod timeouts;
mod transactions;
