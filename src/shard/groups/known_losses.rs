//! Caches what partitions have lost in crashes, so that a shard asks each leader only once per leader epoch.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::{FutureExt, future};

use crate::context::ShardContext;
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::model::losses::{LOST_TAILS_MAX, Losses, LostTail};
use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};
use corelog_coordinator::group::LossReports;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_partition::recovery::standing::has_writable_leader;

/// How long OffsetFetch or an offset commit waits for the leaders. See `UNSTABLE_MAX` for the offsets of the silent ones.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The pause before a leader is asked again. It may not know yet that it leads.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// How long a silent leader delays no further OffsetFetch request.
const SILENCE: Duration = Duration::from_secs(10);

/// How long in one leader epoch an unchecked offset counts as unstable. That holds up the consumer's other partitions too. Afterwards the offset is
/// returned as it was committed.
const UNSTABLE_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Known {
    /// The newest tails of all reports. A report stays true in later epochs, but a new leader may not have its marks yet.
    losses: Option<Rc<Losses>>,
    /// The leader epoch in which the leader was last asked, and for a silent leader the time at which to ask again.
    asked: Option<(LeaderEpoch, Option<Monotonic>)>,
    /// Since when OffsetFetch has found no leader that answers, and in which leader epoch.
    unreported: Option<(LeaderEpoch, Monotonic)>,
}

pub struct KnownLosses {
    context: Rc<ShardContext>,
    calls: TransactionCalls,
    /// At most one entry for each partition of the cluster.
    partitions: RefCell<BTreeMap<TopicPartition, Known>>,
    /// Empty outside `with_high_watermarks`, because an older high watermark proves nothing about a commit.
    high_watermarks: RefCell<HighWatermarks>,
}

/// Each with the leader epoch in which it was asked for.
pub type HighWatermarks = BTreeMap<TopicPartition, (LeaderEpoch, Offset)>;

impl KnownLosses {
    pub fn new(context: &Rc<ShardContext>, calls: &TransactionCalls) -> Self {
        Self {
            context: context.clone(),
            calls: calls.clone(),
            partitions: RefCell::default(),
            high_watermarks: RefCell::default(),
        }
    }

    /// The partition's leader epoch, if its leader must be asked. A log that is still in its first epoch has survived no crash.
    pub fn unasked_epoch(&self, id: TopicPartition) -> Option<LeaderEpoch> {
        let image = self.context.committed_image();
        let state = image.partition(id).filter(|state| state.leader.is_some())?;
        let asked = self
            .partitions
            .borrow()
            .get(&id)
            .and_then(|known| known.asked);
        let is_asked = asked.is_some_and(|(epoch, retry_at)| {
            epoch == state.leader_epoch
                && retry_at.is_none_or(|at| self.context.clock().monotonic() < at)
        });
        (state.leader_epoch > LeaderEpoch::FIRST && !is_asked).then_some(state.leader_epoch)
    }

    /// Completes when the leaders have answered, or after `WAIT_MAX`. Each is asked on its own, so that a silent one hides no other's report.
    pub async fn ask(&self, unasked: Vec<(TopicPartition, LeaderEpoch)>) {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (id, epoch) in unasked {
            let image = self.context.committed_image();
            let leader = image.partition(id).and_then(|state| state.leader);
            by_leader.entry(leader).or_default().push((id, epoch));
        }
        let mut all = future::ready(()).boxed_local();
        for of_leader in by_leader.into_values() {
            let both = future::zip(all, self.ask_leader(of_leader));
            all = async move { ((), ()) = both.await }.boxed_local();
        }
        all.await;
    }

    async fn ask_leader(&self, mut unasked: Vec<(TopicPartition, LeaderEpoch)>) {
        let _late = executor::timeout(WAIT_MAX, self.ask_until_answered(&mut unasked)).await;
        let retry_at = self.context.clock().monotonic() + SILENCE;
        for (id, epoch) in unasked {
            self.partitions.borrow_mut().entry(id).or_default().asked =
                Some((epoch, Some(retry_at)));
            self.note_unreported(id, epoch);
        }
    }

    /// Starts the wait for a report if the partition has no leader.
    pub fn note_if_leaderless(&self, id: TopicPartition) {
        let image = self.context.committed_image();
        if let Some(state) = image.partition(id).filter(|state| state.leader.is_none()) {
            self.note_unreported(id, state.leader_epoch);
        }
    }

