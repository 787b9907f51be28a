//! Tests of the division of memory.

use super::*;

const GIB: u64 = 1024 * MIB;

fn limit(bytes: u64) -> MemoryLimit {
    MemoryLimit {
        bytes,
        source: None,
    }
}

fn demand(shard_count: usize) -> Demand {
    Demand {
        shard_count,
        tail_cache_bytes: None,
        connections_max: 8_000,
        bytes_per_connection: RECV_BUF_BYTES_MIN,
        offsets_partition_count: 50,
        cleaner_key_bytes: 128 * MIB,
    }
}

fn sum(budget: &MemoryBudget) -> u64 {
    budget.parts().iter().map(|(_, bytes)| bytes).sum()
}

#[test]
fn on_a_large_machine_the_cache_has_half_and_every_other_part_its_preferred_size() {
    let budget = MemoryBudget::divide(limit(24 * GIB), demand(2)).unwrap();
    assert!(budget.is_plenty);
    assert_eq!(budget.tail_cache_bytes as u64, 12 * GIB);
    assert_eq!(
        budget.share.read_blocks_bytes,
        READ_BLOCKS_BYTES_MAX_PER_SHARD
    );
    assert_eq!(budget.share.free_chunks_bytes, CHUNK_POOL_FREE_BYTES_MAX);
    assert_eq!(budget.share.free_buffers_bytes, RECV_POOL_BYTES_PER_SHARD);
    assert_eq!(
        budget.share.request_bytes,
        REQUEST_BYTES_IN_FLIGHT_PER_SHARD_MAX
    );
    assert_eq!(budget.share.reply_bytes, REPLY_BYTES_PER_SHARD_MAX);
    assert_eq!(budget.touched_ahead_bytes, PREFAULT_BYTES_MAX);
    assert_eq!(
        budget.share.decompression_window_bytes,
        DECOMPRESSED_BATCH_BYTES_MAX
    );
    assert_eq!(budget.connections, 8_000);
    assert!(sum(&budget) < 24 * GIB);
}

#[test]
fn the_parts_never_exceed_the_limit_and_shrink_with_it() {
    for shard_count in [1, 2, 8, 64] {
        let refused = MemoryBudget::divide(limit(0), demand(shard_count)).unwrap_err();
        let mut larger = None;
        let needed_mib = refused.needed_bytes.div_ceil(MIB);
        MemoryBudget::divide(limit((needed_mib - 2) * MIB), demand(shard_count)).unwrap_err();
        let limits_mib: Vec<u64> = (needed_mib..64 * 1024).step_by(97).collect();
        for mib in limits_mib.into_iter().rev() {
            let budget = MemoryBudget::divide(limit(mib * MIB), demand(shard_count)).unwrap();
            assert!(sum(&budget) <= mib * MIB, "{budget:?}");
            if let Some(larger) = larger {
                for (part, more) in budget.parts().iter().zip(MemoryBudget::parts(&larger)) {
                    assert!(part.1 <= more.1, "{} at {mib} MiB", part.0);
                }
            }
            larger = Some(budget);
        }
    }
}

#[test]
fn more_shards_do_not_lower_the_connections_of_a_server() {
    for shard_count in [2, 15, 63] {
        let budget = MemoryBudget::divide(limit(16 * GIB), demand(shard_count)).unwrap();
        assert_eq!(budget.connections, 8_000, "{shard_count} shards");
    }
}

#[test]
fn the_limits_that_refuse_clients_fit_into_memory_together_once_the_cache_has_shrunk() {
    for shard_count in [1, 2, 11, 30, 63] {
        for (mib, connections_max) in (256..20_000)
            .step_by(61)
            .zip([8_000, 400_000].into_iter().cycle())
        {
            let asking = Demand {
                connections_max,
                ..demand(shard_count)
            };
            let Ok(budget) = MemoryBudget::divide(limit(mib * MIB), asking) else {
                continue;
            };
            let is_fixed = |name| {
                ["margin", "process"].contains(name)
                    || ELASTIC_NAMES[CACHING_PART_COUNT..FIRST_REFUSING_PART].contains(name)
            };
            let fixed = budget.parts.iter().filter(|(name, _)| is_fixed(name));
            let share = &budget.share;
            let of_shard = share.request_bytes * REQUEST_COST as usize
                + share.group_bytes
                + share.decompression_window_bytes * DECOMPRESS_WINDOWS_PER_SHARD;
            let refusing = shard_count * of_shard + budget.connections * RECV_BUF_BYTES_MIN;
            let bytes = fixed.map(|(_, bytes)| bytes).sum::<u64>() + refusing as u64;
            assert!(bytes + CACHE_BYTES_MIN <= mib * MIB, "{budget:?}");
        }
    }
}

