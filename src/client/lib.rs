//! A Kafka client on blocking sockets, used by the command line, the console and the load generator.
//!
//! It works with any broker that speaks the Kafka protocol, so it must not assume that the broker is Corelog.
//!
//! Owns: connections with TLS and SASL, API version negotiation, finding partition leaders, the controller and group coordinators, and typed requests for
//! topics, configs, reassignments, offsets, records, groups and transactions. `skew` uses the client to find hot partitions.
//! Must never know: the server side of this process, subcommands, terminals or output tables.
//! Runs on: the calling thread, which it blocks for no longer than its timeouts. It never runs on a shard's core.
//! After a crash: nothing here survives.

pub mod acls;
mod acls_v0;
pub mod bootstrap;
pub mod cluster;
pub mod cluster_state;
pub mod configs;
pub mod connection;
pub mod consumer_protocol;
pub mod delete_records;
pub mod directories;
pub mod elections;
pub mod error;
mod features;
pub mod fetch;
pub mod group_member;
pub mod groups;
pub mod heartbeat_member;
pub mod isolation;
pub mod lag;
pub mod log_dirs;
pub mod membership;
pub mod metadata;
pub mod murmur2;
pub mod nodes;
pub mod offsets;
pub mod open_transactions;
pub mod outage;
pub mod produce;
pub mod quotas;
pub mod range_assignor;
pub mod reassignments;
pub mod response_shapes;
pub mod security;
mod sequences;
pub mod share;
pub mod sizes;
pub mod skew;
pub mod time;
pub mod topics;
pub mod transactions;
pub mod users;
pub mod wait;
