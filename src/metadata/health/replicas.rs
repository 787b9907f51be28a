//! Adds the replicas that cannot serve requests to a health report. Only their brokers know them:
//! in the metadata, such a replica can be an in-sync leader.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use super::command::{ConnectionFlags, add_connection_flags};
use super::problem::{AffectedPartition, Problem, ProblemKind, RESTART_COMMAND, Remedy, named};
use super::state::ClusterState;
use super::verdict::{HealthReport, Verdict};
use corelog_base::metrics::{UnavailableCount, UnavailableReason};
use corelog_base::model::{NodeId, counted};

const WAIT_COMMAND: &str = "corelog cluster health --wait";

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnavailableReplica {
    pub topic: String,
    pub partition: i32,
    pub broker: i32,
    #[serde(serialize_with = "by_name")]
    pub reason: UnavailableReason,
    /// One line for the operator, such as the error that keeps the replica closed.
    pub detail: String,
}

fn by_name<S: Serializer>(reason: &UnavailableReason, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(reason.name())
}

impl UnavailableReplica {
    /// The value of the tagged field `UNAVAILABLE_REPLICAS`.
    pub fn encode_all(replicas: &[Self]) -> String {
        let line = |replica: &Self| {
            let (reason, detail) = (replica.reason.name(), replica.detail.replace('\n', " "));
            format!("{} {} {reason} {detail}", replica.topic, replica.partition)
        };
        Vec::from_iter(replicas.iter().map(line)).join("\n")
    }

    /// `None` if a line is malformed. A reason that a later release has added counts as
    /// `NotServing`, and keeps its detail.
    pub fn decode_all(broker: NodeId, value: &str) -> Option<Vec<Self>> {
        let decode = |line: &str| {
            let words: Vec<_> = line.splitn(4, ' ').collect();
            let [topic, partition, name, detail] = *words.first_chunk()?;
            let mut reasons = UnavailableReason::ALL.iter().copied();
            let reason = reasons.find(|reason| reason.name() == name);
            Some(Self {
                topic: topic.to_owned(),
                partition: partition.parse().ok()?,
                broker: broker.0,
                reason: reason.unwrap_or(UnavailableReason::NotServing),
                detail: detail.to_owned(),
            })
        };
        value.lines().map(decode).collect()
    }
}

impl HealthReport {
    /// Adds each replica to the problem that lists its partition, unless that problem is less
    /// severe. The other replicas form one problem for each role and reason.
    pub fn add_unavailable_replicas(
        &mut self,
        cluster: &ClusterState,
        replicas: Vec<UnavailableReplica>,
        flags: &ConnectionFlags,
    ) {
        let states: BTreeMap<_, _> = (cluster.partitions())
            .map(|(topic, state)| ((topic.to_owned(), state.index), state))
            .collect();
        let mut listed_in = BTreeMap::new();
        for (place, problem) in self.problems.iter().enumerate() {
            for affected in &problem.partitions {
                let id = (affected.topic.clone(), affected.partition);
                listed_in.entry(id).or_insert_with(Vec::new).push(place);
            }
        }
        let mut unlisted = BTreeMap::<_, (Vec<_>, BTreeMap<_, _>)>::new();
        for replica in replicas {
            let (id, broker) = (
                (replica.topic.clone(), replica.partition),
                NodeId(replica.broker),
            );
            // A replica that a move is adding does not count as missing.
            let Some(state) = (states.get(&id))
                .filter(|state| state.replicas.contains(&broker) || state.leader == Some(broker))
            else {
                continue;
            };
            let verdict = verdict_of_role(state.leader == Some(broker));
            let mut places = listed_in.get(&id).into_iter().flatten().copied();
            if let Some(place) =
                places.find(|place| self.problems[*place].explains(&replica, verdict))
            {
                self.problems[place].replicas.push(replica);
                continue;
            }
            let (alike, partitions) = unlisted
                .entry((verdict, replica.reason.name()))
                .or_default();
            partitions.insert(id, AffectedPartition::new(&replica.topic, state));
            alike.push(replica);
        }
        for ((verdict, _), (replicas, partitions)) in unlisted {
            let brokers =
                BTreeSet::from_iter(replicas.iter().map(|replica| NodeId(replica.broker)));
            let mut problem = problem_of(verdict, replicas[0].reason, replicas.len(), &brokers);
            (problem.partitions, problem.replicas) = (partitions.into_values().collect(), replicas);
            add_connection_flags(flags, std::slice::from_mut(&mut problem));
            self.add_problem(problem, verdict);
        }
    }

