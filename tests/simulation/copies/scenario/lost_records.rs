//! A partition loses records that a coordinator refers to: those below a committed offset, or a batch of an open transaction.

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::header::{Attributes, CRC_COVERS_FROM};
use corelog_io::clock::Clock;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_io::simulation::{NodeId, PowerLoss};

use corelog_storage::checkpoint::{CHECKPOINT_FILE, PartitionCheckpoint};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, GroupId, InitProducerIdRequest, OffsetCommitRequest,
    OffsetFetchRequest, TransactionalId,
};

use super::{Scenario, side_topic};
use crate::admin::{text, topic_name};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::committed::SYNCED_AFTER;
use crate::copies::load::Load;
use crate::copies::transactions::coordinator::Coordinator;
use crate::disk_set::replica_path;

/// The name of the topic, the group and the transactional id.
const NAME: &str = "lost-records";
const DIRECTORY: &str = "lost-records-0";
const RECORD_COUNT: i64 = 8;
const CLOCK_SHIFT_MS: i64 = 200_000;

/// What EndTxn 3 returns for a transaction that may have lost batches.
const REFUSED: ResponseError = ResponseError::UnknownProducerId;

const STEADY_BATCH_COUNT: i32 = 15;
const STEADY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
struct Producer {
    /// The transactional id.
    name: &'static str,
    id: ProducerId,
    epoch: ProducerEpoch,
}

impl Scenario {
    /// Four seeds in five. The seeds that are pinned for planted faults run without this step.
    pub(super) fn lose_records_of_only_replica(
        &mut self,
        seed: u64,
        planted: Option<Planted>,
    ) -> Option<()> {
        type Step = fn(&mut Scenario, usize) -> Option<()>;

        let broker_count = self.load.image().nodes().brokers().count() as i16;
        let (step, replica_count, flush_only_replica): (Step, _, _) = match (planted, seed % 10) {
            (None, 0) => (Self::keep_records_of_only_replica, 1, "true"),
            (None, 5) => (
                Self::keep_records_of_only_replica,
                broker_count.min(2),
                "true",
            ),
            (None, 2 | 7) => (Self::lose_records_below_commit, 1, "false"),
            (None, 3 | 8) => (Self::lose_batch_of_transaction, 1, "false"),
            (None, 4) => (Self::lose_unsynced_batch, 1, "false"),
            (None, 9) => (Self::lose_unsynced_batch, broker_count.min(3), "false"),
            _ => return Some(()),
        };
        let configs = [
            ("flush.ms", "3600000"),
            ("flush.messages", "1000000"),
            ("flush.only.replica", flush_only_replica),
        ];
        self.create_side_topic(NAME, replica_count, &configs)?;
        let image = self.load.image();
        let at = image.topic(NAME)?.partitions[0].replicas[0].0 as usize;
        // A move between disks would sync the records that the step wants to lose.
        self.without_moves(|scenario| step(scenario, at))?;
        self.delete_side_topic(NAME)
    }

    /// A leader whose followers are gone loses its power right after its last ack.
    fn keep_records_of_only_replica(&mut self, _: usize) -> Option<()> {
        let state = self.load.image().topic(NAME)?.partitions[0].clone();
        let leader = state.leader?;
        for follower in state.replicas.iter().filter(|node| **node != leader) {
            self.harmed.borrow_mut().insert(follower.0 as usize);
            self.stage.kill(follower.0 as usize);
        }
        let last = Rc::new(Cell::new(None));
        let acknowledged = last.clone();
        let written = self.spawn(|load| async move {
            for _ in 0..RECORD_COUNT {
                acknowledged.set(Some(append(&load).await));
            }
        });
        let what = "an only replica acknowledges";
        (self.stage).expect(what, RECOVERS_WITHIN_MS, |_| written.is_finished())?;
        self.harmed.borrow_mut().insert(leader.0 as usize);
        self.stage.lose_power(leader.0 as usize);
        self.heal()?;
        let checked = self.spawn(move |load| async move {
            let next = append(&load).await;
            assert!(
                Some(next) > last.get(),
                "an only replica has lost acknowledged records"
            );
        });
        self.finish("the log continues", vec![checked])
    }

