//! Reads one page of a topic's records from the partition leaders, as a `read_committed` consumer without a group would.
//!
//! Owns: the limits of a read, the order of the records, and the text that stands for their bytes. Nothing is cached.
//! Must never know: HTML. The route has checked the viewer's right to the records, because the console's own client may read any topic.
//! Runs on: one short-lived low-priority thread for each read. Only the waiting runs on the admin thread.
//! After a crash: nothing survives.

mod budget;
mod cursor;
mod decoding;
mod display;
mod kept;
mod leaders;
mod merge;
mod selection;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::survey::Peers;
use crate::viewer::Viewer;
use crate::worker::spawn_low_priority;
use budget::Budget;
use corelog_base::config::{BrokerConfig, RecordViewers};
use corelog_controller::ClusterView;
use corelog_metadata::Topic;
use corelog_registry::Registry;
use decoding::Decoder;
pub(super) use display::{Displayed, Format, display, display_schema};
pub(super) use kept::KeptRecord;
use leaders::Leaders;
pub(super) use merge::{PartitionRead, Read};
pub(super) use selection::{Direction, OFFSET_SEPARATOR, PARTITIONS_MAX, RECORDS_MAX, Selection};

pub(super) const VISIBLE_CONFIG: &str = "admin.records.visible";

/// The most pages of records that are read concurrently. A further request waits for up to `QUEUE_TIME_MAX`, and is then refused.
const READS_AT_ONCE_MAX: usize = 2;
const QUEUE_TIME_MAX: Duration = Duration::from_secs(1);

/// How long a request waits for its read. This allows for a read that overruns its time limit by one broker request, but ends before the
/// admin listener closes the HTTP connection.
const WAIT_TIME_MAX: Duration = Duration::from_secs(7);

/// After a read, its thread keeps its permit and sleeps as long as the read took, up to this time. This limits the console's load on the shards.
const REST_MAX: Duration = Duration::from_millis(500);

pub(super) struct Records {
    /// The static config, which says how to reach the inter-broker listeners.
    config: Arc<BrokerConfig>,
    viewers: RecordViewers,
    /// Whether `viewers` is the default, which trusts a loopback listener to have only local users.
    is_default: bool,
    has_allowed_hosts: bool,
    reads: Arc<Semaphore>,
    /// `None` without a schema registry on this node.
    decoder: Option<Arc<Decoder>>,
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum NotRead {
    #[error("The console is busy with other records. Try again.")]
    Busy,
    #[error("The brokers did not send the records in time. Try again, or select one partition.")]
    Late,
}

impl Records {
    pub(super) fn new(config: &BrokerConfig, registry: Option<Arc<Registry>>) -> Self {
        Self {
            config: Arc::new(config.clone()),
            viewers: config.record_viewers(),
            is_default: !config.is_set_at_start(VISIBLE_CONFIG),
            has_allowed_hosts: !config.admin_allowed_hosts().is_empty(),
            reads: Arc::new(Semaphore::new(READS_AT_ONCE_MAX)),
            decoder: registry.map(|registry| Arc::new(Decoder::new(registry))),
        }
    }

    /// Whether the config lets `viewer` browse the topics that the ACLs let it read.
    pub(super) fn are_visible_to(&self, viewer: &Viewer, is_forwarded: bool) -> bool {
        let may_be_remote = is_forwarded || self.has_allowed_hosts;
        match self.viewers {
            RecordViewers::None => false,
            RecordViewers::SignedIn => viewer.user().is_some(),
            RecordViewers::All if self.is_default && may_be_remote => viewer.user().is_some(),
            RecordViewers::All => true,
        }
    }

    pub(super) async fn read(
        &self,
        view: &Arc<ClusterView>,
        topic: &Arc<Topic>,
        selection: &Selection,
        viewer: &Viewer,
    ) -> Result<Read, NotRead> {
        let (view, config) = (view.clone(), self.config.clone());
        let (topic, selection) = (topic.clone(), selection.clone());
        let (decoder, viewer) = (self.decoder.clone(), viewer.clone());
        run_limited(&self.reads, move || {
            let budget = Budget::start();
            let name = topic.name.to_string();
            let mut leaders = Leaders::new(Peers::new(view, &config), topic, budget.deadline());
            let mut read = merge::read(&mut leaders, &selection, budget);
            if let Some(decoder) = decoder {
                decoder.decode(&viewer, &name, &mut read.records);
            }
            read
        })
        .await
    }
}

/// Runs `work` on a low-priority thread once a permit is free. The thread holds the permit until it exits, even if the client has disconnected.
async fn run_limited<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, NotRead> {
    let Ok(Ok(permit)) = timeout(QUEUE_TIME_MAX, permits.clone().acquire_owned()).await else {
        return Err(NotRead::Busy);
    };
    let (done, result) = oneshot::channel();
    let spawned = spawn_low_priority("console-records", move || {
        let started = Instant::now();
        drop(done.send(work()));
        thread::sleep(started.elapsed().min(REST_MAX));
        drop(permit);
    });
    spawned.map_err(|_| NotRead::Busy)?;
    match timeout(WAIT_TIME_MAX, result).await {
        Ok(Ok(value)) => Ok(value),
        _ => Err(NotRead::Late),
    }
}
