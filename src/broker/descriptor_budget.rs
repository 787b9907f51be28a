//! Divides the process's file descriptors among their users. All descriptors form one budget, and only this file divides it:
//!
//! ```text
//! effective limit (RLIMIT_NOFILE, with the soft limit raised to the hard limit)
//! | open at startup | reserve: metadata, io_urings, listeners, indexes, recovery | admin | connections | segment files, for each shard |
//! ```
//!
//! Connections and segment files are counted against their own shares, so neither can take descriptors from the other. The reserve is sized
//! for the most descriptors that all other users have open at one time.

use std::sync::OnceLock;

use corelog_base::config::BrokerConfig;
use corelog_base::metrics::BudgetPart;
use corelog_base::model::limits::{ADMIN_CONNECTIONS_MAX, BLOCKING_THREADS_PER_EXECUTOR};
use corelog_io::descriptors::{self, OpenDescriptors};
use corelog_tiering::StoreResources;

/// With one shard, client connections get at most this percentage of the descriptors that remain
/// after the reserve and the admin share. Segment files get the rest.
const CONNECTION_DESCRIPTORS_PERCENT_MAX: u64 = 40;

/// With more shards, connections keep their number as long as it is within this percentage.
const KEPT_CONNECTIONS_PERCENT_MAX: u64 = 60;

/// The reserve for the whole process: the directory lock, the controller's executor, the metadata log with its snapshot and directory, the
/// admin listener with its runtime, process metrics, signals, a log file, and a few descriptors that libraries open briefly.
const PROCESS_RESERVE: u64 = 32 + EXECUTOR_DESCRIPTORS;

/// The file descriptors of one executor: its io_uring, glommio's three unused io_urings, and their eventfds. epoll needs fewer.
const EXECUTOR_DESCRIPTORS: u64 = 8;

/// The descriptors that one blocking call has open at a time: a segment, an index and a directory.
const BLOCKING_CALL_DESCRIPTORS: u64 = 3;

/// Each shard's allowance for descriptors that close late: a rejected connection that is still closing, or a segment file that a reader
/// keeps open after its partition log has released it.
const TURNOVER_DESCRIPTORS: u64 = 8;

/// One shard's two files in a log directory: its journal (write-ahead log), and its ack buffer (a page-cache file for unwritten log bytes).
const JOURNAL_DESCRIPTORS: u64 = 2;

/// Each shard's descriptors for the source and destination files of two replica moves between log directories.
const MOVE_DESCRIPTORS: u64 = 4;

/// The descriptors reserved per shard for replication connections, enough for 33 brokers with equal shard counts. Further connections use
/// descriptors that other parts of the budget leave free.
const STREAMS_PER_SHARD: usize = 64;

/// The fewest open segment files per shard. The log cleaner holds two at a time, and clients must still be able to read and write.
const SEGMENTS_PER_SHARD_MIN: u64 = 8;
const CONNECTIONS_MIN: u64 = 8;
const ADMIN_MIN: u64 = 4;

/// The admin listener gets 1/16 of the descriptors that remain after the reserve, up to `ADMIN_CONNECTIONS_MAX`.
const ADMIN_PART: u64 = 16;

/// The descriptors reserved for the schema registry: its listener and runtime, its connections to brokers and the pipes to its child process.
const REGISTRY_RESERVE: u64 = 16;
const REGISTRY_CONNECTIONS_MAX: u64 = 512;

/// The schema registry's connection limit, given the process's open file `limit`. These descriptors come out of the budget's reserve.
pub(crate) fn registry_connections(limit: u64) -> usize {
    (limit / ADMIN_PART).clamp(CONNECTIONS_MIN, REGISTRY_CONNECTIONS_MAX) as usize
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescriptorBudget {
    pub limit: u64,
    /// The descriptors that were open at startup, plus an allowance for every use that has no field below.
    pub reserve: u64,
    pub admin: usize,
    /// The limit on client connections, for all shards together.
    pub connections: usize,
    pub segments_per_shard: usize,
    shard_count: usize,
}

/// The open file limit is too low to run a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the open file limit is {limit}, but at least {needed} are needed for {}: raise the limit \
     (ulimit -n, or LimitNOFILE for a systemd service) or lower the cores config",
    corelog_base::model::counted(shard_count, "shard")
)]
pub struct TooFewDescriptors {
    pub limit: u64,
    pub needed: u64,
    pub shard_count: usize,
}

