//! Divides the memory that the process may use among its components. All memory forms one budget, and only this file divides it:
//!
//! ```text
//! effective limit (the machine's memory, or a lower cgroup limit)
//! | margin: page cache, sockets, heap | process, executors | cache | requests | replies | ... | unused |
//! ```
//!
//! Every component that grows with the load has a preferred size and a minimum size with which a broker still works. The cache is served
//! first, from up to two thirds of the memory above the minimums. If the other preferred sizes do not all fit into the rest, it is divided
//! proportionally. On a large machine every component therefore gets its preferred size, and in a small container all components shrink.
//!
//! Four components refuse clients at their limits: requests, groups, decompression and connections. They are rarely full, so their limits
//! are higher than their shares: as high as if the cache used no memory. If they do use that much, `memory_watch` shrinks the cache.
//! Connections belong to no shard, so they get the limit of a broker with one shard. The other three
//! share what that leaves.

use std::path::PathBuf;

use corelog_base::config::BrokerConfig;
use corelog_base::metrics::BudgetPart;
use corelog_base::model::limits::{
    DECOMPRESS_WINDOWS_PER_SHARD, DECOMPRESSED_BATCH_BYTES_MAX, FETCH_SESSION_BYTES_PER_SHARD_MAX,
    GROUP_BYTES_PER_PARTITION_MAX, PREFAULT_BYTES_MAX, PREFAULT_BYTES_MIN,
    READ_MEMORY_BYTES_PER_EXECUTOR, RECV_BUF_BYTES_MIN, REPLY_BYTES_PER_SHARD_MAX,
    REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX,
};
use corelog_io::memory_limit::MemoryLimit;
use corelog_io::net::TLS_BYTES_PER_CONNECTION;
use corelog_shard::memory_share::MemoryShare;
use corelog_tiering::StoreResources;

/// The most bytes of free chunks (the aligned buffers for batches) that one shard keeps for reuse. The rest returns to the allocator.
const CHUNK_POOL_FREE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The bytes of disk reads that one shard may have in flight. At the limit, the shard stops prefetching.
const READ_BLOCKS_BYTES_MAX_PER_SHARD: usize = 16 * 1024 * 1024;

/// By default, the cache gets half of the memory limit.
const CACHE_PART: u64 = 2;
const CACHE_BYTES_MIN: u64 = 16 * MIB;

/// The most memory per shard for records that are not yet written to their segment files. With many partitions, more memory means larger writes.
const WRITE_BACK_BYTES_PER_SHARD_MAX: usize = 512 * 1024 * 1024;

/// The most bytes of free receive buffers that one shard keeps for reuse.
const RECV_POOL_BYTES_PER_SHARD: usize = 64 * 1024 * 1024;

/// The most replication bytes that leaders may have in flight to one shard. Each replication connection also has a minimum flow-control
/// window. That minimum is outside this budget, because a single broker needs no such memory.
const REPLICATION_BYTES_PER_SHARD_MAX: usize = 64 * 1024 * 1024;

/// Each in-flight replication byte costs this many bytes of the memory budget, because its buffer may be up to twice as large as its content.
const REPLICATION_COST: usize = 2;

/// Connections may use at most 1/3 of the memory limit.
const CONNECTIONS_PART: u64 = 3;

const MIB: u64 = 1024 * 1024;

/// The margin is 1/8 of the memory limit. It covers untracked memory: the page cache of small files, socket buffers, heap fragmentation and
/// the cluster metadata.
const MARGIN_PART: u64 = 8;
const MARGIN_BYTES_MIN: u64 = 32 * MIB;
const MARGIN_BYTES_MAX: u64 = 1024 * MIB;

/// The fixed memory for the program itself, the controller and the admin listener.
const PROCESS_BYTES: u64 = 48 * MIB;

/// The fixed memory of one shard: io_uring rings, queues, resident stack pages and small objects. Uncached disk reads are counted separately.
const EXECUTOR_BYTES: u64 = 16 * MIB;

/// The smallest limit on a decompression window: zstd's default window. With enough memory, it grows up to `DECOMPRESSED_BATCH_BYTES_MAX`.
const DECOMPRESSION_WINDOW_BYTES_MIN: u64 = 2 * MIB;

/// Decompression gets at most 1/8 of the memory limit.
const DECOMPRESSION_PART: u64 = 8;

/// Each request byte costs this many bytes of the memory budget: a received request is in a buffer of up to twice its size, and its batches
/// are copied once before they are written.
const REQUEST_COST: u64 = 2;

