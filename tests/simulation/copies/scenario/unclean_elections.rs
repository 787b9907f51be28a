//! The two replicas of a tiered partition run alternately, so each election is unclean and their logs diverge. The store decides what stays:
//! a new leader keeps its log if that has all uploaded records, and otherwise continues at the end of the remote log.

use std::mem;

use corelog_base::model::{NodeId, ProducerId, TopicPartition};
use corelog_io::planted::Planted;
use rand::RngExt;

use super::Scenario;
use super::numbered_log::{produce, read};
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::copies::load::think;

const TOPIC: &str = "unclean";

/// Far above the ids that the cluster issues. Each later leader gets its records from another producer.
const FIRST_PRODUCER: ProducerId = ProducerId(1 << 41);

/// One seed in three, if no fault is planted.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 3 == 2
}

struct Replica {
    node: NodeId,
    /// The producer of each offset.
    log: Vec<ProducerId>,
}

impl Scenario {
    pub(super) fn elect_uncleanly(&mut self) -> Option<()> {
        self.settle_stalls()?;
        let configs = [
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1"),
            ("min.insync.replicas", "1"),
            ("unclean.leader.election.enable", "true"),
        ];
        self.create_side_topic(TOPIC, 2, &configs)?;
        let image = self.load.image();
        let (id, state) = image.topic(TOPIC)?.partitions_from(0).next()?;
        let mut log = Vec::new();
        self.extend_log(&mut log, FIRST_PRODUCER, None)?;
        self.heal()?;
        let [mut up, mut down] = [0, 1].map(|index| Replica {
            node: state.replicas[index],
            log: log.clone(),
        });
        self.stage.kill(down.node.0 as usize);
        self.extend_log(&mut up.log, FIRST_PRODUCER, Some(down.node))?;
        for election in 1..=self.stage.rng.random_range(2..4) {
            self.stage.pause(2_500)?;
            self.stage.kill(up.node.0 as usize);
            mem::swap(&mut up, &mut down);
            self.disturb_store()?;
            let stored_count = self.await_election(id, up.node, down.node)?;
            self.stage.counts.tiering.unclean_elections += 1;
            let stored = &down.log[..stored_count];
            if !up.log.starts_with(stored) {
                self.stage.counts.tiering.unclean_resets += 1;
                up.log = stored.to_vec();
            }
            self.stage.world.trace_line(format_args!(
                "node {} is elected uncleanly: the store ends at {stored_count}, and the log must end at {}",
                up.node,
                up.log.len()
            ));
            self.stage.pause(2_000)?;
            self.stage.end_faults();
            let producer = ProducerId(FIRST_PRODUCER.0 + election);
            self.extend_log(&mut up.log, producer, Some(down.node))?;
        }
        self.heal()?;
        self.read_from_two_leaders(TOPIC, &up.log, 0..=0)?;
        self.await_upload(TOPIC, up.log.len() as i64)?;
        self.read_from_two_leaders(TOPIC, &up.log, 0..=0)?;
        self.delete_side_topic(TOPIC)
    }

    /// Starts `next` and waits until it leads. Returns the number of records that earlier leaders have committed to the store.
    fn await_election(&mut self, id: TopicPartition, next: NodeId, down: NodeId) -> Option<usize> {
        let (load, mut stored_count) = (self.load.clone(), 0);
        self.stage.expect(
            "a replica is elected uncleanly",
            RECOVERS_WITHIN_MS,
            |stage| {
                start_all_but(stage, Some(down));
                let image = load.image();
                let state = image.partition(id).expect("it was created");
                let is_elected = state.leader == Some(next);
                if let Some(pointer) = image.remote_pointer(id)
                    && !pointer.is_empty()
                    && (!is_elected || pointer.manifest.epoch < state.leader_epoch)
                {
                    stored_count = pointer.end.0 as usize;
                }
                is_elected
            },
        )?;
        Some(stored_count)
    }

    /// Checks that the leader has exactly `log` and knows its last producer, and appends some records to both.
    fn extend_log(
        &mut self,
        log: &mut Vec<ProducerId>,
        producer: ProducerId,
        down: Option<NodeId>,
    ) -> Option<()> {
        let (before, count) = (log.clone(), self.stage.rng.random_range(1..6));
        // Without pauses, most of the records are not uploaded before the next kill.
        let pause_ms_max = [0, 600][self.stage.rng.random_range(0..2)];
        log.resize(before.len() + count, producer);
        let client = self.spawn(move |load| async move {
            let end = before.len() as i64;
            if let Some(&last) = before.last() {
                let retried = produce(&load, TOPIC, last, end - 1).await;
                assert_eq!(retried, end - 1, "a retried batch is not recognized");
                let start = read(&load, TOPIC, &before).await;
                assert_eq!(start, 0, "an election moves the log start offset");
            }
            for offset in end..end + count as i64 {
                let assigned = produce(&load, TOPIC, producer, offset).await;
                assert_eq!(assigned, offset, "a new leader leaves a gap or an overlap");
                think(pause_ms_max).await;
            }
        });
        self.stage.expect(
            "a tiered partition serves its clients",
            RECOVERS_WITHIN_MS,
            |stage| {
                start_all_but(stage, down);
                client.is_finished()
            },
        )
    }
}

pub fn start_all_but(stage: &mut Stage, down: Option<NodeId>) {
    for at in 0..stage.machines.len() {
        if down != Some(NodeId(at as i32)) {
            stage.start(at);
        }
    }
}