/// The inputs from which a `DescriptorBudget` is computed.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    pub already_open: u64,
    pub shard_count: usize,
    pub listener_count: usize,
    pub connections_max: u64,
}

impl Demand {
    pub(crate) fn of(config: &BrokerConfig, shard_count: usize, already_open: u64) -> Self {
        // Count the controller's inbound and outbound peer connections, plus the shards' replication connections. A single node has so few that
        // the fixed reserve covers them.
        let of_peers = if config.cluster.is_single {
            0
        } else {
            (2 * config.cluster.peer_connections_max() + STREAMS_PER_SHARD * shard_count) as u64
        };
        let of_store = if config.remote_log.is_system_enabled {
            StoreResources::descriptor_count(shard_count)
        } else {
            0
        };
        // Each log directory after the first needs one lock file, plus the journal files of every shard.
        let further_count = config.log_dirs().len() as u64 - 1;
        let of_log_dirs = further_count * (1 + shard_count as u64 * JOURNAL_DESCRIPTORS)
            + further_count.min(1) * shard_count as u64 * MOVE_DESCRIPTORS;
        Self {
            already_open: already_open + of_peers + of_store + of_log_dirs,
            shard_count,
            listener_count: config.listeners.len(),
            connections_max: u64::from(config.connections_max),
        }
    }

    /// The lowest open file limit (RLIMIT_NOFILE) with which a broker starts.
    pub(crate) fn needed(&self) -> u64 {
        self.reserve()
            + ADMIN_MIN
            + CONNECTIONS_MIN
            + self.shard_count as u64 * SEGMENTS_PER_SHARD_MIN
    }

    fn reserve(&self) -> u64 {
        let per_shard = EXECUTOR_DESCRIPTORS
            + self.listener_count as u64
            + BLOCKING_THREADS_PER_EXECUTOR as u64 * BLOCKING_CALL_DESCRIPTORS
            + JOURNAL_DESCRIPTORS
            + TURNOVER_DESCRIPTORS;
        self.already_open + PROCESS_RESERVE + self.shard_count as u64 * per_shard
    }
}

/// The number of file descriptors that the process has open, or 0 if /proc is missing. Returning 0 is safe, because the budget's fixed reserve
/// covers the few descriptors inherited from a shell.
///
/// Only the first call counts, so that preflight and the start compute the same budget. The reserve
/// covers what a start opens in between: the directory locks and the signal pipe.
pub(crate) fn already_open() -> u64 {
    static COUNT: OnceLock<u64> = OnceLock::new();
    *COUNT.get_or_init(|| {
        let count = OpenDescriptors::new().and_then(|open| open.count());
        count.unwrap_or_default()
    })
}

/// An upper bound on the connections of any budget under the open file limit `limit`.
pub(crate) fn connections_at_most(config: &BrokerConfig, limit: u64) -> usize {
    let by_files = limit.saturating_mul(CONNECTION_DESCRIPTORS_PERCENT_MAX) / 100;
    by_files.min(config.connections_max.into()) as usize
}

impl DescriptorBudget {
    /// Raises the process's open file limit as far as allowed, and divides it among the uses. Call this before the process opens many files.
    pub fn of_process(
        config: &BrokerConfig,
        shard_count: usize,
    ) -> Result<Self, TooFewDescriptors> {
        let limit = descriptors::raise_limit();
        let mut open_count = already_open();
        if matches!(config.schema_registry(), Ok(Some(_))) {
            open_count += registry_connections(limit) as u64 + REGISTRY_RESERVE;
        }
        let budget = Self::for_shards(limit, shard_count, |count| {
            Demand::of(config, count, open_count)
        })?;
        tracing::debug!(
            limit,
            reserve = budget.reserve,
            admin = budget.admin,
            connections = budget.connections,
            segments_per_shard = budget.segments_per_shard,
            "file descriptors"
        );
        Ok(budget)
    }

    fn for_shards(
        limit: u64,
        shard_count: usize,
        demand_of: impl Fn(usize) -> Demand,
    ) -> Result<Self, TooFewDescriptors> {
        let of_one_shard = Self::divide(limit, demand_of(1));
        let demand = Demand {
            connections_max: of_one_shard.map_or(0, |budget| budget.connections as u64),
            ..demand_of(shard_count)
        };
        Self::divide_at(limit, demand, KEPT_CONNECTIONS_PERCENT_MAX)
    }

