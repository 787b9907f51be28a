//! Finds the keys that the target has deleted, and that would stay on the source.
//!
//! Compaction removes a tombstone after `delete.retention.ms`, so the target then has no record of
//! its key. Only the keys themselves show that: the configs and the clocks may have changed.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::ops::ControlFlow;

use corelog_base::model::{IsolationLevel, Offset, counted};

use super::WayBack;
use super::partition::{Returning, read};
use crate::configs::tombstone_retention_ms;
use crate::wire::partitions::{self, Mark};
use crate::wire::{Failure, retry, topics};

/// The offset of each key's last record, by a hash of the key.
type LiveKeys = HashMap<u64, Offset>;

impl WayBack {
    /// Describes each compacted one of `partitions` that has such keys. It reads both logs whole.
    pub(super) fn deleted_keys(
        &mut self,
        partitions: &[&Returning],
    ) -> Result<Vec<String>, Failure> {
        let names = BTreeSet::from_iter(partitions.iter().map(|partition| &partition.name.topic));
        let names = Vec::from_iter(names);
        let (copies, _) = retry(self.limit, || {
            topics::describe(&mut self.target, &names, None)
        })?;
        let mut findings = Vec::new();
        for partition in partitions {
            let configs = copies.get(&partition.name.topic);
            let is_compacted = partition.limits.is_compacted()
                || configs.and_then(tombstone_retention_ms).is_some();
            if !is_compacted {
                continue;
            }
            let hasher = RandomState::new();
            let mut keys = retry(self.limit, || self.source_keys(partition, &hasher))?;
            self.read(|target| {
                read(target, &partition.name, partition.log.clone(), |record| {
                    keys.remove(&hasher.hash_one(record.key));
                    if keys.is_empty() {
                        ControlFlow::Break(())
                    } else {
                        ControlFlow::Continue(())
                    }
                })
            })?;
            findings.extend(keys.values().min().map(|offset| {
                format!(
                    "{}: the source would keep {} that the target has deleted, the first at its \
                     offset {offset}, so write the tombstones to the target again, or pass \
                     --allow-deleted-keys",
                    partition.name,
                    counted(keys.len(), "key")
                )
            }));
        }
        Ok(findings)
    }

    fn source_keys(
        &mut self,
        partition: &Returning,
        hasher: &RandomState,
    ) -> Result<LiveKeys, Failure> {
        let (name, mut keys) = (&partition.name, LiveKeys::new());
        let mut routes = self.source.layout()?.routes([&name.topic]);
        routes.retain(|(listed, _)| listed == name);
        // The partition was added after the promotion.
        if routes.is_empty() {
            return Ok(keys);
        }
        let mut offset_of = |mark| {
            let found = partitions::offsets(&mut self.source, &routes, mark);
            partitions::take_result(&mut Ok(found), name)
        };
        let (mut start, end) = (offset_of(Mark::LogStart)?, offset_of(Mark::LastStable)?);
        // The keys below a log start in the copied part have expired, and had no tombstones.
        if partition.log.start <= partition.copied_end {
            start = start.max(partition.log.start);
        }
        let mut source = self.source.endpoint().client()?;
        source.set_isolation(IsolationLevel::ReadCommitted);
        read(&mut source, name, start..end, |record| {
            let hash = hasher.hash_one(record.key);
            if record.key.is_some() && record.value.is_some() {
                keys.insert(hash, record.offset);
            } else {
                keys.remove(&hash);
            }
            ControlFlow::Continue(())
        })?;
        Ok(keys)
    }
}
