//! Tracks how long each broker has been up, draining (all its log directories are cordoned) or down, as this controller has seen it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::plan::is_draining;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::clock::Monotonic;
use corelog_metadata::MetadataImage;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Open,
    Draining,
    /// Fenced, no longer registered, or faulty (a disk fault or a crash loop).
    Down,
}

#[derive(Default)]
pub(super) struct Presence {
    brokers: BTreeMap<NodeId, Period>,
}

/// The current period in which a broker has kept the same status and broker epoch. A restart begins a new period, so self-healing does not
/// replace the replicas of a broker that is only recovering its logs. Restarts of a faulty broker, as in a crash loop, do not begin one.
#[derive(Clone, Copy)]
struct Period {
    status: Status,
    epoch: Option<BrokerEpoch>,
    since: Monotonic,
    /// Whether self-healing has already checked, in this period, if the broker has too few replicas. It checks only once.
    is_settled: bool,
}

impl Presence {
    /// Updates the status of all registered brokers and of `holders`, the brokers that have replicas, which may be unregistered.
    pub fn observe(
        &mut self,
        image: &MetadataImage,
        holders: impl Iterator<Item = NodeId>,
        now: Monotonic,
    ) {
        let nodes = image.nodes();
        let period_of = |node: NodeId| {
            let is_faulty = nodes.fault(node).is_some();
            let status = if is_faulty || !nodes.serves(node) {
                Status::Down
            } else if is_draining(image, node) {
                Status::Draining
            } else {
                Status::Open
            };
            let epoch = nodes.broker(node).map(|broker| broker.epoch);
            let known = self.brokers.get(&node).copied();
            let continued = known
                .filter(|period| period.status == status && (is_faulty || period.epoch == epoch));
            let period = continued
                .map(|period| Period { epoch, ..period })
                .unwrap_or(Period {
                    status,
                    epoch,
                    since: now,
                    is_settled: false,
                });
            (node, period)
        };
        let registered = nodes.brokers().map(|broker| broker.node);
        self.brokers = registered.chain(holders).map(period_of).collect();
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied()
    }

    pub fn is(&self, node: NodeId, status: Status) -> bool {
        self.brokers
            .get(&node)
            .is_some_and(|period| period.status == status)
    }

    pub fn has_been(&self, node: NodeId, status: Status, time: Duration, now: Monotonic) -> bool {
        self.is(node, status) && now.since(self.brokers[&node].since) >= time
    }

    pub fn is_settled(&self, node: NodeId) -> bool {
        self.brokers[&node].is_settled
    }

    pub fn settle(&mut self, node: NodeId) {
        self.brokers
            .entry(node)
            .and_modify(|period| period.is_settled = true);
    }
}
