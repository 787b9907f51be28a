//! Finds how many shards `cores=auto` may run within the process's memory and file descriptors.
//!
//! A broker with as many shards as barely fit would have no cache and would accept few connections. So the broker's minimum needs may take
//! at most two thirds of the memory limit and of the open file limit. No further shard may take
//! memory from connections either.

use super::descriptor_budget::{self, Demand};
use super::memory_budget::MemoryBudget;
use corelog_base::config::BrokerConfig;
use corelog_io::descriptors;
use corelog_io::memory_limit::MemoryLimit;

/// Up to this many shards may need all of the memory or open file limit instead of two thirds, so that a small two-core machine uses both cores.
const SHARDS_WITHOUT_HEADROOM: usize = 2;

#[derive(Debug, PartialEq, Eq)]
pub struct ShardLimit {
    /// The number of shards that fit, but at least 1. If even one does not fit, the memory or descriptor budget later fails the startup with an
    /// error that states what is needed.
    pub count: usize,
    /// Describes the limit (memory or open files) that prevents more shards, for use in messages.
    pub resource: String,
}

impl ShardLimit {
    /// How many shards fit into this process's memory and open file limits. `None` if all `wanted_count` shards fit.
    pub fn of_process(config: &BrokerConfig, wanted_count: usize) -> Option<Self> {
        let (memory_bytes, files_max) = (MemoryLimit::in_force().bytes, descriptors::raise_limit());
        let files_open = descriptor_budget::already_open();
        Self::within(config, wanted_count, memory_bytes, files_max, files_open)
    }

    fn within(
        config: &BrokerConfig,
        wanted_count: usize,
        memory_bytes: u64,
        files_max: u64,
        files_open: u64,
    ) -> Option<Self> {
        let connections_max = descriptor_budget::connections_at_most(config, files_max);
        let connections_with = |count| {
            let limit = MemoryLimit {
                bytes: memory_bytes,
                source: None,
            };
            let budget = MemoryBudget::within(limit, config, count, connections_max);
            budget.map_or(0, |budget| budget.connections)
        };
        let fitting_count = most_shards(wanted_count, memory_bytes, |count| {
            MemoryBudget::needed_bytes(config, count, memory_bytes)
        });
        let keeps_connections = |count: &usize| connections_with(*count) >= connections_with(1);
        let by_memory = Self {
            count: (1..=fitting_count)
                .rev()
                .find(keeps_connections)
                .unwrap_or(1),
            resource: format!("the memory limit of {} MiB", memory_bytes >> 20),
        };
        let by_files = Self {
            count: most_shards(wanted_count, files_max, |count| {
                Demand::of(config, count, files_open).needed()
            }),
            resource: format!("the open file limit of {files_max}"),
        };
        [by_memory, by_files]
            .into_iter()
            .filter(|limit| limit.count < wanted_count)
            .min_by_key(|limit| limit.count)
    }
}

fn most_shards(wanted_count: usize, limit: u64, needed_by: impl Fn(usize) -> u64) -> usize {
    let fits = |&count: &usize| {
        let headroom = if count > SHARDS_WITHOUT_HEADROOM {
            limit / 3
        } else {
            0
        };
        needed_by(count) <= limit - headroom
    };
    (1..=wanted_count).rev().find(fits).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::descriptor_budget::DescriptorBudget;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn the_shards_fit_every_memory_limit_that_one_shard_fits_and_leave_room_for_a_cache() {
        let (config, mut previous_count) = (BrokerConfig::default(), 1);
        for bytes in (250..40_000).step_by(50).map(|mib| mib * MIB) {
            let limit = ShardLimit::within(&config, 127, bytes, u64::MAX, 0);
            let count = limit.map_or(127, |limit| limit.count);
            assert!(count >= previous_count, "{bytes}");
            previous_count = count;
            let demand = MemoryBudget::demand(&config, count, 10_000);
            let budget = MemoryBudget::divide(
                MemoryLimit {
                    bytes,
                    source: None,
                },
                demand,
            )
            .unwrap();
            assert!(
                count <= 2 || budget.tail_cache_bytes as u64 > bytes / 5,
                "{budget:?}"
            );
        }
        assert_eq!(previous_count, 127);
        assert_eq!(ShardLimit::within(&config, 2, 400 * MIB, u64::MAX, 0), None);
        assert_eq!(ShardLimit::within(&config, 1, 0, 0, 0), None);
    }

    #[test]
    fn more_cores_never_lower_the_connections() {
        let mut config = BrokerConfig::default();
        for connections_max in [10_000, 100_000] {
            config.connections_max = connections_max;
            for bytes in [250, 300, 340, 400, 512, 1_024, 2_048, 4_096, 16_384].map(|mib| mib * MIB)
            {
                let counts = [1, 2, 3, 7, 15, 63, 127].map(|wanted_count| {
                    let limit = ShardLimit::within(&config, wanted_count, bytes, 1 << 20, 0);
                    let count = limit.map_or(wanted_count, |limit| limit.count);
                    let limit = MemoryLimit {
                        bytes,
                        source: None,
                    };
                    let budget =
                        MemoryBudget::within(limit, &config, count, connections_max as usize);
                    (count, budget.unwrap().connections)
                });
                assert!(
                    counts.is_sorted_by_key(|(_, connections)| connections),
                    "{counts:?}"
                );
            }
        }
    }

    #[test]
    fn the_shards_fit_the_open_file_limit_and_leave_room_for_connections() {
        let config = BrokerConfig::default();
        let limit = ShardLimit::within(&config, 127, 1 << 40, 1_024, 5).unwrap();
        assert_eq!(limit.resource, "the open file limit of 1024");
        let budget = DescriptorBudget::divide(1_024, Demand::of(&config, limit.count, 5)).unwrap();
        assert!(limit.count > 2 && budget.connections > 100, "{budget:?}");
    }
}
