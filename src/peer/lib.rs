//! Implements the protocol between nodes and the connections that carry it.
//!
//! Owns: the peer listener, its TLS, frames, the hello, the messages, and the count of rejections. A node sends on connections that it has opened
//! (`link`) and receives on connections that it has accepted (`acceptor`). Any message may be lost, but no message arrives corrupted.
//! Must never know: the effect of a message, which node is the leader, or the Kafka protocol.
//! Runs on: the controller's executor, so that load on the shards cannot delay a hello. A connection for a shard is passed to that shard.
//! After a crash: no state here survives.

mod acceptor;
mod clock_report;
mod disk_report;
mod disk_trouble;
mod eviction;
mod flow;
pub mod frame;
mod handshake_permits;
mod hello;
mod link;
mod local;
mod message;
mod network;
mod refusal;
pub mod replication_message;
pub mod shard_call;
mod shard_stream;
mod stream;
mod tagged_fields;
pub mod transaction_message;
mod transport;

pub use clock_report::ClockReport;
pub use disk_report::DiskReport;
pub use disk_trouble::DiskTrouble;
pub use flow::{Flow, Inflow, Outflow, UntilEnd};
pub use hello::{Hello, Identity, Target, Verdict};
pub use local::{PeerEvent, Sender};
pub use message::{
    Entry, Heartbeat, HeartbeatAck, HeartbeatAnswer, LeaderReport, MemberProgress, PeerMessage,
    Proposal, RaftKind, RaftMessage, Snapshot,
};
pub use network::PeerNetwork;
pub use refusal::{Refusal, RefusalCounts};
pub use shard_stream::ShardStream;
pub use stream::StreamEnd;
pub use tagged_fields::{Tag, TaggedFields};
pub use transport::PeerTransport;
