//! Verification during the load: consumers record what they read in each partition's `Scan`, for the audit. Where no consumer does, extra
//! readers do.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use serde::{Deserialize, Serialize};

use super::reader::ReadPlan;
use crate::load::audit::Scan;
use crate::load::record::RunId;

/// How records are verified during a load step. The default verifies none.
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

/// One `Scan` for each partition, by topic. The members of a consumer group share it, so that a rebalance does not interrupt it.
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
