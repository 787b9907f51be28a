//! Tracks a leader's followers during one leader epoch: how far each has replicated, which of them the high watermark waits for, and which
//! belong in the ISR.

use std::time::Duration;

use crate::follower_lag::FollowerLag;
use crate::leadership::Leadership;
use corelog_base::model::{BrokerEpoch, NodeId, Offset};
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;
use corelog_metadata::{IsrChange, Nodes};

/// The leader's view of its followers. The invariants:
/// - Each follower is listed once, and its `answered_round` is never above `probe_round`.
/// - Only a subscribed follower is near (see `follower_lag`), so a disconnected follower in state `Out` never holds the high watermark back.
/// - A proposed ISR change belongs to the current partition epoch.
#[derive(Debug, Default)]
pub struct Followers {
    all: Vec<FollowerProgress>,
    isr: Isr,
    partition_epoch: i32,
    min_in_sync_count: usize,
    probe_round: ProbeRound,
}

/// The sequence number of a leader check, in which a leader asks its followers whether they still follow it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProbeRound(u64);

#[derive(Debug, Default)]
enum Isr {
    /// The ISR is the one in the metadata image.
    #[default]
    Committed,
    /// The leader has proposed a change. Until the partition epoch changes, the controller may hold either the old or the new ISR, so the
    /// high watermark waits for the members of both (KIP-497).
    Proposed(IsrChange),
}

/// Whether a replica is in the ISR, the ELR, the last-known ELR or none of them. See [`corelog_metadata::Partition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IsrStatus {
    InSync,
    Eligible,
    LastKnown,
    Out,
}

/// Orders a follower's replication subscriptions, so that the leader can ignore stale messages. A message on a connection that the follower
/// has abandoned can arrive after a message on its next connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SubscriptionId {
    /// The follower's broker epoch.
    pub broker_epoch: BrokerEpoch,
    pub number: u64,
}

#[derive(Debug)]
struct FollowerProgress {
    node: NodeId,
    status: IsrStatus,
    /// The follower's latest replication subscription that the leader has seen. Messages from earlier subscriptions are ignored.
    subscription: Option<SubscriptionId>,
    is_subscribed: bool,
    /// The follower's connection is open, but has delivered nothing for a while.
    is_silent: bool,
    /// The latest leader check ("do you still follow me?") that the follower answered. It still followed this leader after that check began.
    answered_round: ProbeRound,
    /// The offset up to which the follower's log is durable. `None` until the follower has reported it.
    durable: Option<Offset>,
    /// How far the follower has compacted its log. Reset with each replication subscription, because the follower may lose its log between two.
    compacted_end: Offset,
    lag: FollowerLag,
    /// The high watermark waits for this follower, so that the follower can reach it and join the ISR.
    is_near: bool,
    /// The network's round trip to the follower. Zero until it has subscribed.
    round_trip: Duration,
}

/// How far behind a follower is.
#[derive(Clone, Copy, Debug)]
pub struct Lag {
    pub node: NodeId,
    pub offset_count: u64,
    pub time: Duration,
}

impl Followers {
    /// Updates the followers from the metadata image. The leader's own log is durable up to `own`.
    pub fn renew(&mut self, leadership: Leadership<'_>, own: Offset) {
        let Leadership { state, now, .. } = leadership;
        if state.partition_epoch != self.partition_epoch {
            self.isr = Isr::Committed;
        }
        (self.partition_epoch, self.min_in_sync_count) =
            (state.partition_epoch, leadership.min_in_sync_count);
        if state.has_unverified_leader() {
            // Require an ISR of two: this leader may have lost records in a crash, so it must commit nothing until a second replica is back.
            self.min_in_sync_count = self.min_in_sync_count.max(2);
        }
        let members = || state.replicas.iter().chain(&state.isr);
        self.all
            .retain(|follower| members().any(|node| *node == follower.node));
        for &node in members() {
            if Some(node) != state.leader && self.get(node).is_none() {
                self.all.push(FollowerProgress {
                    node,
                    status: IsrStatus::Out,
                    subscription: None,
                    is_subscribed: false,
                    is_silent: false,
                    answered_round: ProbeRound::default(),
                    durable: None,
                    compacted_end: Offset::ZERO,
                    lag: FollowerLag::new(own, now),
                    is_near: false,
                    round_trip: Duration::ZERO,
                });
            }
        }
        for it in &mut self.all {
            it.is_near = false;
            it.status = match it.node {
                node if state.isr.contains(&node) => IsrStatus::InSync,
                node if state.elr.contains(&node) => IsrStatus::Eligible,
                node if state.last_known.contains(&node) => IsrStatus::LastKnown,
                _ => IsrStatus::Out,
            };
        }
    }

