//! Tests the eviction of uploaded segments, and resets of a log to the end of the remote log. A stub replaces the uploader.

use std::path::PathBuf;

use crate::hosted::remote_log::remote_log;
use crate::replication::resets::Resets;
use crate::test_shard::{file_count, sequenced};
use crate::upkeep::sealed_state;
use corelog_base::model::{NodeId, TimestampMs};
use corelog_io::fs;
use corelog_metadata::{RemotePointer, RemoteRecord};
use corelog_storage::producers::producer_snapshot;
use corelog_tiering::{Manifest, SegmentIndexBuilder, StoreFaults, TopicDescription, fresh_id};

use super::*;
use corelog_partition::recovery::action::Action;

const TIERED: &[(&str, &str)] = &[("remote.storage.enable", "true")];

impl Fixture {
    /// Segments that begin at 0, 3, 4 and 5, with a new epoch at 3 and the markers in the last one:
    ///
    /// ```text
    /// | idempotent 0, transaction 7, transaction 8 | idempotent 1 | idempotent 2 | idempotent 3, abort 7, commit 8 |
    /// ```
    async fn with_segments(shard: TestShard, configs: &[(&str, &str)]) -> Self {
        let log = Self::new(shard, Classic, configs).await;
        for sequence in 0..4 {
            let records = sequenced(sequence, TestShard::LARGE_BYTES);
            log.shard.append(&log.partition, records).await.unwrap();
            if sequence == 0 {
                log.send((7, 0), 0).await.unwrap();
                log.send((8, 0), 0).await.unwrap();
                log.shard.elect(&log.partition, Some(TestShard::NODE)).await;
            }
            log.shard.pass(1).await;
        }
        log.end((7, 0), Abort).await.unwrap();
        log.end((8, 0), Commit).await.unwrap();
        log
    }

    /// Publishes a remote log up to `end`. It has no data object, because these tests never read one.
    async fn upload(&self, end: i64) {
        let (context, id) = (&self.shard.parts.context, self.partition.id());
        let (store, location) = (context.store().unwrap(), context.store_location(id));
        let state = sealed_state::of(context, &self.partition, Offset(0)..Offset(end));
        let state = state.await.unwrap();
        let object = fresh_id(self.partition.leader_epoch().unwrap(), 1);
        let (mut entry, index) = SegmentIndexBuilder::new(object, Offset(0)).finish(
            Offset(end),
            &state.aborted,
            &state.producers,
            TimestampMs(1),
        );
        entry.span.size_bytes = 1;
        let key = location.key(entry.index());
        store.put(&key, index).await.unwrap();
        let topic = TopicDescription {
            name: self.partition.topic().clone(),
            partition_count: 1,
            replication_factor: 1,
            configs: Default::default(),
        };
        let mut manifest = Manifest::new(object, topic, Offset(0));
        assert!(manifest.append(entry, 10).is_none());
        manifest.epochs = state.epochs;
        store.write_manifest(location, &manifest).await.unwrap();
        self.point_to(RemotePointer {
            manifest: object,
            start: Offset(0),
            end: Offset(end),
            last_epoch: manifest.last_epoch(),
            size_bytes: 1,
            segment_count: 1,
            max_timestamp: TimestampMs(1),
        })
        .await;
    }

    async fn point_to(&self, pointer: RemotePointer) {
        let partition = self.partition.id();
        let record = RemoteRecord::PointerSet { partition, pointer };
        self.shard.apply(record.into()).await;
    }

    async fn evict(&self) -> usize {
        let evictor = &self.shard.parts.evictor;
        let evicted = evictor.evict_below(&self.partition, Offset(i64::MAX));
        evicted.await.unwrap()
    }

    /// The log start offset, the local start offset and the log end offset.
    fn bounds(&self) -> [i64; 3] {
        let replica = self.partition.replica();
        let log = replica.log();
        [log.start().0, log.local_start().0, log.end().offset.0]
    }

    fn aborted_first_offsets(&self) -> Vec<i64> {
        let replica = self.partition.replica();
        let aborted = replica.producers().transactions().aborted().iter();
        aborted.map(|entry| entry.first_offset.0).collect()
    }

    fn first_epoch_start(&self) -> Offset {
        self.partition.replica().log().epochs().entries()[0].start_offset
    }

    async fn restart_without(self, is_lost: impl Fn(&str) -> bool) -> Self {
        self.shard.parts.stop().await.unwrap();
        let entries = fs::read_dir(self.partition.directory().path()).unwrap();
        let paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        for path in paths {
            if is_lost(path.file_name().unwrap().to_str().unwrap()) {
                fs::remove_file(path).unwrap();
            }
        }
        self.kill().await
    }