    /// Adds replicas of `node` of which only the number is known.
    pub fn add_unavailable_count(
        &mut self,
        node: NodeId,
        reason: UnavailableReason,
        count: UnavailableCount,
    ) {
        for (is_leader, count) in [(true, count.leaders), (false, count.followers)] {
            if count > 0 {
                let verdict = verdict_of_role(is_leader);
                let list = Remedy::new("list the partitions", "corelog cluster health");
                let problem = problem_of(verdict, reason, count as usize, &[node].into());
                self.add_problem(problem.with([list]), verdict);
            }
        }
    }

    /// Adds a problem that leads to `verdict`. One that fails requests precedes those that do not.
    pub(super) fn add_problem(&mut self, problem: Problem, verdict: Verdict) {
        self.verdict = self.verdict.max(verdict);
        let is_as_severe =
            |other: &&Problem| verdict < Verdict::Unavailable || other.fails_requests();
        let place = self.problems.iter().take_while(is_as_severe).count();
        self.problems.insert(place, problem);
    }
}

impl Problem {
    fn fails_requests(&self) -> bool {
        self.kind <= ProblemKind::LeaderUnavailable
            || self.ranges.iter().any(|range| range.state.fails_requests())
    }

    /// Whether this problem, which lists the replica's partition, covers the replica's `verdict`.
    fn explains(&self, replica: &UnavailableReplica, verdict: Verdict) -> bool {
        match self.kind {
            ProblemKind::DamagedRecords => {
                self.fails_requests() && replica.reason == UnavailableReason::DamagedRecords
            }
            ProblemKind::UnderReplicated => verdict == Verdict::Degraded,
            _ => self.fails_requests(),
        }
    }
}

fn verdict_of_role(is_leader: bool) -> Verdict {
    if is_leader {
        Verdict::Unavailable
    } else {
        Verdict::Degraded
    }
}

fn problem_of(
    verdict: Verdict,
    reason: UnavailableReason,
    count: usize,
    brokers: &BTreeSet<NodeId>,
) -> Problem {
    let (kind, role) = match verdict {
        Verdict::Unavailable => (ProblemKind::LeaderUnavailable, "leader"),
        Verdict::Degraded | Verdict::Healthy => (ProblemKind::FollowerUnavailable, "follower"),
    };
    let summary = format!(
        "{} on {} cannot serve requests: {}",
        counted(count, role),
        named("broker", brokers),
        reason.help()
    );
    Problem {
        nodes: brokers.iter().map(|node| node.0).collect(),
        ..Problem::of_nodes(kind, summary, &[], &[]).with([remedy(reason)])
    }
}

fn remedy(reason: UnavailableReason) -> Remedy {
    let (description, command) = match reason {
        UnavailableReason::LogDirOffline => (
            "repair or replace the disk, and restart the broker",
            RESTART_COMMAND,
        ),
        UnavailableReason::LogMissing => (
            "if a directory is missing, correct log.dirs or the mounts, and restart the broker",
            RESTART_COMMAND,
        ),
        UnavailableReason::Recovering => (
            "wait; corelog_recovery_remaining_bytes shows the progress",
            WAIT_COMMAND,
        ),
        UnavailableReason::NotOpen => ("remove the cause; the broker retries", WAIT_COMMAND),
        UnavailableReason::DiskFull => (
            "grow the disk, or find the large topics and shorten them",
            "corelog topic list",
        ),
        UnavailableReason::Damaged
        | UnavailableReason::DamagedRecords
        | UnavailableReason::UnverifiedLeader => (
            "start any stopped broker that has a replica; if nothing changes, read the broker's log",
            WAIT_COMMAND,
        ),
        UnavailableReason::NotServing => (
            "wait; if nothing changes, read the broker's log",
            WAIT_COMMAND,
        ),
    };
    Remedy::new(description, command)
}