    /// The records are not synced. The group must continue with the first new record, whether its commit precedes the power loss or is
    /// late. A commit that follows new records must stay, whatever its leader epoch and the clock say.
    fn lose_records_below_commit(&mut self, at: usize) -> Option<()> {
        for (end, is_late) in [(RECORD_COUNT, false), (3 * RECORD_COUNT, true)] {
            let written = self.spawn(move |load| async move {
                while append(&load).await < end - 1 {}
                if !is_late {
                    commit_offset(&load, end, LeaderEpoch::UNKNOWN).await;
                }
            });
            self.finish("a group has consumed the log", vec![written])?;
            self.stage.run_for(SYNCED_AFTER.as_millis() as u64)?;
            self.harmed.borrow_mut().insert(at);
            self.stage.lose_power(at);
            self.shift_clock(
                at,
                if is_late {
                    CLOCK_SHIFT_MS
                } else {
                    -CLOCK_SHIFT_MS
                },
            );
            self.heal()?;
            let checked = self.spawn(move |load| async move {
                if is_late {
                    commit_offset(&load, end, LeaderEpoch::FIRST).await;
                }
                let first_new = append(&load).await.min(end);
                while append(&load).await < end {}
                assert_eq!(
                    fetch_offset(&load).await,
                    first_new,
                    "a group skips or repeats records"
                );
                for epoch in [LeaderEpoch::FIRST, LeaderEpoch::UNKNOWN] {
                    commit_offset(&load, end + 1, epoch).await;
                    assert_eq!(
                        fetch_offset(&load).await,
                        end + 1,
                        "a new commit is lowered"
                    );
                }
            });
            self.finish("the group continues", vec![checked])?;
        }
        Some(())
    }

    fn shift_clock(&mut self, at: usize, by_ms: i64) {
        self.stage.counts.clock_jumps += 1;
        let clock = self.stage.world.clock(self.stage.machines[at].host);
        clock.set_wall(TimestampMs(clock.now().0 + by_ms));
    }

    /// A transaction with deferred batches outlasts the kill of its leader, and a power loss that
    /// spares a replica. After a power loss on all replicas it is aborted. A transaction that has
    /// rested beside it commits, and so does the first one of a producer.
    fn lose_unsynced_batch(&mut self, at: usize) -> Option<()> {
        let image = self.load.image();
        let replicas = &image.topic(NAME)?.partitions[0].replicas;
        let producer = self.begin_unsynced_transaction(NAME)?;
        self.stage.kill(at);
        self.heal()?;
        self.expect_commit(producer, Ok(()))?;
        for count in 1..=replicas.len() {
            let load = self.load.clone();
            self.stage
                .expect("all replicas are in sync", RECOVERS_WITHIN_MS, |_| {
                    load.image()
                        .topic(NAME)
                        .is_some_and(|topic| topic.partitions[0].isr.len() == replicas.len())
                })?;
            let rested = self.begin_unsynced_transaction("rested")?;
            self.stage.run_for(2_000)?;
            let producer = self.begin_unsynced_transaction(NAME)?;
            for replica in &replicas[..count] {
                self.harmed.borrow_mut().insert(replica.0 as usize);
                self.stage.lose_power(replica.0 as usize);
            }
            self.heal()?;
            let is_whole = count < replicas.len();
            self.expect_commit(producer, is_whole.then_some(()).ok_or(REFUSED))?;
            self.expect_commit(rested, Ok(()))?;
        }
        let first = self.begin_transaction()?;
        self.write_steadily(first)?;
        for replica in replicas {
            self.harmed.borrow_mut().insert(replica.0 as usize);
            self.stage.lose_power(replica.0 as usize);
        }
        self.heal()?;
        self.expect_commit(first, Ok(()))
    }

    /// A small transaction outlasts a remount, but must not commit after a salvage, although the clock was set back.
    fn lose_batch_of_transaction(&mut self, at: usize) -> Option<()> {
        let host = self.stage.machines[at].host;
        let producer = self.begin_transaction()?;
        self.harmed.borrow_mut().insert(at);
        let (directory, loss) = (
            self.directory_on(host),
            PowerLoss::random(&mut self.stage.rng),
        );
        self.stage.machines[at].remount_disk(&self.stage.world, &directory, loss);
        self.heal()?;
        self.expect_commit(producer, Ok(()))?;

        let producer = self.begin_transaction()?;
        let point = Cell::new(None);
        self.stage
            .expect("a checkpoint covers the log", RECOVERS_WITHIN_MS, |stage| {
                let file = stage.world.with_files(host, |files| {
                    files.read_all(&replica_path(&files, DIRECTORY).join(CHECKPOINT_FILE))
                });
                let stored = file.and_then(|file| PartitionCheckpoint::decode(&file).ok());
                point.set(stored.map(|stored| stored.recovery_point));
                point.get().is_some_and(|point| point.offset.0 >= 3)
            })?;
        self.stage.kill(at);
        let (directory, point) = (self.directory_on(host), point.get()?);
        self.stage.world.with_files(host, |mut files| {
            let segment = directory.join(format!("{:020}.log", point.segment.0));
            files.flip_bit(&segment, point.position.0 - CRC_COVERS_FROM as u64);
            // Without the producer snapshot, recovery reads the whole log. The checkpoint stays, or the journal would repair the batch.
            files.remove(&directory.join(format!("{:020}.producers", point.offset.0)));
        });
        self.shift_clock(at, -CLOCK_SHIFT_MS);
        self.heal()?;
        self.expect_commit(producer, Err(REFUSED))?;
        // A coordinator that restarts repeats the refusal, and the damage does not count against the next transaction.
        self.stage.kill(at);
        self.heal()?;
        self.expect_commit(producer, Err(REFUSED))?;

        let producer = self.begin_transaction()?;
        self.stage.kill(at);
        self.shift_clock(at, CLOCK_SHIFT_MS);
        self.heal()?;
        self.expect_commit(producer, Ok(()))
    }

