//! Starts a writer on the simulated disk, and recovers logs for it. Only the flusher and the reclaimer run by themselves.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::owner::TestPartition;
use crate::log_dir::LogDir;
use crate::open_ring::OpenRing;
use crate::partition::OpenPartition;
use crate::{Buffers, PartitionSetup, WriteError, Writer, WriterSetup};
use corelog_base::config::{BrokerConfig, TopicConfig};
use corelog_base::metrics::{MetricsRegistry, ShardMetricValues};
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{Offset, PartitionIndex, ShardId, TopicId, TopicName, TopicPartition};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::chunk::ChunkPool;
use corelog_io::clock::Clock;
use corelog_io::disk::ActivityTimes;
use corelog_io::event::Event;
use corelog_io::simulation::{TestDisk, run_alone};
use corelog_io::{dir, executor, fs};
use corelog_partition::replica::Replica;
use corelog_storage::cache::{Cache, CacheBudget};
use corelog_storage::checkpoint::PartitionCheckpoint;
use corelog_storage::journal::rings;
use corelog_storage::journal::stored::StoredJournal;
use corelog_storage::log::{Log, LogSettings};
use corelog_storage::reading::open_files::OpenFiles;
use corelog_storage::reading::read_ahead::ReadAhead;
use corelog_storage::recovery::recover::FoundLog;
use corelog_storage::recovery::rules::RecoveryRules;
use corelog_storage::segment::active_segment::RollRules;
use corelog_storage::segment::segment_key::LogId;
use corelog_storage::segment::segment_times::SegmentTimes;
use corelog_storage::shorthands::recover;

const DATA: &str = "/data";
const DIRECTORY_SUFFIX: &str = "-0";

pub type Configs<'a> = &'a [(&'a str, &'a str)];

/// A writer under test. `D` is the handle that injects disk faults.
pub struct TestWriter<D = TestDisk> {
    pub writer: Rc<Writer>,
    pub disk: D,
    pub metrics: Arc<ShardMetricValues>,
    next_log_id: Cell<u64>,
    tasks: [executor::Task<()>; 2],
}

impl TestWriter {
    pub const RING_BYTES: u64 = 1 << 20;
    pub const MEMORY_BYTES: usize = 8 << 20;
    pub const SYNCFS_PARTITION_COUNT: usize = 4;
    /// A record value so large that each segment holds only one.
    pub const LARGE_BYTES: usize = 600_000;

    pub const ACK_BUFFER_BYTES: u64 = 1 << 20;

    /// Runs `test` with a writer that has no ack buffer.
    pub fn run(test: impl AsyncFnOnce(Self) + Copy + 'static) {
        run_alone(async move |disk| test(Self::start(disk, 0).await).await);
    }

    pub fn run_buffered(test: impl AsyncFnOnce(Self) + Copy + 'static) {
        run_alone(async move |disk| test(Self::start(disk, Self::ACK_BUFFER_BYTES).await).await);
    }
}

impl<D> TestWriter<D> {
    /// Starts a writer, after replaying any journal that an earlier writer has left.
    pub async fn start(disk: D, ack_buffer_bytes: u64) -> Self {
        let data = Path::new(DATA);
        dir::create_dir_all(data).unwrap();
        let journal = StoredJournal::read(data).unwrap();
        for path in paths(data, DIRECTORY_SUFFIX) {
            journal.replay(id_of(&path), &path).unwrap();
        }
        dir::sync_file_system(data).unwrap();
        journal.hold_only(&[].into()).unwrap();
        assert_eq!(journal.losses(), []);
        let mut prepared =
            rings::prepare_with_ack_buffers(data, 1, TestWriter::RING_BYTES, ack_buffer_bytes)
                .unwrap();
        let ring = OpenRing::open(prepared.rings.remove(0)).await;

        let syncfs_count = TestWriter::SYNCFS_PARTITION_COUNT.to_string();
        let configs = [
            ("node.id", "1"),
            ("log.segment.bytes", "1048576"),
            ("log.journal.syncfs.partitions", &syncfs_count),
        ];
        let (registry, clock, memory_bytes) = (
            MetricsRegistry::new(1),
            Clock::system(),
            TestWriter::MEMORY_BYTES,
        );
        let metrics = registry.shard(ShardId(0));
        let (pool, files) = (
            ChunkPool::new(memory_bytes),
            OpenFiles::new(32, clock.clone()),
        );
        let cache = Cache::new(
            CacheBudget::new(2 << 20, 1).share(),
            pool.clone(),
            metrics.clone(),
        );
        let read_ahead = ReadAhead::new(
            cache.clone(),
            memory_bytes,
            files.clone(),
            metrics.clone(),
            clock.clone(),
        );
        let writer = Writer::new(WriterSetup {
            log_dir: LogDir::new(data.into()),
            ring: ring.map(|ring| ring.with_ack_buffer(prepared.ack_buffers.pop())),
            config: Arc::new(
                BrokerConfig::from_file_settings(configs.into_iter().collect()).unwrap(),
            ),
            disk_activity: ActivityTimes::with_activity(clock.clone()).0,
            clock,
            metrics,
            buffers: Buffers {
                pool,
                files,
                cache,
                read_ahead,
            },
            load: Default::default(),
            shard_count: 1,
            write_back_bytes: memory_bytes,
            unacknowledged_bytes: memory_bytes,
        });
        Self {
            tasks: [
                executor::spawn_local(writer.flusher.clone().run()),
                executor::spawn_local(writer.reclaimer.clone().unwrap().run()),
            ],
            writer,
            disk,
            metrics: registry.shards()[0].clone(),
            next_log_id: Cell::new(0),
        }
    }