    /// Lets the shard reset its replicas for three seconds.
    async fn run_resets(&mut self) {
        let parts = &self.shard.parts;
        let resets = Resets::new(
            &parts.context,
            parts.roles.resets(),
            &parts.table,
            &parts.intake,
            &parts.truncations,
        );
        executor::spawn_local(resets.unwrap().run()).detach();
        executor::spawn_local(parts.truncations.clone().run()).detach();
        self.pass(3).await;
    }

    async fn pass(&mut self, seconds: u64) {
        self.shard.pass(seconds).await;
        self.partition = self.shard.parts.table.get(self.partition.id()).unwrap();
    }

    async fn retry(&self, sequence: i32) -> Result<i64, PartitionError> {
        let appended = self.shard.append(&self.partition, sequenced(sequence, 10));
        appended.await.map(|offset| offset.0)
    }
}

#[test]
fn only_uploaded_segments_are_evicted_and_the_log_start_stays() {
    TestShard::run(async |shard| {
        let log = Fixture::with_segments(shard, TIERED).await;
        assert_eq!(log.evict().await, 0);
        log.upload(4).await;
        assert_eq!(log.evict().await, 2);
        assert_eq!(file_count(&log.partition, ".log"), 2);
        assert_eq!(log.bounds(), [0, 4, 8]);
        assert_eq!(log.kill().await.bounds(), [0, 4, 8]);
    });
}

#[test]
fn a_scan_of_the_whole_local_log_still_knows_the_evicted_epochs_and_producers() {
    TestShard::run(async |shard| {
        let log = Fixture::with_segments(shard, TIERED).await;
        log.upload(5).await;
        log.evict().await;
        let is_kept = |name: &str| {
            name.ends_with(".log")
                || ["partition.metadata", "local-start.checkpoint"].contains(&name)
        };
        let log = log.restart_without(|name| !is_kept(name)).await;
        assert_eq!(log.bounds(), [0, 5, 8]);
        assert_eq!(log.first_epoch_start(), Offset(0));
        assert_eq!(log.aborted_first_offsets(), [1]);
        assert_eq!(log.retry(1).await.unwrap(), 3);
    });
}

#[test]
fn a_truncation_reopens_transactions_that_began_in_evicted_segments() {
    TestShard::run(async |shard| {
        let mut log = Fixture::with_segments(shard, TIERED).await;
        log.upload(4).await;
        log.evict().await;
        assert_eq!(log.truncate(4).await, 4);
        assert_eq!(log.bounds(), [0, 4, 4]);
        assert_eq!(log.partition.replica().last_stable_offset(), Offset(1));
        assert_eq!(log.retry(1).await.unwrap(), 3);
    });
}

#[test]
fn a_replay_gives_the_snapshot_that_a_roll_did_not_take() {
    for (configs, file_count_before) in [(TIERED, 3), (&[], 0)] {
        TestShard::run(async move |shard| {
            let log = Fixture::with_segments(shard, configs).await;
            assert_eq!(file_count(&log.partition, ".roll"), file_count_before);
            let context = &log.shard.parts.context;
            let state = sealed_state::of(context, &log.partition, Offset(3)..Offset(5));
            let state = state.await.unwrap();
            let producers = producer_snapshot::decode(&state.producers, Offset(5), 0).unwrap();
            let open: Vec<_> = producers.transactions().open_transactions().collect();
            assert_eq!(
                open,
                [(ProducerId(7), Offset(1)), (ProducerId(8), Offset(2))]
            );
            assert_eq!(producers.last_offsets()[&ProducerId(1)], Offset(4));
            assert_eq!(state.aborted[0].marker_offset, Offset(6));
            assert_eq!(state.epochs.entries().len(), 2);
            assert_eq!(file_count(&log.partition, ".roll"), 3);
        });
    }
}

#[test]
fn segments_that_retention_has_deleted_have_no_state() {
    TestShard::run(async |shard| {
        let log = Fixture::with_segments(shard, TIERED).await;
        let (parts, before) = (
            &log.shard.parts,
            crate::command::DeleteBefore::Offset(Offset(5)),
        );
        let deleted = parts.retention.delete_before(log.partition.id(), before);
        deleted.await.unwrap();
        log.shard.pass(1).await;
        let state = sealed_state::of(&parts.context, &log.partition, Offset(0)..Offset(3)).await;
        assert!(matches!(state, Err(sealed_state::StateError::Deleted(_))));
    });
}

#[test]
fn lost_files_cost_an_only_replica_nothing_that_the_store_has() {
    for (lost, local_start) in [
        (&["local-start.checkpoint"][..], 3),
        (&["local-start.checkpoint", "partition.checkpoint"], 3),
        (&["03.log"], 4),
        (&["03.log", "04.log"], 4),
    ] {
        TestShard::run(async move |shard| {
            let log = Fixture::with_segments(shard, TIERED).await;
            log.upload(4).await;
            let evicted = log
                .shard
                .parts
                .evictor
                .evict_below(&log.partition, Offset(3));
            assert_eq!(evicted.await.unwrap(), 1);
            let is_lost = |name: &str| lost.iter().any(|suffix| name.ends_with(suffix));
            let log = log.restart_without(is_lost).await;
            assert_eq!(log.bounds(), [0, local_start, 8], "{lost:?}");
            assert_eq!(log.first_epoch_start(), Offset(0));
            let local = log.shard.offsets(&log.partition, 4).await.unwrap();
            assert_eq!(local.contains(&4), !lost.contains(&"04.log"));
        });
    }
}

