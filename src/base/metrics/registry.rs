//! The registry that holds the metrics of all shards.

use std::sync::{Arc, OnceLock};

use super::directory::DirectoryMetrics;
use super::shard::{ShardMetricValues, ShardMetrics};
use crate::model::ShardId;

/// The metrics of all shards. The registry is created before the shards start, and is cheap to clone.
#[derive(Clone, Debug)]
pub struct MetricsRegistry {
    shards: Arc<[Arc<ShardMetricValues>]>,
    directory: Arc<DirectoryMetrics>,
    budgets: Arc<Budgets>,
}

/// One share of the process's memory or file descriptors: the name of its use, and its limit in bytes or descriptors.
pub type BudgetPart = (&'static str, u64);

/// How the process divided its file descriptors and memory at startup.
#[derive(Debug, Default)]
struct Budgets {
    descriptors: OnceLock<Vec<BudgetPart>>,
    memory: OnceLock<Vec<BudgetPart>>,
}

impl MetricsRegistry {
    pub fn new(shard_count: u16) -> Self {
        Self {
            shards: (0..shard_count)
                .map(|shard| Arc::new(ShardMetricValues::new(ShardId(shard))))
                .collect(),
            directory: Arc::default(),
            budgets: Arc::default(),
        }
    }

    /// Records how the file descriptors were divided. Must be called only once, at startup.
    pub fn set_descriptor_budget(&self, parts: Vec<BudgetPart>) {
        let is_first = self.budgets.descriptors.set(parts).is_ok();
        assert!(is_first, "the descriptor budget is set once");
    }

    /// Records how the memory was divided. Must be called only once, at startup.
    pub fn set_memory_budget(&self, parts: Vec<BudgetPart>) {
        let is_first = self.budgets.memory.set(parts).is_ok();
        assert!(is_first, "the memory budget is set once");
    }

    pub fn memory_budget(&self) -> &[BudgetPart] {
        self.budgets.memory.get().map_or(&[], Vec::as_slice)
    }

    pub fn descriptor_budget(&self) -> &[BudgetPart] {
        self.budgets.descriptors.get().map_or(&[], Vec::as_slice)
    }

    /// Returns the write handle for one shard's metrics. Call this on the shard's own thread: the first caller's thread becomes the only
    /// writer, and a call from another thread panics.
    pub fn shard(&self, shard: ShardId) -> ShardMetrics {
        ShardMetrics::new(self.shards[shard.index()].clone(), self.directory.clone())
    }

    pub fn directory(&self) -> &DirectoryMetrics {
        &self.directory
    }

    pub fn shards(&self) -> &[Arc<ShardMetricValues>] {
        &self.shards
    }
}
