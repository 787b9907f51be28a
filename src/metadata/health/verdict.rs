//! Decides whether a cluster is healthy, degraded or unavailable.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::command;
use super::faults::{self, NodeFault};
use super::problem::{AffectedPartition, Problem, ProblemKind, Remedy, named};
use super::state::{ClusterState, PartitionState};
use corelog_base::model::{NodeId, counted};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Healthy,
    /// All requests can succeed, but with less redundancy than is configured.
    Degraded,
    /// Some requests fail.
    Unavailable,
}

#[derive(Clone, Debug, Serialize)]
pub struct HealthReport {
    pub verdict: Verdict,
    pub controller: Option<i32>,
    pub broker_count: usize,
    pub serving_broker_count: usize,
    pub topic_count: usize,
    pub partition_count: usize,
    /// The problems, the most severe first. A partition appears only under its most severe problem.
    pub problems: Vec<Problem>,
    /// The brokers that were asked for damaged records, and refused or did not answer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unchecked_brokers: Vec<i32>,
}

/// Assesses the cluster's health, including the hung and offline disks in `faults`. The remedies of other problems take those disks into account.
pub fn assess(cluster: &ClusterState, faults: &[NodeFault]) -> HealthReport {
    let mut problems = Vec::new();
    if cluster.controller.is_none() {
        problems.push(Problem::no_controller(cluster, faults));
    }
    let mut affected: BTreeMap<ProblemKind, Vec<AffectedPartition>> = BTreeMap::new();
    for (topic, partition) in cluster.partitions() {
        if let Some(kind) = ProblemKind::of_partition(partition) {
            let partitions = affected.entry(kind).or_default();
            partitions.push(AffectedPartition::new(topic, partition));
        }
    }
    for (kind, partitions) in affected {
        problems.push(partition_problem(kind, partitions, cluster, faults));
    }
    problems.extend(brokers_down(cluster, faults));
    problems.extend(voters_down(cluster, faults));
    let verdicts = problems.iter().map(|problem| match problem.kind {
        ProblemKind::NoController | ProblemKind::Offline | ProblemKind::UnderMinIsr => {
            Verdict::Unavailable
        }
        ProblemKind::UnverifiedLeader => Verdict::Unavailable,
        _ => Verdict::Degraded,
    });
    let mut report = HealthReport {
        verdict: verdicts.max().unwrap_or(Verdict::Healthy),
        controller: cluster.controller.map(|node| node.0),
        broker_count: cluster.brokers.len(),
        serving_broker_count: cluster.brokers.values().filter(|is_up| **is_up).count(),
        topic_count: cluster.topics.len(),
        partition_count: cluster.partitions().count(),
        problems,
        unchecked_brokers: Vec::new(),
    };
    report.add_faults(faults);
    report
}

impl ProblemKind {
    /// The most severe problem of the partition.
    pub fn of_partition(partition: &PartitionState) -> Option<Self> {
        if partition.leader.is_none() {
            Some(Self::Offline)
        } else if !partition.awaited.is_empty() {
            Some(Self::UnverifiedLeader)
        } else if partition.isr.len() < partition.min_isr {
            Some(Self::UnderMinIsr)
        } else if partition.isr.len() < partition.replicas.len() {
            Some(Self::UnderReplicated)
        } else {
            None
        }
    }
}

fn partition_problem(
    kind: ProblemKind,
    partitions: Vec<AffectedPartition>,
    cluster: &ClusterState,
    faults: &[NodeFault],
) -> Problem {
    let (state, last_resort) = match kind {
        ProblemKind::Offline => (
            "without a leader: reads and writes fail",
            unclean_election(&partitions, cluster, faults),
        ),
        ProblemKind::UnverifiedLeader => {
            return Problem::unverified_leaders(partitions, cluster, faults);
        }
        ProblemKind::UnderMinIsr => (
            "below min.insync.replicas: writes with acks=all fail",
            lower_min_isr(&partitions),
        ),
        _ => ("under-replicated", None),
    };
    let summary = format!("{} {state}", counted(partitions.len(), "partition"));
    Problem::of_partitions(kind, summary, partitions, cluster, faults).with(last_resort)
}

/// Suggests an unclean election for the first offline partition that has a running replica.
fn unclean_election(
    offline: &[AffectedPartition],
    cluster: &ClusterState,
    faults: &[NodeFault],
) -> Option<Remedy> {
    let is_serving = |&node: &i32| {
        cluster.is_serving(NodeId(node)) && !faults::has_failed_log_dir(NodeId(node), faults)
    };
    let first = offline
        .iter()
        .find(|partition| partition.replicas.iter().any(is_serving))?;
    Some(Remedy::new(
        "as a last resort, for each partition, elect an out-of-sync replica; the records that it lacks are lost",
        command::elect_unclean(&first.topic, first.partition),
    ))
}

/// Suggests a lower `min.insync.replicas` for the topic of the first partition.
fn lower_min_isr(partitions: &[AffectedPartition]) -> Option<Remedy> {
    let topic = &partitions.first()?.topic;
    let of_topic = partitions.iter().filter(|other| other.topic == *topic);
    let smallest_isr = of_topic.map(|other| other.in_sync.len()).min()?;
    Some(Remedy::new(
        "as a last resort, for each topic, accept writes on fewer replicas",
        command::set_min_isr(topic, smallest_isr),
    ))
}

