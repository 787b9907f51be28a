use corelog_io::answer::Answer;

use super::*;

const SHARD_COUNTS: [usize; 4] = [2, 15, 32, 63];
const LIMIT_MIB: usize = 256;

/// Shards with one log each. They have no ticks, and evict only when they add an entry or are woken.
struct Broker {
    budget: CacheBudget,
    shards: Vec<Shard>,
    wake_count: usize,
}

struct Shard {
    cache: Cache,
    tail: TailCache,
    written_mib: usize,
    woken: Answer<()>,
}

impl Broker {
    fn new(shard_count: usize) -> Self {
        Self::with(CacheBudget::new(LIMIT_MIB * MIB, shard_count), shard_count)
    }

    fn with(budget: CacheBudget, shard_count: usize) -> Self {
        let shard = |_| {
            let cache = cache_of(&budget);
            Shard {
                woken: cache.next_excess(),
                cache,
                tail: TailCache::default(),
                written_mib: 0,
            }
        };
        Self {
            shards: (0..shard_count).map(shard).collect(),
            budget,
            wake_count: 0,
        }
    }

    /// All shards but the first have written in turn, until the cache was full.
    fn full(shard_count: usize) -> Self {
        let mut broker = Self::new(shard_count);
        for number in 0..2 * LIMIT_MIB {
            broker.write(1 + number % (shard_count - 1), 1);
        }
        broker.wake_count = 0;
        broker
    }

    fn write_while_others_stall(&mut self, shard: usize, mib: usize) {
        let shard = &mut self.shards[shard];
        let range = shard.written_mib..shard.written_mib + mib;
        shard.written_mib = range.end;
        write(&shard.cache, &shard.tail, 0, range);
    }

    fn write(&mut self, shard: usize, mib: usize) {
        for _ in 0..mib {
            self.write_while_others_stall(shard, 1);
            self.run_woken();
        }
    }

    fn scan(&mut self, shard: usize, numbers: Range<u64>) {
        for number in numbers {
            scan(&self.shards[shard].cache, 1, number..number + 1);
            self.run_woken();
        }
    }

    fn run_woken(&mut self) {
        while let Some(shard) = self.shards.iter_mut().find(|one| one.woken.is_ready()) {
            self.wake_count += 1;
            shard.woken = shard.cache.next_excess();
            while shard.cache.evict_excess() {}
        }
        assert!(self.budget.held_bytes() <= self.budget.limit_bytes());
    }

    fn cached_mib(&self, shard: usize) -> usize {
        cached_mib(&self.shards[shard].tail)
    }
}

#[test]
fn one_busy_shard_takes_the_memory_of_idle_ones() {
    for shard_count in SHARD_COUNTS {
        let mut broker = Broker::full(shard_count);
        broker.write(0, 200);
        assert_eq!(broker.cached_mib(0), 200, "{shard_count}");
        let wake_count = broker.wake_count;
        assert!(wake_count <= 250, "{wake_count} is not about one per MiB");
        broker.write(0, 200);
        assert!(broker.cached_mib(0) >= 250, "{shard_count}");
    }
}

#[test]
fn new_writes_replace_the_blocks_of_other_shards() {
    for (shard_count, read_count) in SHARD_COUNTS.into_iter().zip([1, 2, 1, 2]) {
        let mut broker = Broker::new(shard_count);
        for number in 0..2 * LIMIT_MIB {
            for _ in 0..read_count {
                broker.scan(number % shard_count, number as u64..number as u64 + 1);
            }
        }
        broker.write(0, 160);
        assert_eq!(broker.cached_mib(0), 160, "{shard_count}");
    }
}

#[test]
fn a_scan_spares_the_recent_writes_of_other_shards() {
    for shard_count in SHARD_COUNTS {
        let mut broker = Broker::full(shard_count);
        broker.write(0, 64);
        broker.scan(1, 0..5_000);
        let cached: usize = (0..shard_count).map(|one| broker.cached_mib(one)).sum();
        assert!(cached >= 230 - shard_count / 2, "{cached}");
        broker.write(0, 64);
        assert_eq!(broker.cached_mib(0), 128, "{shard_count}");
    }
}

#[test]
fn a_steady_load_wakes_no_shard() {
    for shard_count in [2, 15] {
        let mut broker = Broker::new(shard_count);
        for number in 0..8 * LIMIT_MIB {
            broker.write(number % shard_count, 1);
        }
        assert_eq!(broker.wake_count, 0, "{shard_count}");
    }
}

#[test]
fn only_a_shard_with_old_entries_is_woken() {
    let mut broker = Broker::new(15);
    broker.write(1, 150);
    broker.write(2, 100);
    broker.write_while_others_stall(0, 20);
    let is_woken = |shard: &usize| broker.shards[*shard].woken.is_ready();
    assert_eq!(Vec::from_iter((0..15).filter(is_woken)), [1]);
}

#[test]
fn stalled_shards_cost_no_recent_write_until_the_overdraft_is_used() {
    for shard_count in SHARD_COUNTS {
        let mut broker = Broker::full(shard_count);
        broker.write_while_others_stall(0, 64);
        assert_eq!(broker.cached_mib(0), 64, "{shard_count}");
        broker.write_while_others_stall(0, 500);
        assert!(broker.budget.held_bytes() <= (LIMIT_MIB + 64 + 1) * MIB);
        broker.run_woken();
    }
}

#[test]
fn no_shard_exceeds_the_limit_alone_while_another_is_stalled() {
    let mut broker = Broker::new(2);
    broker.write(1, 1);
    broker.write_while_others_stall(0, 2 * LIMIT_MIB);
    assert!(broker.shards[0].cache.bytes() <= LIMIT_MIB * MIB);
}

#[test]
fn a_lower_limit_keeps_the_newest_entries_of_the_broker() {
    for shard_count in SHARD_COUNTS {
        let mut broker = Broker::full(shard_count);
        broker.write(0, 24);
        broker.budget.set_limit(32 * MIB);
        broker.run_woken();
        assert_eq!(broker.cached_mib(0), 24, "{shard_count}");
    }
}

#[test]
fn a_shard_grows_without_resident_memory_if_the_cache_is_full() {
    let mut broker = Broker::with(CacheBudget::growing_while(600 * MIB, 4, || false), 4);
    (1..4).for_each(|shard| broker.write(shard, 200));
    broker.write(0, 1_000);
    assert!(broker.cached_mib(0) >= 500, "{}", broker.cached_mib(0));
}

#[test]
fn the_shards_that_read_from_disk_share_the_room_to_prefetch() {
    let mut broker = Broker::full(63);
    let room_mib = |broker: &Broker| broker.shards[0].cache.room_ahead_bytes() / MIB;
    assert_eq!(room_mib(&broker), LIMIT_MIB / 4);
    (0..32).for_each(|shard| broker.scan(shard, 0..1));
    assert_eq!(room_mib(&broker), LIMIT_MIB / 4 / 32);
    broker.scan(0, 1..70);
    assert_eq!(
        room_mib(&broker),
        LIMIT_MIB / 4 / 32,
        "the others may return"
    );
    broker.scan(0, 70..LIMIT_MIB as u64 + 6);
    assert_eq!(room_mib(&broker), LIMIT_MIB / 4);
}
