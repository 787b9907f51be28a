//! Defines the messages between the controllers of two nodes. The rkyv layout of these types is the wire format, so existing types
//! never change. A new message is a last variant that does not enlarge `PeerMessage`, and names its cluster level in `PeerMessage::level`.

use super::disk_report::DiskReport;
use super::disk_trouble::DiskTrouble;
use super::refusal::Refusal;
use corelog_base::config::HostPort;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_metadata::{ClusterLevel, ImageVersion};

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum PeerMessage {
    Heartbeat(Heartbeat),
    HeartbeatAnswer(HeartbeatAnswer, Option<Heard>),
    /// To an empty node: an image in which it is a member. To a broker whose disk hangs: the image to show its clients.
    Welcome(Snapshot),
    /// To the process of this incarnation, which may not be the one that listens at its address.
    Refused(u128, Refusal),
    Raft(RaftMessage),
    Propose(Proposal),
    /// From the active controller to a broker, while self-healing has work to do.
    DiskQuestion,
    DiskReport(DiskReport),
    DiskTrouble(DiskTrouble),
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
            | Self::Propose(_) => ClusterLevel::Replication,
            Self::DiskQuestion | Self::DiskReport(_) => ClusterLevel::Reassignment,
            Self::DiskTrouble(_) => ClusterLevel::DiskFaults,
        }
    }
}

/// From every node to every voter. From a node that is no member it also asks to become one.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct Heartbeat {
    /// The registration under which its shards are ready to lead.
    pub serves_in: Option<BrokerEpoch>,
    /// Of its image.
    pub version: ImageVersion,
    /// By its own monotonic clock.
    pub sent_ns: u64,
}

/// A member's word that it has heard a heartbeat. Leases rest on these.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Heard {
    /// Of the heartbeat.
    pub incarnation: u128,
    pub sent_ns: u64,
    /// Of who answers.
    pub term: u64,
    pub session_timeout_ms: u64,
    /// From the leader: its last entry, committed or not.
    pub last_entry: Option<ImageVersion>,
    /// To the leader: how long ago each node's last heartbeat came.
    pub silences_ms: Vec<(NodeId, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum HeartbeatAnswer {
    /// It has no cluster either, and would form one of these voters.
    Empty {
        asker_incarnation: u128,
        voters: Vec<NodeId>,
    },
    Follower {
        leader: Option<HostPort>,
    },
    Leader(LeaderReport),
}

/// What only the leader knows.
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
    /// The last entry that it has stored.
    pub matched: u64,
    /// `None`: it was never heard.
    pub silent_ms: Option<u64>,
    /// It is heard, and not far behind.
    pub is_following: bool,
}

/// A change that is to be the entry right after the image that it was planned on, or none at all.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Proposal {
    pub based_on: ImageVersion,
    /// Empty: the node takes its last proposal back.
    pub change: Vec<u8>,
}

/// One entry of the metadata log, also as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    pub changes_members: bool,
    /// Empty in the first entry of a term.
    pub change: Vec<u8>,
}

/// The image after the entry `index`, as one change; also as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Snapshot {
    pub index: u64,
    pub term: u64,
    pub change: Vec<u8>,
}

/// The fields of `raft::eraftpb::Message` that are used. Who sent it is in the connection's hello.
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
    /// Tells the questions for the commit index apart.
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
