//! Transfers leadership: to the preferred leader, during a controlled shutdown, and away from a replica that has a full disk, lacks the log's
//! first records or is being removed.
//!
//! ```text
//! hold new batches -> wait until earlier batches are replicated -> the controller elects the successor -> redirect the held requests
//! ```
//!
//! This order loses no records, even with `acks=1`. If a follower stalls, only the successor is sure to have the whole log, and the new
//! leader epoch fails the pending acks. Only a shutdown, a full disk or a withdrawal justifies that. Any other transfer is optional: it is
//! cancelled, and begins again once the follower is back or has left the ISR.
//!
//! Followers report how full their disks are. A leader chooses a follower with a full disk only if it must give up leadership and has no
//! other candidate.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::local_starts::Prefix;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::replication::isr::reassignments;
use crate::replication::leader::connections::FollowerConnections;
use corelog_base::model::NodeId;
use corelog_base::model::internal_topic::is_internal;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_metadata::{Partition, RequestedChange};
use corelog_partition::recovery::request::Withdrawing;
use corelog_writer::disk_guard::Room;

/// How long a leader waits for all in-sync followers to have the whole log. After this time, only the successor needs the whole log.
const DRAIN_MAX: Wait = Wait {
    time: Duration::from_millis(50),
    round_trip_count: 2,
};

/// How long a leader waits for its successor to have the whole log. It then remains leader, unless its broker is shutting down.
const SUCCESSOR_WAIT_MAX: Wait = Wait {
    time: Duration::from_secs(1),
    round_trip_count: 3,
};

/// A leader that lacks the log's first records or is being removed serves this long before it transfers leadership. A failed transfer starts
/// a new leader epoch, so without this pause a slow successor would hold back producers all the time.
const TRANSFER_PAUSE: Duration = Duration::from_secs(1);

/// How long a controlled shutdown waits for its leadership transfers.
const CONTROLLED_SHUTDOWN_TIMEOUT: Wait = Wait {
    time: Duration::from_secs(3),
    round_trip_count: 6,
};

/// Lasts for `time`, or for that many round trips to the farthest follower if they take longer.
struct Wait {
    time: Duration,
    round_trip_count: u32,
}

impl Wait {
    fn at(&self, round_trip: Duration) -> Duration {
        self.time.max(self.round_trip_count * round_trip)
    }
}

pub struct LeadershipTransfers {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    follower_connections: Rc<FollowerConnections>,
    /// A round-robin counter that spreads the partitions of a full disk over the followers.
    shed_count: Cell<usize>,
    is_shutting_down: Cell<bool>,
    balanced_at: Cell<Monotonic>,
}