/// The metric labels of the components in [`Requirements::elastic`], in the same order. The first `CACHING_PART_COUNT` components are only
/// optimizations, so, like the cache, they are ignored when the limits that refuse clients are computed.
const ELASTIC_NAMES: [&str; 14] = [
    "parked_pages",
    "write_back",
    "fetch_sessions",
    "read_blocks",
    "free_chunks",
    "free_buffers",
    "copies",
    "replies",
    "touched_ahead",
    "cleaner_keys",
    "requests",
    "groups",
    "inflating",
    "connections",
];
const CACHING_PART_COUNT: usize = 3;
/// The index of the first of the components that refuse clients at their limits.
const FIRST_REFUSING_PART: usize = 10;

/// The preferred amount of pre-faulted memory is the cache's size divided by this, so that a small cache gives a small memory footprint.
const CACHE_RESERVE_PART: u64 = 4;

/// The minimum size and the preferred size of one component.
#[derive(Clone, Copy, Debug)]
struct Elastic {
    least_bytes: u64,
    wanted_bytes: u64,
}

/// The minimum and preferred sizes of all components, for a given memory limit.
struct Requirements {
    margin_bytes: u64,
    fixed_bytes: u64,
    cache: Elastic,
    elastic: [Elastic; ELASTIC_NAMES.len()],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    pub limit: MemoryLimit,
    /// Memory that no component uses. The cache shrinks to keep this much available.
    pub margin_bytes: u64,
    /// The size of the cache, for all shards together.
    pub tail_cache_bytes: usize,
    /// The most memory that is pre-faulted, that is, made resident before it is needed.
    pub touched_ahead_bytes: usize,
    /// Unused, and always 0.
    pub parked_bytes: usize,
    /// The memory limits of each shard.
    pub share: MemoryShare,
    /// The number of connections whose buffers fit into the budget.
    pub connections: usize,
    /// Whether every component got its preferred size.
    pub is_plenty: bool,
    parts: Vec<BudgetPart>,
}

/// The memory limit is too low to run a broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} MiB of memory{} is too little; a broker with {} needs at least {} MiB: raise the limit or \
     lower the cores config",
    limit.bytes / MIB,
    describe_source(limit),
    corelog_base::model::counted(shard_count, "shard"),
    needed_bytes.div_ceil(MIB)
)]
pub struct TooLittleMemory {
    pub limit: MemoryLimit,
    pub needed_bytes: u64,
    pub shard_count: usize,
}

/// The inputs from which a `MemoryBudget` is computed.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    pub shard_count: usize,
    /// `log.tail.cache.bytes`.
    pub tail_cache_bytes: Option<u64>,
    pub connections_max: u64,
    /// The memory of one connection: a receive buffer, plus TLS buffers if any listener uses TLS.
    pub bytes_per_connection: usize,
    /// The total partition count of `__consumer_offsets` and `__transaction_state`. Group and transaction coordinators share one memory budget.
    pub offsets_partition_count: u64,
    /// `log.cleaner.dedupe.buffer.size`.
    pub cleaner_key_bytes: u64,
}

impl MemoryBudget {
    /// Divides the memory that this process may use. `connections_max` is the number of connections that the other limits allow.
    pub fn of_process(
        config: &BrokerConfig,
        shard_count: usize,
        connections_max: usize,
    ) -> Result<Self, TooLittleMemory> {
        Self::within(
            MemoryLimit::in_force(),
            config,
            shard_count,
            connections_max,
        )
    }

    pub(crate) fn within(
        limit: MemoryLimit,
        config: &BrokerConfig,
        shard_count: usize,
        connections_max: usize,
    ) -> Result<Self, TooLittleMemory> {
        let demand = Self::demand(config, shard_count, connections_max);
        let store_bytes = store_bytes(config, shard_count, limit.bytes);
        let mut budget = Self::divide_beside(limit, demand, store_bytes)?;
        budget
            .parts
            .extend((store_bytes > 0).then_some(("remote_store", store_bytes)));
        Ok(budget)
    }

    /// The least memory that a broker needs, with every component at its minimum size. The safety margin in it depends on `limit_bytes`.
    pub(crate) fn needed_bytes(config: &BrokerConfig, shard_count: usize, limit_bytes: u64) -> u64 {
        let demand = Self::demand(config, shard_count, config.connections_max as usize);
        Requirements::of(limit_bytes, demand).needed_bytes()
            + store_bytes(config, shard_count, limit_bytes)
    }

