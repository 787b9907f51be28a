//! Tracks brokers to which this node has just lost a connection. If such a broker has died, the controller is about to fence it.
//!
//! Clients notice a broker's death at the same moment and ask for metadata, so this hint lets the response wait for the new leaders.
//! Elections and fencing do not depend on it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::clock::Monotonic;
use corelog_metadata::Nodes;

/// How soon after a disconnect a partition leader election is expected. Includes the time to elect a new controller first.
pub const ELECTION_EXPECTED_WITHIN: Duration = Duration::from_millis(750);

/// Recent disconnects, at most one per broker. The controller and the shards share the list, and clones refer to the same list.
#[derive(Clone, Debug, Default)]
pub struct Disconnects(Arc<Mutex<BTreeMap<NodeId, (BrokerEpoch, Monotonic)>>>);

impl Disconnects {
    /// Records a lost connection to an unfenced broker. Further disconnects from it within `ELECTION_EXPECTED_WITHIN` do not restart that period.
    pub fn on_disconnected(&self, node: NodeId, epoch: BrokerEpoch, now: Monotonic) {
        let mut all = self.lock();
        let is_new = all.get(&node).is_none_or(|(known, since)| {
            *known < epoch || now.since(*since) >= ELECTION_EXPECTED_WITHIN
        });
        if is_new {
            all.insert(node, (epoch, now));
        }
    }

    /// Clears the disconnect. The process has answered on a new connection, so it is alive.
    pub fn on_connected(&self, node: NodeId, epoch: BrokerEpoch) {
        let mut all = self.lock();
        if all.get(&node).is_some_and(|(known, _)| *known == epoch) {
            all.remove(&node);
        }
    }

    /// The brokers that are unfenced in `nodes` and have probably died.
    pub fn suspects(&self, nodes: &Nodes, now: Monotonic) -> Vec<NodeId> {
        let all = self.lock();
        let recent = all.iter().filter(|(node, (epoch, since))| {
            now.since(*since) < ELECTION_EXPECTED_WITHIN
                && nodes.serving_epoch(**node) == Some(*epoch)
        });
        recent.map(|(node, _)| *node).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, (BrokerEpoch, Monotonic)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);
    const EPOCH: BrokerEpoch = BrokerEpoch(1);
    const START: Monotonic = Monotonic::ZERO;

    #[test]
    fn a_broker_is_suspected_for_a_bounded_time_from_its_first_disconnect() {
        let (disconnects, nodes) = (Disconnects::default(), Nodes::example());
        let half = START + ELECTION_EXPECTED_WITHIN / 2;
        disconnects.on_disconnected(NODE, EPOCH, START);
        disconnects.on_disconnected(NODE, EPOCH, half);
        assert_eq!(disconnects.suspects(&nodes, half), [NODE]);
        let end = START + ELECTION_EXPECTED_WITHIN;
        assert_eq!(disconnects.suspects(&nodes, end), []);
        disconnects.on_disconnected(NODE, EPOCH, end);
        assert_eq!(disconnects.suspects(&nodes, end), [NODE]);
    }

    #[test]
    fn a_broker_that_has_answered_or_registered_again_is_not_suspected() {
        let (disconnects, nodes) = (Disconnects::default(), Nodes::example());
        disconnects.on_disconnected(NODE, BrokerEpoch(0), START);
        assert_eq!(disconnects.suspects(&nodes, START), []);
        disconnects.on_disconnected(NODE, EPOCH, START);
        assert_eq!(disconnects.suspects(&nodes, START), [NODE]);
        disconnects.on_connected(NODE, EPOCH);
        assert_eq!(disconnects.suspects(&nodes, START), []);
    }
}