#[test]
fn an_only_replica_evicts_damage_that_the_store_can_replace() {
    TestShard::run(async |shard| {
        let log = Fixture::with_segments(shard, TIERED).await;
        log.upload(4).await;
        let log = log
            .restart_without(|name| name.ends_with("03.log") || name.ends_with("index"))
            .await;
        // The lost segment became an offset gap at the end of the first segment, and the next segment begins where the remote log ends.
        assert_eq!(log.bounds(), [0, 4, 8]);
    });
}

#[test]
fn a_leader_that_lost_its_log_accepts_nothing_until_it_continues_the_remote_log() {
    TestShard::run(async |shard| {
        let log = Fixture::with_segments(shard, TIERED).await;
        log.upload(5).await;
        let mut log = log
            .restart_without(|name| name != "partition.metadata")
            .await;
        log.shard.store.set_faults(StoreFaults {
            error_share: 1.0,
            ..StoreFaults::default()
        });
        log.shard.elect(&log.partition, Some(TestShard::NODE)).await;
        log.run_resets().await;
        assert!(matches!(log.retry(0).await, Err(PartitionError::NotLeader)));

        log.shard.store.set_faults(StoreFaults::default());
        log.pass(3).await;
        assert_eq!(log.bounds(), [0, 5, 7], "both transactions have a marker");
        assert_eq!(log.aborted_first_offsets(), [1]);
        assert_eq!(log.partition.replica().last_stable_offset(), Offset(7));
        assert_eq!(log.first_epoch_start(), Offset(0));
        assert_eq!(log.retry(2).await.unwrap(), 4);
        assert_eq!(log.retry(3).await.unwrap(), 7);
    });
}

#[test]
fn a_leader_reuses_no_offset_of_a_remote_log_that_has_expired() {
    TestShard::run(async |shard| {
        let mut log = Fixture::new(shard, Classic, TIERED).await;
        log.point_to(RemotePointer {
            manifest: fresh_id(LeaderEpoch(0), 1),
            start: Offset(40),
            end: Offset(40),
            last_epoch: LeaderEpoch::UNKNOWN,
            size_bytes: 0,
            segment_count: 0,
            max_timestamp: TimestampMs::NONE,
        })
        .await;
        log.shard.elect(&log.partition, Some(TestShard::NODE)).await;
        log.run_resets().await;
        assert_eq!(log.retry(0).await.unwrap(), 40);
        assert_eq!(log.restart().await.bounds(), [40, 40, 41]);
    });
}

#[test]
fn a_follower_resets_only_if_its_current_leader_lacks_the_next_records() {
    TestShard::run(async |shard| {
        let log = Fixture::with_segments(shard, TIERED).await;
        log.upload(5).await;
        let (context, partition) = (&log.shard.parts.context, &log.partition);
        log.shard
            .change_partition(partition, |state| state.replicas.push(NodeId(2)))
            .await;
        log.shard.elect(partition, Some(NodeId(2))).await;
        let uploaded = remote_log(&context.newest_image(), partition.id()).unwrap();
        let is_wanted = async |end, size_bytes| {
            log.point_to(RemotePointer {
                end: Offset(end),
                size_bytes,
                ..uploaded
            })
            .await;
            matches!(partition.next_action(context), Some(Action::Reset(_)))
        };
        assert!(!is_wanted(8, 1 << 40).await);
        assert!(!is_wanted(16, 1 << 40).await);
        let epoch = partition.follower().unwrap().epoch();
        partition.reset().on_leader_evicted(epoch, Offset(12));
        assert!(is_wanted(16, 4 << 20).await);
        assert!(!is_wanted(10, 4 << 20).await, "the metadata is behind");
        log.shard.elect(partition, Some(NodeId(2))).await;
        assert!(
            !is_wanted(16, 4 << 20).await,
            "the next leader may have the records"
        );
    });
}

#[test]
fn without_a_remote_log_the_log_starts_at_the_first_local_segment() {
    TestShard::run(async |shard| {
        let log = Fixture::with_segments(shard, TIERED).await;
        log.upload(4).await;
        log.evict().await;
        let discarded = RemoteRecord::Discarded {
            topic: log.partition.id().topic,
            below_sequence: 2,
        };
        log.shard.apply(discarded.into()).await;
        log.shard.configure(&log.partition, &[]).await;
        assert_eq!(log.bounds(), [4, 4, 8]);
        assert_eq!(log.restart().await.bounds(), [4, 4, 8]);
    });
}