#[cfg(test)]
mod tests {
    use super::super::{DamagedRecords, PartitionState, TopicState, assess};
    use super::*;

    /// The topic `t` has one partition, with replicas on the brokers 1 and 2.
    fn cluster(leader: Option<i32>, isr: &[i32]) -> ClusterState {
        let partition = PartitionState {
            index: 0,
            leader: leader.map(NodeId),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: isr.iter().copied().map(NodeId).collect(),
            min_isr: 1,
            awaited: Vec::new(),
        };
        ClusterState {
            controller: Some(NodeId(1)),
            brokers: [(NodeId(1), true), (NodeId(2), true)].into(),
            voters: [(NodeId(1), true)].into(),
            topics: vec![TopicState {
                name: "t".to_owned(),
                partitions: vec![partition],
            }],
        }
    }

    fn replica(broker: i32, reason: UnavailableReason) -> UnavailableReplica {
        UnavailableReplica {
            topic: "t".to_owned(),
            partition: 0,
            broker,
            reason,
            detail: "some words".to_owned(),
        }
    }

    /// The verdict, and each problem's kind and number of replicas.
    fn judged(
        cluster: &ClusterState,
        damage: &str,
        replica: UnavailableReplica,
    ) -> (Verdict, Vec<(ProblemKind, usize)>) {
        let (mut report, flags) = (assess(cluster, &[]), ConnectionFlags::default());
        let ranges = DamagedRecords::decode_all(NodeId(1), damage).unwrap();
        report.add_damaged_records(cluster, ranges, &flags);
        report.add_unavailable_replicas(cluster, vec![replica], &flags);
        let problems = report.problems.iter();
        let kinds = problems.map(|problem| (problem.kind, problem.replicas.len()));
        (report.verdict, kinds.collect())
    }

    #[test]
    fn each_reason_makes_a_leader_unavailable_and_a_follower_degraded() {
        let cluster = cluster(Some(1), &[1, 2]);
        for &reason in UnavailableReason::ALL {
            assert_eq!(
                judged(&cluster, "", replica(1, reason)),
                (
                    Verdict::Unavailable,
                    vec![(ProblemKind::LeaderUnavailable, 1)]
                )
            );
            assert_eq!(
                judged(&cluster, "", replica(2, reason)),
                (
                    Verdict::Degraded,
                    vec![(ProblemKind::FollowerUnavailable, 1)]
                )
            );
            let added_by_a_move = judged(&cluster, "", replica(3, reason));
            assert_eq!(added_by_a_move, (Verdict::Healthy, Vec::new()));
        }
    }

    #[test]
    fn a_replica_explains_the_problem_of_its_partition_unless_it_is_worse() {
        use ProblemKind::{LeaderUnavailable, Offline, UnderReplicated};
        let kinds = |leader, isr: &[i32], broker| {
            let replica = replica(broker, UnavailableReason::Recovering);
            judged(&cluster(leader, isr), "", replica).1
        };
        assert_eq!(kinds(None, &[], 1), [(Offline, 1)]);
        assert_eq!(kinds(Some(1), &[1], 2), [(UnderReplicated, 1)]);
        assert_eq!(
            kinds(Some(1), &[1], 1),
            [(LeaderUnavailable, 1), (UnderReplicated, 0)]
        );
        let damaged = replica(1, UnavailableReason::DamagedRecords);
        let (_, kinds) = judged(&cluster(Some(1), &[1, 2]), "t 0 5 9 lost", damaged);
        assert_eq!(kinds, [(ProblemKind::DamagedRecords, 1)]);
    }

    #[test]
    fn replicas_survive_their_encoding_and_an_unknown_reason_is_still_reported() {
        let all = Vec::from_iter(
            UnavailableReason::ALL
                .iter()
                .map(|reason| replica(2, *reason)),
        );
        let decode = |value: &str| UnavailableReplica::decode_all(NodeId(2), value);
        assert_eq!(decode(&UnavailableReplica::encode_all(&all)), Some(all));
        assert_eq!(
            decode("t 0 of_a_later_release some words"),
            Some(vec![replica(2, UnavailableReason::NotServing)])
        );
        assert_eq!(decode("t x recovering words"), None);
    }
}
