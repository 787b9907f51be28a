//! Publishes this node's view of the cluster to readers on any thread.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;

use super::clock::ClockWatch;
use super::disconnects::Disconnects;
use super::disk_health::DiskHealth;
use super::healing::HealingWatch;
use super::lease::Grant;
use super::unknown_logs::UnknownLogsWatch;
use corelog_base::model::NodeId;
use corelog_io::tls::ServerTls;
use corelog_metadata::{DirectoryId, MetadataImage};
use corelog_peer::{LeaderReport, MemberProgress, PeerTransport, RefusalCounts};

#[derive(Clone, Debug)]
pub struct ClusterView {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// The saved Raft term. `vote` is this node's vote in that term, and `leader` is that term's leader if this node knows one.
    pub term: u64,
    pub vote: u64,
    pub leader: Option<NodeId>,
    pub image: Arc<MetadataImage>,
    /// The time since `image` was last known to be up to date with the leader.
    pub image_age: Duration,
    /// The Raft leader's latest status report, with each node's progress in replicating the metadata log.
    pub report: LeaderReport,
    /// The longest gap between two consecutive heartbeats of a broker that was serving throughout.
    pub heartbeat_gap_max: Duration,
    pub lease: Grant,
    /// At least half of the voters' processes have exited, so there can be no active controller.
    pub is_deserted: bool,
}

impl ClusterView {
    pub fn progress(&self, node: NodeId) -> Option<&MemberProgress> {
        self.report.members.iter().find(|it| it.node == node)
    }
}

/// Holds the controller's latest view. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct ClusterWatch {
    view: Arc<ArcSwapOption<ClusterView>>,
    refusals: RefusalCounts,
    disconnects: Disconnects,
    disk_health: DiskHealth,
    healing: HealingWatch,
    clock: ClockWatch,
    unknown_logs: UnknownLogsWatch,
    listener_tls: Arc<[Arc<ServerTls>]>,
    peer_transport: PeerTransport,
}

impl ClusterWatch {
    /// Creates a `ClusterWatch` with the TLS state of the listeners and the transport between nodes. `ClusterWatch::default` has no TLS.
    pub fn with_tls(listeners: Vec<Arc<ServerTls>>, peer_transport: PeerTransport) -> Self {
        Self {
            listener_tls: listeners.into(),
            peer_transport,
            ..Self::default()
        }
    }

    pub fn listener_tls(&self, listener: &str) -> Option<&Arc<ServerTls>> {
        self.listener_tls.iter().find(|tls| tls.name() == listener)
    }

    pub fn peer_transport(&self) -> &PeerTransport {
        &self.peer_transport
    }

    /// The TLS state of every listener that uses TLS, including the peer listener.
    pub fn all_tls(&self) -> impl Iterator<Item = &Arc<ServerTls>> {
        self.listener_tls.iter().chain(self.peer_transport.tls())
    }

    /// Returns `None` while the node is not in a cluster.
    pub fn view(&self) -> Option<Arc<ClusterView>> {
        self.view.load_full()
    }

    pub fn show(&self, view: ClusterView) {
        self.view.store(Some(Arc::new(view)));
    }

    pub fn disconnects(&self) -> &Disconnects {
        &self.disconnects
    }

    #[inline]
    pub fn disk_health(&self) -> &DiskHealth {
        &self.disk_health
    }

    pub fn healing(&self) -> &HealingWatch {
        &self.healing
    }

    #[inline]
    pub fn clock(&self) -> &ClockWatch {
        &self.clock
    }

    pub fn unknown_logs(&self) -> &UnknownLogsWatch {
        &self.unknown_logs
    }

    pub fn refusals(&self) -> &RefusalCounts {
        &self.refusals
    }
}
