//! Chooses the partitions of each periodic review, so that thousands of quiet partitions cost little.
//!
//! A partition is *quiet* if its last review left nothing to do, and all replicas have its whole log.
//! Quiet partitions take turns. The events that must not wait for a turn queue a review themselves.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use rustc_hash::FxHashSet;

use crate::hosted::partition::HostedPartition;
use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;

/// A round reviews at least this many partitions, if the shard has them.
const REVIEWED_COUNT_MIN: usize = 32;

/// A quiet partition is reviewed at least once in this many rounds.
const ROUNDS_PER_TURN_MAX: usize = 8;

#[derive(Default)]
pub struct Rotation {
    round_count: Cell<usize>,
    unsettled: RefCell<FxHashSet<TopicPartition>>,
}

impl Rotation {
    /// The partition's review has left a request or a wait, so the next round reviews it again.
    pub fn on_unsettled(&self, id: TopicPartition) {
        self.unsettled.borrow_mut().insert(id);
    }

    /// Begins a round: removes the quiet partitions whose turn it is not.
    pub fn retain_due(&self, partitions: &mut Vec<Rc<HostedPartition>>, now: Monotonic) {
        let rounds_per_turn = (partitions.len() / REVIEWED_COUNT_MIN).clamp(1, ROUNDS_PER_TURN_MAX);
        let unsettled = self.unsettled.take();
        let mut turn = self.round_count.replace(self.round_count.get() + 1);
        partitions.retain(|partition| {
            turn += 1;
            turn.is_multiple_of(rounds_per_turn)
                || unsettled.contains(&partition.id())
                || !renew_if_quiet(partition, now)
        });
    }
}

/// Returns whether the partition is quiet. Its followers then count as caught up at `now`.
fn renew_if_quiet(partition: &HostedPartition, now: Monotonic) -> bool {
    if let Some(role) = partition.follower() {
        return role.is_accepted();
    }
    let mut replica = partition.replica_mut();
    let end = replica.log().end().offset;
    replica.high_watermark() == end
        && replica.leader_mut().is_ok_and(|leader| {
            leader.leadership_transfer().is_none()
                && leader.followers_mut().renew_if_caught_up(end, now)
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn quiet_partitions_take_turns_and_the_others_are_reviewed_in_every_round() {
        TestShard::run(async |shard| {
            let mut all = Vec::new();
            for number in 0..2 * REVIEWED_COUNT_MIN {
                all.push(shard.create(&format!("t{number}"), &[]).await);
            }
            shard.add_silent_follower(&all[0]).await;
            let rotation = Rotation::default();
            let mut review_counts = vec![0; all.len()];
            for _ in 0..4 {
                rotation.on_unsettled(all[1].id());
                let mut due = all.clone();
                rotation.retain_due(&mut due, shard.parts.context.clock().monotonic());
                for (partition, count) in all.iter().zip(&mut review_counts) {
                    *count += usize::from(due.iter().any(|other| Rc::ptr_eq(other, partition)));
                }
            }
            assert_eq!(review_counts[..2], [4, 4]);
            assert!(
                review_counts[2..].iter().all(|count| *count == 2),
                "{review_counts:?}"
            );
        });
    }
}
