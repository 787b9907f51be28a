//! Uses the types that `corelog::client` returns as a program for 5df8be1c may: with struct literals and exhaustive matches.

use std::collections::BTreeMap;

use corelog::client::cluster::Cluster;
use corelog::client::error::ClientError;
use corelog::health::{
    AffectedPartition, ClusterState, DiskState, PartitionState, ProblemKind, TopicState, Verdict,
    assess, can_stop,
};
use corelog::model::NodeId;

const _: fn(&mut Cluster) -> Result<ClusterState, ClientError> = Cluster::cluster_state;

fn is_about_partitions(kind: ProblemKind) -> bool {
    use ProblemKind::*;
    match kind {
        Offline | UnderMinIsr | UnderReplicated | SingleReplica | LastInSyncReplica | AtMinIsr => {
            true
        }
        NoController | BrokersDown | VotersDown | DiskUnwritable | DiskNearlyFull | QuorumLoss => {
            false
        }
    }
}

#[test]
fn the_health_types_keep_their_released_fields_and_variants() {
    let nodes = [NodeId(1), NodeId(2)];
    let partition = PartitionState {
        index: 7,
        leader: Some(nodes[0]),
        replicas: nodes.to_vec(),
        isr: vec![nodes[0]],
        min_isr: 2,
    };
    assert!(partition.problem().is_some_and(is_about_partitions));
    let cluster = ClusterState {
        controller: Some(nodes[0]),
        brokers: nodes.map(|node| (node, true)).into(),
        voters: BTreeMap::new(),
        topics: vec![TopicState {
            name: "t".to_owned(),
            partitions: vec![partition],
        }],
    };
    let mut report = assess(&cluster);
    report.add_disks(&[(nodes[1], DiskState::Unwritable)].into());
    let kinds: Vec<_> = report.problems.iter().map(|problem| problem.kind).collect();
    assert_eq!(
        kinds,
        [ProblemKind::UnderMinIsr, ProblemKind::DiskUnwritable]
    );
    assert_eq!(report.verdict, Verdict::Unavailable);
    let expected = AffectedPartition {
        topic: "t".to_owned(),
        partition: 7,
        leader: Some(1),
        replicas: vec![1, 2],
        in_sync: vec![1],
        min_in_sync: 2,
    };
    assert_eq!(
        format!("{:?}", report.problems[0].partitions),
        format!("{:?}", [expected])
    );
    let allowed = ProblemKind::parse_allowed("last_in_sync_replica").unwrap();
    assert!(!can_stop(&cluster, nodes[0], &[]).can_stop);
    assert!(can_stop(&cluster, nodes[0], &[allowed]).can_stop);
}
