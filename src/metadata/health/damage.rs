//! Adds damaged records to a health report. The metadata does not show them, because a damaged
//! replica stays in the ISR. A running repair is only a warning.

use std::collections::BTreeSet;

use serde::Serialize;

use super::command::{self, ConnectionFlags, add_connection_flags};
use super::problem::{
    AffectedPartition, Problem, ProblemKind, RESTART_COMMAND, Remedy, START_COMMAND, named,
};
use super::state::ClusterState;
use super::verdict::{HealthReport, Verdict};
use corelog_base::model::{NodeId, counted};

/// The worst state sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DamageState {
    /// Every replica has answered, and none has the records.
    Lost,
    /// No running replica has the records, and some replica does not answer.
    AwaitsReplica,
    Repairing,
}

impl DamageState {
    const ALL: [Self; 3] = [Self::Lost, Self::AwaitsReplica, Self::Repairing];

    pub(super) fn fails_requests(self) -> bool {
        self != Self::Repairing
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::AwaitsReplica => "awaits_replica",
            Self::Repairing => "repairing",
        }
    }
}

/// The records of one replica from an unreadable offset to the end of its segment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct DamagedRecords {
    pub state: DamageState,
    pub topic: String,
    pub partition: i32,
    pub first_offset: i64,
    /// The first offset after the range.
    pub end_offset: i64,
    pub broker: i32,
}

impl DamagedRecords {
    /// The value of the tagged field `DAMAGED_RECORDS`.
    pub fn encode_all(ranges: &[Self]) -> String {
        let line = |range: &Self| {
            let (first, end, state) = (range.first_offset, range.end_offset, range.state.name());
            format!("{} {} {first} {end} {state}", range.topic, range.partition)
        };
        Vec::from_iter(ranges.iter().map(line)).join("\n")
    }

    /// `None` if a line is malformed. Ignores words that a later release appends to a line.
    pub fn decode_all(broker: NodeId, value: &str) -> Option<Vec<Self>> {
        let decode = |line: &str| {
            let words: Vec<_> = line.split(' ').collect();
            let [topic, partition, first, end, name] = *words.first_chunk::<5>()?;
            Some(Self {
                state: DamageState::ALL
                    .into_iter()
                    .find(|state| state.name() == name)?,
                topic: topic.to_owned(),
                partition: partition.parse().ok()?,
                first_offset: first.parse().ok()?,
                end_offset: end.parse().ok()?,
                broker: broker.0,
            })
        };
        value.lines().map(decode).collect()
    }
}

impl HealthReport {
    /// Warns of damage on `node` whose place and state are unknown.
    pub fn add_damaged_segments(&mut self, node: NodeId, count: u64) {
        if count > 0 {
            let summary = format!("broker {node} has {}", counted(count, "damaged segment"));
            let remedy = Remedy::new(
                "see the offsets, and whether they can be repaired",
                "corelog cluster health",
            );
            self.problems
                .push(damage_problem(summary, &[node].into()).with([remedy]));
        }
    }

    /// Adds one problem for each state among `ranges`.
    pub fn add_damaged_records(
        &mut self,
        cluster: &ClusterState,
        mut ranges: Vec<DamagedRecords>,
        flags: &ConnectionFlags,
    ) {
        ranges.sort();
        for alike in ranges.chunk_by(|one, next| one.state == next.state) {
            let mut problem = problem_of(cluster, alike);
            add_connection_flags(flags, std::slice::from_mut(&mut problem));
            let verdict = if alike[0].state.fails_requests() {
                Verdict::Unavailable
            } else {
                Verdict::Healthy
            };
            self.add_problem(problem, verdict);
        }
    }
}

fn damage_problem(summary: String, brokers: &BTreeSet<NodeId>) -> Problem {
    Problem {
        nodes: brokers.iter().map(|node| node.0).collect(),
        ..Problem::of_nodes(ProblemKind::DamagedRecords, summary, &[], &[])
    }
}

/// `ranges` are at least one, and have the same state.
fn problem_of(cluster: &ClusterState, ranges: &[DamagedRecords]) -> Problem {
    let names: BTreeSet<_> = ranges
        .iter()
        .map(|range| (range.topic.as_str(), range.partition))
        .collect();
    let partitions: Vec<_> = cluster
        .partitions()
        .filter(|(topic, state)| names.contains(&(*topic, state.index)))
        .map(|(topic, state)| AffectedPartition::new(topic, state))
        .collect();
    let (effect, remedies) = match ranges[0].state {
        DamageState::Lost => (
            "no replica has them intact, so consumers stop there",
            give_up(&ranges[0], &partitions),
        ),
        DamageState::AwaitsReplica => (
            "no running replica has them intact, so consumers wait there",
            vec![start_missing(cluster, &partitions)],
        ),
        DamageState::Repairing => ("they are being repaired", Vec::new()),
    };
    let brokers: BTreeSet<_> = ranges.iter().map(|range| NodeId(range.broker)).collect();
    let summary = format!(
        "{} with damaged records on {}: {effect}",
        counted(names.len(), "partition"),
        named("broker", &brokers)
    );
    Problem {
        partitions,
        ranges: ranges.to_vec(),
        remedies,
        ..damage_problem(summary, &brokers)
    }
}

