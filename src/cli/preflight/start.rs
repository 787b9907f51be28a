//! Preflight checks that try the steps of a start. A starting broker skips them, because it takes
//! the steps itself.
//!
//! Operators also run preflight beside a running broker, for example before an upgrade. So a
//! directory or a port that is in use is only a warning.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

use super::log_dirs::CHECK_MOUNTS;
use super::report::Finding;
use corelog_base::config::BrokerConfig;
use corelog_broker::thread_budget::{RAISE_LIMIT, ThreadDemand};
use corelog_broker::{StartError, shard_count, start_checks};
use corelog_controller::{DataDirectoryError, METADATA_DIRECTORY, check_identity, evidence_of_use};
use corelog_io::net::NetError;
use corelog_metadata::health::shell_word;
use corelog_shard::log_dirs::find_home;

const LOCK: &str = "directory lock";
const IDENTITY: &str = "node identity";

pub(super) fn checks(config: &BrokerConfig) -> Vec<Finding> {
    let home = find_home(config).map(|home| home.source.unwrap_or(home.path));
    let mut findings = Vec::new();
    let (mut is_running, mut is_new) = (false, false);
    match &home {
        Ok(home) => {
            let locked = is_locked(home);
            is_running = matches!(locked, Ok(true));
            is_new = !home.join(METADATA_DIRECTORY).exists();
            findings.extend(lock(home, locked));
            findings.extend(identity(config, home, is_new));
        }
        // The check of the log directories reports this error.
        Err(_) if config.has_several_directories() => {}
        Err(error) => findings.push(Finding::fail(IDENTITY, error.to_string(), CHECK_MOUNTS)),
    }
    // The probe could take the last threads that a running broker is allowed to start.
    if !is_running {
        findings.push(threads(config));
    }
    findings.extend(listeners(config, is_running));
    findings.push(configs(config, is_new));
    findings
}

pub(super) fn is_broker_running(config: &BrokerConfig) -> bool {
    let home = find_home(config).map(|home| home.source.unwrap_or(home.path));
    home.is_ok_and(|home| matches!(is_locked(&home), Ok(true)))
}

fn is_locked(home: &Path) -> io::Result<bool> {
    let file = File::options()
        .read(true)
        .write(true)
        .open(home.join(".lock"))?;
    match file.try_lock_shared() {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn lock(home: &Path, is_locked: io::Result<bool>) -> Option<Finding> {
    let path = shell_word(&home.to_string_lossy());
    match is_locked {
        Ok(false) => None,
        Ok(true) => Some(Finding::warn(
            LOCK,
            format!("{path} is in use by a running broker"),
            "stop that broker before you start another on this directory",
        )),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            None
        }
        Err(error) => Some(Finding::fail(
            LOCK,
            format!("cannot lock {path}: {error}"),
            format!("run preflight and the broker as the owner of the files: ls -la {path}"),
        )),
    }
}

fn identity(config: &BrokerConfig, home: &Path, is_new: bool) -> Option<Finding> {
    // Among several directories, the metadata log may be in the middle of a move.
    if is_new && !config.has_several_directories() {
        let error = DataDirectoryError::MetadataMissing {
            path: home.join(METADATA_DIRECTORY),
            evidence: evidence_of_use(home).ok()??,
        };
        return Some(Finding::fail(IDENTITY, error.to_string(), CHECK_MOUNTS));
    }
    // Only the node id can be compared, because the cluster id is in the metadata log.
    let error = check_identity(home, config.node_id, None).err()?;
    let DataDirectoryError::OtherNode { found, .. } = &error else {
        return None;
    };
    let fix = format!("set node.id={found}, or choose another directory");
    // Without a node id, the caller has probably left out the broker's config file.
    Some(if config.is_set_at_start("node.id") {
        Finding::fail(IDENTITY, error.to_string(), fix)
    } else {
        Finding::warn(IDENTITY, error.to_string(), fix)
    })
}

fn threads(config: &BrokerConfig) -> Finding {
    const CHECK: &str = "threads";
    let demand = ThreadDemand::of(config, shard_count(config));
    match demand.probe() {
        Ok(None) => Finding::ok(CHECK, format!("{} can be started", demand.needed_count)),
        Ok(Some(shares)) => Finding::warn(CHECK, demand.describe(&shares), RAISE_LIMIT),
        Err(error) => Finding::fail(CHECK, error.to_string(), RAISE_LIMIT),
    }
}

fn listeners(config: &BrokerConfig, is_running: bool) -> Vec<Finding> {
    const CHECK: &str = "listeners";
    let failures = start_checks::listeners(config);
    if failures.is_empty() {
        return vec![Finding::ok(CHECK, "all can be bound")];
    }
    let findings = failures.into_iter().filter_map(|(name, error)| {
        let found = format!("{name}: {error}");
        let StartError::Listen(NetError::AddressInUse { address }) = error else {
            let fix = format!("set {name} to an address of this machine, with a port above 1023");
            return Some(Finding::fail(CHECK, found, fix));
        };
        let port = address.port();
        let fix = format!("change {name}, or stop the port's user: ss -ltnp 'sport = {port}'");
        (!is_running).then(|| Finding::warn(CHECK, found, fix))
    });
    findings.collect()
}

fn configs(config: &BrokerConfig, is_new: bool) -> Finding {
    const CHECK: &str = "configs";
    const FIX: &str = "correct that config, or make its file readable for the broker's user";
    let mut checked = start_checks::security(config);
    if is_new {
        checked = checked.and_then(|()| start_checks::first_start(config));
    }
    match checked {
        Ok(()) => Finding::ok(CHECK, "the files and hosts that they name are usable"),
        Err(error) => Finding::fail(CHECK, error.to_string(), FIX),
    }
}