    /// The size of the ISR. Like all counts here, it includes the leader.
    pub fn in_sync_count(&self) -> usize {
        1 + self.in_sync().count()
    }

    /// The number of in-sync followers that have a replication subscription with this leader, plus 1 for the leader.
    pub fn subscribed_count(&self) -> usize {
        1 + self.in_sync().filter(|it| it.is_subscribed).count()
    }

    pub fn min_in_sync_count(&self) -> usize {
        self.min_in_sync_count
    }

    pub fn are_too_few(&self) -> bool {
        self.in_sync_count() < self.min_in_sync_count
    }

    pub fn is_in_sync(&self, node: NodeId) -> bool {
        self.in_sync().any(|it| it.node == node)
    }

    /// The durable end that the follower on `node` has reported in this leader epoch.
    pub fn durable_end_of(&self, node: NodeId) -> Option<Offset> {
        self.get(node)?.durable
    }

    /// The offset up to which all followers are known to have compacted their logs. At most `own`, the leader's own compacted end.
    pub fn compacted_end(&self, own: Offset) -> Offset {
        let ends = self.all.iter().map(|follower| follower.compacted_end);
        ends.fold(own, Offset::min)
    }

    pub fn on_compacted(&mut self, node: NodeId, id: SubscriptionId, end: Offset) {
        if let Some(follower) = self.follower_for_subscription(node, id) {
            follower.compacted_end = end;
        }
    }

    pub fn all_in_sync_have(&self, end: Offset) -> bool {
        self.in_sync().all(|it| it.durable >= Some(end))
    }

    /// The in-sync follower with the highest durable end, and that offset. `preferred` wins a tie.
    pub fn most_advanced(&self, preferred: NodeId) -> Option<(NodeId, Offset)> {
        let reported = self.in_sync().filter_map(|it| Some((it.node, it.durable?)));
        reported.max_by_key(|(node, durable)| (*durable, *node == preferred))
    }

    /// The in-sync followers that are in contact and have the log up to `offset`, each with its durable end.
    pub fn readable_at(&self, offset: Offset) -> impl Iterator<Item = (NodeId, Offset)> {
        self.in_sync()
            .filter(|follower| follower.is_subscribed && !follower.is_silent)
            .filter_map(|follower| Some((follower.node, follower.durable?)))
            .filter(move |(_, durable)| *durable >= offset)
    }

    /// Whether the controller may assume that the replica on `node` has all committed records.
    pub fn may_be_elected(&self, node: NodeId) -> bool {
        self.is_joining(node)
            || self
                .get(node)
                .is_some_and(|it| matches!(it.status, IsrStatus::InSync | IsrStatus::Eligible))
    }

    pub fn has_heard_of_later(&self, node: NodeId, id: SubscriptionId) -> bool {
        self.get(node).is_some_and(|it| it.subscription > Some(id))
    }

