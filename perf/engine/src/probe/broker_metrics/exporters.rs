//! Reads the pages of Prometheus' node exporter and JMX exporter.
//!
//! Both also export `process_cpu_seconds_total`, but for a separate exporter process that is the
//! exporter's own CPU time, and not the broker's.

use super::exposition::Sample;
use super::{BrokerMachine, MetricsSnapshot};

const NODE_CPU: &str = "node_cpu_seconds_total";
/// The modes in which a core does no work for its machine.
const IDLE_MODES: [&str; 3] = ["idle", "iowait", "steal"];
/// These devices pass their writes on to other devices, which count them again.
const STACKED_DEVICES: [&str; 3] = ["dm-", "md", "loop"];

/// The use of the whole machine. None unless the page is that of a node exporter.
pub fn node_use(samples: &[Sample]) -> Option<MetricsSnapshot> {
    let sum = |name: &str, counts: &dyn Fn(&Sample) -> bool| {
        let named = samples
            .iter()
            .filter(|sample| sample.name == name && counts(sample));
        named
            .map(|sample| sample.value)
            .reduce(|sum, value| sum + value)
    };
    let is_work = |sample: &Sample| !IDLE_MODES.iter().any(|mode| sample.has_label("mode", mode));
    let is_disk = |sample: &Sample| {
        let device = sample.label("device").unwrap_or_default();
        !STACKED_DEVICES
            .iter()
            .any(|prefix| device.starts_with(prefix))
    };
    let disk_bytes = |name| sum(name, &is_disk).map(|bytes| bytes as u64);
    Some(MetricsSnapshot {
        cpu_s: sum(NODE_CPU, &is_work)?,
        is_of_machine: true,
        disk_written_bytes: disk_bytes("node_disk_written_bytes_total"),
        disk_read_bytes: disk_bytes("node_disk_read_bytes_total"),
        ..MetricsSnapshot::default()
    })
}

/// The CPU time of the JVM that a JMX exporter reads.
pub fn jvm_cpu_s(samples: &[Sample]) -> Option<f64> {
    Some(first(samples, &["java_lang_OperatingSystem_ProcessCpuTime"])? / 1e9)
}

/// The cores and memory of the machine. An exporter knows neither its node id nor its log
/// directories, so the id is -1 and the disk size 0.
pub fn machine(samples: &[Sample]) -> Option<BrokerMachine> {
    let is_core = |sample: &&Sample| sample.name == NODE_CPU && sample.has_label("mode", "idle");
    let cores = match samples.iter().filter(is_core).count() {
        0 => first(samples, &["java_lang_OperatingSystem_AvailableProcessors"])? as usize,
        cores => cores,
    };
    let memory = [
        "node_memory_MemTotal_bytes",
        "java_lang_OperatingSystem_TotalMemorySize",
        "java_lang_OperatingSystem_TotalPhysicalMemorySize",
    ];
    Some(BrokerMachine {
        node_id: -1,
        cores,
        shards: cores,
        memory_bytes: first(samples, &memory)? as u64,
        ..BrokerMachine::default()
    })
}

/// Ignores case, as the JMX exporter's `lowercaseOutputName` may be set.
fn first(samples: &[Sample], names: &[&str]) -> Option<f64> {
    let is_named = |sample: &&Sample| {
        names
            .iter()
            .any(|name| sample.name.eq_ignore_ascii_case(name))
    };
    Some(samples.iter().find(is_named)?.value)
}

#[cfg(test)]
mod tests {
    use super::super::{exposition::samples, read};
    use super::*;

    const NODE: &str = r#"process_cpu_seconds_total 0.5
node_cpu_seconds_total{cpu="0",mode="idle"} 900
node_cpu_seconds_total{cpu="0",mode="iowait"} 50
node_cpu_seconds_total{cpu="0",mode="user"} 30
node_cpu_seconds_total{cpu="1",mode="idle"} 900
node_cpu_seconds_total{cpu="1",mode="softirq"} 12
node_disk_written_bytes_total{device="dm-0"} 3000
node_disk_written_bytes_total{device="nvme0n1"} 1000
node_disk_written_bytes_total{device="nvme1n1"} 2000
node_memory_MemTotal_bytes 3.2e+10
"#;
    const JMX: &str = "process_cpu_seconds_total 0.5
java_lang_operatingsystem_processcputime 4.2E10
java_lang_operatingsystem_availableprocessors 2.0
java_lang_operatingsystem_totalmemorysize 3.2E10
";

    #[test]
    fn an_exporter_gives_the_brokers_cpu_and_machine_and_not_its_own() {
        for page in [NODE, JMX] {
            assert_eq!(read(page).unwrap().cpu_s, 42.0);
            let machine = machine(&Vec::from_iter(samples(page))).unwrap();
            assert_eq!((machine.cores, machine.memory_bytes), (2, 32_000_000_000));
        }
    }

    #[test]
    fn a_write_to_a_logical_volume_counts_once() {
        assert_eq!(read(NODE).unwrap().disk_written_bytes, Some(3000));
    }
}
