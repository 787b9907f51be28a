//! An LRU cache of decoded remote objects (manifests, manifest pages and indexes), with a memory limit. Concurrent callers share one load.

use std::any::Any;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_base::metrics::{Gauge, ShardMetrics};
use corelog_base::model::TopicPartition;
use corelog_io::event::Event;
use corelog_io::executor;
use corelog_tiering::{Object, StoreError};

/// The heap memory for the bookkeeping of one cache entry.
const ENTRY_OVERHEAD_BYTES: usize = 256;

pub type ObjectKey = (TopicPartition, Object);

/// A decoded object, and the memory that it takes.
pub type Decoded = (Rc<dyn Any>, usize);

/// Clones share the same cache.
#[derive(Clone)]
pub struct ObjectCache(Rc<RefCell<Contents>>);

struct Contents {
    limit_bytes: usize,
    used_bytes: usize,
    last_stamp: u64,
    entries: BTreeMap<ObjectKey, Entry>,
    /// The keys by their last use, least recently used first.
    order: BTreeMap<u64, ObjectKey>,
    /// The loads in flight. The request queue of the remote store's client limits their number.
    loads: BTreeMap<ObjectKey, Rc<Load>>,
    metrics: ShardMetrics,
}

struct Entry {
    value: Rc<dyn Any>,
    size_bytes: usize,
    stamp: u64,
}

/// A load in flight. Its callers get the result from here and not from the cache, so an eviction cannot take it from them.
#[derive(Default)]
struct Load {
    result: OnceCell<Result<Rc<dyn Any>, StoreError>>,
    done: Event,
}

impl ObjectCache {
    pub fn new(limit_bytes: usize, metrics: ShardMetrics) -> Self {
        Self(Rc::new(RefCell::new(Contents {
            limit_bytes,
            used_bytes: 0,
            last_stamp: 0,
            entries: BTreeMap::new(),
            order: BTreeMap::new(),
            loads: BTreeMap::new(),
            metrics,
        })))
    }

    /// Runs `load` unless the object is cached or being loaded. A load continues if its callers are dropped. Failures are not cached.
    pub async fn get<T: 'static>(
        &self,
        key: ObjectKey,
        load: impl Future<Output = Result<Decoded, StoreError>> + 'static,
    ) -> Result<Rc<T>, StoreError> {
        let cached = self.0.borrow_mut().touch(key);
        let value = match cached {
            Some(value) => value,
            None => self.join_or_start(key, load).result().await?,
        };
        Ok(value.downcast().expect("the key determines the type"))
    }

    fn join_or_start(
        &self,
        key: ObjectKey,
        decode: impl Future<Output = Result<Decoded, StoreError>> + 'static,
    ) -> Rc<Load> {
        if let Some(load) = self.0.borrow().loads.get(&key) {
            return load.clone();
        }
        let load = Rc::new(Load::default());
        self.0.borrow_mut().loads.insert(key, load.clone());
        let (cache, running) = (self.clone(), load.clone());
        executor::spawn_local(async move {
            let result = decode.await;
            cache.0.borrow_mut().loads.remove(&key);
            if let Ok((value, size_bytes)) = &result {
                cache.0.borrow_mut().insert(key, value.clone(), *size_bytes);
            }
            running
                .result
                .get_or_init(|| result.map(|(value, _)| value));
            running.done.notify();
        })
        .detach();
        load
    }
}

impl Load {
    async fn result(self: Rc<Self>) -> Result<Rc<dyn Any>, StoreError> {
        loop {
            match self.result.get() {
                Some(result) => return result.clone(),
                None => self.done.wait().await,
            }
        }
    }
}

impl Contents {
    fn touch(&mut self, key: ObjectKey) -> Option<Rc<dyn Any>> {
        let entry = self.entries.get_mut(&key)?;
        self.last_stamp += 1;
        self.order.remove(&entry.stamp);
        self.order.insert(self.last_stamp, key);
        entry.stamp = self.last_stamp;
        Some(entry.value.clone())
    }

