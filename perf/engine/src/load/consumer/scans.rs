//! The audit's part of the load: the scans that consumers fill, and the reader that fills them where no consumer does.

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
    /// Readers that only verify. They count in no result of the step.
    pub readers: Vec<ReadPlan>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScannedTopic {
    pub name: String,
    pub partition_count: usize,
    pub is_compacted: bool,
}

/// One scan for each partition. The members of a group share it, so that a rebalance does not interrupt it.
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

    /// None: the topic is not verified during the load.
    pub(super) fn lock(&self, topic: &str, partition: usize) -> Option<MutexGuard<'_, Scan>> {
        let scan = self.0.get(topic)?.get(partition)?;
        Some(scan.lock().expect("no reader panics"))
    }

    /// The scans that a reader has advanced.
    pub fn started(&self) -> Vec<Scan> {
        let scans = self.0.values().flatten();
        scans
            .map(|scan| scan.lock().expect("no reader panics").clone())
            .filter(|scan| scan.next_offset() > 0)
            .collect()
    }
}