fn brokers_down(cluster: &ClusterState, faults: &[NodeFault]) -> Option<Problem> {
    let fenced = cluster.brokers.keys().copied();
    let fenced: Vec<_> = fenced
        .filter(|node| !cluster.is_serving(*node) && !faults::runs_with_failed_disk(*node, faults))
        .collect();
    let first = fenced.first()?;
    let summary = format!("{} down or still starting", named("broker", &fenced));
    let unregister = Remedy::new(
        format!("if broker {first} will not return, drain it and then remove it"),
        format!("corelog cluster unregister {first} --yes"),
    );
    Some(Problem::of_nodes(ProblemKind::BrokersDown, summary, &fenced, faults).with([unregister]))
}

fn voters_down(cluster: &ClusterState, faults: &[NodeFault]) -> Option<Problem> {
    // Without an active controller, report nothing here: only that controller knows which voters are up.
    cluster.controller?;
    let silent = cluster.silent_voters();
    let first = silent.first()?;
    let all = cluster.voters.len();
    let summary = format!(
        "{} down: {} of {all} voters are up, and the quorum needs {}",
        named("voter", &silent),
        all - silent.len(),
        all / 2 + 1
    );
    let remove = Remedy::new(
        format!("if node {first} will not return, remove it from the voters and add another"),
        format!("corelog cluster voter remove {first}"),
    );
    Some(Problem::of_nodes(ProblemKind::VotersDown, summary, &silent, faults).with([remove]))
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::ProblemKind::*;
    use super::*;

    const ALL: &[i32] = &[1, 2, 3];

    fn kinds(report: &HealthReport) -> Vec<ProblemKind> {
        report.problems.iter().map(|problem| problem.kind).collect()
    }

    fn commands(problem: &Problem) -> Vec<&str> {
        let remedies = problem.remedies.iter();
        remedies.map(|remedy| remedy.command.as_str()).collect()
    }

    #[test]
    fn a_cluster_with_all_replicas_in_sync_is_healthy_even_with_single_replicas() {
        let report = assess(
            &ClusterState::example(&[], &[(ALL, ALL, 2), (&[1], &[1], 1)]),
            &[],
        );
        assert_eq!((report.verdict, kinds(&report)), (Verdict::Healthy, vec![]));
    }

    #[test]
    fn a_lagging_replica_degrades_the_cluster_and_the_remedy_is_to_wait() {
        let report = assess(&ClusterState::example(&[], &[(ALL, &[1, 2], 2)]), &[]);
        assert_eq!(report.verdict, Verdict::Degraded);
        assert_eq!(report.problems[0].nodes, [3]);
        assert_eq!(
            commands(&report.problems[0]),
            ["corelog cluster health --wait"]
        );
    }

    #[test]
    fn each_partition_is_listed_once_under_its_worst_problem() {
        let partitions: [(&[i32], &[i32], usize); 4] = [
            (ALL, &[1, 2], 2),
            (ALL, &[1, 2], 3),
            (&[3], &[], 1),
            (&[3, 1], &[], 1),
        ];
        let report = assess(&ClusterState::example(&[3], &partitions), &[]);
        assert_eq!(report.verdict, Verdict::Unavailable);
        assert_eq!(
            kinds(&report),
            [
                Offline,
                UnderMinIsr,
                UnderReplicated,
                BrokersDown,
                VotersDown
            ]
        );
        let counts = report
            .problems
            .iter()
            .map(|problem| problem.partitions.len());
        assert_eq!(counts.collect::<Vec<_>>(), [2, 1, 1, 0, 0]);
        assert_eq!(
            commands(&report.problems[0]),
            [
                "systemctl start corelog",
                "corelog cluster elect t 3 --unclean"
            ]
        );
        assert_eq!(
            commands(&report.problems[1])[1..],
            [
                "corelog cluster drain 3 --yes",
                "corelog config alter --topic t --set min.insync.replicas=2"
            ]
        );
    }

    #[test]
    fn an_unverified_leader_names_the_replicas_that_can_end_its_wait() {
        let mut cluster = ClusterState::example(&[2, 3], &[(ALL, &[1], 1)]);
        cluster.topics[0].partitions[0].awaited = vec![NodeId(3)];
        let report = assess(&cluster, &[]);
        assert_eq!(report.verdict, Verdict::Unavailable);
        let problem = &report.problems[0];
        assert_eq!(
            (problem.kind, &problem.nodes[..]),
            (UnverifiedLeader, &[3][..])
        );
        assert_eq!(
            commands(problem),
            [
                "systemctl start corelog",
                "corelog cluster elect t 0 --unclean"
            ]
        );
    }

    #[test]
    fn a_drain_that_would_lack_brokers_is_offered_only_after_adding_one() {
        let asks_for_a_broker = |replicas: &[i32], isr: &[i32]| {
            let report = assess(&ClusterState::example(&[3], &[(replicas, isr, 1)]), &[]);
            report.problems[0].remedies[1]
                .description
                .contains("add a broker")
        };
        assert!(asks_for_a_broker(ALL, &[1, 2]));
        assert!(!asks_for_a_broker(&[1, 3], &[1]));
    }

    #[test]
    fn metadata_without_a_controller_is_never_healthy() {
        let mut cluster = ClusterState::example(&[], &[(ALL, ALL, 2)]);
        cluster.controller = None;
        let report = assess(&cluster, &[]);
        assert_eq!(report.verdict, Verdict::Unavailable);
        assert_eq!(kinds(&report), [NoController]);
    }
}