fn start_missing(cluster: &ClusterState, partitions: &[AffectedPartition]) -> Remedy {
    let replicas = partitions.iter().flat_map(|affected| &affected.replicas);
    let down: BTreeSet<_> = replicas
        .copied()
        .map(NodeId)
        .filter(|node| !cluster.is_serving(*node))
        .collect();
    let brokers = if down.is_empty() {
        "the brokers of the other replicas".to_owned()
    } else {
        named("broker", &down)
    };
    Remedy::new(format!("start or reconnect {brokers}"), START_COMMAND)
}

fn give_up(range: &DamagedRecords, partitions: &[AffectedPartition]) -> Vec<Remedy> {
    let is_single = |affected: &AffectedPartition| affected.replicas.len() == 1;
    let salvage = Remedy::new(
        "for a partition with one replica, restart its broker, which drops only the damaged batches and sets their segment aside; if the damage stays, too much is unreadable, and the runbook applies",
        RESTART_COMMAND,
    );
    let [skip, fill, delete] = [
        Remedy::new(
            "for each range, stop the groups that wait there, and move them past it",
            command::reset_offsets(&range.topic, range.partition, range.end_offset),
        ),
        Remedy::new(
            "let the repair replace the lost records with empty batches, and then undo this config; not in partitions with transactions",
            command::allow_unclean_election(&range.topic),
        ),
        Remedy::new(
            "as a last resort, delete the range; all earlier records of the partition are lost too",
            command::delete_records(&range.topic, range.partition, range.end_offset),
        ),
    ];
    let salvage = partitions.iter().any(is_single).then_some(salvage);
    let fill = (salvage.is_none() || !partitions.iter().all(is_single)).then_some(fill);
    [salvage, Some(skip), fill, Some(delete)]
        .into_iter()
        .flatten()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::assess;

    fn range(state: DamageState) -> DamagedRecords {
        DamagedRecords {
            state,
            topic: "t".to_owned(),
            partition: 0,
            first_offset: 5,
            end_offset: 9,
            broker: 2,
        }
    }

    fn report(down: &[i32], state: DamageState) -> HealthReport {
        let cluster = ClusterState::example(down, &[(&[2, 3], &[2, 3], 1)]);
        let mut report = assess(&cluster, &[]);
        let flags = ConnectionFlags::new(&["a:1".into()]);
        report.add_damaged_records(&cluster, vec![range(state)], &flags);
        assert_eq!(report.problems[0].kind, ProblemKind::DamagedRecords);
        assert_eq!(report.problems[0].ranges, [range(state)]);
        report
    }

    #[test]
    fn damage_is_a_warning_only_while_it_is_being_repaired() {
        assert_eq!(
            DamageState::ALL.map(|state| report(&[], state).verdict),
            [Verdict::Unavailable, Verdict::Unavailable, Verdict::Healthy]
        );
    }

    #[test]
    fn the_remedies_for_damage_name_the_missing_broker_or_the_end_of_the_range() {
        let waiting = report(&[3], DamageState::AwaitsReplica);
        assert_eq!(
            waiting.problems[0].remedies[0].description,
            "start or reconnect broker 3"
        );
        let lost = report(&[], DamageState::Lost);
        let remedies = lost.problems[0].remedies.iter();
        assert_eq!(
            Vec::from_iter(remedies.map(|remedy| remedy.command.as_str())),
            [
                "corelog group reset-offsets GROUP --topic t:0 --to-offset 9 --yes -b a:1",
                "corelog config alter --topic t --set unclean.leader.election.enable=true -b a:1",
                "corelog topic delete-records t:0 --before-offset 9 -b a:1",
            ]
        );
    }

    #[test]
    fn damaged_ranges_read_back_and_a_malformed_list_is_refused() {
        for ranges in [Vec::new(), DamageState::ALL.map(range).to_vec()] {
            let value = DamagedRecords::encode_all(&ranges);
            assert_eq!(DamagedRecords::decode_all(NodeId(2), &value), Some(ranges));
        }
        assert_eq!(DamagedRecords::decode_all(NodeId(2), "t 0 5"), None);
    }
}
