//! Defines the reasons for which a node rejects a peer's connection or message.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use corelog_base::config::HostPort;
use corelog_base::model::NodeId;
use corelog_metadata::ClusterId;

/// Each distinct rejection is logged once. After this many, further rejections are counted but not logged.
const LOGGED_MAX: usize = 1024;

/// The reason for rejecting a peer. Each message is worded to make sense in the logs of both nodes.
#[derive(
    Clone, Debug, PartialEq, Eq, thiserror::Error, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub enum Refusal {
    #[error(
        "a frame has peer protocol version {found}, expected {spoken} (is a Kafka client \
         connecting to the peer listener, or does only one node use TLS?)"
    )]
    Version { found: u16, spoken: u16 },
    #[error("a frame of kind {0} is unknown or unexpected")]
    Kind(u16),
    #[error("a frame of {0} bytes is too large")]
    Size(u64),
    #[error("a frame's checksum does not match")]
    Checksum,
    #[error("invalid message: {0}")]
    Body(String),
    #[error(
        "the data directory of node {node} belongs to cluster {its}, not to cluster {expected}"
    )]
    OtherCluster {
        node: NodeId,
        its: ClusterId,
        expected: ClusterId,
    },
    #[error("node.id {node} is in use by the node at {address}")]
    NodeIdInUse { node: NodeId, address: HostPort },
    #[error(
        "node {node} is on another machine, but its peer listener is the loopback address {address}"
    )]
    Loopback { node: NodeId, address: HostPort },
    #[error("shard {0} does not exist or is not accepting connections")]
    Shard(u16),
    #[error("the cluster cannot admit the node: {0}")]
    NoPlace(String),
    #[error("the peer listener has too many connections")]
    Connections,
    #[error("the data directory of node {0} is an outdated copy")]
    OlderCopy(NodeId),
    #[error("the connecting side's certificate is not in peer.principals of the listening node")]
    NotANode,
}

impl Refusal {
    /// The reason's label in the metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Version { .. } => "version",
            Self::Kind(_) => "kind",
            Self::Size(_) => "size",
            Self::Checksum => "checksum",
            Self::Body(_) => "body",
            Self::OtherCluster { .. } => "cluster_id",
            Self::NodeIdInUse { .. } => "node_id",
            Self::Loopback { .. } => "loopback",
            Self::Shard(_) => "shard",
            Self::NoPlace(_) => "no_place",
            Self::OlderCopy(_) => "older_copy",
            Self::Connections => "connections",
            Self::NotANode => "certificate",
        }
    }

    pub fn body(why: impl ToString) -> Self {
        // Truncate the text, because it is sent back to the peer in a `Verdict` frame, whose size is limited.
        Self::Body(why.to_string().chars().take(200).collect())
    }
}

/// Counts this node's rejections of peers. Clones share the counts, and any thread may use them.
#[derive(Clone, Debug, Default)]
pub struct RefusalCounts(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    by_reason: BTreeMap<&'static str, u64>,
    logged: BTreeSet<(&'static str, IpAddr, Option<NodeId>)>,
}

impl RefusalCounts {
    /// Counts a refusal that is expected because the shards have not started yet, and logs it only at debug level.
    pub(crate) fn note_expected(&self, from: IpAddr, refusal: &Refusal) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.by_reason.entry(refusal.reason()).or_default() += 1;
        tracing::debug!(%from, %refusal, "a peer connected before the shards started");
    }

    /// Counts the rejection, and logs it if it is the first of its kind for that peer.
    pub fn note(&self, from: IpAddr, refusal: &Refusal) {
        let node = match refusal {
            Refusal::OtherCluster { node, .. } | Refusal::NodeIdInUse { node, .. } => Some(*node),
            _ => None,
        };
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.by_reason.entry(refusal.reason()).or_default() += 1;
        if counts.logged.len() < LOGGED_MAX && counts.logged.insert((refusal.reason(), from, node))
        {
            tracing::error!(%from, "refused a peer: {refusal}");
        }
    }

    pub fn by_reason(&self) -> BTreeMap<&'static str, u64> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .by_reason
            .clone()
    }
}