    pub(crate) fn demand(
        config: &BrokerConfig,
        shard_count: usize,
        connections_max: usize,
    ) -> Demand {
        let uses_tls = config
            .listeners
            .iter()
            .any(|listener| listener.protocol.uses_tls());
        Demand {
            bytes_per_connection: RECV_BUF_BYTES_MIN
                + usize::from(uses_tls) * TLS_BYTES_PER_CONNECTION,
            shard_count,
            tail_cache_bytes: config.log_tail_cache_bytes,
            connections_max: connections_max as u64,
            cleaner_key_bytes: config.cleaner_dedupe_buffer_bytes as u64,
            offsets_partition_count: config.groups.offsets_partition_count.max(0) as u64
                + config.transactions.state_partition_count.max(0) as u64,
        }
    }

    pub fn divide(limit: MemoryLimit, demand: Demand) -> Result<Self, TooLittleMemory> {
        Self::divide_beside(limit, demand, 0)
    }

    fn divide_beside(
        limit: MemoryLimit,
        demand: Demand,
        reserved_bytes: u64,
    ) -> Result<Self, TooLittleMemory> {
        let requirements = Requirements::of(limit.bytes, demand);
        let Some(above_least) = limit
            .bytes
            .checked_sub(requirements.needed_bytes() + reserved_bytes)
        else {
            return Err(TooLittleMemory {
                limit,
                needed_bytes: Requirements::lowest_limit(demand) + reserved_bytes,
                shard_count: demand.shard_count,
            });
        };
        let Requirements {
            margin_bytes,
            fixed_bytes,
            cache,
            elastic,
        } = requirements;
        let cache_bytes = cache
            .wanted_bytes
            .min(cache.least_bytes + above_least * 2 / 3);
        let is_cache_whole = cache_bytes == cache.wanted_bytes;
        let beside_cache = above_least - (cache_bytes - cache.least_bytes);
        let wanted_above: u64 = elastic.iter().map(|it| it.above_bytes()).sum();
        let given = elastic.map(|part| part.given(beside_cache, wanted_above));
        let [
            parked,
            write_back,
            fetch_sessions,
            read_blocks,
            free_chunks,
            free_buffers,
            replication,
            replies,
            touched_ahead,
            cleaner_keys,
            ..,
        ] = given.map(to_usize);
        let working_above: u64 = (CACHING_PART_COUNT..FIRST_REFUSING_PART)
            .map(|index| given[index] - elastic[index].least_bytes)
            .sum();
        let [.., requests, groups, decompression, of_connections] = elastic;
        let for_refusing = above_least - working_above + of_connections.least_bytes;
        let connections = Requirements::connection_bytes(limit.bytes, demand).min(for_refusing);
        let others = [requests, groups, decompression];
        let others_above = others.iter().map(|part| part.above_bytes()).sum();
        let [requests, groups, decompression] = others.map(|part| {
            let without_cache = part.given(above_least, uncached_above(&elastic));
            to_usize(without_cache.min(part.given(for_refusing - connections, others_above)))
        });
        let process = [
            ("margin", margin_bytes),
            ("process", fixed_bytes),
            ("tail_cache", cache_bytes),
        ];
        let shard_count = demand.shard_count;
        Ok(Self {
            limit,
            margin_bytes,
            tail_cache_bytes: to_usize(cache_bytes),
            parked_bytes: parked,
            touched_ahead_bytes: touched_ahead,
            share: MemoryShare {
                write_back_bytes: write_back / shard_count,
                read_blocks_bytes: read_blocks / shard_count,
                free_chunks_bytes: free_chunks / shard_count,
                free_buffers_bytes: free_buffers / shard_count,
                request_bytes: requests / shard_count / REQUEST_COST as usize,
                copy_bytes: replication / shard_count / REPLICATION_COST,
                reply_bytes: replies / shard_count,
                fetch_session_bytes: fetch_sessions / shard_count,
                group_bytes: groups / shard_count,
                cleaner_key_bytes: cleaner_keys / shard_count,
                decompression_window_bytes: decompression
                    / shard_count
                    / DECOMPRESS_WINDOWS_PER_SHARD,
            },
            connections: to_usize(connections) / demand.bytes_per_connection,
            is_plenty: is_cache_whole && beside_cache >= wanted_above,
            parts: process
                .into_iter()
                .chain(ELASTIC_NAMES.into_iter().zip(given))
                .collect(),
        })
    }

