//! The load generator's consumers: those that read at the log end (with or without a group), replay consumers that reread old records during
//! the load, the read benchmarks, and the consumers that read the log back to check for lost records (the audit).
//!
//! Each consumer owns its connections and positions, and does not know how the load was produced. A consumer has one thread for each broker
//! that leads some of its partitions. A group member has one more thread for its requests to the coordinator.

pub mod foreign;
pub mod group;
mod isolation;
mod passes;
mod reader;
mod replay;
mod retries;
mod scans;
mod tail;
mod verify;

pub use passes::{ConsumerRank, PassesPlan, PassesResult, passes};
pub use reader::{Position, ReadPlan};
pub use replay::{ReplayResult, replay};
pub use scans::{ScanPlan, ScannedTopic, Scans};
pub use tail::{Assigned, Begun, Following, TailResult, tail};
pub use verify::verify;

use std::sync::Arc;

use crate::kafka::client::cluster::Topic;
use crate::kafka::client::fetch::FetchLimits;

/// Distributes the partitions over `consumers` consumers. Each consumer gets one plan for each leader of its partitions, and each plan is
/// run by its own thread. `ranges` holds each partition's start and end offset.
pub fn plans(
    topic: &Arc<Topic>,
    consumers: u32,
    ranges: &[(i64, i64)],
    limits: FetchLimits,
) -> Vec<ReadPlan> {
    let mut plans = Vec::new();
    for consumer in 0..consumers as usize {
        for (leader, partitions) in topic.partitions_by_leader() {
            let mine = partitions
                .into_iter()
                .filter(|partition| partition % consumers as usize == consumer);
            let positions: Vec<_> = mine
                .map(|partition| Position {
                    partition,
                    next_offset: ranges[partition].0,
                    end_offset: ranges[partition].1,
                })
                .filter(|position| position.next_offset < position.end_offset)
                .collect();
            if !positions.is_empty() {
                plans.push(ReadPlan {
                    topic: topic.name.clone(),
                    leader: leader.clone(),
                    brokers: topic.brokers.clone(),
                    positions,
                    limits,
                    is_scanned: false,
                });
            }
        }
    }
    plans
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::client::client_id::ClientId;
    use crate::kafka::client::cluster::BrokerAddress;

    #[test]
    fn each_partition_is_read_once_from_its_leader_and_empty_ranges_are_left_out() {
        let leader = |name: &str| BrokerAddress(name.to_owned());
        let topic = Arc::new(Topic {
            name: "t".to_owned(),
            brokers: Vec::new(),
            leaders: vec![
                leader("a"),
                leader("b"),
                leader("a"),
                leader("b"),
                leader("a"),
            ],
        });
        let limits = FetchLimits {
            client_id: ClientId::OWN,
            is_read_committed: false,
            response_bytes_max: 1,
            partition_bytes_max: 1,
            response_bytes_min: 1,
            wait_ms_max: 0,
            request_timeout: None,
        };
        let plans = plans(&topic, 2, &[(0, 9), (0, 9), (5, 5), (0, 9), (0, 9)], limits);
        let read: Vec<_> = plans
            .iter()
            .map(|plan| {
                (
                    plan.leader.0.as_str(),
                    plan.positions
                        .iter()
                        .map(|position| position.partition)
                        .collect::<Vec<_>>(),
                )
            })
            .collect();
        assert_eq!(read, [("a", vec![0, 4]), ("b", vec![1, 3])]);
    }
}
