//! A test fixture that runs the parts of one shard in a simulated world. It flushes writes and applies metadata updates. Nothing else
//! happens unless the test asks for it.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::call::ReplyTo;
use crate::command::{AppendItem, AppendRequest, MetadataApplied, ReadBounds, ReadRequest};
use crate::context::{ShardLogDirs, ShardSetup};
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::OpenReason;
use crate::log_dirs::{self, LogDirs};
use crate::memory_share::MemoryShare;
use crate::partition_error::PartitionError;
use crate::parts::Parts;
use crate::read_item::ReadItem;
use crate::router::Router;
use crate::shared_budgets::SharedBudgets;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::{MetricsRegistry, ShardMetricValues};
use corelog_base::model::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId, Sequence, ShardId,
    TopicPartition,
};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::header::RecordBatchHeader;
use corelog_controller::{ClusterWatch, ControllerClient, METADATA_DIRECTORY};
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::simulation::{TestDisk, run_alone};
use corelog_io::{dir, executor, fs, mesh, random};
use corelog_metadata::{
    ClusterId, MetadataImage, MetadataRecord, MetadataUpdate, MetadataVersion, Nodes, Partition,
    PartitionRequest, RequestedChange,
};
use corelog_partition::leader::Acks;
use corelog_storage::cache::CacheBudget;
use corelog_storage::checkpoint::PartitionCheckpoint;
use corelog_storage::directory::partition_directory::PartitionDirectory;
use corelog_storage::journal::stored::StoredJournal;
use corelog_tiering::SimulatedStore;
use corelog_writer::disk_guard::Room;
use corelog_writer::log_dir::LogDir;
use corelog_writer::open_ring::OpenRing;

const DATA: &str = "/data";

type Settings<'a> = &'a [(&'a str, &'a str)];

pub struct TestShard {
    pub parts: Rc<Parts>,
    pub disk: TestDisk,
    pub store: SimulatedStore,
    pub metrics: Arc<ShardMetricValues>,
    /// The last metadata update that was sent to the shard.
    sent: RefCell<(MetadataVersion, Arc<MetadataImage>)>,
    /// The writers' tasks. They end with this shard, so that they do not write to the files of a restarted shard.
    writer_tasks: Vec<executor::Task<()>>,
    directories: &'static str,
}

impl TestShard {
    pub const NODE: NodeId = NodeId(1);
    pub const RING_BYTES: u64 = 1 << 20;
    pub const SYNCFS_PARTITION_COUNT: usize = 4;
    pub const CACHE_BYTES: usize = 2 << 20;
    /// A value size so large that a segment holds only one such record.
    pub const LARGE_BYTES: usize = 600_000;

    pub fn run(test: impl AsyncFnOnce(Self) + Copy + 'static) {
        Self::run_in(DATA, test);
    }

    /// Runs `test` on a shard with the comma-separated `log_dirs`, which share one simulated disk. The first must be `/data`.
    pub fn run_in(log_dirs: &'static str, test: impl AsyncFnOnce(Self) + Copy + 'static) {
        run_alone(async move |disk| {
            dir::create_dir_all(Path::new(DATA)).unwrap();
            let image = Arc::new(MetadataImage::new(ClusterId::from_bits(1)));
            test(Self::start(disk, SimulatedStore::new(1), image, log_dirs).await).await;
        });
    }

