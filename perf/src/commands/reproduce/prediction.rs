//! Predicts each broker's load from the unit costs (CPU time and bytes per GB produced, measured beforehand) and the replica assignment.
//! It uses no measurement of the running load.

use std::collections::BTreeMap;

use corelog_report::model::reproduce::{BrokerLoad, BrokerLoads, Plan, UnitCosts};
use corelog_sizing::catch_up;

/// The leader of each partition of each topic, in the plan's order.
pub type Leaders = Vec<Vec<i32>>;

pub struct Prediction<'a> {
    pub plan: &'a Plan,
    pub costs: UnitCosts,
    pub nodes: Vec<i32>,
    /// The replica list of each partition of each topic, in the plan's order.
    pub replicas: Vec<Vec<Vec<i32>>>,
}

impl Prediction<'_> {
    /// Predicts the leaders while the brokers in `down` are down. Like the controller, it replaces a lost leader with the replica whose broker
    /// leads the fewest partitions of the topic.
    pub fn leaders(&self, down: &[i32]) -> Leaders {
        let of_topic = |partitions: &Vec<Vec<i32>>| {
            let mut leaders: Vec<_> = partitions.iter().map(|replicas| replicas[0]).collect();
            for node in down {
                for (index, replicas) in partitions.iter().enumerate() {
                    if leaders[index] != *node {
                        continue;
                    }
                    let alive = replicas.iter().filter(|replica| !down.contains(replica));
                    let least = alive.min_by_key(|replica| {
                        leaders.iter().filter(|leader| leader == replica).count()
                    });
                    leaders[index] = least.copied().unwrap_or(-1);
                }
            }
            leaders
        };
        self.replicas.iter().map(of_topic).collect()
    }

    /// Predicts the load of each broker that is not in `down`, assuming that no replica is reassigned.
    pub fn loads(&self, down: &[i32], leaders: &Leaders) -> BrokerLoads {
        let idle = BrokerLoad {
            cpu: self.costs.idle_cores,
            ..BrokerLoad::default()
        };
        let alive = self.nodes.iter().filter(|node| !down.contains(node));
        let mut loads: BTreeMap<_, _> = alive.map(|node| (*node, idle)).collect();
        for ((topic, partitions), leaders) in
            self.plan.topics.iter().zip(&self.replicas).zip(leaders)
        {
            let bytes_per_s = topic.bytes_per_s / f64::from(topic.partitions);
            for (replicas, leader) in partitions.iter().zip(leaders) {
                let alive_count = replicas.iter().filter(|node| !down.contains(node)).count();
                for (node, load) in loads.iter_mut().filter(|(node, _)| replicas.contains(node)) {
                    self.add_replica(load, bytes_per_s);
                    if node == leader {
                        self.add_leader(load, bytes_per_s, alive_count - 1);
                    } else {
                        self.add_follower(load, bytes_per_s);
                    }
                }
            }
        }
        loads
    }

    fn add_replica(&self, load: &mut BrokerLoad, bytes_per_s: f64) {
        load.disk_writes += bytes_per_s * self.costs.replica.written_per_byte;
        load.storage += bytes_per_s * self.costs.replica.framed_per_byte;
        load.cpu += self.costs.partition_cores;
    }

    /// Adds the load of leading one partition: the leader receives from the producers, and sends to one consumer and to its followers.
    fn add_leader(&self, load: &mut BrokerLoad, bytes_per_s: f64, follower_count: usize) {
        let (costs, followers) = (&self.costs, follower_count as f64);
        let framed = bytes_per_s * costs.replica.framed_per_byte;
        let replicated = followers * bytes_per_s * costs.replica.wire_per_byte;
        load.leaders += 1;
        load.taken_in += framed;
        load.network_in += framed;
        load.network_out += framed + replicated;
        load.replication_out += replicated;
        load.cpu += bytes_per_s / 1e9
            * (costs.produce_cpu_s_per_gb
                + costs.fetch_cpu_s_per_gb
                + followers * costs.replica.send_cpu_s_per_gb);
    }

    fn add_follower(&self, load: &mut BrokerLoad, bytes_per_s: f64) {
        let replicated = bytes_per_s * self.costs.replica.wire_per_byte;
        load.followers += 1;
        load.network_in += replicated;
        load.replication_in += replicated;
        load.cpu += bytes_per_s / 1e9 * self.costs.replica.follow_cpu_s_per_gb;
    }

    /// Estimates one disk's write rate from the cluster's maximum rate. The estimate is too low if the load generator was the bottleneck.
    pub fn disk_bytes_per_s(&self, shares_disk: bool) -> f64 {
        let disk_count = if shares_disk { 1 } else { self.nodes.len() };
        self.costs.max_bytes_per_s / disk_count as f64
    }

    /// The disk bandwidth available to broker `node`: its disk's rate minus what other brokers write to the same disk.
    pub fn spare_disk_bytes_per_s(&self, node: i32, shares_disk: bool) -> f64 {
        let others = self.loads(&[node], &self.leaders(&[node]));
        let writes = others
            .values()
            .filter(|_| shares_disk)
            .map(|load| load.disk_writes);
        (self.disk_bytes_per_s(shares_disk) - writes.sum::<f64>()).max(0.0)
    }

    /// Predicts the rate at which broker `node` catches up after a restart. Only its shards that own a replica contribute.
    pub fn catch_up_bytes_per_s(&self, node: i32, shards: usize, shares_disk: bool) -> f64 {
        let load = self.loads(&[], &self.leaders(&[]))[&node];
        let shards = (shards as u64).min((load.leaders + load.followers).into());
        let spare = self.spare_disk_bytes_per_s(node, shares_disk);
        catch_up::bytes_per_s(spare, load.disk_writes, shards)
    }
}
