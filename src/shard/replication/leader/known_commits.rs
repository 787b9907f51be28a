//! Raises a new leader's high watermark to that of a follower, while the ISR is too small to commit anything.
//!
//! A leader can start with a lower high watermark than a follower has learned from an earlier leader. Records above the leader's high
//! watermark are never deleted, and a follower never truncates below its own, so a follower with a full disk could not free their space.
//! Raising it is safe: the follower's log is a prefix of the leader's, so the leader's records below the follower's high watermark are committed.

use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::replication::backlog;
use corelog_base::model::Offset;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;

pub struct KnownCommits {
    context: Rc<ShardContext>,
    replies: Rc<Replies>,
    /// Serializes the lookups of a high watermark's file position. A follower subscribes to all its partitions at once, and each may read from disk.
    lookups: FifoLock,
}

impl KnownCommits {
    pub fn new(context: &Rc<ShardContext>, replies: &Rc<Replies>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            replies: replies.clone(),
            lookups: FifoLock::default(),
        })
    }

    /// Raises the leader's high watermark to a follower's `high_watermark`, in the background. Call this only for a follower whose log is a
    /// prefix of the leader's. If the offset cannot be located in the log, the follower's next subscription tries again.
    pub fn learn(self: &Rc<Self>, partition: &Rc<HostedPartition>, high_watermark: Offset) {
        if !partition.replica().lacks_commit(high_watermark) {
            return;
        }
        let (commits, partition) = (self.clone(), partition.clone());
        let epoch = partition.leader_epoch();
        executor::spawn_local(async move {
            let is_news = || {
                partition.check_usable().is_ok()
                    && partition.leader_epoch() == epoch
                    && partition.replica().lacks_commit(high_watermark)
            };
            let _lock = commits.lookups.take().await;
            if is_news()
                && let Some(mark) =
                    backlog::mark_of(&commits.context, &partition, high_watermark).await
                && is_news()
            {
                let waiters = partition.replica_mut().learn_commit(mark);
                commits.replies.on_visible(&partition, waiters);
                commits.replies.advance(&partition);
            }
        })
        .detach();
    }
}