    /// Lists the bytes that are reserved for each part, for the whole process. The sum is at most the limit.
    pub fn parts(&self) -> Vec<BudgetPart> {
        self.parts.clone()
    }

    /// Describes the budget in one line, for the log and the preflight check.
    pub fn summary(&self) -> String {
        let parts = self.parts();
        let parts = parts.iter().map(|(name, bytes)| {
            // Translate the component names for display. They cannot be renamed at the source, because they are also public metric labels.
            let name = match *name {
                "tail_cache" => "cache".to_owned(),
                "read_blocks" => "disk reads".to_owned(),
                "copies" => "replication".to_owned(),
                "replies" => "responses".to_owned(),
                "touched_ahead" => "pre-faulted".to_owned(),
                "inflating" => "decompression".to_owned(),
                "write_back" => "write-back".to_owned(),
                name => name.replace('_', " "),
            };
            format!("{name} {}", bytes / MIB)
        });
        let parts: Vec<_> = parts.collect();
        format!(
            "{} MiB{}: {}; room for {} connections",
            self.limit.bytes / MIB,
            describe_source(&self.limit),
            parts.join(", "),
            self.connections
        )
    }

    /// Names what limits the broker to `connections`, if the open file limit allows `by_files`.
    pub fn connection_limit_name(&self, config: &BrokerConfig, by_files: usize) -> &'static str {
        if self.connections >= config.connections_max as usize {
            "max.connections at startup"
        } else if self.connections < by_files {
            "the memory limit"
        } else {
            "the open file limit"
        }
    }

    /// Returns a warning if `log.tail.cache.bytes` does not fit into the budget.
    pub fn too_large_setting(&self, config: &BrokerConfig) -> Option<String> {
        let asked_bytes = config.log_tail_cache_bytes?;
        let got_bytes = self.tail_cache_bytes as u64;
        (asked_bytes > got_bytes).then(|| {
            format!(
                "log.tail.cache.bytes={asked_bytes} does not fit into {} MiB of memory{}: using \
                 {got_bytes} instead",
                self.limit.bytes / MIB,
                describe_source(&self.limit)
            )
        })
    }
}

impl Requirements {
    fn of(limit_bytes: u64, demand: Demand) -> Self {
        let shards = demand.shard_count as u64;
        let margin_bytes = (limit_bytes / MARGIN_PART).clamp(MARGIN_BYTES_MIN, MARGIN_BYTES_MAX);
        let executor_bytes = EXECUTOR_BYTES + READ_MEMORY_BYTES_PER_EXECUTOR as u64;
        let fixed_bytes = PROCESS_BYTES + shards * executor_bytes;
        let of_shards = |least_bytes: u64, wanted_bytes: usize| Elastic {
            least_bytes: shards * least_bytes,
            wanted_bytes: shards * wanted_bytes as u64,
        };
        let of_process = |least_bytes, wanted_bytes| Elastic {
            least_bytes,
            wanted_bytes,
        };
        let tail_cache_wanted = demand.tail_cache_bytes.unwrap_or(limit_bytes / CACHE_PART);
        let reserve_bytes = tail_cache_wanted / CACHE_RESERVE_PART;
        let group_bytes = GROUP_BYTES_PER_PARTITION_MAX as u64 * demand.offsets_partition_count;
        let windows = DECOMPRESS_WINDOWS_PER_SHARD as u64;
        let decompression_wanted = (shards * windows * DECOMPRESSED_BATCH_BYTES_MAX as u64)
            .min(limit_bytes / DECOMPRESSION_PART)
            .max(shards * windows * DECOMPRESSION_WINDOW_BYTES_MIN);
        let connection_bytes = demand.connections_max * demand.bytes_per_connection as u64;
        let elastic = [
            // `parked_pages` gets no memory. The entry exists only so that the metric keeps that label.
            of_process(0, 0),
            of_shards(MIB, WRITE_BACK_BYTES_PER_SHARD_MAX),
            of_shards(0, FETCH_SESSION_BYTES_PER_SHARD_MAX),
            of_shards(4 * MIB, READ_BLOCKS_BYTES_MAX_PER_SHARD),
            of_shards(MIB, CHUNK_POOL_FREE_BYTES_MAX),
            of_shards(4 * MIB, RECV_POOL_BYTES_PER_SHARD),
            of_shards(0, REPLICATION_COST * REPLICATION_BYTES_PER_SHARD_MAX),
            of_shards(8 * MIB, REPLY_BYTES_PER_SHARD_MAX),
            of_process(
                8 * MIB,
                reserve_bytes.clamp(PREFAULT_BYTES_MIN as u64, PREFAULT_BYTES_MAX as u64),
            ),
            // The log cleaner's dedupe buffer asks for at least 1/16 of the memory limit, even if `log.cleaner.dedupe.buffer.size` is lower,
            // because that config can be raised while the broker runs.
            of_shards(2 * MIB, 0).up_to(demand.cleaner_key_bytes.max(limit_bytes / 16)),
            of_shards(
                REQUEST_COST * 8 * MIB,
                REQUEST_COST as usize * REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX,
            ),
            of_shards(8 * MIB, 0).up_to(group_bytes.min(limit_bytes / 8)),
            of_shards(windows * DECOMPRESSION_WINDOW_BYTES_MIN, 0).up_to(decompression_wanted),
            of_process(4 * MIB, connection_bytes),
        ]
        .map(Elastic::sound);
        Self {
            margin_bytes,
            fixed_bytes,
            cache: of_process(CACHE_BYTES_MIN, tail_cache_wanted).sound(),
            elastic,
        }
    }

