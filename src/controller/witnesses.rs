//! Collects the voters' reports to a new leader on when they last heard from each broker. If a broker fell silent together with the
//! previous leader, the new leader can then fence it one session timeout after its last heartbeat, rather than one timeout after the
//! election.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_base::model::limits::MEMBERS_MAX;
use corelog_io::clock::Monotonic;
use corelog_metadata::Nodes;

#[derive(Default)]
pub(super) struct Witnesses {
    /// For each voter: when its report arrived, and how long each node had been silent at that time.
    reports: BTreeMap<NodeId, (Monotonic, BTreeMap<NodeId, u64>)>,
}

impl Witnesses {
    /// Records when `voter` last heard from each node. Only its first report is kept. The voter must already be in this leader's term, so that
    /// it can no longer help an earlier leader grant a lease.
    pub fn hear(&mut self, voter: NodeId, silences_ms: &[(NodeId, u64)], now: Monotonic) {
        self.reports
            .entry(voter)
            .or_insert_with(|| (now, silences_ms.iter().copied().take(MEMBERS_MAX).collect()));
    }

    /// Returns how long `broker` has at least been silent, according to a majority of the voters. Any lease (right to lead partitions) that an
    /// earlier Raft leader granted to the broker started at least this long ago.
    pub fn silence_of(&self, broker: NodeId, nodes: &Nodes, now: Monotonic) -> Duration {
        let known_to = |voter| {
            let (at, silences_ms) = self.reports.get(&voter)?;
            Some(now.since(*at) + Duration::from_millis(*silences_ms.get(&broker)?))
        };
        let mut silences: Vec<_> = nodes
            .voters()
            .map(|it| known_to(it.node).unwrap_or_default())
            .collect();
        silences.sort_unstable();
        silences[(silences.len() - 1) / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_brokers_silence_counts_only_as_far_as_a_majority_reports_it() {
        let mut witnesses = Witnesses::default();
        let silences_ms = [(1, 900), (2, 300), (3, 700)].map(|(voter, silence_ms)| {
            witnesses.hear(NodeId(voter), &[(NodeId(9), silence_ms)], Monotonic::ZERO);
            witnesses
                .silence_of(NodeId(9), &Nodes::example(), Monotonic::ZERO)
                .as_millis()
        });
        assert_eq!(silences_ms, [0, 300, 700]);
    }
}
