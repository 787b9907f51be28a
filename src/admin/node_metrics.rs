//! The metrics that describe this node and its machine. They do not change while the process runs.

use std::fmt;
use std::thread;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use corelog_base::config::BrokerConfig;
use corelog_io::memory_limit::MemoryLimit;

#[derive(Clone, Debug)]
pub(super) struct NodeMetrics {
    node_id: i32,
    rack: String,
    shard_count: u64,
    core_count: u64,
    memory_bytes: u64,
}

impl NodeMetrics {
    /// Call this from a thread that is not pinned to a core, because the core count comes from the calling thread's CPU affinity.
    pub(super) fn new(config: &BrokerConfig, shard_count: usize) -> Self {
        Self {
            node_id: config.node_id.0,
            rack: config.rack.clone().unwrap_or_default(),
            shard_count: shard_count as u64,
            core_count: thread::available_parallelism().map_or(1, usize::from) as u64,
            memory_bytes: MemoryLimit::in_force().bytes,
        }
    }
}

impl Collector for NodeMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Always 1; the labels have this node's node.id and broker.rack";
        let mut family =
            encoder.encode_descriptor("corelog_node_info", help, None, MetricType::Gauge)?;
        let labels = [
            ("node", self.node_id.to_string()),
            ("rack", self.rack.clone()),
        ];
        ConstGauge::new(1_u64).encode(family.encode_family(&labels)?)?;
        let gauges = [
            ("corelog_shards", "Shards of this broker", self.shard_count),
            (
                "corelog_machine_cores",
                "Cores that the process could use at start, within its CPU affinity and cgroup quota",
                self.core_count,
            ),
            (
                "corelog_machine_memory_bytes",
                "Memory of the machine at start, or the process's cgroup limit if that is lower",
                self.memory_bytes,
            ),
        ];
        for (name, help, value) in gauges {
            let gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(gauge)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::prometheus_text;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn the_page_names_the_node_its_escaped_rack_and_its_machine() {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(NodeMetrics {
            node_id: 7,
            rack: "a\"b".to_owned(),
            shard_count: 3,
            core_count: 4,
            memory_bytes: 1000,
        }));
        let mut page = String::new();
        prometheus_text::encode(&mut page, &registry).unwrap();
        let samples: Vec<_> = page.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(
            samples,
            [
                r#"corelog_node_info{node="7",rack="a\"b"} 1"#,
                "corelog_shards 3",
                "corelog_machine_cores 4",
                "corelog_machine_memory_bytes 1000",
            ]
        );
    }
}
