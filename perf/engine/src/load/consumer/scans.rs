//! Checks records while the load runs, before retention or compaction can delete them. Consumers note what they read in each partition's
//! `Scan`, which the audit later compares with the producers' acks. If no consumer of the workload does this, extra readers are started.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};

use super::reader::ReadPlan;
use crate::load::audit::Scan;
use crate::load::record::RunId;

/// The topics whose records are checked while a load step runs, and the extra consumers that this needs. The default checks no topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ScanPlan {
    pub topics: Vec<ScannedTopic>,
    /// Extra readers that only verify records. Their reads are not included in the load step's results.
    pub readers: Vec<ReadPlan>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScannedTopic {
    pub name: String,
    pub partition_count: usize,
    pub is_compacted: bool,
}

/// One `Scan` (the account of what has been read and checked) for each partition, by topic. The members of a consumer group share a
/// partition's scan, so that the check continues when a rebalance moves the partition.
#[derive(Default)]
pub struct Scans(BTreeMap<String, Vec<Mutex<Scan>>>);

impl Scans {
    pub fn new(run: RunId, topics: &[ScannedTopic]) -> Self {
        let of_topic = |topic: &ScannedTopic| {
            let scan = |partition| Scan::new(run, &topic.name, partition, 0, topic.is_compacted);
            let scans = (0..topic.partition_count).map(scan).map(Mutex::new);
            (topic.name.clone(), scans.collect())
        };
        Self(topics.iter().map(of_topic).collect())
    }

    /// Locks the partition's scan. None if the topic is not verified during the load.
    pub(super) fn lock(&self, topic: &str, partition: usize) -> Option<MutexGuard<'_, Scan>> {
        let scan = self.0.get(topic)?.get(partition)?;
        Some(scan.lock().expect("no reader panics"))
    }

    /// Returns clones of the scans in which a reader has made progress.
    pub fn started(&self) -> Vec<Scan> {
        let scans = self.0.values().flatten();
        scans
            .map(|scan| scan.lock().expect("no reader panics").clone())
            .filter(|scan| scan.next_offset() > 0)
            .collect()
    }
}