    async fn start(
        disk: TestDisk,
        store: SimulatedStore,
        image: Arc<MetadataImage>,
        directories: &'static str,
    ) -> Self {
        let syncfs_count = Self::SYNCFS_PARTITION_COUNT.to_string();
        let settings = [
            ("node.id", "1"),
            ("log.dirs", directories),
            ("log.segment.bytes", "1048576"),
            ("log.journal.syncfs.partitions", &syncfs_count),
        ];
        let config = BrokerConfig::from_file_settings(settings.into_iter().collect()).unwrap();
        let metrics = MetricsRegistry::new(1);
        let plenty = 8 << 20;
        let data = Path::new(DATA);
        let all = if config.has_several_directories() {
            dir::create_dir_all(&data.join(METADATA_DIRECTORY)).unwrap();
            let started = log_dirs::start(&config, &image, Monotonic::ZERO);
            started.unwrap().log_dirs
        } else {
            LogDirs::only(LogDir::with_journal(
                data.into(),
                StoredJournal::read(data).unwrap(),
            ))
        };
        let mut rings = Vec::new();
        for log_dir in all.all() {
            rings.push(Self::replay_and_open_ring(log_dir, &image).await);
        }
        let recovered = image.topics().flat_map(|topic| topic.partitions_from(0));
        let recovered: Vec<_> = recovered.map(|(id, _)| id).collect();
        let setup = ShardSetup {
            router: Router::new(
                ShardId(0),
                1,
                mesh::pending_ends(1).remove(0).join().await.outbox,
            ),
            controller: ControllerClient::new(|_| Ok(())),
            cluster: ClusterWatch::default(),
            clock: Clock::system(),
            metrics: metrics.shard(ShardId(0)),
            image: image.clone(),
            config: Arc::new(config),
            cache_budget: CacheBudget::new(Self::CACHE_BYTES, 1),
            memory: MemoryShare {
                write_back_bytes: plenty,
                read_blocks_bytes: plenty,
                free_chunks_bytes: plenty,
                free_buffers_bytes: plenty,
                request_bytes: plenty,
                copy_bytes: plenty,
                reply_bytes: plenty,
                fetch_session_bytes: plenty,
                group_bytes: plenty,
                decompression_window_bytes: plenty,
                cleaner_key_bytes: plenty,
            },
            open_files_max: 32,
        };
        let parts = Parts::new(
            setup,
            ShardLogDirs { all, rings },
            SharedBudgets::with_store(Some(store.connect())),
        );
        for id in recovered {
            parts
                .table
                .set_pending(id, OpenReason::Start, PartitionError::NotLeader);
        }
        parts.hosting.open_pending().await;
        executor::spawn_local(parts.applier.clone().run()).detach();
        Self {
            writer_tasks: parts
                .writers
                .iter()
                .flat_map(|writer| writer.start())
                .collect(),
            directories,
            parts,
            disk,
            store,
            metrics: metrics.shards()[0].clone(),
            sent: RefCell::new((MetadataVersion::default(), image)),
        }
    }

    async fn replay_and_open_ring(log_dir: &LogDir, image: &MetadataImage) -> Option<OpenRing> {
        let (data, journal) = (log_dir.path(), log_dir.stored_journal());
        log_dir.high_watermarks().load(data).unwrap();
        for topic in image.topics() {
            for (partition, _) in topic.partitions_from(0) {
                let dir = PartitionDirectory::new(data, &topic.name, partition);
                if fs::is_dir(dir.path()) {
                    journal.replay(partition, dir.path()).unwrap();
                }
            }
        }
        journal.hold_only(&[].into()).unwrap();
        OpenRing::open(
            corelog_storage::shorthands::prepare(data, 1, Self::RING_BYTES)
                .unwrap()
                .remove(0),
        )
        .await
    }

    /// Stops the shard cleanly, and starts a new shard on the same directory.
    pub async fn restart(self) -> Self {
        self.parts.stop().await.unwrap();
        self.restart_after_kill().await
    }

    /// Starts a new shard on the same directory without a clean stop. The old shard must have no I/O in flight.
    pub async fn restart_after_kill(self) -> Self {
        drop(self.writer_tasks);
        Self::start(
            self.disk,
            self.store,
            self.parts.context.image(),
            self.directories,
        )
        .await
    }

    pub fn set_room(&self, room: Room) {
        let guard = self.parts.context.log_dir().guard();
        guard.set_room(room, Monotonic::ZERO);
    }

    /// Lets virtual time pass.
    pub async fn pass(&self, seconds: u64) {
        executor::sleep(Duration::from_secs(seconds)).await;
    }

