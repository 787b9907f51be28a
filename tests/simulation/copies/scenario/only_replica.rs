//! One batch of a partition without other replicas is damaged while its broker is down. Every other batch must stay readable, and no offset
//! may be used again.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_base::model::{ProducerEpoch, ProducerId, Sequence};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::header::CRC_COVERS_FROM;
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_io::planted::Planted;
use corelog_io::random::up_to;
use corelog_io::simulation::Files;
use corelog_storage::checkpoint::{CHECKPOINT_FILE, PartitionCheckpoint};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Scenario, side_topic};
use crate::admin::topic_name;
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::Load;
use crate::disk_set::replica_path;

const TOPIC: &str = "only-replica";
const DIRECTORY: &str = "only-replica-0";

/// Each batch has one record.
const BATCH_COUNT: i64 = 12;
const PRODUCER: ProducerId = ProducerId(1 << 42);

/// One seed in five. The seeds that are pinned for planted faults run without this step.
pub fn is_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 5 == 3
}

impl Scenario {
    pub(super) fn damage_only_replica(&mut self) -> Option<()> {
        self.create_side_topic(TOPIC, 1, &[("segment.ms", "500")])?;
        let written = self.spawn(|load| async move {
            for offset in 0..BATCH_COUNT {
                append(&load, offset).await;
                sleep(Duration::from_millis(up_to(200))).await;
            }
        });
        self.finish("the only replica is written", vec![written])?;
        let image = self.load.image();
        let at = image.topic(TOPIC).expect("it was created").partitions[0].replicas[0].0 as usize;
        let host = self.stage.machines[at].host;
        self.stage
            .expect("a checkpoint covers the log", RECOVERS_WITHIN_MS, |stage| {
                stage
                    .world
                    .with_files(host, |files| is_checkpointed(&files))
            })?;
        self.stage.kill(at);
        self.stage.counts.disk_faults += 1;
        let (world, rng) = (&self.stage.world, &mut self.stage.rng);
        let damaged = world.with_files(host, |mut files| damage_batch(&mut files, rng));
        world.trace_line(format_args!(
            "offset {damaged} of the only replica is damaged"
        ));
        if self.stage.rng.random_bool(0.5) {
            self.stage.start(at);
            let operation_count = self.stage.rng.random_range(0..60);
            self.stage.world.kill_in(host, TOPIC, operation_count);
            self.stage.run_for(1_000)?;
            self.stage.kill(at);
        }
        self.heal()?;
        let checked = self.spawn(move |load| async move {
            append(&load, BATCH_COUNT).await;
            let found = read_offsets(&load).await;
            let lost =
                (0..=BATCH_COUNT).find(|offset| *offset != damaged && !found.contains(offset));
            assert_eq!(lost, None, "an only replica has lost an intact batch");
        });
        self.finish("the only replica is read", vec![checked])?;
        self.delete_side_topic(TOPIC)
    }
}

async fn append(load: &Load, offset: i64) {
    let value = vec![7; up_to(10_000) as usize];
    let batch = BatchBuilder::new()
        .producer(PRODUCER, ProducerEpoch(0), Sequence(offset as i32))
        .record(Clock::system().now(), None, Some(&value));
    let assigned = side_topic::produce(load, TOPIC, None, batch).await;
    assert_eq!(
        assigned, offset,
        "an only replica does not continue at its end"
    );
}

fn is_checkpointed(files: &Files<'_>) -> bool {
    let file = files.read_all(&replica_path(files, DIRECTORY).join(CHECKPOINT_FILE));
    let checkpoint = file.and_then(|file| PartitionCheckpoint::decode(&file).ok());
    checkpoint.is_some_and(|stored| stored.recovery_point.offset.0 == BATCH_COUNT)
}

/// Flips a bit in any batch but the last, and removes a file so that recovery has to read that batch. Returns the batch's offset.
fn damage_batch(files: &mut Files<'_>, rng: &mut StdRng) -> i64 {
    let mut segments = files.list(&replica_path(files, DIRECTORY));
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    let offset = rng.random_range(0..BATCH_COUNT - 1);
    for path in &segments {
        let bytes = files.read_all(path).expect("it was listed");
        let mut position = 0;
        while let Ok(header) = RecordBatchHeader::parse(&bytes[position..]) {
            if header.base_offset.0 == offset {
                let inside = rng.random_range(CRC_COVERS_FROM..header.size_bytes());
                files.flip_bit(path, (position + inside) as u64);
                if Some(path) != segments.last() && rng.random_bool(0.5) {
                    files.remove(&path.with_extension("index"));
                } else {
                    files.remove(&path.with_file_name(CHECKPOINT_FILE));
                }
                return offset;
            }
            position += header.size_bytes();
        }
    }
    panic!("a checkpointed batch is not in its segment: {offset}");
}

/// The offsets that a consumer gets a record for.
async fn read_offsets(load: &Load) -> BTreeSet<i64> {
    let (mut offsets, mut next) = (BTreeSet::new(), 0);
    while next <= BATCH_COUNT {
        let asked = FetchPartition::default()
            .with_fetch_offset(next)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(topic_name(TOPIC))
            .with_partitions(vec![asked]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        if let Some((mut connection, _)) = load.find_leader(TOPIC).await
            && let Some(response) = connection.ask(12, &request).await
            && let Some(records) = &response.responses[0].partitions[0].records
        {
            let mut rest = &records[..];
            while let Ok(header) = RecordBatchHeader::parse(rest) {
                let (batch, after) = rest.split_at(header.size_bytes());
                assert!(header.crc_fits(batch), "a damaged batch is served");
                offsets.extend((header.record_count > 0).then_some(header.base_offset.0));
                (next, rest) = (header.next_offset().0, after);
            }
        }
    }
    offsets
}