#[test]
fn the_limit_on_connections_is_named_by_its_cause() {
    let config = BrokerConfig::default();
    let names = [(2, 8_000), (24, 8_000), (24, 10_000)].map(|(gib, by_files)| {
        let budget = MemoryBudget::within(limit(gib * GIB), &config, 2, by_files).unwrap();
        budget.connection_limit_name(&config, by_files)
    });
    assert_eq!(
        names,
        [
            "the memory limit",
            "the open file limit",
            "max.connections at startup"
        ]
    );
}

#[test]
fn a_larger_cache_does_not_lower_the_limits_that_refuse_clients() {
    // For each memory limit: the connection limit and the group coordinators' memory that a broker would get with a cache of only 1/16 of it.
    for (gib, connections, group_mib) in [(1, 1_620, 38), (2, 3_470, 122), (4, 6_130, 406)] {
        let asking = Demand {
            connections_max: 10_000,
            ..demand(2)
        };
        let budget = MemoryBudget::divide(limit(gib * GIB), asking).unwrap();
        assert!(budget.connections >= connections, "{budget:?}");
        assert!(
            2 * budget.share.group_bytes as u64 >= group_mib * MIB,
            "{budget:?}"
        );
    }
}

#[test]
fn too_little_memory_is_refused_and_the_error_names_the_minimum() {
    let refused = MemoryBudget::divide(limit(100 * MIB), demand(2)).unwrap_err();
    let message = refused.to_string();
    assert!(
        message.starts_with("100 MiB of memory is too little"),
        "{message}"
    );
    let needed = refused.needed_bytes.div_ceil(MIB);
    assert!(
        message.contains(&format!("at least {needed} MiB")),
        "{message}"
    );
    assert!(needed < 300, "a container of 300 MiB does for two shards");
    MemoryBudget::divide(limit(needed * MIB), demand(2)).unwrap();
}

#[test]
fn decompression_keeps_its_minimum_at_the_lowest_memory_limit() {
    let needed = MemoryBudget::divide(limit(0), demand(2)).unwrap_err();
    let least = MemoryBudget::divide(limit(needed.needed_bytes), demand(2)).unwrap();
    let window_bytes = least.share.decompression_window_bytes as u64;
    assert!(
        window_bytes >= DECOMPRESSION_WINDOW_BYTES_MIN,
        "{window_bytes}"
    );
    let small = MemoryBudget::divide(limit(600 * MIB), demand(2)).unwrap();
    let window_bytes = small.share.decompression_window_bytes;
    assert!(
        window_bytes < DECOMPRESSED_BATCH_BYTES_MAX,
        "{window_bytes}"
    );
    let parts = small.parts();
    let part = parts.iter().find(|(name, _)| *name == "inflating").unwrap();
    assert!(part.1 >= 2 * DECOMPRESS_WINDOWS_PER_SHARD as u64 * DECOMPRESSION_WINDOW_BYTES_MIN);
}

#[test]
fn a_tail_cache_that_does_not_fit_is_reduced_with_a_warning() {
    let mut config = BrokerConfig::default();
    config.log_tail_cache_bytes = Some(2 * GIB);
    let asking = Demand {
        tail_cache_bytes: config.log_tail_cache_bytes,
        ..demand(2)
    };
    let small = MemoryBudget::divide(limit(600 * MIB), asking).unwrap();
    assert!(sum(&small) <= 600 * MIB);
    let message = small.too_large_setting(&config).unwrap();
    assert!(
        message.contains("log.tail.cache.bytes=2147483648"),
        "{message}"
    );
    assert!(
        message.contains(&small.tail_cache_bytes.to_string()),
        "{message}"
    );
    let large = MemoryBudget::divide(limit(24 * GIB), asking).unwrap();
    assert_eq!(large.tail_cache_bytes as u64, 2 * GIB);
    assert_eq!(large.too_large_setting(&config), None);
}
