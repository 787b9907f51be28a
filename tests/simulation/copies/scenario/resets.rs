//! Every replica of a tiered partition loses its directory, one after the other, so that only the store remembers the records and their
//! producer. Tiered storage is then switched off and on again in some seeds, and the topic is deleted.

use corelog_base::model::ProducerId;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{DeleteRecordsRequest, ElectLeadersRequest};
use rand::RngExt;

use super::Scenario;
use super::numbered_log;
use super::tiered::GARBAGE_GOES_WITHIN;
use crate::admin::topic_name;
use crate::copies::load::{Load, think};
use crate::copies::{admin, remote_logs};
use crate::disk_set::replica_path;

const TOPIC: &str = "reset";
const DIRECTORY: &str = "reset-0";

/// Far above the ids that the cluster issues.
const PRODUCER: ProducerId = ProducerId(1 << 40);

impl Scenario {
    pub(super) fn reset_every_replica(&mut self) -> Option<()> {
        self.settle_stalls()?;
        let rng = &mut self.stage.rng;
        let (factor, end) = ([1, 3][rng.random_range(0..2)], rng.random_range(2..8));
        let start = rng.random_range(0..end);
        let configs = [
            ("remote.storage.enable", "true"),
            ("remote.log.delete.on.disable", "true"),
            ("local.retention.ms", "1"),
        ];
        self.create_side_topic(TOPIC, factor, &configs)?;
        let written = self.spawn(move |load| async move {
            for offset in 0..end {
                assert_eq!(produce(&load, offset).await, offset);
                think(600).await;
            }
            delete_below(&load, start).await;
        });
        self.finish("a tiered topic is written", vec![written])?;
        self.await_upload(TOPIC, end)?;
        let image = self.load.image();
        let state = &image.topic(TOPIC)?.partitions[0];
        for at in state.replicas.iter().map(|node| node.0 as usize) {
            self.stage
                .world
                .trace_line(format_args!("node {at} loses {DIRECTORY}"));
            self.stage.kill(at);
            let host = self.stage.machines[at].host;
            self.stage.world.with_files(host, |mut files| {
                files.remove(&replica_path(&files, DIRECTORY))
            });
            self.disturb_store()?;
            self.stage.start(at);
            if self.stage.rng.random_bool(0.4) {
                let operation_count = self.stage.rng.random_range(0..30);
                self.stage.world.kill_in(host, "reset-0", operation_count);
            }
            self.stage.pause(3_000)?;
            self.settle()?;
        }
        let resumed = self.spawn(move |load| async move {
            if factor == 1 {
                give_up_local_records(&load).await;
            }
            let retried = produce(&load, end - 1).await;
            assert_eq!(retried, end - 1, "a batch is doubled after a reset");
            let next = produce(&load, end).await;
            assert_eq!(next, end, "an offset is used again after a reset");
            assert_eq!(
                numbered_log::read(&load, TOPIC, &log_up_to(end + 1)).await,
                start,
                "the log start moves in a reset"
            );
        });
        self.finish("a log is read after its resets", vec![resumed])?;
        self.stage.counts.tiering.lost_partitions += 1;
        if self.stage.rng.random_bool(0.75) {
            self.switch_tiering_off_and_on(start, end + 1)?;
        }
        self.stage.store.as_ref()?.land_late_changes();
        self.delete_side_topic(TOPIC)
    }

    /// The replicas have different local starts, and the log start offset rises to the lowest. Each leader must serve everything from
    /// its log start offset on. Tiered storage stays off, is switched on later, or is switched on while the old objects are being deleted.
    fn switch_tiering_off_and_on(&mut self, start: i64, end: i64) -> Option<()> {
        let (is_read_while_off, is_switched_on) =
            [(true, false), (true, true), (false, true)][self.stage.rng.random_range(0..3)];
        self.switch_tiering("false", end)?;
        if is_read_while_off {
            self.read_from_two_leaders(TOPIC, &log_up_to(end + 1), start..=end)?;
        }
        if !is_switched_on {
            return Some(());
        }
        self.switch_tiering("true", end + 1)?;
        self.stage.pause(500)?;
        self.move_leaders();
        self.await_upload(TOPIC, end + 2)?;
        let (load, within_ms) = (self.load.clone(), GARBAGE_GOES_WITHIN.as_millis() as u64);
        self.stage
            .expect("the old remote log is deleted", within_ms, |_| {
                load.image().remote_deletions().next().is_none()
            })?;
        // The deletion must have spared the new objects, which a broker may also have in its cache.
        if let Err(violation) = remote_logs::some_garbage(self.stage.store.as_ref()?, &load.image())
        {
            self.stage.world.fail(violation);
        }
        self.stage.counts.tiering.switches_on += 1;
        self.read_from_two_leaders(TOPIC, &log_up_to(end + 2), start..=end)
    }

    /// Sets `remote.storage.enable`, and appends a record at `end`.
    fn switch_tiering(&mut self, value: &'static str, end: i64) -> Option<()> {
        let switched = self.spawn(move |load| async move {
            while admin::set_config_of(&load, Some(TOPIC), "remote.storage.enable", value).await
                != Some(0)
            {
                think(200).await;
            }
            assert_eq!(produce(&load, end).await, end);
        });
        self.finish("tiered storage is switched off or on", vec![switched])
    }
}

fn log_up_to(end: i64) -> Vec<ProducerId> {
    vec![PRODUCER; end as usize]
}

async fn produce(load: &Load, sequence: i64) -> i64 {
    numbered_log::produce(load, TOPIC, PRODUCER, sequence).await
}

/// An only replica stays offline until an operator accepts the loss of what it may not have uploaded.
async fn give_up_local_records(load: &Load) {
    let partitions = TopicPartitions::default()
        .with_topic(topic_name(TOPIC))
        .with_partitions(vec![0]);
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(Some(vec![partitions]));
    loop {
        load.any_broker().ask(2, &request).await;
        if load.find_leader(TOPIC).await.is_some() {
            return;
        }
    }
}

async fn delete_below(load: &Load, offset: i64) {
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    loop {
        if let Some((mut connection, _)) = load.find_leader(TOPIC).await
            && let Some(response) = connection.ask(2, &request).await
            && response.topics[0].partitions[0].error_code == 0
        {
            return;
        }
    }
}
