//! The part of the metadata image that describes the nodes: the members of the Raft quorum (voters and observers), and the registered brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fault::BrokerFault;
use super::level::ClusterLevel;
use super::log_dirs::LogDirReport;
use super::member::{Member, QuorumRole};
use super::partition::Loss;
use super::record::MetadataRecord;
use super::registration::Registration;
use corelog_base::model::limits::MEMBERS_MAX;
use corelog_base::model::{BrokerEpoch, NodeId};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    level: ClusterLevel,
    controller: Option<NodeId>,
    members: BTreeMap<NodeId, Member>,
    brokers: BTreeMap<NodeId, Registration>,
    faults: BTreeMap<NodeId, BrokerFault>,
    log_dirs: BTreeMap<NodeId, Arc<LogDirReport>>,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum NodeRecord {
    FeatureLevelFinalized(u16),
    ControllerElected(NodeId),
    /// Adds a node to the Raft quorum in the given role, or replaces the entry that has the same node id.
    MemberSet(Member),
    /// Removes the node from the Raft quorum, and removes its broker registration.
    NodeRemoved(NodeId),
    BrokerRegistered(Registration),
    FencingChanged {
        node: NodeId,
        epoch: BrokerEpoch,
        is_fenced: bool,
    },
    /// Sets or clears a broker's fault, such as a hung disk. Since version 6 of the record format.
    FaultChanged {
        node: NodeId,
        fault: Option<BrokerFault>,
    },
    /// Replaces the broker's earlier report on its log directories. Since version 8 of the record format.
    LogDirsReported(Box<LogDirReport>),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnfittingNode {
    #[error(
        "the cluster has feature level {0}; this release supports levels up to {newest}: run a newer release",
        newest = ClusterLevel::NEWEST
    )]
    FeatureLevel(u16),
    #[error("node {0} has the directory id of another node")]
    DirectoryTwice(NodeId),
    #[error("a cluster has at most {MEMBERS_MAX} nodes")]
    TooMany,
    #[error("no voter would be left")]
    NoVoter,
    #[error("broker {0} is not registered with that epoch")]
    NoSuchBroker(NodeId),
}

impl Nodes {
    /// A test cluster of the voters 1 to 3, each an unfenced broker with broker epoch 1.
    #[cfg(any(test, feature = "testing"))]
    pub fn example() -> Self {
        let mut nodes = Self::default();
        for node in (1..=3).map(NodeId) {
            let broker = Registration::example(node, None);
            nodes.members.insert(
                node,
                Member {
                    node,
                    directory: broker.directory,
                    address: broker.listeners[0].1.clone(),
                    role: QuorumRole::Voter,
                    may_vote: true,
                },
            );
            nodes.brokers.insert(node, broker);
        }
        nodes
    }

    #[cfg(test)]
    pub(super) fn set_ending(&mut self, node: NodeId, ending: super::Ending) {
        self.brokers.get_mut(&node).expect("it is a broker").ending = ending;
    }

    pub fn level(&self) -> ClusterLevel {
        self.level
    }

