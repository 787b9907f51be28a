//! The only in-sync replica loses records below its log start offset, and has no replica to compare
//! logs with. Its log must continue at that offset, and the earlier deletion must not remove new records.
//!
//! Then a replica whose log ends below the log start offset wins an unclean election, and deletes
//! records too. The former leader must set its records aside.

use std::rc::Rc;

use corelog_base::model::{NodeId, ProducerId};
use corelog_io::planted::Planted;
use corelog_io::simulation::PowerLoss;
use corelog_storage::set_aside::SET_ASIDE_DIRECTORY;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};

use super::Scenario;
use super::numbered_log::{produce, read};
use super::unclean_elections::start_all_but;
use crate::admin::topic_name;
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::committed::SYNCED_AFTER;
use crate::copies::load::{Load, think};
use crate::disk_set;

const TOPIC: &str = "lost-deletion";
const OLD_PRODUCER: ProducerId = ProducerId(1 << 44);
const NEW_PRODUCER: ProducerId = ProducerId(1 << 45);
const RECORD_COUNT: i64 = 5;

const CONFIGS: [(&str, &str); 6] = [
    ("flush.ms", "3600000"),
    ("flush.messages", "1000000"),
    ("segment.ms", "86400000"),
    ("retention.ms", "-1"),
    ("min.insync.replicas", "1"),
    ("unclean.leader.election.enable", "true"),
];

const ALL_UNSYNCED_WRITES: PowerLoss = PowerLoss {
    names_kept: 0.0,
    changes_kept: 0.0,
    changes_torn: 0.0,
};

/// One seed in five, if no fault is planted.
pub fn is_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 5 == 1
}

impl Scenario {
    /// Call this after the other clients have finished, so that only this step's records are lost.
    pub(super) fn lose_deleted_records(&mut self) -> Option<()> {
        self.settle()?;
        self.create_side_topic(TOPIC, 2, &CONFIGS)?;
        self.stage.run_for(SYNCED_AFTER.as_millis() as u64)?;
        let image = self.load.image();
        let replicas = &image.topic(TOPIC)?.partitions[0].replicas;
        let (at, down) = (replicas[0].0 as usize, replicas[1]);
        // Recovery would notice the loss of an ack buffer.
        self.stage.machines[at].set("log.ack.buffer.bytes", "0");
        self.stage.kill(down.0 as usize);
        // The first unclean election leaves the other replica as a witness, and the second does not.
        for sequence in 0..2 {
            self.stage.kill(at);
            self.serve_without(down, move |load| async move {
                produce(&load, TOPIC, OLD_PRODUCER, sequence).await;
            })?;
        }
        self.serve_without(down, |load| async move {
            for offset in 2..RECORD_COUNT {
                assert_eq!(produce(&load, TOPIC, OLD_PRODUCER, offset).await, offset);
            }
            delete_before(&load, RECORD_COUNT).await;
        })?;
        self.stage.kill(at);
        self.harmed.borrow_mut().insert(at);
        let host = self.stage.machines[at].host;
        self.stage.world.fail_volume(host, ALL_UNSYNCED_WRITES);
        self.load.journals.borrow_mut().forget();
        self.serve_without(down, |load| async move {
            let first_new = produce(&load, TOPIC, NEW_PRODUCER, 0).await;
            assert_eq!(
                first_new, RECORD_COUNT,
                "a deleted offset is assigned again"
            );
            for sequence in 1..RECORD_COUNT {
                produce(&load, TOPIC, NEW_PRODUCER, sequence).await;
                think(500).await;
                let start = read(&load, TOPIC, &[]).await;
                assert_eq!(
                    start, first_new,
                    "a deletion removes later records, or is undone"
                );
            }
        })?;
        self.heal()?;
        self.elect_below_log_start(NodeId(at as _), down)?;
        self.delete_side_topic(TOPIC)
    }

    fn elect_below_log_start(&mut self, former: NodeId, lagging: NodeId) -> Option<()> {
        let saved_count = self.set_aside_count(former);
        self.stage.kill(lagging.0 as usize);
        self.serve_without(lagging, |load| async move {
            produce(&load, TOPIC, NEW_PRODUCER, RECORD_COUNT).await;
            produce(&load, TOPIC, NEW_PRODUCER, RECORD_COUNT + 1).await;
            let kept = produce(&load, TOPIC, NEW_PRODUCER, RECORD_COUNT + 2).await;
            delete_before(&load, kept).await;
        })?;
        self.stage.run_for(SYNCED_AFTER.as_millis() as u64)?;
        self.stage.kill(former.0 as usize);
        self.serve_without(former, |load| async move {
            let start = read(&load, TOPIC, &[]).await;
            assert_eq!(start, 2 * RECORD_COUNT + 2, "the log start offset falls");
            assert_eq!(produce(&load, TOPIC, OLD_PRODUCER, 0).await, start);
            delete_before(&load, start + 1).await;
        })?;
        self.heal()?;
        if self.set_aside_count(former) == saved_count {
            let reason = "an unclean election removes records without setting them aside";
            self.stage.world.fail(reason.to_owned());
            return None;
        }
        Some(())
    }

    fn set_aside_count(&self, node: NodeId) -> usize {
        let (host, name) = (
            self.stage.machines[node.0 as usize].host,
            format!("{TOPIC}-0"),
        );
        self.stage.world.with_files(host, |files| {
            let replica = disk_set::replica_path(&files, &name);
            files
                .list(&replica.with_file_name(SET_ASIDE_DIRECTORY).join(&name))
                .len()
        })
    }

    pub(super) fn serve_without<F: Future<Output = ()> + 'static>(
        &mut self,
        down: NodeId,
        client: impl FnOnce(Rc<Load>) -> F + 'static,
    ) -> Option<()> {
        let client = self.spawn(client);
        self.stage
            .expect("one replica serves alone", RECOVERS_WITHIN_MS, |stage| {
                start_all_but(stage, Some(down));
                client.is_finished()
            })
    }
}

async fn delete_before(load: &Load, offset: i64) {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![partition]);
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
