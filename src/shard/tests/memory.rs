//! A shard stays within its memory limits while its disk is slow and its clients misbehave.

use std::rc::Rc;
use std::time::Duration;

use super::{Abort, Classic, Fixture, ReadUncommitted, transactional};
use crate::call::Call;
use crate::command::{AppendItem, AppendReply, AppendRequest};
use crate::hosted::partition::HostedPartition;
use crate::hosted::token::AppendReceipt;
use crate::partition_error::PartitionError;
use crate::read_item::ReadItem;
use crate::shared_budgets::Total;
use crate::test_shard::{TestShard, batch, builder};
use corelog_base::model::limits::CHUNK_BYTES_MAX;
use corelog_base::model::{
    CoordinatorEpoch, LogMark, Marker, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs,
};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::simulation::DiskFaults;
use corelog_partition::leader::Acks;
use corelog_partition::producer_refusal::ProducerRefusal;

const BATCH_BYTES: usize = 500_000;
const LARGE_SEGMENTS: [(&str, &str); 1] = [("segment.bytes", "104857600")];

fn stall_segment_writes(shard: &TestShard, stall: Duration) {
    shard.disk.set_faults(DiskFaults {
        segment_write_stalls: 1.0,
        stall,
        ..DiskFaults::default()
    });
}

fn held_bytes(partition: &HostedPartition) -> usize {
    partition.replica().log().held_bytes()
}

/// An upper bound on the log's memory: the limit for producers' batches, plus two chunks for the last append that began below that limit.
fn held_bytes_max(shard: &TestShard) -> usize {
    let memory = shard.parts.context.memory();
    memory.write_back_bytes + memory.request_bytes / 2 + 2 * CHUNK_BYTES_MAX
}

/// Sends one batch. Dropping the returned call simulates a closed connection.
fn send(shard: &TestShard, partition: &HostedPartition) -> Call<Vec<AppendReply>> {
    let (reply, call) = shard.parts.context.router().open_call();
    let request = AppendRequest {
        items: vec![AppendItem {
            expected_end: None,
            partition: partition.id(),
            records: batch(BATCH_BYTES),
        }],
        transaction: None,
        acks: Acks::All,
        timeout: Duration::from_secs(1),
        sent_at: Monotonic::ZERO,
    };
    shard.parts.intake.append(request, reply);
    call
}

#[test]
fn batches_wait_in_order_for_a_slow_disk_and_no_partition_starves() {
    TestShard::run(async |shard| {
        let busy = shard.create("busy", &LARGE_SEGMENTS).await;
        let quiet = shard.create("quiet", &[]).await;
        stall_segment_writes(&shard, Duration::from_secs(2));
        let calls: Vec<_> = (0..60).map(|_| send(&shard, &busy)).collect();
        executor::sleep(Duration::from_millis(500)).await;
        assert!(busy.parked().first_needs_memory());
        shard.produce(&quiet, 10).await.unwrap();
        assert!(busy.parked().first_needs_memory(), "the quiet one overtook");
        while !busy.parked().is_empty() {
            assert!(held_bytes(&busy) <= held_bytes_max(&shard));
            executor::sleep(Duration::from_millis(50)).await;
        }
        for (call, offset) in calls.into_iter().zip(0..) {
            assert_eq!(call.await.remove(0).unwrap().base_offset, Offset(offset));
        }
        assert_eq!(shard.parts.context.unanswered().producer_bytes(), 0);
    });
}

#[test]
fn batches_of_closed_connections_do_not_pile_up_while_the_disk_hangs() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &LARGE_SEGMENTS).await;
        let context = &shard.parts.context;
        stall_segment_writes(&shard, Duration::from_secs(1_000_000));
        let mut open = None;
        for round in 0..80 {
            let call = send(&shard, &partition);
            if round == 40 {
                open = Some(call);
            }
            executor::sleep(Duration::from_millis(50)).await;
            assert!(held_bytes(&partition) <= held_bytes_max(&shard));
            let limit_bytes = context.memory().request_bytes + 2 * BATCH_BYTES;
            assert!(context.unanswered().producer_bytes() <= limit_bytes);
        }
        let mut open = open.unwrap();
        let answer = futures_lite::future::poll_once(&mut open).await;
        assert!(answer.is_none(), "an open connection's batch keeps waiting");
        partition.writer().fail(&"broken");
        let answer = open.await.remove(0);
        assert!(matches!(answer, Err(PartitionError::LogDirOffline(_))));
        shard.pass(1).await;
        assert!(!partition.writer().status().is_making_room);
    });
}

