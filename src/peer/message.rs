//! Defines the messages between the controllers of two nodes. The rkyv layout of these types is the wire format, so existing types
//! never change. A new message is a last variant that does not enlarge `PeerMessage`, and names its cluster level in `PeerMessage::level`.

use super::clock_report::ClockReport;
use super::disk_report::DiskReport;
use super::disk_trouble::DiskTrouble;
use super::refusal::Refusal;
use corelog_base::config::HostPort;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_metadata::{ClusterLevel, ImageVersion};

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum PeerMessage {
    Heartbeat(Heartbeat),
    HeartbeatAnswer(HeartbeatAnswer, Option<HeartbeatAck>),
    /// A metadata snapshot. It is sent to a node that joins the cluster, and already lists that node. It is also sent to a broker whose disk
    /// hangs, so that the broker can still give its clients current metadata.
    Welcome(Snapshot),
    /// Rejects the node process that has this incarnation id. The id is needed because another process may be listening at the same address by now.
    Refused(u128, Refusal),
    Raft(RaftMessage),
    Propose(Proposal),
    /// Asks a broker for a `DiskReport`. The active controller sends it while self-healing has work to do.
    DiskQuestion,
    DiskReport(DiskReport),
    DiskTrouble(DiskTrouble),
    Clock(ClockReport),
}

impl PeerMessage {
    /// The lowest cluster level at which this message may be sent.
    pub fn level(&self) -> ClusterLevel {
        match self {
            Self::Heartbeat(_)
            | Self::HeartbeatAnswer(..)
            | Self::Welcome(_)
            | Self::Refused(..)
            | Self::Raft(_)
            | Self::Propose(_)
            | Self::DiskQuestion
            | Self::DiskReport(_)
            | Self::DiskTrouble(_) => ClusterLevel::OLDEST,
            Self::Clock(_) => ClusterLevel::SafeDefaults,
        }
    }
}

/// Every node sends heartbeats to every voter. The heartbeat of a node that is not in the cluster's metadata yet is also its request to be added.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct Heartbeat {
    /// The sender's broker epoch, once its shards are ready to lead partitions in that epoch.
    pub serves_in: Option<BrokerEpoch>,
    /// The version of the sender's metadata image.
    pub version: ImageVersion,
    /// The send time on the sender's monotonic clock.
    pub sent_ns: u64,
}

/// A node's acknowledgement of a heartbeat. From these, a broker derives its lease: the period in which the controller will not fence it.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct HeartbeatAck {
    /// The incarnation id of the heartbeat's sender.
    pub incarnation: u128,
    pub sent_ns: u64,
    /// The Raft term of the acknowledging node.
    pub term: u64,
    pub session_timeout_ms: u64,
    /// Set only by the Raft leader: its last log entry, whether committed or not.
    pub last_entry: Option<ImageVersion>,
    /// For each node, how long ago the acknowledging node received its last heartbeat. Filled in only in an ack to the Raft leader, so that a
    /// new leader can fence a dead broker sooner.
    pub silences_ms: Vec<(NodeId, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum HeartbeatAnswer {
    /// The responding node has no cluster yet, and would form a cluster with these voters.
    Empty {
        asker_incarnation: u128,
        voters: Vec<NodeId>,
    },
    Follower {
        leader: Option<HostPort>,
    },
    Leader(LeaderReport),
}

/// The state of the quorum, which only the Raft leader knows.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct LeaderReport {
    pub term: u64,
    pub version: ImageVersion,
    pub members: Vec<MemberProgress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct MemberProgress {
    pub node: NodeId,
    /// The index of the last Raft entry that the node has stored.
    pub matched: u64,
    /// The time since the Raft leader last heard from the node. `None` if it never has.
    pub silent_ms: Option<u64>,
    /// The node is in contact with the Raft leader and does not lag far behind.
    pub is_following: bool,
}

/// A metadata change that a node proposes to the Raft leader. The leader appends it only as the entry directly after `based_on`, the version
/// of the metadata image that the change was planned against.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Proposal {
    pub based_on: ImageVersion,
    /// The encoded metadata change. If it is empty, the node cancels its last proposal.
    pub change: Vec<u8>,
}

/// One entry of the metadata log, both on the wire and on disk.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    pub changes_members: bool,
    /// The encoded metadata change. Empty in the first entry of a Raft term.
    pub change: Vec<u8>,
}

/// The metadata image after entry `index`, encoded as one change. It has the same format on the wire and on disk.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Snapshot {
    pub index: u64,
    pub term: u64,
    pub change: Vec<u8>,
}

/// The fields of `raft::eraftpb::Message` that Corelog uses. The connection's hello identifies the sender.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct RaftMessage {
    pub kind: RaftKind,
    pub to: u64,
    pub term: u64,
    pub index: u64,
    pub log_term: u64,
    pub commit: u64,
    pub commit_term: u64,
    pub reject: bool,
    pub reject_hint: u64,
    /// Identifies a ReadIndex request, which asks for the commit index.
    pub context: Option<u128>,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum RaftKind {
    Append(Vec<Entry>),
    AppendResponse,
    Snapshot(Snapshot),
    Heartbeat,
    HeartbeatResponse,
    PreVote,
    PreVoteResponse,
    Vote,
    VoteResponse,
    ReadIndex,
    ReadIndexResponse,
}