    /// Inserts an entry, and evicts the least recently used ones. The new entry stays even if it alone exceeds `limit_bytes`.
    fn insert(&mut self, key: ObjectKey, value: Rc<dyn Any>, size_bytes: usize) {
        self.remove(key);
        self.remove_superseded(key);
        let size_bytes = size_bytes + ENTRY_OVERHEAD_BYTES;
        while self.used_bytes + size_bytes > self.limit_bytes
            && let Some((_, &oldest)) = self.order.first_key_value()
        {
            self.remove(oldest);
        }
        self.last_stamp += 1;
        let stamp = self.last_stamp;
        self.order.insert(stamp, key);
        self.entries.insert(
            key,
            Entry {
                value,
                size_bytes,
                stamp,
            },
        );
        self.used_bytes += size_bytes;
        self.metrics
            .set_gauge(Gauge::RemoteIndexCacheBytes, self.used_bytes as u64);
    }

    /// If `key` is a manifest (a partition's segment list), removes its older versions, which no new read uses. They sort just before `key`.
    fn remove_superseded(&mut self, key: ObjectKey) {
        while let (partition, Object::Manifest(_)) = key
            && let Some((&earlier @ (other, Object::Manifest(_)), _)) =
                self.entries.range(..key).next_back()
            && other == partition
        {
            self.remove(earlier);
        }
    }

    fn remove(&mut self, key: ObjectKey) {
        if let Some(entry) = self.entries.remove(&key) {
            self.order.remove(&entry.stamp);
            self.used_bytes -= entry.size_bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use futures_lite::future::{poll_once, zip};

    use super::*;
    use corelog_base::metrics::MetricsRegistry;
    use corelog_base::model::{LeaderEpoch, PartitionIndex, ShardId, TopicId};
    use corelog_io::simulation::run_alone;
    use corelog_tiering::ObjectId;

    struct Fixture {
        cache: ObjectCache,
        load_count: Rc<Cell<u32>>,
    }

    impl Fixture {
        /// Creates a cache with room for two objects.
        fn new() -> Self {
            let metrics = MetricsRegistry::new(1).shard(ShardId(0));
            Self {
                cache: ObjectCache::new(2 * (1_000 + ENTRY_OVERHEAD_BYTES), metrics),
                load_count: Rc::default(),
            }
        }

        async fn get(&self, object: fn(ObjectId) -> Object, sequence: u64) {
            let partition = TopicPartition {
                topic: TopicId(uuid::Uuid::from_u128(1)),
                partition: PartitionIndex(0),
            };
            let id = ObjectId {
                epoch: LeaderEpoch(0),
                sequence,
                nonce: 0,
            };
            let load_count = self.load_count.clone();
            let load = async move {
                load_count.update(|count| count + 1);
                executor::sleep(Duration::from_secs(1)).await;
                Ok((Rc::new(sequence) as Rc<dyn Any>, 1_000))
            };
            let value = self.cache.get::<u64>((partition, object(id)), load).await;
            assert_eq!(*value.unwrap(), sequence);
        }
    }

    #[test]
    fn a_load_is_shared_and_outlives_the_caller_that_started_it() {
        run_alone(async |_| {
            let fixture = Fixture::new();
            assert!(poll_once(fixture.get(Object::Page, 1)).await.is_none());
            zip(fixture.get(Object::Page, 1), fixture.get(Object::Page, 1)).await;
            assert_eq!(fixture.load_count.get(), 1);
        });
    }

    #[test]
    fn the_least_recently_used_object_is_evicted() {
        run_alone(async |_| {
            let fixture = Fixture::new();
            for (sequence, load_count) in [(1, 1), (2, 2), (1, 2), (3, 3), (1, 3), (2, 4)] {
                fixture.get(Object::Page, sequence).await;
                assert_eq!(fixture.load_count.get(), load_count);
            }
        });
    }

    #[test]
    fn a_manifest_replaces_the_earlier_one_and_no_other_object() {
        run_alone(async |_| {
            let fixture = Fixture::new();
            fixture.get(Object::Page, 1).await;
            for sequence in 1..5 {
                fixture.get(Object::Manifest, sequence).await;
            }
            fixture.get(Object::Page, 1).await;
            assert_eq!(fixture.load_count.get(), 5);
        });
    }
}
