//! Preflight checks of open files, memory and cores.

use super::report::Finding;
use corelog_base::config::{BrokerConfig, Cores};
use corelog_broker::core_plan::CorePlan;
use corelog_broker::descriptor_budget::DescriptorBudget;
use corelog_broker::memory_budget::MemoryBudget;
use corelog_broker::shard_count;

/// Each connection and each open log file uses one file descriptor.
const OPEN_FILES_ADVISED: u64 = 16_384;

pub(super) const RAISE_OPEN_FILES: &str = "ulimit -Hn 1048576 && ulimit -n 1048576 (needs root; for a systemd service: LimitNOFILE=1048576; \
     for all logins: add '* - nofile 1048576' to /etc/security/limits.conf)";

pub(super) fn open_files(config: &BrokerConfig) -> Finding {
    const CHECK: &str = "open files";
    let budget = match DescriptorBudget::of_process(config, shard_count(config)) {
        Ok(budget) => budget,
        Err(too_few) => return Finding::fail(CHECK, too_few.to_string(), RAISE_OPEN_FILES),
    };
    let memory = MemoryBudget::of_process(config, shard_count(config), budget.connections);
    let connections = match memory {
        Ok(memory) => {
            let cause = memory.connection_limit_name(config, budget.connections);
            format!("{} for connections (set by {cause})", memory.connections)
        }
        Err(_) => format!("{} for connections", budget.connections),
    };
    let found = format!(
        "at most {}: {connections}, {} for segment files",
        budget.limit,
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
    let descriptors = DescriptorBudget::of_process(config, shard_count(config));
    let connections_max =
        descriptors.map_or(config.connections_max as usize, |budget| budget.connections);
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
    match CorePlan::of_process(config) {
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

#[cfg(test)]
mod tests {
    use rustix::process::{Resource, getrlimit};

    use super::*;

    #[test]
    fn the_soft_limit_of_open_files_is_raised_to_the_hard_one() {
        open_files(&BrokerConfig::default());
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
    }
}