    /// Starts another writer on the same directory. This writer must have nothing in flight.
    pub async fn restart_after_kill(self) -> Self {
        drop(self.tasks);
        let buffer = self.writer.ack_buffer.as_ref();
        Self::start(
            self.disk,
            buffer.map_or(0, |buffer| buffer.ring().size_bytes()),
        )
        .await
    }

    /// Lets `time_ms` of virtual time pass, and calls `Writer::tick` every 100 ms, as a shard does.
    pub async fn tick_for(&self, time_ms: u64) {
        for _ in 0..time_ms / 100 {
            executor::sleep(Duration::from_millis(100)).await;
            self.writer.tick();
        }
    }

    /// Lets virtual time pass.
    pub async fn pass(&self, seconds: u64) {
        executor::sleep(Duration::from_secs(seconds)).await;
    }

    pub fn topic_config(&self, configs: Configs) -> TopicConfig {
        let overrides = configs.iter().copied().collect();
        self.writer
            .context
            .config()
            .topic_config(&overrides)
            .unwrap()
    }

    /// Creates or recovers the only partition of a topic.
    pub fn open(&self, topic: &str, configs: Configs) -> Rc<TestPartition> {
        let path = Path::new(DATA).join(format!("{topic}{DIRECTORY_SUFFIX}"));
        let (id, config) = (id_of(&path), self.topic_config(configs));
        dir::create_dir_all(&path).unwrap();
        let rules = RecoveryRules {
            index_interval_bytes: config.index_interval_bytes,
            now_ns: 0,
            may_lack_synced: false,
        };
        let recovered = recover(&path, id, &rules).unwrap();
        assert_eq!(recovered.damaged_from(), None);
        dir::sync_dir(Path::new(DATA)).unwrap();
        recovered.sync(&path).unwrap();
        let active_path = path.join(format!("{:020}.log", recovered.active.base_offset.0));
        let size_bytes = recovered.active.size_bytes as usize;
        let last_page = size_bytes - size_bytes % PAGE_BYTES..size_bytes;
        let found = FoundLog {
            start: recovered.log_start_offset,
            end: recovered.log_end_offset,
            sealed: recovered.sealed,
            active: recovered.active,
            active_times: SegmentTimes::read(&active_path, size_bytes as u64).unwrap(),
            epochs: recovered.leader_epochs,
            tail_page: fs::read(&active_path).unwrap_or_default()[last_page].into(),
        };
        let settings = LogSettings {
            roll: RollRules {
                segment_bytes: config.segment_bytes,
                segment_ms: config.roll_ms(),
                jitter_ms: 0,
                index_entries_max: 1 << 20,
            },
            index_interval_bytes: config.index_interval_bytes,
        };
        let log_id = LogId(self.next_log_id.replace(self.next_log_id.get() + 1));
        let log = Log::open(
            log_id,
            path,
            settings,
            self.writer.context.pool().clone(),
            found,
        );
        let setup = PartitionSetup {
            id,
            topic: TopicName::new(topic).unwrap(),
            config,
            recovery_point: recovered.recovery_point.offset,
            stored_high_watermark: recovered.high_watermark.offset,
            changes: Event::new(),
        };
        let replica = Replica::new(
            log,
            recovered.producers,
            recovered.high_watermark,
            config.flush_message_count,
        );
        TestPartition::open(&self.writer, setup, replica)
    }

    pub fn produce(
        &self,
        partition: &Rc<TestPartition>,
        value_bytes: usize,
    ) -> impl Future<Output = Result<Offset, WriteError>> + use<D> {
        partition.produce(batch(value_bytes))
    }

    /// Writes one record into each of `count` segments, and leaves time for each seal and checkpoint.
    pub async fn fill_segments(&self, partition: &Rc<TestPartition>, count: usize) {
        for _ in 0..count {
            self.produce(partition, TestWriter::LARGE_BYTES)
                .await
                .unwrap();
            self.pass(1).await;
        }
    }
}

fn id_of(directory: &Path) -> TopicPartition {
    let name = directory.file_name().unwrap().as_encoded_bytes();
    let bits = name
        .iter()
        .fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(bits)),
        partition: PartitionIndex(0),
    }
}

fn paths(directory: &Path, suffix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = all
        .filter(|path| path.to_string_lossy().ends_with(suffix))
        .collect();
    paths.sort();
    paths
}

pub fn batch(value_bytes: usize) -> Vec<u8> {
    BatchBuilder::new()
        .record(
            Clock::system().now(),
            Some(b"k"),
            Some(&vec![7; value_bytes]),
        )
        .build()
}

/// The batches in the partition's segment files.
pub fn stored_batches(partition: &OpenPartition) -> Vec<Vec<u8>> {
    let mut batches = Vec::new();
    for path in paths(partition.directory().path(), ".log") {
        let mut rest = &fs::read(&path).unwrap()[..];
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            batches.push(rest.split_off(..header.size_bytes()).unwrap().to_vec());
        }
    }
    batches
}

pub fn stored_offsets(partition: &OpenPartition) -> Vec<i64> {
    let offset = |batch: Vec<u8>| RecordBatchHeader::parse(&batch).unwrap().base_offset.0;
    stored_batches(partition).into_iter().map(offset).collect()
}

pub fn stored_checkpoint(partition: &OpenPartition) -> PartitionCheckpoint {
    PartitionCheckpoint::read(partition.directory().path())
        .unwrap()
        .unwrap()
}

pub fn file_count(partition: &OpenPartition, suffix: &str) -> usize {
    paths(partition.directory().path(), suffix).len()
}