impl LeadershipTransfers {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        follower_connections: &Rc<FollowerConnections>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            follower_connections: follower_connections.clone(),
            shed_count: Cell::new(0),
            is_shutting_down: Cell::new(false),
            balanced_at: Cell::new(context.clock().monotonic()),
        })
    }

    /// Transfers leadership for a controlled shutdown. Completes when every partition with a successor has moved and the remaining
    /// partitions have replicated all accepted batches, or after `CONTROLLED_SHUTDOWN_TIMEOUT`.
    pub async fn transfer_all_for_shutdown(self: &Rc<Self>) {
        self.is_shutting_down.set(true);
        let image = self.context.newest_image();
        let mut given_counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut led = Vec::new();
        for partition in self.table.all() {
            let (Ok(epoch), Some(state)) =
                (partition.leader_epoch(), image.partition(partition.id()))
            else {
                continue;
            };
            let others = state
                .isr
                .iter()
                .copied()
                .filter(|it| *it != self.context.me());
            let to = others.min_by_key(|it| {
                (
                    self.lacks_room(&partition, *it),
                    partition.has_more_than(*it, &image),
                    *it != state.replicas[0],
                    given_counts.get(it).copied(),
                )
            });
            if let Some(to) = to {
                *given_counts.entry(to).or_default() += 1;
            }
            self.begin(&partition, to);
            led.push((partition, epoch, to));
        }
        let round_trips = led.iter().map(|(partition, ..)| partition.round_trip_max());
        let round_trip = round_trips.max().unwrap_or_default();
        let all_done = async {
            for (partition, epoch, to) in led {
                drop(
                    partition
                        .until(|it| {
                            it.leader_epoch() != Ok(epoch) || to.is_none() && it.is_drained()
                        })
                        .await,
                );
            }
            let drained = self.drain_remaining_partitions();
            let _late = executor::timeout(SUCCESSOR_WAIT_MAX.at(round_trip), drained).await;
        };
        let _late = executor::timeout(CONTROLLED_SHUTDOWN_TIMEOUT.at(round_trip), all_done).await;
    }

    /// Waits until the whole ISR has the full log of every partition that this broker still leads. The broker may have become leader again
    /// during its shutdown, for example through a transfer from another stopping broker. When this broker is fenced, any in-sync replica
    /// may take over such a partition.
    async fn drain_remaining_partitions(self: &Rc<Self>) {
        let is_done = |it: &HostedPartition| {
            it.leader_epoch().is_err() || it.check_usable().is_err() || it.is_drained()
        };
        loop {
            let mut rest = self.table.all();
            rest.iter().for_each(|it| self.begin(it, None));
            rest.retain(|it| !is_done(it));
            if rest.is_empty() {
                return;
            }
            for partition in rest {
                drop(partition.until(is_done).await);
            }
        }
    }

    /// Transfers partitions back to their preferred leaders, if the rebalance interval has elapsed.
    pub fn balance(self: &Rc<Self>) {
        let (now, interval_s) = (
            self.context.clock().monotonic(),
            self.context.config().replication.rebalance_interval_s,
        );
        if interval_s.is_none_or(|it| now.since(self.balanced_at.get()).as_secs() < it)
            || !self.context.holds_lease()
        {
            return;
        }
        self.balanced_at.set(now);
        for partition in self.table.all() {
            self.return_to_preferred(&partition);
        }
    }

    fn return_to_preferred(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        let image = self.context.newest_image();
        if let Some(state) = image.partition(partition.id())
            && state.replicas[0] != self.context.me()
            && state.isr.contains(&state.replicas[0])
            && self.has_room(partition, state.replicas[0])
            && !partition.has_more_than(state.replicas[0], &image)
        {
            self.begin_optional(partition, state.replicas[0]);
        }
    }

    /// Starts a leadership transfer if one is needed. Returns the leader's request to the controller, if one is due: to elect the successor, or
    /// to decline the successor that the controller has proposed.
    pub fn requested_change(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        state: &Partition,
    ) -> Option<RequestedChange> {
        let has_begun = partition
            .replica()
            .leader()
            .ok()?
            .leadership_transfer()
            .is_some();
        if self.is_shutting_down.get() {
            self.begin(partition, state.successor);
        } else if let Some(successor) = state.successor
            && !is_postponed(partition)
        {
            let is_short = partition.has_more_than(successor, &self.context.newest_image());
            if !has_begun && (is_short || self.lacks_room(partition, successor)) {
                return Some(RequestedChange::DeclineSuccessor);
            }
            self.begin_optional(partition, successor);
        } else if !has_begun && let Some(to) = self.successor_with_room(partition, state) {
            self.begin(partition, Some(to));
        } else if !has_begun && let Some(to) = self.successor_with_prefix(partition, state) {
            self.begin_optional(partition, to);
        } else if !has_begun && let Some(to) = self.successor_in_target(partition, state) {
            self.begin_optional(partition, to);
        }
        if waits_for_acks(partition) {
            if self.is_time(partition) {
                self.postpone(partition, state);
            }
            return None;
        }
        let replica = partition.replica();
        let leader = replica.leader().ok()?;
        let leadership_transfer = leader.leadership_transfer()?;
        let (to, is_shutting_down) = (leadership_transfer.to?, self.is_shutting_down.get());
        let has_drained = partition.is_drained()
            || self
                .context
                .clock()
                .monotonic()
                .since(leadership_transfer.since)
                >= DRAIN_MAX.at(partition.round_trip_max());
        let successor = match self.ready_successor(partition) {
            Some(ready) if has_drained => ready,
            _ if !self.is_time(partition) => return None,
            _ if is_shutting_down => leader
                .followers()
                .most_advanced(to)
                .map_or(to, |(node, _)| node),
            _ => self.context.me(),
        };
        drop(replica);
        partition.leader_mut().ok()?.require_leadership_transfer();
        Some(RequestedChange::TransferLeadership(successor))
    }

    /// Cancels an optional transfer, and retries it when the pending acks have completed.
    fn postpone(self: &Rc<Self>, partition: &Rc<HostedPartition>, state: &Partition) {
        let end = partition.replica().log().end().offset;
        let Ok(mut leader) = partition.leader_mut() else {
            return;
        };
        let to = leader
            .leadership_transfer()
            .and_then(|transfer| transfer.to);
        leader.cancel_optional_transfer(end);
        drop(leader);
        // The review refuses the held batches.
        self.context.reviews().enqueue(partition.id());
        // A review finds every other reason for a transfer again.
        let is_rebalance = state.successor.is_none() && to == Some(state.replicas[0]);
        let (this, partition, epoch) = (self.clone(), partition.clone(), partition.leader_epoch());
        executor::spawn_local(async move {
            let resumed = partition.until(|partition| !is_postponed(partition)).await;
            if resumed.is_ok() && is_rebalance && partition.leader_epoch() == epoch {
                this.return_to_preferred(&partition);
            }
            this.context.reviews().enqueue(partition.id());
        })
        .detach();
    }

    /// Begins the transfer that precedes a leader's withdrawal, and returns how far it is. If no
    /// follower can take over, the leader names itself as successor.
    pub fn begin_for_withdrawal(self: &Rc<Self>, partition: &Rc<HostedPartition>) -> Withdrawing {
        self.begin(partition, Some(self.context.me()));
        Withdrawing {
            is_leader: partition.leader_epoch().is_ok(),
            is_usable: partition.check_usable().is_ok(),
            is_transfer_due: self.is_time(partition),
        }
    }

    /// If this broker's disk is full, picks an in-sync follower that has disk space and all committed records. If there is no such
    /// follower, this broker remains leader and serves reads.
    fn successor_with_room(
        &self,
        partition: &HostedPartition,
        state: &Partition,
    ) -> Option<NodeId> {
        let now = self.context.clock().monotonic();
        let room = partition
            .writer()
            .log_dir()
            .guard()
            .room_to_keep_leading(now);
        if can_lead(room, partition) || !self.context.holds_lease() {
            return None;
        }
        let replica = partition.replica();
        let followers = replica.leader().ok()?.followers();
        let mut candidates = state.isr.clone();
        candidates.retain(|&node| {
            let is_foremost =
                followers
                    .most_advanced(node)
                    .is_some_and(|(most_advanced, durable)| {
                        most_advanced == node && durable >= replica.high_watermark()
                    });
            is_foremost && self.has_room(partition, node)
        });
        if candidates.is_empty() || candidates[0] == state.replicas[0] {
            return candidates.first().copied();
        }
        self.shed_count.update(|count| count + 1);
        Some(candidates[self.shed_count.get() % candidates.len()])
    }

    /// If only this broker's leadership keeps a reassignment from completing, picks the first target replica that has disk space and all
    /// committed records.
    fn successor_in_target(
        &self,
        partition: &HostedPartition,
        state: &Partition,
    ) -> Option<NodeId> {
        if !state.removing.contains(&self.context.me())
            || !state.is_target_in_sync(reassignments::min_in_sync_count(partition, state))
        {
            return None;
        }
        let image = self.context.newest_image();
        state.target_replicas().iter().copied().find(|&node| {
            self.can_take_over(partition, state, node) && !partition.has_more_than(node, &image)
        })
    }

    /// If this leader lacks the log's first records, picks the follower that has the most of them.
    fn successor_with_prefix(
        &self,
        partition: &HostedPartition,
        state: &Partition,
    ) -> Option<NodeId> {
        let Prefix::On(node) = partition.locate_prefix(&self.context)? else {
            return None;
        };
        self.can_take_over(partition, state, node).then_some(node)
    }

    fn can_take_over(&self, partition: &HostedPartition, state: &Partition, node: NodeId) -> bool {
        let (replica, now) = (partition.replica(), self.context.clock().monotonic());
        self.context.holds_lease()
            && state.isr.contains(&node)
            && self.has_room(partition, node)
            && replica.leader().is_ok_and(|leader| {
                now.since(leader.elected_at()) >= TRANSFER_PAUSE
                    && leader.followers().durable_end_of(node) >= Some(replica.high_watermark())
            })
    }

    /// Whether the follower has enough disk space to lead. Both `has_room` and `lacks_room` return false for a follower that is not connected.
    fn has_room(&self, partition: &HostedPartition, follower: NodeId) -> bool {
        let room = self.follower_connections.room_of(follower);
        room.is_some_and(|room| can_lead(room, partition))
    }

    fn lacks_room(&self, partition: &HostedPartition, follower: NodeId) -> bool {
        let room = self.follower_connections.room_of(follower);
        room.is_some_and(|room| !can_lead(room, partition))
    }

    /// Returns the intended successor if it has the whole log. A leader that is shutting down or leaving the ISR accepts any in-sync follower
    /// that has the whole log.
    fn ready_successor(&self, partition: &HostedPartition) -> Option<NodeId> {
        let replica = partition.replica();
        let leader = replica.leader().ok()?;
        let to = leader.leadership_transfer()?.to?;
        let (node, durable) = leader.followers().most_advanced(to)?;
        if node == to && !self.is_shutting_down.get() && self.lacks_room(partition, to) {
            return None;
        }
        let will_do = node == to || to == self.context.me() || self.is_shutting_down.get();
        (will_do && durable == replica.log().end().offset).then_some(node)
    }

    fn is_time(&self, partition: &HostedPartition) -> bool {
        let begun = partition
            .replica()
            .leader()
            .ok()
            .and_then(|it| it.leadership_transfer());
        begun.is_some_and(|it| {
            partition.is_drained()
                || self.context.clock().monotonic().since(it.since)
                    >= SUCCESSOR_WAIT_MAX.at(partition.round_trip_max())
        })
    }

    /// Starts a leadership transfer. If one is in progress, that one can no longer be cancelled.
    fn begin(self: &Rc<Self>, partition: &Rc<HostedPartition>, to: Option<NodeId>) {
        self.start(partition, to);
        if let Ok(mut leader) = partition.leader_mut() {
            leader.require_leadership_transfer();
        }
    }

    fn begin_optional(self: &Rc<Self>, partition: &Rc<HostedPartition>, to: NodeId) {
        if !is_postponed(partition) {
            self.start(partition, Some(to));
        }
    }

    /// Does nothing if this replica is not the leader or a transfer is already in progress.
    fn start(self: &Rc<Self>, partition: &Rc<HostedPartition>, to: Option<NodeId>) {
        match partition.leader_mut() {
            Ok(mut leader) if leader.leadership_transfer().is_none() => {
                leader.begin_optional_transfer(to, self.context.clock().monotonic())
            }
            _ => return,
        }
        let (this, partition) = (self.clone(), partition.clone());
        executor::spawn_local(async move {
            let epoch = partition.leader_epoch();
            let is_over = |it: &HostedPartition| {
                it.leader_epoch() != epoch || it.is_drained() || is_postponed(it)
            };
            if executor::timeout(
                DRAIN_MAX.at(partition.round_trip_max()),
                partition.until(is_over),
            )
            .await
            .is_err()
            {
                let is_ready = |it: &_| this.ready_successor(it).is_some() && !waits_for_acks(it);
                drop(partition.until(|it| is_over(it) || is_ready(it)).await);
            }
            this.context.reviews().enqueue(partition.id());
        })
        .detach();
    }
}

/// Whether an optional transfer is in progress, and a new leader epoch would fail pending acks.
fn waits_for_acks(partition: &HostedPartition) -> bool {
    partition.replica().leader().is_ok_and(|leader| {
        leader.has_pending_acks()
            && (leader.leadership_transfer()).is_some_and(|transfer| transfer.is_optional)
    })
}

fn is_postponed(partition: &HostedPartition) -> bool {
    let replica = partition.replica();
    (replica.leader()).is_ok_and(|leader| leader.postpones_transfers(replica.high_watermark()))
}

/// Whether a broker whose disk is as full as `room` accepts client writes to the partition.
fn can_lead(room: Room, partition: &HostedPartition) -> bool {
    room.takes(is_internal(partition.topic().as_str()))
}

#[cfg(test)]
mod tests;
