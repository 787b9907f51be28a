//! The moves that a command proposes, with their cost, as text and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use indicatif::DecimalBytes;
use serde::Serialize;
use serde_json::json;

use super::cost::Cost;
use super::node_list;
use super::survey::Survey;
use crate::cli::table::{Align, Table};
use corelog_base::model::{NodeId, counted};
use corelog_client::metadata::TopicPartition;
use corelog_metadata::balance::Move;

/// The text output lists at most this many moves. The JSON output lists all.
pub(super) const MOVES_SHOWN_MAX: usize = 20;

#[derive(Debug)]
pub(super) struct Proposal {
    pub moves: Vec<ProposedMove>,
    /// Additional remarks about the plan, for the operator.
    pub notes: Vec<String>,
    /// The running brokers that take part in the moves.
    pub involved: BTreeSet<NodeId>,
    pub cost: Cost,
    loads: BTreeMap<NodeId, LoadChange>,
    throttle: Option<u64>,
}

#[derive(Debug)]
pub(super) struct ProposedMove {
    pub name: TopicPartition,
    pub current: Vec<NodeId>,
    pub target: Vec<NodeId>,
    /// The size of one replica.
    pub size_bytes: u64,
    pub state: MoveState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MoveState {
    Planned,
    InProgress,
    Completed,
    Cancelled,
    Rejected,
    /// Another operation cancelled the move, gave the partition another target, or deleted the topic. A move between log directories also gets
    /// this state if it ends early because a directory is full or offline.
    Superseded,
}

#[derive(Clone, Copy, Debug, Default)]
struct LoadChange {
    before: Load,
    after: Load,
    received_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Load {
    replicas: usize,
    preferred_leaders: usize,
    bytes: u64,
}

impl ProposedMove {
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        let target = self.target.iter().copied();
        target.filter(|node| !self.current.contains(node))
    }

    pub fn copy_bytes(&self) -> u64 {
        self.size_bytes * self.adding().count() as u64
    }

    pub fn to_json(&self) -> serde_json::Value {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        json!({
            "topic": self.name.topic,
            "partition": self.name.partition,
            "replicas": ids(&self.target),
            "previous_replicas": ids(&self.current),
            "copy_bytes": self.copy_bytes(),
            "state": self.state,
        })
    }
}

impl Proposal {
    /// Builds a proposal from the planner's `moves`, each of which names its partition by an index into `survey.partitions`.
    pub fn new(survey: &Survey, moves: Vec<Move>, throttle: Option<u64>) -> Self {
        let mut targets: BTreeMap<_, _> = moves
            .into_iter()
            .map(|planned| (planned.partition, planned.target))
            .collect();
        let brokers = survey.brokers.keys();
        let mut loads: BTreeMap<_, _> =
            brokers.map(|node| (*node, LoadChange::default())).collect();
        let (mut moves, mut involved) = (Vec::new(), BTreeSet::new());
        let mut sent: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut received: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (index, partition) in survey.partitions.iter().enumerate() {
            let (current, size_bytes) = (&partition.replicas, partition.size_bytes);
            let target = targets.remove(&index).filter(|target| target != current);
            for (position, node) in current.iter().enumerate() {
                loads
                    .entry(*node)
                    .or_default()
                    .before
                    .add(position, size_bytes);
            }
            for (position, node) in target.as_ref().unwrap_or(current).iter().enumerate() {
                loads
                    .entry(*node)
                    .or_default()
                    .after
                    .add(position, size_bytes);
            }
            let Some(target) = target else {
                continue;
            };
            let proposed = ProposedMove {
                name: partition.name.clone(),
                current: current.clone(),
                target,
                size_bytes,
                state: MoveState::Planned,
            };
            for node in proposed.adding() {
                loads.entry(node).or_default().received_bytes += size_bytes;
                involved.extend(current.iter().copied().chain([node]));
                let transfer = survey.transfer(&partition.name, size_bytes);
                received.entry(node).or_default().push(transfer);
                if let Some(leader) = partition.leader {
                    sent.entry(leader).or_default().push(transfer);
                }
            }
            moves.push(proposed);
        }
        involved.retain(|node| {
            survey
                .brokers
                .get(node)
                .is_some_and(|broker| !broker.is_down)
        });
        let mut cost = Cost::new(moves.iter().map(ProposedMove::copy_bytes).sum(), throttle);
        for transfers in sent.into_values().chain(received.into_values()) {
            // A replication throttle serves one replica at a time.
            cost.add(transfers);
        }
        Self {
            moves,
            notes: Vec::new(),
            involved,
            cost,
            loads,
            throttle,
        }
    }

    /// The bytes that the moves copy to `node`.
    pub fn received_bytes(&self, node: NodeId) -> u64 {
        self.loads.get(&node).map_or(0, |load| load.received_bytes)
    }

