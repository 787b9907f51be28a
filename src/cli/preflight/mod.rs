//! Checks that the machine meets a broker's requirements and recommendations.
//!
//! Except for the check of the kernel version, each check tries the operation or queries the kernel. FAIL means that a broker cannot run
//! here. WARN means that a broker can run, but not as well as it could. Every result other than OK includes the command that fixes it.

mod data_directory;
mod discard;
mod distribution;
mod io_uring;
mod log_dirs;
mod log_file;
mod machine;
mod remote_store;
mod report;
mod resource_limits;
mod start;

use std::path::Path;

use corelog_base::config::BrokerConfig;

pub(super) use io_uring::IO_URING;
pub(super) use log_dirs::LOG_DIRS;
pub use report::{Finding, Report, Status};

/// Runs every check for a broker with this config. As a side effect, raises this process's soft resource limits to the hard limits, which
/// a broker needs.
pub fn run(data: &Path, config: &BrokerConfig) -> Report {
    Report::new(data, check_machine(data, config, || false))
}

/// Like `run`, but also tries the steps of a start, and checks the remote store. A starting broker
/// skips the store, because it must start while the store is down.
pub(super) fn run_with_store(config: &BrokerConfig) -> Report {
    let mut findings = check_machine(&config.log_dir, config, || start::is_broker_running(config));
    findings.extend(start::checks(config));
    findings.extend(config.remote_store().as_ref().map(remote_store::check));
    Report::new(&config.log_dir, findings).with_log_dirs(config.log_dirs())
}

fn check_machine(
    data: &Path,
    config: &BrokerConfig,
    is_running: impl FnOnce() -> bool,
) -> Vec<Finding> {
    // These checks run first, because they raise the resource limits (`ulimit`) that the other checks run under.
    let open_files = resource_limits::open_files(config);
    let [rings, locked_memory] = io_uring::checks(config, is_running);
    let can_run_executor = [&locked_memory, &open_files, &rings]
        .iter()
        .all(|finding| finding.status != Status::Fail);
    let check_log_file = |directory: &Path| {
        if can_run_executor {
            log_file::check(directory)
        } else {
            log_file::not_checked()
        }
    };
    let mut findings = vec![machine::kernel(), rings];
    findings.extend(
        if data == config.log_dir && config.has_several_directories() {
            log_dirs::checks(config, check_log_file)
        } else {
            data_directory::checks(data, config.disk_high_watermark, check_log_file)
        },
    );
    findings.extend([
        locked_memory,
        open_files,
        resource_limits::memory(config),
        resource_limits::cores(config),
        machine::congestion_control(),
    ]);
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_that_does_not_exist_yet_is_checked_and_not_made() {
        let parent = tempfile::tempdir().unwrap();
        let data = parent.path().join("a/b");
        let report = run(&data, &BrokerConfig::default());
        assert!(
            report
                .findings()
                .iter()
                .all(|finding| finding.check != "data directory" || finding.status == Status::Ok)
        );
        assert_eq!(
            std::fs::read_dir(parent.path()).unwrap().count(),
            0,
            "a check leaves nothing behind"
        );
    }

    #[test]
    fn a_data_directory_that_is_a_file_fails_and_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let report = run(file.path(), &BrokerConfig::default());
        let failed: Vec<&Finding> = report
            .findings()
            .iter()
            .filter(|finding| finding.status == Status::Fail)
            .collect();
        assert_eq!(failed.len(), 1, "{report}");
        assert!(
            failed[0].found.contains(&file.path().display().to_string()),
            "{report}"
        );
        assert!(failed[0].fix.is_some());
    }

    #[test]
    fn every_warning_and_failure_has_a_fix() {
        for data in ["/dev/shm/corelog-preflight-test", "/proc/corelog", "."] {
            for finding in run(Path::new(data), &BrokerConfig::default()).findings() {
                assert!(
                    finding.status == Status::Ok || finding.fix.is_some(),
                    "{finding:?}"
                );
            }
        }
    }
}
