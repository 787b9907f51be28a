//! Collects the provenance of a report: the tool, machine, storage and cluster.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use corelog_base::config::IO_BACKEND;
use corelog_base::model::Secret;
use corelog_report::model::run::{Broker, BrokerProcess, Machine, Storage, Tool};
use serde::Serialize;

use crate::baseline::network::congestion_control;
use crate::kafka::client::cluster::{BrokerAddress, Cluster};
use crate::kafka::client::connection::security;
use crate::probe::cpu::Pid;

pub use corelog_base::model::without_secret;

pub fn this_tool() -> Tool {
    Tool {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: env!("CORELOG_BUILD_COMMIT").to_owned(),
        profile: env!("CORELOG_PERF_PROFILE").to_owned(),
        opt_level: corelog_perf_engine::OPT_LEVEL.to_owned(),
        target: env!("CORELOG_PERF_TARGET").to_owned(),
        label: Some(env!("CORELOG_BUILD_VERSION").to_owned()),
        rustflags: env!("CORELOG_PERF_RUSTFLAGS").to_owned(),
    }
}

pub fn this_machine() -> Machine {
    let cpu = |name| value_in("/proc/cpuinfo", name);
    // Linux names no model on Arm.
    let cpu_model = if cfg!(target_arch = "aarch64") {
        let (implementer, part) = (cpu("CPU implementer"), cpu("CPU part"));
        format!("Arm, implementer {implementer}, part {part}")
    } else {
        cpu("model name")
    };
    let memory_kib = value_in("/proc/meminfo", "MemTotal")
        .split(' ')
        .next()
        .and_then(|kib| kib.parse::<u64>().ok());
    Machine {
        cpu_model,
        cores: core_affinity::get_core_ids().map_or(0, |cores| cores.len()),
        memory_bytes: memory_kib.unwrap_or(0) * 1024,
        kernel: rustix::system::uname()
            .release()
            .to_string_lossy()
            .into_owned(),
        congestion_control: congestion_control(),
    }
}

pub fn storage_of(directory: &Path) -> Option<Storage> {
    let directory = directory.canonicalize().ok()?;
    let mut storage = mount_of(
        &directory,
        &fs::read_to_string("/proc/self/mountinfo").ok()?,
    )?;
    storage.scheduler = scheduler_of(&storage.scheduler).unwrap_or_else(|| "unknown".to_owned());
    Some(storage)
}

pub fn process_of(pid: Pid) -> BrokerProcess {
    let directory = PathBuf::from(format!("/proc/{}", pid.0));
    let argv = fs::read(directory.join("cmdline")).unwrap_or_default();
    BrokerProcess {
        pid,
        executable: fs::read_link(directory.join("exe"))
            .map_or_else(|_| "unknown".to_owned(), |path| path.display().to_string()),
        argv: argv
            .split(|byte| *byte == 0)
            .filter(|part| !part.is_empty())
            .map(|part| without_secret(&String::from_utf8_lossy(part)))
            .collect(),
        working_directory: fs::read_link(directory.join("cwd")).unwrap_or_default(),
        cores: value_in(
            &directory.join("status").display().to_string(),
            "Cpus_allowed_list",
        ),
    }
}

pub fn broker_of(bootstrap: &str, brokers: &[(i32, BrokerAddress)], pids: &[Pid]) -> Broker {
    let processes: Vec<_> = pids.iter().copied().map(process_of).collect();
    Broker {
        bootstrap: bootstrap.to_owned(),
        brokers: brokers
            .iter()
            .map(|(id, address)| format!("{id}@{}", address.0))
            .collect(),
        security_protocol: Some(security().protocol().name())
            .filter(|name| *name != "PLAINTEXT")
            .map(str::to_owned),
        is_remote: false,
        machines: Vec::new(),
        process: processes.first().cloned(),
        processes,
        io_backend: None,
        settings: None,
        topic_settings: None,
    }
}

/// Ignores errors: a broker that does not support DescribeConfigs can still be measured.
pub fn read_configs(broker: &mut Broker, cluster: &Cluster, brokers: &[(i32, BrokerAddress)]) {
    broker.settings = brokers
        .first()
        .and_then(|(id, _)| cluster.broker_settings(*id).ok());
    broker.io_backend = io_backend_of(brokers);
}

/// Wraps a JSON result that has no `Provenance`, and adds the field `tool`, which identifies this build.
#[derive(Serialize)]
pub struct WithTool<'a, T> {
    #[serde(flatten)]
    result: &'a T,
    tool: Tool,
}