    pub fn count(&self, state: MoveState) -> usize {
        self.moves
            .iter()
            .filter(|proposed| proposed.state == state)
            .count()
    }

    /// Returns the plan as JSON, in a superset of the format of `kafka-reassign-partitions.sh`.
    pub fn to_json(&self, status: &str) -> serde_json::Value {
        let partitions = self.moves.iter().map(ProposedMove::to_json);
        let brokers = self.loads.iter();
        let brokers = brokers
            .map(|(node, load)| json!({"id": node.0, "before": load.before, "after": load.after}));
        json!({
            "version": 1,
            "status": status,
            "partitions": partitions.collect::<Vec<_>>(),
            "brokers": brokers.collect::<Vec<_>>(),
            "copy_bytes": self.cost.copy_bytes,
            "estimated_seconds": self.cost.estimated_seconds(),
            "needed_throttle_bytes_per_second": self.cost.needed_throttle(),
            "throttle_bytes_per_second": self.throttle,
            "notes": self.notes,
        })
    }

    fn moves_table(&self) -> Table {
        let mut table = Table::new(&[
            ("PARTITION", Align::Left),
            ("FROM", Align::Left),
            ("TO", Align::Left),
            ("COPY", Align::Right),
        ]);
        for proposed in self.moves.iter().take(MOVES_SHOWN_MAX) {
            table.push([
                proposed.name.to_string(),
                node_list(&proposed.current),
                node_list(&proposed.target),
                DecimalBytes(proposed.copy_bytes()).to_string(),
            ]);
        }
        table
    }

    fn loads_table(&self) -> Table {
        let titles = ["BROKER", "REPLICAS", "LEADERS", "BYTES"];
        let mut table = Table::new(&titles.map(|title| (title, Align::Left)));
        for (node, LoadChange { before, after, .. }) in &self.loads {
            table.push([
                node.to_string(),
                format!("{} -> {}", before.replicas, after.replicas),
                format!(
                    "{} -> {}",
                    before.preferred_leaders, after.preferred_leaders
                ),
                format!(
                    "{} -> {}",
                    DecimalBytes(before.bytes),
                    DecimalBytes(after.bytes)
                ),
            ]);
        }
        table
    }
}

impl Load {
    fn add(&mut self, position: usize, size_bytes: u64) {
        self.replicas += 1;
        self.preferred_leaders += usize::from(position == 0);
        self.bytes += size_bytes;
    }
}

/// Writes the table of moves and the table of usage before and after. `moves` has only the first `MOVES_SHOWN_MAX` of `move_count` moves.
pub(super) fn write_tables(
    f: &mut fmt::Formatter<'_>,
    moves: &Table,
    move_count: usize,
    loads: &Table,
) -> fmt::Result {
    writeln!(f, "{moves}")?;
    if move_count > MOVES_SHOWN_MAX {
        let more = move_count - MOVES_SHOWN_MAX;
        writeln!(f, "and {more} more; --json lists all")?;
    }
    write!(f, "\n{loads}\n\n")
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.moves.is_empty() {
            f.write_str("no replica needs to move")?;
        } else {
            let (moves, loads) = (self.moves_table(), self.loads_table());
            write_tables(f, &moves, self.moves.len(), &loads)?;
            write!(f, "{}, {}", counted(self.moves.len(), "move"), self.cost)?;
        }
        self.notes.iter().try_for_each(|note| write!(f, "\n{note}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::reassign::plan_file;

    fn example() -> Proposal {
        let moves = [(0, [3, 2]), (1, [1, 2])].map(|(partition, target)| Move {
            partition,
            target: target.map(NodeId).to_vec(),
        });
        let survey = Survey::example(3, &[&[1, 2], &[1, 2]]);
        Proposal::new(&survey, moves.to_vec(), Some(50_000_000))
    }

    #[test]
    fn a_plan_shows_moves_loads_bytes_and_time_and_omits_partitions_that_stay() {
        let expected = "\
PARTITION  FROM  TO      COPY
t-0        1,2   3,2  1.00 GB

BROKER  REPLICAS  LEADERS  BYTES
1       2 -> 1    2 -> 1   2.00 GB -> 1.00 GB
2       2 -> 2    0 -> 0   2.00 GB -> 2.00 GB
3       0 -> 1    0 -> 1   0 B -> 1.00 GB

1 move, 1.00 GB to copy, about 20 seconds at 50.00 MB/s per broker (throttled)";
        assert_eq!(example().to_string(), expected);
    }

    #[test]
    fn the_json_of_a_plan_is_a_plan_file() {
        let wanted = plan_file::parse(example().to_json("planned").to_string());
        let expected = (TopicPartition::new("t", 0), vec![NodeId(3), NodeId(2)]);
        assert_eq!(wanted.unwrap().targets, [expected]);
    }
}