#[test]
fn coordinator_writes_pass_waiting_producers_and_have_a_limit_of_their_own() {
    TestShard::run(async |shard| {
        let busy = shard.create("busy", &LARGE_SEGMENTS).await;
        let state = shard.create("state", &LARGE_SEGMENTS).await;
        stall_segment_writes(&shard, Duration::from_secs(1_000_000));
        let _calls: Vec<_> = (0..30).map(|_| send(&shard, &busy)).collect();
        shard.pass(1).await;
        assert!(busy.parked().first_needs_memory());
        let mut appended_count = 0;
        for _ in 0..30 {
            let (intake, receipt) = (&shard.parts.intake, AppendReceipt::default());
            let call = intake.append_own(&state, batch(BATCH_BYTES), receipt.clone());
            shard.pass(1).await;
            if receipt.get().is_some() {
                appended_count += 1;
            } else {
                assert!(matches!(call.await[0], Err(PartitionError::TimedOut)));
            }
        }
        let reserve_bytes = shard.parts.context.memory().request_bytes / 2;
        assert!(appended_count > 0);
        assert!(held_bytes(&busy) + held_bytes(&state) <= held_bytes_max(&shard) + reserve_bytes);
    });
}

#[test]
fn unsent_records_pin_no_more_than_the_limit_and_further_reads_are_still_served() {
    TestShard::run(async |shard| {
        let fixture = Fixture::new(shard, Classic, &LARGE_SEGMENTS).await;
        for _ in 0..100 {
            fixture
                .shard
                .produce(&fixture.partition, 10_000)
                .await
                .unwrap();
        }
        // After a restart, a read of all batches loads them from disk into a 1 MiB cache block.
        let fixture = fixture.restart().await;
        let all = ReadItem {
            max_bytes: 1 << 20,
            ..fixture.item(0, ReadUncommitted)
        };
        drop(fixture.fetch(all).await);
        let context = &fixture.shard.parts.context;
        let item = ReadItem {
            max_bytes: 1,
            ..fixture.item(0, ReadUncommitted)
        };
        let mut unsent = Vec::new();
        for _ in 0..20 {
            unsent.push(fixture.fetch(item).await.records.remove(0));
        }
        assert!(unsent.iter().all(|records| records == &unsent[0]));
        let is_shared = |records: &&bytes::Bytes| records.as_ptr() == unsent[0].as_ptr();
        let block_count = context.cache_loans().pinned_bytes >> 20;
        assert_eq!(unsent.iter().filter(is_shared).count(), block_count);
        drop(unsent);
        assert_eq!(context.pinned().used_bytes(), 0);
    });
}

#[test]
fn a_flood_of_producers_waits_until_earlier_ones_can_no_longer_retry() {
    TestShard::run(async |shard| {
        let an_hour_ago = TimestampMs(shard.parts.context.clock().now().0 - 3_600_000);
        let from = |id| {
            let builder = BatchBuilder::new()
                .record(an_hour_ago, None, None)
                .producer(ProducerId(id), ProducerEpoch(0), Sequence(0));
            bytes::Bytes::from(builder.build())
        };
        let count = |partition: &Rc<HostedPartition>| partition.replica().producers().len();
        let quiet = shard.create("quiet", &[]).await;
        let flooded = [shard.create("a", &[]).await, shard.create("b", &[]).await];
        for partition in &flooded {
            for id in 0..7_000 {
                match shard.append(partition, from(id)).await {
                    Ok(_) | Err(PartitionError::Producer(ProducerRefusal::TooManyProducers)) => {}
                    Err(other) => panic!("{other}"),
                }
            }
        }
        assert!(flooded.iter().map(count).sum::<usize>() < 12_000);
        shard.append(&quiet, from(0)).await.unwrap();
        for partition in &flooded {
            assert!(shard.append(partition, from(7_000)).await.is_err());
            assert_eq!(shard.append(partition, from(0)).await.unwrap(), Offset(0));
        }
        // After a restart, old timestamps end the wait once the producers have had time to reconnect.
        let shard = shard.restart().await;
        let reopened = |old: &Rc<HostedPartition>| shard.parts.table.get(old.id()).unwrap();
        let (quiet, flooded) = (reopened(&quiet), flooded.each_ref().map(reopened));
        assert!(shard.append(&flooded[0], from(7_000)).await.is_err());
        assert_eq!(shard.append(&flooded[0], from(0)).await.unwrap(), Offset(0));
        shard.pass(61).await;
        shard.append(&flooded[0], from(7_000)).await.unwrap();
        assert!(flooded.iter().map(count).sum::<usize>() < 10_000);
        assert_eq!(count(&quiet), 1, "the least recent are forgotten first");
    });
}