    fn needed_bytes(&self) -> u64 {
        let least_bytes: u64 = self.elastic.iter().map(|it| it.least_bytes).sum();
        self.margin_bytes + self.fixed_bytes + self.cache.least_bytes + least_bytes
    }

    /// The limit on the memory of connections, which does not depend on the number of shards.
    fn connection_bytes(limit_bytes: u64, demand: Demand) -> u64 {
        let of_one_shard = Self::of(
            limit_bytes,
            Demand {
                shard_count: 1,
                ..demand
            },
        );
        let above_least = limit_bytes.saturating_sub(of_one_shard.needed_bytes());
        let [.., connections] = of_one_shard.elastic;
        let bytes = connections.given(above_least, uncached_above(&of_one_shard.elastic));
        bytes.min(limit_bytes / CONNECTIONS_PART)
    }

    /// Returns the lowest memory limit with which a broker starts. The needed memory includes a safety margin that grows with the limit, but
    /// more slowly, so the loop converges.
    fn lowest_limit(demand: Demand) -> u64 {
        let mut limit_bytes = 0;
        loop {
            let needed_bytes = Self::of(limit_bytes, demand).needed_bytes();
            if needed_bytes <= limit_bytes {
                return limit_bytes;
            }
            limit_bytes = needed_bytes;
        }
    }
}

impl Elastic {
    fn above_bytes(self) -> u64 {
        self.wanted_bytes - self.least_bytes
    }

    fn up_to(self, wanted_bytes: u64) -> Self {
        Self {
            wanted_bytes,
            ..self
        }
    }

    /// Lowers the minimum to the preferred size, if the preferred size is smaller.
    fn sound(self) -> Self {
        Self {
            least_bytes: self.least_bytes.min(self.wanted_bytes),
            ..self
        }
    }

    /// The memory that this component gets: its minimum plus a proportional share of `above_least`, the bytes available beyond all minimums.
    /// `wanted_above` is how many bytes all components together would like beyond their minimums.
    fn given(self, above_least: u64, wanted_above: u64) -> u64 {
        if above_least >= wanted_above {
            return self.wanted_bytes;
        }
        let own_above = u128::from(self.above_bytes());
        let given_above = own_above * u128::from(above_least) / u128::from(wanted_above);
        self.least_bytes + u64::try_from(given_above).expect("a share is no larger than the total")
    }
}

/// What the components that are no mere optimizations would like beyond their minimums.
fn uncached_above(elastic: &[Elastic]) -> u64 {
    elastic[CACHING_PART_COUNT..]
        .iter()
        .map(|part| part.above_bytes())
        .sum()
}

/// The memory reserved for the tiered storage client, or 0 if tiered storage is disabled. It does not shrink with the other components.
fn store_bytes(config: &BrokerConfig, shard_count: usize, limit_bytes: u64) -> u64 {
    let resources = StoreResources::of_broker(shard_count, limit_bytes);
    u64::from(config.remote_log.is_system_enabled) * resources.memory_bytes()
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn describe_source(limit: &MemoryLimit) -> String {
    let path: Option<&PathBuf> = limit.source.as_ref();
    path.map_or_else(String::new, |path| format!(" (by {})", path.display()))
}

#[cfg(test)]
mod tests;
