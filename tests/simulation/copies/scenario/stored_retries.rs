//! A producer retries a stored batch while its partition refuses new ones. The retry must get the batch's offset: after a refusal, the client
//! would send the records again under a new epoch, or report them as not stored.

use bytes::Bytes;
use corelog_base::model::{NodeId, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::planted::Planted;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, ProduceRequest};

use super::{DISK_ERRORS, Scenario, side_topic};
use crate::admin::{text, topic_name};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::{Load, think};

const TOPIC: &str = "retried";
const TOPIC_RESOURCE: i8 = 2;
const PRODUCER: ProducerId = ProducerId(1 << 43);

/// Older than any clock jump.
const RECORD_AGE_MS: i64 = 3_600_000;

/// Above `log.dirs.high.watermark`.
const FULL_RATIO: f64 = 0.97;

/// Each config makes the topic refuse the batch, before the configs that precede it here do.
const CONFIGS: [(&str, &str, ResponseError); 3] = [
    ("cleanup.policy", "compact", ResponseError::InvalidRecord),
    (
        "message.timestamp.before.max.ms",
        "1000",
        ResponseError::InvalidTimestamp,
    ),
    ("max.message.bytes", "1000", ResponseError::MessageTooLarge),
];

/// One seed in five. The seeds that are pinned for planted faults run without this step.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 5 == 2
}

impl Scenario {
    pub(super) fn retry_stored_batch(&mut self) -> Option<()> {
        self.settle_stalls()?;
        self.create_side_topic(TOPIC, 3, &[("min.insync.replicas", "3")])?;
        let stored = self.spawn(|load| async move {
            side_topic::produce(&load, TOPIC, None, stored_batch()).await;
        });
        self.finish("a batch is stored", vec![stored])?;
        self.retry_without_follower()?;
        self.retry_on_full_disks()?;
        for (name, value, refusal) in CONFIGS {
            let retried = self.spawn(move |load| async move {
                set_config(&load, name, value).await;
                retry_during(&load, refusal).await;
            });
            self.finish("a batch is retried under a new config", vec![retried])?;
        }
        self.delete_side_topic(TOPIC)
    }

    fn retry_without_follower(&mut self) -> Option<()> {
        let state = self.load.image().topic(TOPIC)?.partitions[0].clone();
        let mut replicas = state.replicas.iter();
        let follower = replicas.rfind(|node| Some(**node) != state.leader)?;
        self.stage.kill(follower.0 as usize);
        let retried = self.spawn(|load| async move {
            retry_during(&load, ResponseError::NotEnoughReplicas).await;
        });
        let what = "a batch is retried with too few replicas";
        self.stage
            .expect(what, RECOVERS_WITHIN_MS, |_| retried.is_finished())?;
        self.heal()
    }

    fn retry_on_full_disks(&mut self) -> Option<()> {
        let stage = &mut self.stage;
        for (at, machine) in stage.machines.iter_mut().enumerate() {
            stage.counts.full_disks += 1;
            machine.allowed_exit_errors = DISK_ERRORS;
            self.may_count_as_full_until
                .insert(NodeId(at as i32), std::time::Duration::MAX);
        }
        let retried = self.spawn(|load| async move {
            retry_during(&load, ResponseError::KafkaStorageError).await;
        });
        let what = "a batch is retried on full disks";
        self.stage.expect(what, RECOVERS_WITHIN_MS, |stage| {
            stage.start_all();
            (0..stage.machines.len()).for_each(|at| stage.fill_disks(at, FULL_RATIO));
            retried.is_finished()
        })?;
        self.heal()
    }
}

fn new_batch() -> BatchBuilder {
    let timestamp = TimestampMs(Clock::system().now().0 - RECORD_AGE_MS);
    BatchBuilder::new().record(timestamp, None, Some(&[7; 2_000]))
}

/// The first batch of the log.
fn stored_batch() -> BatchBuilder {
    new_batch().producer(PRODUCER, ProducerEpoch(0), Sequence::FIRST)
}

/// Completes when a leader has refused new batches just before and after it has acknowledged the retry. A new leader may need some time to
/// learn that the batch is committed, so the retry may fail, but never with the error that means "not stored".
async fn retry_during(load: &Load, refusal: ResponseError) {
    loop {
        let Some((mut connection, _)) = load.find_leader(TOPIC).await else {
            continue;
        };
        let requests =
            [new_batch(), stored_batch(), new_batch()].map(|batch| request(batch.build().into()));
        let responses = connection.ask_each(9, &requests.each_ref()).await;
        let [Some(before), Some(retry), Some(after)] = &responses[..] else {
            continue;
        };
        let [before, retry, after] =
            [before, retry, after].map(|response| &response.responses[0].partition_responses[0]);
        // A replica that is still being opened refuses all requests with KAFKA_STORAGE_ERROR.
        let is_open = refusal != ResponseError::KafkaStorageError
            || before
                .error_message
                .as_ref()
                .is_some_and(|message| message.contains("disk usage"));
        if [before.error_code, after.error_code] != [refusal.code(); 2] || !is_open {
            continue;
        }
        assert!(
            retry.error_code != refusal.code() && retry.base_offset <= 0,
            "the retry of a stored batch is answered with {retry:?}"
        );
        if retry.error_code == 0 {
            return;
        }
    }
}

fn request(records: Bytes) -> ProduceRequest {
    let data = TopicProduceData::default()
        .with_name(topic_name(TOPIC))
        .with_partition_data(vec![
            PartitionProduceData::default().with_records(Some(records)),
        ]);
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(3_000)
        .with_topic_data(vec![data])
}

async fn set_config(load: &Load, name: &str, value: &str) {
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(TOPIC))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    loop {
        let response = load.any_broker().ask(1, &request).await;
        if response.is_some_and(|response| response.responses[0].error_code == 0) {
            return;
        }
        think(200).await;
    }
}