#[test]
fn a_shard_borrows_the_producer_memory_of_idle_shards_and_returns_it_without_an_append() {
    TestShard::run(async |shard| {
        let (context, now) = (&shard.parts.context, shard.parts.context.clock().now());
        let budgets = context.budgets();
        let totals = [
            &budgets.idempotent_producers,
            &budgets.transactional_producers,
        ];
        let idle_shards = [(); 14].map(|()| totals.map(Total::usage));
        let from = |id| {
            let builder = builder(1).producer(ProducerId(id), ProducerEpoch(0), Sequence(0));
            bytes::Bytes::from(builder.build())
        };
        let flooded = [shard.create("a", &[]).await, shard.create("b", &[]).await];
        let fixture = Fixture::new(shard, Classic, &[]).await;
        for id in 100..100
            + 2 * fixture
                .shard
                .parts
                .context
                .cache_loans()
                .transactional_count
        {
            let marker = Marker {
                producer_id: ProducerId(id as i64),
                producer_epoch: ProducerEpoch(0),
                coordinator_epoch: CoordinatorEpoch(0),
                outcome: Abort,
            };
            let mut state = fixture.partition.producers_mut();
            state.transactions_mut().on_marker(&marker, Offset(-1), now);
            state.transactions_mut().on_committed(Offset::ZERO);
        }
        for partition in &flooded {
            let append = |id| fixture.shard.append(partition, from(id));
            for ack in Vec::from_iter((0..7_000).map(append)) {
                ack.await.unwrap();
            }
        }
        fixture.send((1, 0), 0).await.unwrap();
        for partition in &flooded {
            assert_eq!(partition.replica().producers().len(), 7_000);
        }
        let borrowed_bytes = || idle_shards[0][0].of_others_bytes();
        let before_bytes = borrowed_bytes();
        for partition in flooded {
            fixture.shard.delete(&partition).await;
        }
        fixture.shard.parts.intake.producer_memory().return_loans();
        assert!(borrowed_bytes() < before_bytes / 100);
    });
}

#[test]
fn a_partition_with_too_many_aborted_transactions_refuses_new_ones_until_they_leave() {
    TestShard::run(async |shard| {
        let fixture = Fixture::new(shard, Classic, &[]).await;
        let limit_bytes = fixture.shard.parts.context.cache_loans().aborted_bytes;
        let header = RecordBatchHeader::parse(&transactional((9, 0), 0, b"k", 1)).unwrap();
        let marker = Marker {
            producer_id: ProducerId(9),
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch: CoordinatorEpoch(0),
            outcome: Abort,
        };
        let mut end = Offset::ZERO;
        {
            let mut replica = fixture.partition.replica_mut();
            let state = replica.producers_mut().transactions_mut();
            while state.aborted().memory_bytes() <= limit_bytes {
                state.on_batch(&header, LogMark::segment_start(end), TimestampMs(0));
                state.on_marker(&marker, end.plus(1), TimestampMs(0));
                end = end.plus(2);
                state.on_committed(end);
            }
        }
        assert!(matches!(
            fixture.send((1, 0), 0).await,
            Err(PartitionError::Producer(
                ProducerRefusal::TooManyTransactions
            ))
        ));
        fixture.shard.produce(&fixture.partition, 1).await.unwrap();
        {
            let mut replica = fixture.partition.replica_mut();
            let state = replica.producers_mut().transactions_mut();
            state.aborted_mut().forget_below(end);
        }
        fixture.shard.pass(2).await;
        fixture.send((1, 0), 0).await.unwrap();
    });
}

#[test]
fn at_the_limit_of_transactional_producers_new_ones_wait_and_known_ones_stay_fenced() {
    TestShard::run(async |shard| {
        let others = [shard.create("a", &[]).await, shard.create("b", &[]).await];
        let fixture = Fixture::new(shard, Classic, &[]).await;
        let context = &fixture.shard.parts.context;
        let ended_count = context.cache_loans().transactional_count as i64 / 3 + 1;
        let end_transactions = |partition: &HostedPartition, at: TimestampMs| {
            let mut replica = partition.replica_mut();
            let state = replica.producers_mut().transactions_mut();
            for id in 100..100 + ended_count {
                let marker = Marker {
                    producer_id: ProducerId(id),
                    producer_epoch: ProducerEpoch(3),
                    coordinator_epoch: CoordinatorEpoch(5),
                    outcome: Abort,
                };
                // Use offset -1: a marker at the end of the empty log would invalidate the transaction verifications below.
                state.on_marker(&marker, Offset(-1), at);
            }
            state.on_committed(Offset::ZERO);
        };
        let now = context.clock().now();
        for partition in others.iter().chain([&fixture.partition]) {
            end_transactions(partition, now);
        }
        let refusal = async |producer| match fixture.send(producer, 0).await {
            Err(PartitionError::Producer(refusal)) => refusal,
            other => panic!("{other:?}"),
        };
        assert!(matches!(
            refusal((1, 0)).await,
            ProducerRefusal::TooManyTransactions
        ));
        let marker = fixture.end((1, 0), Abort).await;
        assert!(matches!(marker, Err(PartitionError::TimedOut)));
        assert!(matches!(
            refusal((100, 2)).await,
            ProducerRefusal::Fenced { .. }
        ));
        fixture.send((100, 3), 0).await.unwrap();
        fixture.end((101, 3), Abort).await.unwrap();

        let timeout_ms = context.config().transactions.timeout_ms_max;
        end_transactions(&others[0], TimestampMs(now.0 - i64::from(timeout_ms)));
        fixture.shard.pass(2).await;
        fixture.send((1, 0), 0).await.unwrap();
        let counts =
            others.map(|other| other.replica().producers().transactions().producer_count() as i64);
        assert_eq!(counts, [0, ended_count]);
    });
}

#[test]
fn nothing_keeps_a_deleted_partition_in_memory() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.fill_segments(&partition, 2).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.offsets(&partition, 0).await.unwrap();
        shard.delete(&partition).await;
        shard.pass(60).await;
        assert_eq!(Rc::strong_count(&partition), 1);
    });
}
