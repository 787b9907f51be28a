//! What nodes say to each other, and the connections that carry it.
//!
//! Owns: the peer listener, frames, the hello, the messages, and the count of what was refused. A node sends on connections that it has made
//! (`link`) and receives on those that it has accepted (`acceptor`); any message may be lost, and none arrives changed.
//! Must never know: what a message leads to, who leads, Kafka's protocol.
//! Runs on: the controller's executor, so that no load on the shards holds a hello up; a connection for a shard is passed on to it.
//! After a crash: nothing here survives.

mod acceptor;
pub mod copy_message;
mod flow;
pub mod frame;
mod hello;
mod link;
mod local;
mod message;
mod network;
mod refusal;
mod shard_stream;
mod stream;

pub use flow::{Flow, Inflow, Outflow, UntilEnd};
pub use hello::{Hello, Identity, Target, Verdict};
pub use local::{PeerEvent, Sender};
pub use message::{
    Entry, Heard, Heartbeat, HeartbeatAnswer, LeaderReport, MemberProgress, PeerMessage, Proposal,
    RaftKind, RaftMessage, Snapshot,
};
pub use network::PeerNetwork;
pub use refusal::{Refusal, RefusalCounts};
pub use shard_stream::ShardStream;
pub use stream::StreamEnd;