    /// The most recently elected controller. It may have failed since.
    pub fn controller(&self) -> Option<NodeId> {
        self.controller
    }

    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node)
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|it| it.role == QuorumRole::Voter)
    }

    pub fn broker(&self, node: NodeId) -> Option<&Registration> {
        self.brokers.get(&node)
    }

    /// All registered brokers, including fenced brokers.
    pub fn brokers(&self) -> impl Iterator<Item = &Registration> {
        self.brokers.values()
    }

    /// Whether `node` is a registered broker that is not fenced.
    pub fn serves(&self, node: NodeId) -> bool {
        self.broker(node).is_some_and(|it| !it.is_fenced)
    }

    pub fn fault(&self, node: NodeId) -> Option<BrokerFault> {
        self.faults.get(&node).copied()
    }

    /// The broker's latest report on its log directories.
    pub fn log_dirs(&self, node: NodeId) -> Option<&LogDirReport> {
        self.log_dirs.get(&node).map(Arc::as_ref)
    }

    pub fn log_dir_reports(&self) -> impl Iterator<Item = &LogDirReport> {
        self.log_dirs.values().map(Arc::as_ref)
    }

    /// Marks `node` as fenced. Call this only on a temporary clone of `Nodes`, never on the value inside a metadata image.
    pub(super) fn show_as_fenced(&mut self, node: NodeId) {
        if let Some(broker) = self.brokers.get_mut(&node) {
            broker.is_fenced = true;
        }
    }

    /// Whether `node` remains the leader of the partitions of which it has the only replica. A broker that is fenced for a hung disk does,
    /// because it may still serve reads, and no other broker could take over.
    pub fn keeps_single_replicas(&self, node: NodeId) -> bool {
        self.serves(node) || self.fault(node) == Some(BrokerFault::DiskHangs)
    }

    /// The broker epoch of `node`, if it is an unfenced broker.
    pub fn serving_epoch(&self, node: NodeId) -> Option<BrokerEpoch> {
        self.broker(node)
            .filter(|it| !it.is_fenced)
            .map(|it| it.epoch)
    }

    /// Checks that `member` can be added to the Raft quorum: no other node may have its directory id, and `MEMBERS_MAX` must not be exceeded.
    pub fn check_room(&self, member: &Member) -> Result<(), UnfittingNode> {
        let others = || self.members().filter(|it| it.node != member.node);
        if others().any(|it| it.directory.raft_id() == member.directory.raft_id()) {
            return Err(UnfittingNode::DirectoryTwice(member.node));
        }
        if others().count() >= MEMBERS_MAX {
            return Err(UnfittingNode::TooMany);
        }
        Ok(())
    }

    /// Applies `record`. Returns the broker that may have been fenced or unfenced, if any, and what its replicas may have lost.
    pub(super) fn apply(
        &mut self,
        record: &NodeRecord,
    ) -> Result<Option<(NodeId, Loss)>, UnfittingNode> {
        let had_voter = self.voters().next().is_some();
        let mut changed = None;
        match record {
            NodeRecord::FeatureLevelFinalized(number) => {
                self.level = ClusterLevel::from_number(*number)
                    .ok_or(UnfittingNode::FeatureLevel(*number))?;
            }
            NodeRecord::ControllerElected(node) => self.controller = Some(*node),
            NodeRecord::MemberSet(member) => {
                self.check_room(member)?;
                self.members.insert(member.node, member.clone());
            }
            NodeRecord::NodeRemoved(node) => {
                self.members.remove(node);
                self.faults.remove(node);
                self.log_dirs.remove(node);
                changed = self
                    .brokers
                    .remove(node)
                    .map(|it| (it.node, Loss::Everything));
            }
            NodeRecord::BrokerRegistered(broker) => {
                self.brokers.insert(broker.node, broker.clone());
                self.faults
                    .retain(|node, fault| *node != broker.node || *fault == BrokerFault::CrashLoop);
                changed = Some((broker.node, broker.ending.loss()));
            }
            NodeRecord::FencingChanged {
                node,
                epoch,
                is_fenced,
            } => {
                let broker = self.brokers.get_mut(node).filter(|it| it.epoch == *epoch);
                let broker = broker.ok_or(UnfittingNode::NoSuchBroker(*node))?;
                broker.is_fenced = *is_fenced;
                if !is_fenced {
                    broker.served_epoch = *epoch;
                }
                changed = Some((*node, Loss::Nothing));
            }
            NodeRecord::FaultChanged { node, fault } => {
                self.broker(*node)
                    .ok_or(UnfittingNode::NoSuchBroker(*node))?;
                let kept = self.keeps_single_replicas(*node);
                self.faults.remove(node);
                self.faults.extend(fault.map(|fault| (*node, fault)));
                if kept && !self.keeps_single_replicas(*node) {
                    changed = Some((*node, Loss::Nothing));
                }
            }
            NodeRecord::LogDirsReported(report) => {
                let node = report.node;
                self.broker(node).ok_or(UnfittingNode::NoSuchBroker(node))?;
                if report.directories.is_empty() {
                    self.log_dirs.remove(&node);
                } else {
                    self.log_dirs.insert(node, report.clone().into());
                }
            }
        }
        if had_voter && self.voters().next().is_none() {
            return Err(UnfittingNode::NoVoter);
        }
        Ok(changed)
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        [NodeRecord::FeatureLevelFinalized(self.level.number())]
            .into_iter()
            .chain(self.controller.map(NodeRecord::ControllerElected))
            .chain(self.members().cloned().map(NodeRecord::MemberSet))
            .chain(self.brokers().cloned().map(NodeRecord::BrokerRegistered))
            .chain(
                self.faults
                    .iter()
                    .map(|(&node, &fault)| NodeRecord::FaultChanged {
                        node,
                        fault: Some(fault),
                    }),
            )
            .chain((self.log_dir_reports().cloned().map(Box::new)).map(NodeRecord::LogDirsReported))
            .map(MetadataRecord::from)
    }
}

impl From<NodeRecord> for MetadataRecord {
    fn from(record: NodeRecord) -> Self {
        Self::Node(Box::new(record))
    }
}
