//! The cluster loses its controller majority. Every partition whose ISR is still up must continue to serve its clients.

use corelog_base::model::internal_topic::OFFSETS_TOPIC;
use rand::RngExt;
use rand::seq::SliceRandom;

use super::Scenario;
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::disks::{WHOLE_TOPICS, min_in_sync_count};
use crate::copies::load::{Topic, Work};

/// Every lease has expired by then.
const LEASE_END_MS: u64 = 2_500;

impl Scenario {
    /// The transactional workload has one plain producer, and none of the other plain clients.
    fn expect_acks_beside_transactions(&mut self, lost: &[usize]) -> Option<()> {
        let (load, image) = (self.load.clone(), self.load.image());
        let since = load.now();
        let deleting = image.topic(Topic::Deleting.name());
        if deleting.is_some_and(|topic| self.has_isr_up(topic, lost)) {
            let what = "acks=all beside transactions without a controller majority";
            self.stage.expect(what, RECOVERS_WITHIN_MS, |_| {
                load.done_at(Topic::Deleting, Work::AcksAll) > since
            })?;
        }
        self.stage.pause(2_500)
    }

    pub(super) fn lose_majority(&mut self) -> Option<()> {
        self.settle()?;
        let lost = self.take_voters_away()?;
        self.stage.run_for(LEASE_END_MS)?;

        let (load, image) = (self.load.clone(), self.load.image());
        let is_available = |name| {
            image
                .topic(name)
                .is_some_and(|topic| self.has_isr_up(topic, &lost))
        };
        if load.uses_transactions.get() {
            return self.expect_acks_beside_transactions(&lost);
        }
        let topics: Vec<_> = Topic::ALL
            .into_iter()
            .filter(|topic| is_available(topic.name()))
            .collect();
        let has_coordinator = is_available(OFFSETS_TOPIC);
        self.stage.counts.served_without_majority +=
            topics.len() as u64 + u64::from(has_coordinator);

        load.is_leaseless.set(true);
        let (since, commit_count) = (load.now(), load.counts.borrow().commits);
        for topic in topics {
            let acks_leader = WHOLE_TOPICS.contains(&topic).then_some(Work::AcksLeader);
            for work in [Work::AcksAll, Work::Fetch, Work::ListLatest]
                .into_iter()
                .chain(acks_leader)
            {
                let what = format!("{work:?} of {topic:?} without a controller majority");
                self.stage.expect(&what, RECOVERS_WITHIN_MS, |_| {
                    load.done_at(topic, work) > since
                })?;
            }
        }
        self.stage.expect(
            "the group commits without a controller majority",
            RECOVERS_WITHIN_MS,
            |_| !has_coordinator || load.counts.borrow().commits > commit_count,
        )?;
        self.stage.pause(1_000)?;
        load.is_leaseless.set(false);
        Some(())
    }

    /// Stops voters one by one, so that the ISRs shrink. The voter whose loss ends the majority may instead be killed or isolated. Returns all lost
    /// voters.
    fn take_voters_away(&mut self) -> Option<Vec<usize>> {
        let image = self.load.image();
        let voters = image.nodes().voters();
        let mut lost: Vec<_> = voters.map(|voter| voter.node.0 as usize).collect();
        let stage = &mut self.stage;
        lost.shuffle(&mut stage.rng);
        lost.truncate(lost.len().div_ceil(2));
        stage
            .world
            .trace_line(format_args!("voters {lost:?} are lost"));
        for at in lost.iter().copied() {
            let host = stage.machines[at].host;
            match stage.rng.random_range(0..4) {
                0 if lost.last() == Some(&at) => stage.kill(at),
                1 if lost.last() == Some(&at) => {
                    stage.set_links(|from, to| from != host && to != host)
                }
                _ => {
                    stage.counts.stops += 1;
                    stage.machines[at].begin_stop(&stage.world);
                    let stalled = self.may_stall_until.saturating_sub(stage.world.now());
                    let within_ms = RECOVERS_WITHIN_MS + stalled.as_millis() as u64;
                    stage.expect("a broker stops", within_ms, |stage| {
                        !stage.world.is_alive(host)
                    })?;
                    stage.pause(1_500)?;
                }
            }
        }
        Some(lost)
    }

    /// Whether enough replicas are in sync, all of them are up, and all know the last metadata change.
    fn has_isr_up(&self, topic: &corelog_metadata::Topic, lost: &[usize]) -> bool {
        let (state, version) = (&topic.partitions[0], self.load.image().version());
        let is_up = |at: usize| {
            let view = self.stage.machines[at].broker.view();
            !lost.contains(&at) && view.is_some_and(|view| view.image.version() == version)
        };
        state.isr.len() >= min_in_sync_count(topic)
            && state.elr.is_empty()
            && state.last_known.is_empty()
            && state.isr.iter().all(|node| is_up(node.0 as usize))
    }
}