    fn note_unreported(&self, id: TopicPartition, epoch: LeaderEpoch) {
        let mut partitions = self.partitions.borrow_mut();
        let unreported = &mut partitions.entry(id).or_default().unreported;
        if unreported.is_none_or(|(noted, _)| noted < epoch) {
            *unreported = Some((epoch, self.context.clock().monotonic()));
        }
    }

    async fn ask_until_answered(&self, unasked: &mut Vec<(TopicPartition, LeaderEpoch)>) {
        loop {
            let ids: Vec<_> = unasked.iter().map(|(id, _)| *id).collect();
            let mut reports = self.calls.losses(&ids).await.into_iter();
            unasked.retain(|&(id, epoch)| {
                let Some(mut losses) = reports.next().flatten() else {
                    return true;
                };
                if let Some(earlier) = self.losses(id) {
                    losses.tails.extend(&earlier.tails);
                    // The sort is stable, so the new report of a tail replaces the earlier one.
                    let key = |tail: &LostTail| Reverse(tail.epoch);
                    losses.tails.sort_by_key(key);
                    losses.tails.dedup_by_key(|tail| key(tail));
                    losses.tails.truncate(LOST_TAILS_MAX);
                }
                let known = Known {
                    losses: (!losses.tails.is_empty()).then(|| Rc::new(losses)),
                    asked: Some((epoch, None)),
                    unreported: None,
                };
                self.partitions.borrow_mut().insert(id, known);
                false
            });
            if unasked.is_empty() {
                return;
            }
            executor::sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks the leaders that have reported their losses in the current epoch. Waits for at most `WAIT_MAX`.
    pub async fn ask_high_watermarks(&self, ids: BTreeSet<TopicPartition>) -> HighWatermarks {
        let reported = ids.into_iter().filter_map(|id| {
            let epoch = self.leader_epoch(id)?;
            (self.partitions.borrow().get(&id)?.asked == Some((epoch, None))).then_some((id, epoch))
        });
        let (mut unanswered, mut found) = (Vec::from_iter(reported), HighWatermarks::new());
        let asking = async {
            loop {
                let ids: Vec<_> = unanswered.iter().map(|(id, _)| *id).collect();
                let offsets = self.calls.high_watermarks(&ids).await;
                let answers = unanswered.iter().zip(offsets);
                found.extend(answers.filter_map(|(&(id, epoch), end)| Some((id, (epoch, end?)))));
                unanswered.retain(|(id, _)| !found.contains_key(id));
                if unanswered.is_empty() {
                    return;
                }
                executor::sleep(RETRY_PAUSE).await;
            }
        };
        let _late = executor::timeout(WAIT_MAX, asking).await;
        found
    }

    /// Shows `found` to the coordinator while `commit` runs.
    pub fn with_high_watermarks(&self, found: HighWatermarks, commit: impl FnOnce()) {
        self.high_watermarks.replace(found);
        commit();
        self.high_watermarks.take();
    }

    pub fn forget_deleted_topics(&self) {
        let image = self.context.committed_image();
        let mut partitions = self.partitions.borrow_mut();
        partitions.retain(|id, _| image.partition(*id).is_some());
    }
}

impl LossReports for KnownLosses {
    fn losses(&self, id: TopicPartition) -> Option<Rc<Losses>> {
        self.partitions.borrow().get(&id)?.losses.clone()
    }

    fn leader_epoch(&self, id: TopicPartition) -> Option<LeaderEpoch> {
        let image = self.context.committed_image();
        let state = image.partition(id)?;
        let is_closed = !has_writable_leader(state);
        Some(LeaderEpoch(state.leader_epoch.0 - i32::from(is_closed)))
    }

    fn high_watermark(&self, id: TopicPartition) -> Option<Offset> {
        let (epoch, offset) = *self.high_watermarks.borrow().get(&id)?;
        (self.leader_epoch(id) == Some(epoch)).then_some(offset)
    }

    fn awaits_report(&self, id: TopicPartition) -> bool {
        let unreported = (self.partitions.borrow().get(&id)).and_then(|known| known.unreported);
        let image = self.context.committed_image();
        unreported
            .zip(image.partition(id))
            .is_some_and(|((epoch, since), state)| {
                epoch == state.leader_epoch
                    && self.context.clock().monotonic().since(since) < UNSTABLE_MAX
            })
    }
}

impl fmt::Debug for KnownLosses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KnownLosses").finish_non_exhaustive()
    }
}