    /// Sends the metadata update at once. The future completes when the shard has applied it.
    pub fn apply(&self, record: MetadataRecord) -> impl Future<Output = MetadataApplied> + use<> {
        self.apply_all(&[record])
    }

    pub fn apply_all(
        &self,
        records: &[MetadataRecord],
    ) -> impl Future<Output = MetadataApplied> + use<> {
        let (version, before) = self.sent.borrow().clone();
        let (version, image) = (version.next(), Arc::new(before.apply(records).unwrap()));
        self.sent.replace((version, image.clone()));
        let delta = Arc::new(image.delta_since(&before));
        let (report, applied) = ReplyTo::outside();
        self.parts.applier.push(
            MetadataUpdate {
                version,
                image,
                delta,
            },
            report,
        );
        async { applied.await.unwrap() }
    }

    /// The record that creates a topic with one partition.
    pub fn creation(name: &str, settings: Settings) -> MetadataRecord {
        MetadataRecord::TopicCreated {
            topic_id: random::uuid().as_u128(),
            name: name.into(),
            partitions: vec![(&Partition::new(vec![Self::NODE])).into()],
            settings: owned(settings),
        }
    }

    pub async fn create(&self, name: &str, settings: Settings<'_>) -> Rc<HostedPartition> {
        self.apply(Self::creation(name, settings)).await;
        self.parts
            .table
            .all()
            .into_iter()
            .find(|it| it.topic().as_str() == name)
            .unwrap()
    }

    pub fn delete(
        &self,
        partition: &HostedPartition,
    ) -> impl Future<Output = MetadataApplied> + use<> {
        self.apply(MetadataRecord::TopicDeleted {
            topic_id: partition.id().topic.0.as_u128(),
        })
    }

    pub async fn configure(&self, partition: &HostedPartition, settings: Settings<'_>) {
        self.apply(MetadataRecord::TopicSettingsReplaced {
            topic_id: partition.id().topic.0.as_u128(),
            settings: owned(settings),
        })
        .await;
    }

    pub async fn change_partition(
        &self,
        partition: &HostedPartition,
        change: impl FnOnce(&mut Partition),
    ) {
        let id = partition.id();
        let mut state = self.sent.borrow().1.partition(id).unwrap().clone();
        change(&mut state);
        self.apply(MetadataRecord::PartitionChanged {
            topic_id: id.topic.0.as_u128(),
            index: id.partition.0,
            partition: Box::new((&state).into()),
        })
        .await;
    }

    /// Replaces the partition's state, including its reassignment.
    pub async fn set_partition(&self, id: TopicPartition, state: &Partition) {
        self.apply_all(&Vec::from_iter(MetadataRecord::setting(id, state)))
            .await;
    }

    /// Makes `leader` the leader, in a new leader epoch.
    pub async fn elect(&self, partition: &HostedPartition, leader: Option<NodeId>) {
        self.change_partition(partition, |it| {
            it.leader = leader;
            it.leader_epoch.0 += 1;
        })
        .await;
    }

    /// Adds a follower that never acknowledges to the ISR, so the high watermark stops advancing.
    pub async fn add_silent_follower(&self, partition: &HostedPartition) {
        self.change_partition(partition, |it| it.isr.push(NodeId(2)))
            .await;
    }

    /// Submits the batch at once. The future completes with the base offset or the error.
    pub fn append(
        &self,
        partition: &HostedPartition,
        records: Bytes,
    ) -> impl Future<Output = Result<Offset, PartitionError>> + use<> {
        self.append_with(Acks::All, partition, records)
    }