    fn directory_on(&self, host: NodeId) -> PathBuf {
        (self.stage.world).with_files(host, |files| replica_path(&files, DIRECTORY))
    }

    /// The replicas defer only from a producer's second transaction on, and once its mark is stored.
    fn begin_unsynced_transaction(&mut self, name: &'static str) -> Option<Producer> {
        let producer = self.begin_transaction_of(name)?;
        self.expect_commit(producer, Ok(()))?;
        let added = self.spawn(move |load| async move { add_partition(&load, producer).await });
        self.finish("a transaction begins", vec![added])?;
        self.write_steadily(producer)?;
        Some(producer)
    }

    /// Continues after the producer's first batch, for longer than a replica needs to defer.
    fn write_steadily(&mut self, producer: Producer) -> Option<()> {
        let written = self.spawn(move |load| async move {
            for sequence in 1..=STEADY_BATCH_COUNT {
                executor::sleep(STEADY_PAUSE).await;
                send(&load, producer, Sequence(sequence)).await;
            }
        });
        self.finish("a transaction grows", vec![written])
    }

    fn begin_transaction(&mut self) -> Option<Producer> {
        self.begin_transaction_of(NAME)
    }

    fn begin_transaction_of(&mut self, name: &'static str) -> Option<Producer> {
        let producer = Rc::new(Cell::new(None));
        let result = producer.clone();
        let begun =
            self.spawn(move |load| async move { result.set(Some(begin(&load, name).await)) });
        self.finish("a transaction begins", vec![begun])?;
        producer.get()
    }

    fn expect_commit(
        &mut self,
        Producer { name, id, epoch }: Producer,
        expected: Result<(), ResponseError>,
    ) -> Option<()> {
        let ended = self.spawn(move |load| async move {
            let request = EndTxnRequest::default()
                .with_transactional_id(TransactionalId(text(name)))
                .with_producer_id(id.0.into())
                .with_producer_epoch(epoch.0)
                .with_committed(true);
            let mut coordinator = Coordinator::of_transactions(text(name));
            let ended = coordinator.insist(&load, 3, &request, |response| response.error_code);
            assert_eq!(
                ended.await.map(drop),
                expected,
                "the outcome of the commit of {name}"
            );
        });
        self.finish("a transaction ends", vec![ended])
    }
}

fn one_record() -> BatchBuilder {
    BatchBuilder::new().record(Clock::system().now(), None, Some(&[7; 100]))
}

async fn append(load: &Load) -> i64 {
    side_topic::produce(load, NAME, None, one_record()).await
}

async fn begin(load: &Load, name: &'static str) -> Producer {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(name))))
        .with_transaction_timeout_ms(600_000);
    let mut coordinator = Coordinator::of_transactions(text(name));
    let granted = coordinator.insist(load, 4, &request, |response| response.error_code);
    let granted = granted.await.expect("a new producer starts");
    let producer = Producer {
        name,
        id: ProducerId(granted.producer_id.0),
        epoch: ProducerEpoch(granted.producer_epoch),
    };
    add_partition(load, producer).await;
    send(load, producer, Sequence::FIRST).await;
    producer
}

async fn add_partition(load: &Load, Producer { name, id, epoch }: Producer) {
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(topic_name(NAME))
        .with_partitions(vec![0]);
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(TransactionalId(text(name)))
        .with_v3_and_below_producer_id(id.0.into())
        .with_v3_and_below_producer_epoch(epoch.0)
        .with_v3_and_below_topics(vec![topic]);
    let mut coordinator = Coordinator::of_transactions(text(name));
    let added = coordinator.insist(load, 3, &request, |response| {
        response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    });
    added.await.expect("the partition is added");
}

async fn send(load: &Load, Producer { name, id, epoch }: Producer, sequence: Sequence) {
    let batch = one_record()
        .producer(id, epoch, sequence)
        .attributes(Attributes(0).with_transactional());
    side_topic::produce(load, NAME, Some(TransactionalId(text(name))), batch).await;
}

async fn commit_offset(load: &Load, offset: i64, epoch: LeaderEpoch) {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch.0);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(NAME))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(NAME)))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let mut coordinator = Coordinator::of_group(text(NAME));
    let committed = coordinator.insist(load, 8, &request, |response| {
        response.topics[0].partitions[0].error_code
    });
    committed.await.expect("the offset is committed");
}

async fn fetch_offset(load: &Load) -> i64 {
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text(NAME)))
        .with_topics(None);
    let mut coordinator = Coordinator::of_group(text(NAME));
    let fetched = coordinator.insist(load, 7, &request, |response| response.error_code);
    fetched.await.expect("the group answers").topics[0].partitions[0].committed_offset
}
