//! Tests that drive the coordinator from outside, with requests and time. Some check one rule each, and others run random schedules.

mod committing;
mod deleted_topics;
mod joining;
mod limits;
mod restarting;
mod schedule;
mod stage;
mod static_members;
mod timeouts;
mod transactions;
