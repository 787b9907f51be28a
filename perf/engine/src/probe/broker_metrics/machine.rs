//! What a Corelog node's metrics page says about the node and its machine.

use serde::{Deserialize, Serialize};

use super::exposition::samples;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerMachine {
    pub node_id: i32,
    pub rack: Option<String>,
    /// The cores that the node may use, given its CPU affinity and cgroup quota.
    pub cores: usize,
    pub shards: usize,
    /// The machine's memory, or the cgroup's memory limit if that is lower.
    pub memory_bytes: u64,
    /// Size of the log directories' file systems.
    pub disk_bytes: u64,
    /// How many more bytes the log directories can take before the broker rejects produce requests.
    pub disk_available_bytes: u64,
    /// Whether the node is one of the controller's voters.
    pub is_voter: bool,
}

impl BrokerMachine {
    /// Parses a metrics page. None for the page of another product, or of a Corelog version without `corelog_node_info`.
    pub(super) fn read(page: &str) -> Option<Self> {
        let samples: Vec<_> = samples(page).collect();
        let named = |name: &str| samples.iter().find(|sample| sample.name == name);
        let value = |name: &str| named(name).map(|sample| sample.value as u64);
        let info = named("corelog_node_info")?;
        let node = info.label("node")?;
        // Sum the per-`log_dir` series, counting a shared file system once. Releases up to 0.2.0 lack these series, so fall back to the
        // unlabelled `corelog_log_directory_*` series, which describe only the fullest directory.
        let total = |kind: &str| {
            let name = format!("corelog_log_dir_{kind}_bytes");
            let parts = samples.iter().filter(|sample| sample.name == name);
            let parts = parts.filter_map(|part| {
                let path = part.label("log_dir")?;
                let sharers = samples.iter().find(|sample| {
                    sample.name == "corelog_log_dir_file_system_sharers"
                        && sample.has_label("log_dir", &path)
                })?;
                Some((part.value / sharers.value) as u64)
            });
            (parts.reduce(|sum, part| sum + part))
                .or_else(|| value(&format!("corelog_log_directory_{kind}_bytes")))
        };
        let used_bytes = total("used")?;
        Some(Self {
            node_id: node.parse().ok()?,
            rack: info.label("rack").filter(|rack| !rack.is_empty()),
            cores: value("corelog_machine_cores")? as usize,
            shards: value("corelog_shards")? as usize,
            memory_bytes: value("corelog_machine_memory_bytes")?,
            disk_bytes: used_bytes + total("free")?,
            disk_available_bytes: total("limit")?.saturating_sub(used_bytes),
            is_voter: samples.iter().any(|sample| {
                sample.name == "corelog_node_voter"
                    && sample.has_label("node", &node)
                    && sample.value > 0.0
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = r#"corelog_node_info{node="2",rack="a\"b\\n"} 1
        corelog_shards 3
        corelog_machine_cores 4
        corelog_machine_memory_bytes 8000
        corelog_log_directory_used_bytes 100.0
        corelog_log_directory_free_bytes 900.0
        corelog_log_directory_limit_bytes 900.0
        corelog_node_voter{node="1"} 1
        corelog_node_voter{node="2"} 0"#;

    #[test]
    fn a_page_describes_its_own_node_and_an_older_page_describes_none() {
        let expected = BrokerMachine {
            node_id: 2,
            rack: Some(r#"a"b\n"#.to_owned()),
            cores: 4,
            shards: 3,
            memory_bytes: 8000,
            disk_bytes: 1000,
            disk_available_bytes: 800,
            is_voter: false,
        };
        assert_eq!(BrokerMachine::read(PAGE), Some(expected));
        assert_eq!(BrokerMachine::read("process_cpu_seconds_total 1"), None);
    }

    #[test]
    fn the_disk_is_the_sum_of_the_log_directories_file_systems() {
        let mut page = PAGE.to_owned();
        for (path, sharers) in [("/a", 2), ("/b", 2), ("/c", 1)] {
            for (name, value) in [
                ("used_bytes", 100),
                ("free_bytes", 900),
                ("limit_bytes", 900),
                ("file_system_sharers", sharers),
            ] {
                page += &format!("\ncorelog_log_dir_{name}{{log_dir=\"{path}\"}} {value}");
            }
        }
        let machine = BrokerMachine::read(&page).unwrap();
        assert_eq!(machine.disk_bytes, 2000);
        assert_eq!(machine.disk_available_bytes, 1600);
    }
}