impl<'a, T> WithTool<'a, T> {
    pub fn new(result: &'a T) -> Self {
        let tool = this_tool();
        Self { result, tool }
    }
}

/// Returns the text after `name :` in a /proc file, or "unknown".
fn value_in(path: &str, name: &str) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let value = text.lines().find_map(|line| {
        line.strip_prefix(name)?
            .trim_start()
            .strip_prefix(':')
            .map(str::trim)
    });
    value.unwrap_or("unknown").to_owned()
}

/// Finds the mount of `directory`. The result's `scheduler` temporarily holds the device number, which the caller resolves.
///
/// A line of `mountinfo` looks like `36 35 98:0 /root /mount/point options [optional ...] - type device super-options`.
fn mount_of(directory: &Path, mountinfo: &str) -> Option<Storage> {
    let mount = |line: &str| {
        let (fields, behind) = line.split_once(" - ")?;
        let fields: Vec<_> = fields.split(' ').collect();
        let (device_number, mount_point, options) =
            (*fields.get(2)?, *fields.get(4)?, *fields.get(5)?);
        let mut behind = behind.split(' ');
        let (file_system, device) = (behind.next()?, behind.next()?);
        directory.starts_with(mount_point).then(|| Storage {
            directory: directory.to_owned(),
            mount_point: mount_point.to_owned(),
            file_system: file_system.to_owned(),
            mount_options: options.to_owned(),
            device: device.to_owned(),
            scheduler: device_number.to_owned(),
        })
    };
    // Of several mounts at the same point, the last hides the others. `max_by_key` returns the last.
    mountinfo
        .lines()
        .filter_map(mount)
        .max_by_key(|storage| storage.mount_point.len())
}

/// Reads the active I/O scheduler, which sysfs shows in brackets: `[none] mq-deadline`.
fn scheduler_of(device_number: &str) -> Option<String> {
    let block = Path::new("/sys/dev/block").join(device_number);
    // For a disk partition, sysfs has the `queue` directory in the parent device.
    let text = fs::read_to_string(block.join("queue/scheduler"))
        .or_else(|_| fs::read_to_string(block.join("../queue/scheduler")))
        .ok()?;
    Some(text.split_once('[')?.1.split_once(']')?.0.to_owned())
}

/// A command line as a report stores it.
pub fn without_secrets(words: &[String]) -> Vec<String> {
    words.iter().map(|word| without_secret(word)).collect()
}

/// The placeholder that stands for a secret in a stored command line.
pub const HIDDEN: &str = Secret::HIDDEN;

/// Asks each broker itself, because one node may have fallen back to epoll. None unless all of them name a backend.
pub fn io_backend_of(brokers: &[(i32, BrokerAddress)]) -> Option<String> {
    let backend_of = |(id, address): &(i32, BrokerAddress)| {
        Cluster::connect(&address.0)
            .ok()?
            .broker_settings(*id)
            .ok()?
            .remove(IO_BACKEND)?
    };
    let backends: BTreeSet<String> = brokers.iter().map(backend_of).collect::<Option<_>>()?;
    backends
        .into_iter()
        .reduce(|one, other| format!("{one} and {other}"))
}

pub fn unix_ms_now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deepest_mount_above_a_directory_is_its_storage() {
        let mountinfo = "25 1 254:0 / / rw,relatime - ext4 /dev/vda rw\n\
                         30 25 0:26 / /data rw,nosuid shared:3 - xfs /dev/vdb rw\n\
                         31 25 0:27 / /database rw - tmpfs tmpfs rw\n";
        let storage = mount_of(Path::new("/data/logs"), mountinfo).unwrap();
        assert_eq!(
            (storage.mount_point.as_str(), storage.file_system.as_str()),
            ("/data", "xfs")
        );
        assert_eq!(
            (storage.mount_options.as_str(), storage.device.as_str()),
            ("rw,nosuid", "/dev/vdb")
        );
        assert_eq!(
            mount_of(Path::new("/home"), mountinfo).unwrap().device,
            "/dev/vda"
        );
    }

    #[test]
    fn a_brokers_log_directories_come_from_its_settings_and_its_working_directory() {
        let mut broker = broker_of("a:1", &[], &[Pid::this()]);
        assert!(broker.log_directories().is_empty());
        broker.settings = Some(crate::kafka::client::cluster::Settings::from([
            ("log.dir".to_owned(), Some("/ignored".to_owned())),
            ("log.dirs".to_owned(), Some("/a, b".to_owned())),
        ]));
        let here = std::env::current_dir().unwrap();
        assert_eq!(
            broker.log_directories(),
            [PathBuf::from("/a"), here.join("b")]
        );
    }
}