    pub fn append_with(
        &self,
        acks: Acks,
        partition: &HostedPartition,
        records: Bytes,
    ) -> impl Future<Output = Result<Offset, PartitionError>> + use<> {
        let items = vec![AppendItem {
            expected_end: None,
            partition: partition.id(),
            records,
        }];
        let (reply, replies) = ReplyTo::outside();
        self.parts.intake.append(
            AppendRequest {
                transaction: None,
                items,
                acks,
                timeout: Duration::MAX,
                sent_at: Monotonic::ZERO,
            },
            reply,
        );
        async { replies.await.unwrap().remove(0).map(|it| it.base_offset) }
    }

    pub fn produce(
        &self,
        partition: &HostedPartition,
        value_bytes: usize,
    ) -> impl Future<Output = Result<Offset, PartitionError>> + use<> {
        self.append(partition, batch(value_bytes))
    }

    /// Writes one record into each of `count` segments. After each record, waits a second for the seal and the checkpoint.
    pub async fn fill_segments(&self, partition: &HostedPartition, count: usize) {
        for _ in 0..count {
            self.produce(partition, Self::LARGE_BYTES).await.unwrap();
            self.pass(1).await;
        }
    }

    /// The offsets of the records that a consumer reads, starting at `from`.
    pub async fn offsets(
        &self,
        partition: &HostedPartition,
        from: i64,
    ) -> Result<Vec<i64>, PartitionError> {
        let (mut offsets, mut offset) = (Vec::new(), Offset(from));
        loop {
            let request = ReadRequest {
                items: vec![ReadItem {
                    partition: partition.id(),
                    offset,
                    max_bytes: 1,
                    current_epoch: LeaderEpoch::UNKNOWN,
                    last_fetched_epoch: LeaderEpoch::UNKNOWN,
                    client: Default::default(),
                    isolation: Default::default(),
                }],
                bounds: ReadBounds::Whole { max_bytes: 1 },
                min_bytes: 0,
                max_pieces: 100,
                sent_at: Monotonic::ZERO,
            };
            let (reply, replies) = ReplyTo::outside();
            self.parts.reader.read(request, reply);
            let records = replies.await.unwrap().remove(0)?.records.concat();
            if records.is_empty() {
                return Ok(offsets);
            }
            let header = RecordBatchHeader::parse(&records).unwrap();
            offsets.extend((header.record_count > 0).then_some(header.base_offset.0));
            offset = header.next_offset();
        }
    }
}

/// A batch with one record, whose key is always the same.
pub fn builder(value_bytes: usize) -> BatchBuilder {
    BatchBuilder::new().record(
        Clock::system().now(),
        Some(b"k"),
        Some(&vec![7; value_bytes]),
    )
}

pub fn batch(value_bytes: usize) -> Bytes {
    builder(value_bytes).build().into()
}

/// A batch from an idempotent producer.
pub fn sequenced(sequence: i32, value_bytes: usize) -> Bytes {
    builder(value_bytes)
        .producer(ProducerId(1), ProducerEpoch(0), Sequence(sequence))
        .build()
        .into()
}

/// The partition's state after the controller has granted or rejected the leader's requested change.
pub fn granted(id: TopicPartition, state: Partition, change: RequestedChange) -> Partition {
    let request = PartitionRequest {
        partition: id,
        from: TestShard::NODE,
        broker_epoch: BrokerEpoch(1),
        leader_epoch: state.leader_epoch,
        change,
    };
    request.grant(&state, &Nodes::example()).unwrap_or(state)
}

pub fn stored_checkpoint(partition: &HostedPartition) -> PartitionCheckpoint {
    PartitionCheckpoint::read(partition.directory().path())
        .unwrap()
        .unwrap()
}

/// Counts the files in the partition's directory whose names end in `suffix`.
pub fn file_count(partition: &HostedPartition, suffix: &str) -> usize {
    let names = fs::read_dir(partition.directory().path())
        .unwrap()
        .map(|it| it.unwrap().file_name());
    names
        .filter(|it| it.to_string_lossy().ends_with(suffix))
        .count()
}

fn owned(settings: Settings) -> Vec<(String, String)> {
    settings
        .iter()
        .map(|&(name, value)| (name.into(), value.into()))
        .collect()
}
