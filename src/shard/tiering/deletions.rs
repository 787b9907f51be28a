//! Deletes the remote objects of topics that were deleted or are no longer tiered. One shard of each broker takes part.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::tiering::store_access::StoreAccess;
use corelog_base::metrics::Gauge;
use corelog_base::model::{NodeId, TopicId};
use corelog_controller::ControllerCommand;
use corelog_io::executor::{self, Task};
use corelog_io::semaphore::Semaphore;
use corelog_metadata::RemoteRequest;
use corelog_tiering::{Key, StoreError};

/// The most topics whose remote objects are deleted at the same time. Further topics wait.
const TOPICS_MAX: usize = 4;

/// The time before a second deletion pass over a topic, which catches late uploads. Uploads are cancelled when their broker learns of the
/// deletion, so this needs to cover only the requests that were already sent by then.
const LATE_UPLOAD_MAX: Duration = Duration::from_secs(300);

/// Brokers start a topic's deletion one after another, at most this far apart, in case the earlier ones cannot reach the remote store.
const TAKEOVER_MAX: Duration = Duration::from_secs(30);

/// A topic, and a manifest sequence number. The topic's remote objects with lower sequence numbers must be deleted.
type Deletion = (TopicId, u64);

pub struct TopicDeletions {
    access: Rc<StoreAccess>,
    slots: Semaphore,
    /// One task for each pending deletion in the metadata. A task is cancelled when the metadata no longer lists its deletion.
    tasks: RefCell<BTreeMap<Deletion, Task<()>>>,
}

impl TopicDeletions {
    pub fn new(access: &Rc<StoreAccess>) -> Self {
        Self {
            access: access.clone(),
            slots: Semaphore::new(TOPICS_MAX),
            tasks: RefCell::default(),
        }
    }

    pub fn follow_metadata(&self) {
        let context = &self.access.context;
        let (image, mut before) = (context.committed_image(), self.tasks.take());
        let serving = image.nodes().brokers().filter(|broker| !broker.is_fenced);
        let serving: Vec<_> = serving.map(|broker| broker.node).collect();
        let mut tasks = self.tasks.borrow_mut();
        for deletion in image.remote_deletions() {
            let start = || {
                let rank = rank(deletion.0, context.me(), &serving);
                executor::spawn_background(run(
                    self.access.clone(),
                    self.slots.clone(),
                    deletion,
                    rank,
                ))
            };
            tasks.insert(deletion, before.remove(&deletion).unwrap_or_else(start));
        }
        context
            .metrics()
            .set_gauge(Gauge::RemoteDeletionsPending, tasks.len() as u64);
    }
}

/// The number of brokers that start the deletion of `topic` before `me`.
fn rank(topic: TopicId, me: NodeId, serving: &[NodeId]) -> u32 {
    let Some(place) = serving.iter().position(|node| *node == me) else {
        return serving.len() as u32;
    };
    ((place + topic.0.as_u128() as u32 as usize) % serving.len()) as u32
}

async fn run(
    access: Rc<StoreAccess>,
    slots: Semaphore,
    (topic, below_sequence): Deletion,
    rank: u32,
) {
    let interval = access.config().sweep_interval;
    for wait in [
        interval.min(TAKEOVER_MAX) * rank,
        interval.min(LATE_UPLOAD_MAX),
    ] {
        executor::sleep(wait).await;
        for failure_count in 1.. {
            let slot = slots.acquire(1).await;
            let Err(error) = delete_objects(&access, (topic, below_sequence)).await else {
                break;
            };
            drop(slot);
            access.report_delete_failure(&error);
            executor::sleep(access.backoff(failure_count)).await;
        }
    }
    loop {
        let requests = vec![RemoteRequest::FinishDeletion {
            topic,
            below_sequence,
        }];
        let asked = access
            .context
            .controller()
            .ask(|reply| ControllerCommand::ChangeRemoteLogs { requests, reply });
        if asked.await.is_err() {
            return;
        }
        executor::sleep(access.config().retry_backoff_max).await;
    }
}

/// Deletes the topic's objects with sequence numbers below `below_sequence`, in listing order. Manifests (segment lists) are listed first, so
/// a topic restore finds a manifest without its segments only if deleting that manifest failed.
async fn delete_objects(
    access: &StoreAccess,
    (topic, below_sequence): Deletion,
) -> Result<(), StoreError> {
    let folder = Key::of_topic(access.context.image().cluster_id(), topic);
    access.await_right_to_delete().await;
    access.verify_identity().await?;
    let (mut after, mut result) = (None, Ok(()));
    loop {
        let listing = access.store.list(&folder, after.as_ref()).await?;
        let mut keys = Vec::new();
        for listed in listing.objects {
            let is_garbage = listed
                .key
                .parse()
                .is_some_and(|found| found.object.id().sequence < below_sequence);
            keys.extend(is_garbage.then_some(listed.key));
            executor::yield_if_needed().await;
        }
        result = result.and(access.delete(&keys).await);
        after = listing.next;
        if after.is_none() {
            // Check again that the store belongs to this cluster, because the wrong store would also look empty.
            return result.and(access.verify_identity().await);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_serving_broker_begins_and_a_fenced_one_comes_last() {
        let serving = [1, 2, 4].map(NodeId);
        let ranks = |topic| {
            [1, 2, 3, 4].map(|me| rank(TopicId(uuid::Uuid::from_u128(topic)), NodeId(me), &serving))
        };
        assert_eq!((ranks(0), ranks(1)), ([0, 1, 3, 2], [1, 2, 3, 0]));
    }
}