    pub fn divide(limit: u64, demand: Demand) -> Result<Self, TooFewDescriptors> {
        Self::divide_at(limit, demand, CONNECTION_DESCRIPTORS_PERCENT_MAX)
    }

    fn divide_at(
        limit: u64,
        demand: Demand,
        connections_percent_max: u64,
    ) -> Result<Self, TooFewDescriptors> {
        let shards = demand.shard_count as u64;
        let (reserve, needed) = (demand.reserve(), demand.needed());
        if limit < needed {
            return Err(TooFewDescriptors {
                limit,
                needed,
                shard_count: demand.shard_count,
            });
        }
        let divided = limit - reserve;
        let least_of_others = CONNECTIONS_MIN + shards * SEGMENTS_PER_SHARD_MIN;
        let admin = (divided / ADMIN_PART)
            .clamp(ADMIN_MIN, ADMIN_CONNECTIONS_MAX as u64)
            .min(divided - least_of_others);
        let rest = divided - admin;
        let connections = (rest * connections_percent_max / 100)
            .min(demand.connections_max)
            .clamp(CONNECTIONS_MIN, rest - shards * SEGMENTS_PER_SHARD_MIN);
        Ok(Self {
            limit,
            reserve,
            admin: admin as usize,
            connections: connections as usize,
            segments_per_shard: ((rest - connections) / shards) as usize,
            shard_count: demand.shard_count,
        })
    }

    /// Each use's name and number of descriptors, for the metrics. Their sum is at most the open file limit.
    pub fn parts(&self) -> Vec<BudgetPart> {
        vec![
            ("reserve", self.reserve),
            ("admin", self.admin as u64),
            ("connections", self.connections as u64),
            ("segments", self.segments()),
        ]
    }

    /// The limit on open segment files, for all shards together.
    pub fn segments(&self) -> u64 {
        (self.segments_per_shard * self.shard_count) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demand(shard_count: usize) -> Demand {
        Demand {
            already_open: 5,
            shard_count,
            listener_count: 1,
            connections_max: 10_000,
        }
    }

    #[test]
    fn the_parts_never_exceed_the_limit_and_each_gets_its_minimum() {
        for shard_count in [1, 2, 7, 64] {
            let needed = DescriptorBudget::divide(0, demand(shard_count))
                .unwrap_err()
                .needed;
            for limit in (needed..needed + 300).chain([4_096, 20_000, 1 << 20]) {
                let Ok(budget) = DescriptorBudget::divide(limit, demand(shard_count)) else {
                    assert!(limit < needed, "{limit}");
                    continue;
                };
                let sum: u64 = budget.parts().iter().map(|(_, count)| count).sum();
                assert!(sum <= limit, "{budget:?}");
                assert!(
                    sum + shard_count as u64 > limit,
                    "{budget:?} leaves some unused"
                );
                assert!(budget.admin as u64 >= ADMIN_MIN);
                assert!(budget.connections as u64 >= CONNECTIONS_MIN);
                assert!(budget.segments_per_shard as u64 >= SEGMENTS_PER_SHARD_MIN);
            }
            let refused = DescriptorBudget::divide(needed - 1, demand(shard_count)).unwrap_err();
            assert_eq!((refused.limit, refused.needed), (needed - 1, needed));
        }
    }

    #[test]
    fn more_shards_keep_the_connections_of_one() {
        let counts = [1, 2, 15, 63].map(|count| {
            DescriptorBudget::for_shards(20_000, count, demand)
                .unwrap()
                .connections
        });
        assert_eq!(counts, [counts[0]; 4]);
    }

    #[test]
    fn segments_get_the_descriptors_that_connections_cannot_use() {
        let many = DescriptorBudget::divide(20_000, demand(2)).unwrap();
        let few = Demand {
            connections_max: 100,
            ..demand(2)
        };
        let few = DescriptorBudget::divide(20_000, few).unwrap();
        assert_eq!(few.connections, 100);
        assert!(few.segments_per_shard > many.segments_per_shard + 3_000);
    }

    #[test]
    fn descriptors_that_are_already_open_count_towards_the_reserve() {
        let budget = |already_open| {
            let demand = Demand {
                already_open,
                ..demand(2)
            };
            DescriptorBudget::divide(1_024, demand).unwrap()
        };
        let (few, many) = (budget(3), budget(503));
        assert_eq!(many.reserve, few.reserve + 500);
        assert!(many.connections < few.connections);
    }
}
