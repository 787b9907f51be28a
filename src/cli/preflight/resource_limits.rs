//! Preflight checks of locked memory, open files, memory and cores.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::report::Finding;
use corelog_base::config::{BrokerConfig, Cores};
use corelog_broker::core_plan::CorePlan;
use corelog_broker::descriptor_budget::DescriptorBudget;
use corelog_broker::memory_budget::MemoryBudget;
use corelog_broker::shard_count;

/// The locked memory that a shard's executor requires for its io_uring rings.
const LOCKED_MEMORY_BYTES_MIN: u64 = 512 * 1024;

/// Each connection and each open log file uses one file descriptor.
const OPEN_FILES_ADVISED: u64 = 16_384;

pub(super) const RAISE_LOCKED_MEMORY: &str = "ulimit -l unlimited (needs root; for a systemd service: LimitMEMLOCK=infinity; \
     for all logins: add '* - memlock unlimited' to /etc/security/limits.conf)";

pub(super) const RAISE_OPEN_FILES: &str = "ulimit -Hn 1048576 && ulimit -n 1048576 (needs root; for a systemd service: LimitNOFILE=1048576; \
     for all logins: add '* - nofile 1048576' to /etc/security/limits.conf)";

pub(super) fn locked_memory() -> Finding {
    const CHECK: &str = "locked memory";
    match raise(Resource::Memlock) {
        None => Finding::ok(CHECK, "unlimited"),
        Some(bytes) if bytes < LOCKED_MEMORY_BYTES_MIN => {
            let needed = LOCKED_MEMORY_BYTES_MIN / 1024;
            Finding::fail(
                CHECK,
                format!("{} KiB; each shard's rings need {needed} KiB", bytes / 1024),
                RAISE_LOCKED_MEMORY,
            )
        }
        Some(bytes) => Finding::ok(CHECK, format!("{} KiB", bytes / 1024)),
    }
}

pub(super) fn open_files(config: &BrokerConfig) -> Finding {
    const CHECK: &str = "open files";
    let budget = match DescriptorBudget::of_process(config, shard_count(config)) {
        Ok(budget) => budget,
        Err(too_few) => return Finding::fail(CHECK, too_few.to_string(), RAISE_OPEN_FILES),
    };
    let found = format!(
        "at most {}: {} for connections, {} for segment files",
        budget.limit,
        budget.connections,
        budget.segments()
    );
    if budget.limit < OPEN_FILES_ADVISED {
        let found = format!(
            "{found}; with many partitions or connections, the broker will have to reopen files \
             often"
        );
        return Finding::warn(CHECK, found, RAISE_OPEN_FILES);
    }
    Finding::ok(CHECK, found)
}

pub(super) fn memory(config: &BrokerConfig) -> Finding {
    const CHECK: &str = "memory";
    const RAISE: &str = "give the machine or container more memory (docker run --memory; in a pod: resources.limits.memory; for a systemd service: \
         MemoryMax), or lower the cores config";
    let connections_max = config.connections_max as usize;
    let budget = match MemoryBudget::of_process(config, shard_count(config), connections_max) {
        Ok(budget) => budget,
        Err(too_little) => return Finding::fail(CHECK, too_little.to_string(), RAISE),
    };
    match budget.is_plenty {
        true => Finding::ok(CHECK, budget.summary()),
        false => {
            let found = format!(
                "{}; more memory would allow larger caches",
                budget.summary()
            );
            Finding::warn(CHECK, found, RAISE)
        }
    }
}

pub(super) fn cores(config: &BrokerConfig) -> Finding {
    const CHECK: &str = "cores";
    const AUTO: &str = "set cores=auto, or list fewer cores";
    const RAISE: &str = "to use every core, raise that limit";
    match CorePlan::with_shortage(config) {
        Err(error) => Finding::fail(CHECK, error.to_string(), AUTO),
        Ok((plan, Some(shortage))) => {
            Finding::warn(CHECK, format!("{}; {shortage}", plan.describe()), RAISE)
        }
        Ok((plan, None)) if plan.quota.is_some() && config.cores != Cores::Auto => {
            let found = format!(
                "{}: the kernel will throttle a busy broker",
                plan.describe()
            );
            Finding::warn(CHECK, found, AUTO)
        }
        Ok((plan, None)) => Finding::ok(CHECK, plan.describe()),
    }
}

/// Raises the soft limit to the hard limit, and returns the limit in effect. `None` means unlimited.
fn raise(resource: Resource) -> Option<u64> {
    let limit = getrlimit(resource);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    match setrlimit(resource, raised) {
        Ok(()) => limit.maximum,
        // A sandbox may forbid raising the limit, and the old soft limit then stays in effect.
        Err(_) => limit.current,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_of_open_files_is_raised_to_the_hard_one() {
        open_files(&BrokerConfig::default());
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
    }
}
