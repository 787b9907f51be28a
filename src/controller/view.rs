//! The cluster as one node sees it, for whoever asks on any thread.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::disconnects::Disconnects;
use super::lease::Grant;
use crate::metadata::{DirectoryId, MetadataImage};
use crate::model::NodeId;
use crate::peer::{LeaderReport, MemberProgress, RefusalCounts};

#[derive(Clone, Debug)]
pub struct ClusterView {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// Raft's term as it is saved, the vote in it, and its leader if this node hears one.
    pub term: u64,
    pub vote: u64,
    pub leader: Option<NodeId>,
    pub image: Arc<MetadataImage>,
    /// How long ago the leader had nothing that `image` lacks.
    pub image_age: Duration,
    /// The last one that was heard.
    pub report: LeaderReport,
    /// The longest time between two heartbeats of a broker that has served all the while.
    pub heartbeat_gap_max: Duration,
    pub lease: Grant,
    /// So many voters' processes have ended that there is no controller anywhere.
    pub is_deserted: bool,
}

impl ClusterView {
    pub fn progress(&self, node: NodeId) -> Option<&MemberProgress> {
        self.report.members.iter().find(|it| it.node == node)
    }
}

/// Where the controller leaves its newest view. A clone is the same place.
#[derive(Clone, Debug, Default)]
pub struct ClusterWatch {
    view: Arc<Mutex<Option<Arc<ClusterView>>>>,
    refusals: RefusalCounts,
    disconnects: Disconnects,
}

impl ClusterWatch {
    /// `None` while the node is in no cluster.
    pub fn view(&self) -> Option<Arc<ClusterView>> {
        self.view
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub fn show(&self, view: ClusterView) {
        *self.view.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(view));
    }

    pub fn disconnects(&self) -> &Disconnects {
        &self.disconnects
    }

    pub fn refusals(&self) -> &RefusalCounts {
        &self.refusals
    }
}
