//! The recoveries that read a whole long log. A shard runs one at a time, on one of its blocking threads, while it serves its other partitions.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use futures_lite::future;
use rustc_hash::FxHashSet;

use crate::context::ShardContext;
use crate::lifecycle::opening::PartitionToOpen;
use crate::partition_queue::PartitionQueue;
use corelog_base::metrics::Gauge;
use corelog_base::model::TopicPartition;
use corelog_io::event::Event;
use corelog_io::executor;
use corelog_storage::recovery::long_scans::{LongScans, ScanProgress};

const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
const GAUGES_PER_LOG_LINE: usize = 10;

#[derive(Default)]
pub struct LongRecoveries {
    queue: PartitionQueue,
    /// The queued partitions and the running one, unless they were cancelled.
    wanted: RefCell<FxHashSet<TopicPartition>>,
    running: RefCell<Option<(TopicPartition, Arc<ScanProgress>)>>,
    ended: Event,
}

impl LongRecoveries {
    pub fn request(&self, id: TopicPartition) {
        self.wanted.borrow_mut().insert(id);
        self.queue.enqueue(id);
    }

    pub fn has(&self, id: TopicPartition) -> bool {
        self.wanted.borrow().contains(&id)
    }

    /// The partition's directory may be touched once [`Self::until_cancelled`] has completed.
    pub fn cancel(&self, id: TopicPartition) {
        self.wanted.borrow_mut().remove(&id);
        if let Some((running, progress)) = &*self.running.borrow()
            && *running == id
        {
            progress.cancel();
        }
    }

    pub fn cancel_all(&self) {
        self.wanted
            .take()
            .into_iter()
            .for_each(|id| self.cancel(id));
    }

    pub async fn until_cancelled(&self) {
        let is_ending = || {
            self.running
                .borrow()
                .as_ref()
                .is_some_and(|(_, progress)| progress.is_cancelled())
        };
        while is_ending() {
            self.ended.wait().await;
        }
    }

    pub(super) async fn next(&self) -> TopicPartition {
        loop {
            let id = self.queue.next().await;
            if self.has(id) {
                return id;
            }
        }
    }

    /// Runs `open`, and reports its progress.
    pub(super) async fn run(
        &self,
        mut wanted: PartitionToOpen,
        context: &ShardContext,
        open: impl AsyncFnOnce(PartitionToOpen),
    ) {
        let (id, topic) = (wanted.partition, wanted.topic.name.clone());
        let progress = Arc::<ScanProgress>::default();
        wanted.long_scans = LongScans::Watch(progress.clone());
        self.running.replace(Some((id, progress.clone())));
        tracing::info!(%topic, partition = %id.partition, "recovering a log in the background");
        let report = async {
            loop {
                for _ in 0..GAUGES_PER_LOG_LINE {
                    executor::sleep(GAUGE_INTERVAL).await;
                    context
                        .metrics()
                        .set_gauge(Gauge::RecoveryRemainingBytes, progress.remaining_bytes());
                }
                let (remaining_bytes, total_bytes) =
                    (progress.remaining_bytes(), progress.total_bytes());
                tracing::info!(%topic, partition = %id.partition, remaining_bytes, total_bytes, "still recovering a log");
            }
        };
        future::or(open(wanted), report).await;
        context
            .metrics()
            .set_gauge(Gauge::RecoveryRemainingBytes, 0);
        self.wanted.borrow_mut().remove(&id);
        self.running.take();
        self.ended.notify();
    }
}
