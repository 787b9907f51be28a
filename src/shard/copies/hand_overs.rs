//! Leaders that make way: for the preferred replica, or because their broker stops.
//!
//! ```text
//! new batches are held -> all others are confirmed -> the controller names the successor -> those held are told who leads
//! ```
//!
//! So nothing is lost, not with acks=1 either, and nothing is sent twice.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::io::clock::Monotonic;
use crate::io::executor;
use crate::metadata::{Partition, Wish};
use crate::model::NodeId;
use crate::shard::context::ShardContext;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::table::PartitionTable;

/// How long a leader waits for its followers to have everything. After that it stays, unless its successor has or its broker stops.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// How long a broker that stops waits for its successors.
const LEAVE_MAX: Duration = Duration::from_secs(3);

pub struct HandOvers {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    is_leaving: Cell<bool>,
    balanced_at: Cell<Monotonic>,
}

impl HandOvers {
    pub fn new(context: &Rc<ShardContext>, table: &Rc<PartitionTable>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            is_leaving: Cell::new(false),
            balanced_at: Cell::new(context.clock().monotonic()),
        })
    }

    /// Completes when others lead what they can, and the rest has confirmed what it has taken; or after `LEAVE_MAX`.
    pub async fn leave(&self) {
        self.is_leaving.set(true);
        let image = self.context.newest_image();
        let mut given_counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut led = Vec::new();
        for partition in self.table.all() {
            let (Ok(epoch), Some(state)) = (
                partition.leader_epoch(),
                image.partition(partition.partition),
            ) else {
                continue;
            };
            let others = state
                .isr
                .iter()
                .copied()
                .filter(|it| *it != self.context.me());
            let to =
                others.min_by_key(|it| (*it != state.replicas[0], given_counts.get(it).copied()));
            if let Some(to) = to {
                *given_counts.entry(to).or_default() += 1;
            }
            self.begin(&partition, to);
            led.push((partition, epoch, to));
        }
        let all_done = async {
            for (partition, epoch, to) in led {
                drop(
                    partition
                        .until(|it| {
                            it.leader_epoch() != Ok(epoch) || to.is_none() && is_drained(it)
                        })
                        .await,
                );
            }
        };
        let _late = executor::timeout(LEAVE_MAX, all_done).await;
    }

    /// Hands partitions back to their first replicas, if it is time for that.
    pub fn balance(&self) {
        let (now, interval_s) = (
            self.context.clock().monotonic(),
            self.context.config().replication.rebalance_interval_s,
        );
        if interval_s.is_none_or(|it| now.since(self.balanced_at.get()).as_secs() < it) {
            return;
        }
        self.balanced_at.set(now);
        let image = self.context.newest_image();
        for partition in self.table.all() {
            if let Some(state) = image.partition(partition.partition)
                && state.replicas[0] != self.context.me()
                && state.isr.contains(&state.replicas[0])
            {
                self.begin(&partition, Some(state.replicas[0]));
            }
        }
    }

    /// What a leader asks for to end its hand-over.
    pub fn wish(&self, partition: &Rc<HostedPartition>, state: &Partition) -> Option<Wish> {
        // What a stopping broker is given, by another one that stops, goes on when it is fenced.
        if state.successor.is_some() || self.is_leaving.get() {
            self.begin(partition, state.successor);
        }
        let replica = partition.replica.borrow();
        let leader = replica.leader().ok()?;
        let hand_over = leader.hand_over()?;

        let to = hand_over.to.filter(|_| self.is_time(partition))?;
        Some(Wish::HandOver(match leader.followers().foremost(to) {
            foremost if self.is_leaving.get() => foremost.map_or(to, |(node, _)| node),
            foremost if foremost == Some((to, replica.log().end().offset)) => to,
            _ => self.context.me(),
        }))
    }

    /// A leader hands over first, since it may be the last to learn that it has withdrawn. If it does not after all, it succeeds itself.
    pub fn may_withdraw(&self, partition: &Rc<HostedPartition>) -> bool {
        self.begin(partition, Some(self.context.me()));
        partition.leader_epoch().is_err()
            || partition.check_usable().is_err()
            || self.is_time(partition)
    }

    fn is_time(&self, partition: &HostedPartition) -> bool {
        let begun = partition
            .replica
            .borrow()
            .leader()
            .ok()
            .and_then(|it| it.hand_over());
        begun.is_some_and(|it| {
            is_drained(partition) || self.context.clock().monotonic().since(it.since) >= DRAIN_MAX
        })
    }

    /// Does nothing unless the copy leads, and has not begun already.
    fn begin(&self, partition: &Rc<HostedPartition>, to: Option<NodeId>) {
        match partition.replica.borrow_mut().leader_mut() {
            Ok(leader) if leader.hand_over().is_none() => {
                leader.begin_hand_over(to, self.context.clock().monotonic())
            }
            _ => return,
        }
        let (context, partition) = (self.context.clone(), partition.clone());
        executor::spawn_local(async move {
            let epoch = partition.leader_epoch();
            drop(
                partition
                    .until(|it| it.leader_epoch() != epoch || is_drained(it))
                    .await,
            );
            context.reviews().call(partition.partition);
        })
        .detach();
    }
}

/// All copies in sync have the whole log.
fn is_drained(partition: &HostedPartition) -> bool {
    let replica = partition.replica.borrow();
    let end = replica.log().end().offset;
    replica.durable_end() >= end
        && replica
            .leader()
            .is_ok_and(|it| it.followers().all_in_sync_have(end))
}