    /// Whether the high watermark waits for the follower on `node`.
    pub fn is_awaited(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|it| self.awaits(it))
    }

    /// The offset up to which the log is committed, given that the leader's log is durable up to `own`. `None` while the high watermark
    /// cannot advance.
    pub fn committed_up_to(&self, own: Offset) -> Option<Offset> {
        if self.are_too_few() {
            return Planted::HighWatermarkUnderMinIsr.is_here().then_some(own);
        }
        let mut awaited = self.all.iter().filter(|it| self.awaits(it));
        awaited.try_fold(own, |least, it| Some(least.min(it.durable?)))
    }

    /// Records that a follower's log is durable up to `durable`. The follower's log must be a prefix of the leader's log.
    pub fn on_report(
        &mut self,
        node: NodeId,
        id: SubscriptionId,
        durable: Offset,
        own: Offset,
        now: Monotonic,
    ) {
        if let Some(it) = self.follower_for_subscription(node, id) {
            (it.is_subscribed, it.is_silent, it.durable) = (true, false, Some(durable));
            it.compare(own, now);
        }
        self.assert_invariants();
    }

    pub fn on_unsubscribed(&mut self, node: NodeId, id: SubscriptionId) {
        if let Some(it) = self.follower_for_subscription(node, id) {
            (it.is_subscribed, it.is_near) = (false, false);
            it.compacted_end = Offset::ZERO;
        }
        self.assert_invariants();
    }

    pub fn set_silent(&mut self, node: NodeId, id: SubscriptionId, is_silent: bool) {
        if let Some(follower) = self.follower_for_subscription(node, id) {
            follower.is_silent = is_silent;
        }
    }

    /// Records whether the leader's last batches for this follower reached the end of its log.
    pub fn set_sent_all(&mut self, node: NodeId, id: SubscriptionId, is_sent_all: bool) {
        if let Some(follower) = self.follower_for_subscription(node, id) {
            follower.lag.set_sent_all(is_sent_all);
        }
    }

    pub fn set_round_trip(&mut self, node: NodeId, id: SubscriptionId, round_trip: Duration) {
        if let Some(follower) = self.follower_for_subscription(node, id) {
            follower.round_trip = round_trip;
        }
    }

    /// The longest round trip to a replica that could succeed this leader.
    pub fn round_trip_max(&self) -> Duration {
        let round_trips = self
            .possible_successors()
            .map(|follower| follower.round_trip);
        round_trips.max().unwrap_or_default()
    }

    /// Whether the leader is in contact with every replica that could succeed it.
    pub fn are_reachable(&self) -> bool {
        self.possible_successors()
            .all(|follower| follower.is_subscribed && !follower.is_silent)
    }

    pub fn begin_probe_round(&mut self) -> ProbeRound {
        self.probe_round.0 += 1;
        self.probe_round
    }

    pub fn probe_round(&self) -> ProbeRound {
        self.probe_round
    }

    pub fn on_probe_answered(&mut self, node: NodeId, id: SubscriptionId, round: ProbeRound) {
        assert!(
            round <= self.probe_round,
            "only a leader check that has started is answered"
        );
        if let Some(follower) = self.follower_for_subscription(node, id) {
            follower.answered_round = follower.answered_round.max(round);
        }
        self.assert_invariants();
    }

    /// Whether every replica that could succeed this leader has answered, in the leader check `round`, that it still follows. If so, none of
    /// them was the leader when the check began.
    pub fn have_answered(&self, round: ProbeRound) -> bool {
        self.possible_successors()
            .all(|follower| follower.answered_round >= round)
    }

    /// Returns the ISR change to request from the controller, if any. Repeats the same change until the partition epoch changes. A follower
    /// must have the log up to `needed` to join the ISR.
    pub fn review(
        &mut self,
        nodes: &Nodes,
        own: Offset,
        needed: Offset,
        lag_max: Duration,
        now: Monotonic,
    ) -> Option<IsrChange> {
        let (mut joining, mut leaving) = (Vec::new(), Vec::new());
        for it in &mut self.all {
            it.compare(own, now);
            let lag = it.lag.time(now);
            let broker_epoch = it
                .subscription
                .map(|id| id.broker_epoch)
                .filter(|epoch| it.is_subscribed && nodes.serving_epoch(it.node) == Some(*epoch));
            it.is_near = broker_epoch.is_some() && lag <= lag_max && it.lag.is_near(now);
            match (it.status, broker_epoch) {
                (IsrStatus::InSync, _) => leaving.extend((lag > lag_max).then_some(it.node)),
                (_, Some(epoch)) if lag <= lag_max && it.durable >= Some(needed) => {
                    joining.push((it.node, epoch))
                }
                _ => {}
            }
        }
        if let Isr::Proposed(change) = &self.isr {
            return Some(change.clone());
        }
        let is_held_back = !self.are_too_few()
            && self
                .all
                .iter()
                .any(|it| matches!(it.status, IsrStatus::Eligible | IsrStatus::LastKnown));
        if joining.is_empty() && leaving.is_empty() && !is_held_back {
            return None;
        }
        let change = IsrChange {
            partition_epoch: self.partition_epoch,
            joining,
            leaving,
            min_in_sync_count: self.min_in_sync_count,
        };
        self.isr = Isr::Proposed(change.clone());
        self.assert_invariants();
        Some(change)
    }

    /// Returns whether every follower is in the ISR, is in contact, and has the log up to its `end`.
    /// Such followers count as caught up at `now`, as they would after a `review`.
    pub fn renew_if_caught_up(&mut self, end: Offset, now: Monotonic) -> bool {
        self.all.iter_mut().all(|follower| {
            let is_caught_up = follower.status == IsrStatus::InSync
                && follower.is_subscribed
                && !follower.is_silent
                && follower.durable >= Some(end);
            if is_caught_up {
                follower.compare(end, now);
            }
            is_caught_up
        })
    }

    pub fn lags(&self, own: Offset, now: Monotonic) -> impl Iterator<Item = Lag> {
        self.all.iter().map(move |it| Lag {
            node: it.node,
            offset_count: it.durable.map_or(0, |it| own.since(it).max(0) as u64),
            time: it.lag.time(now),
        })
    }

    #[inline]
    pub(crate) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        for (index, follower) in self.all.iter().enumerate() {
            assert!(
                self.all[..index]
                    .iter()
                    .all(|other| other.node != follower.node),
                "a follower is listed once: {self:?}"
            );
            assert!(
                follower.answered_round <= self.probe_round,
                "an answered leader check has begun: {self:?}"
            );
            assert!(
                follower.is_subscribed || !follower.is_near,
                "only a subscribed follower is near: {self:?}"
            );
        }
        if let Isr::Proposed(change) = &self.isr {
            assert_eq!(
                change.partition_epoch, self.partition_epoch,
                "a proposal ends with its partition epoch"
            );
        }
    }

    fn awaits(&self, it: &FollowerProgress) -> bool {
        it.status != IsrStatus::Out || it.is_near || self.is_joining(it.node)
    }

    /// The followers that can become the next leader without an unclean election. The high watermark waits for all of them.
    fn possible_successors(&self) -> impl Iterator<Item = &FollowerProgress> {
        self.all
            .iter()
            .filter(|follower| follower.status != IsrStatus::Out || self.is_joining(follower.node))
    }

    fn is_joining(&self, node: NodeId) -> bool {
        matches!(&self.isr, Isr::Proposed(change) if change.joining.iter().any(|(it, _)| *it == node))
    }

    fn in_sync(&self) -> impl Iterator<Item = &FollowerProgress> {
        self.all.iter().filter(|it| it.status == IsrStatus::InSync)
    }

    /// Records `id` as the latest replication subscription of the follower on `node`, and returns that follower. `None` if a later subscription
    /// has been seen, or if `node` is not a follower.
    fn follower_for_subscription(
        &mut self,
        node: NodeId,
        id: SubscriptionId,
    ) -> Option<&mut FollowerProgress> {
        let it = self
            .all
            .iter_mut()
            .find(|it| it.node == node && it.subscription <= Some(id))?;
        if it.subscription.replace(id) != Some(id) {
            it.compacted_end = Offset::ZERO;
        }
        Some(it)
    }

    fn get(&self, node: NodeId) -> Option<&FollowerProgress> {
        self.all.iter().find(|it| it.node == node)
    }
}

impl FollowerProgress {
    fn compare(&mut self, own: Offset, now: Monotonic) {
        if let Some(durable) = self.durable.filter(|_| self.is_subscribed) {
            self.lag.compare(durable, own, self.round_trip, now);
        }
    }
}

#[cfg(test)]
mod tests;
