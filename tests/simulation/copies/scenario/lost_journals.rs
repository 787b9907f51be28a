//! An only replica loses its journal files after a kill. The partition must accept no
//! record until an operator has accepted the loss, however often its broker restarts.

use std::rc::Rc;

use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::planted::Planted;
use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use rand::RngExt;

use super::{Scenario, side_topic};
use crate::admin::topic_name;
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::{Load, think};
use crate::disk_set::replica_path;

const TOPIC: &str = "lost-journal";
const DIRECTORY: &str = "lost-journal-0";
const UNCLEAN: i8 = 1;

/// Longer than a restart, and than every wait before an election.
const OBSERVED_MS: u64 = 8_000;

/// One seed in five. The seeds that are pinned for planted faults run without this step.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.is_none() && seed % 5 == 4
}

impl Scenario {
    /// Only one broker loses files, so that the other topics keep their records.
    pub(super) fn lose_journal_of_only_replica(&mut self) -> Option<()> {
        self.settle_stalls()?;
        self.create_side_topic(TOPIC, 1, &[])?;
        let stored = self.spawn(|load| async move {
            side_topic::produce(&load, TOPIC, None, batch()).await;
        });
        self.finish("a batch is stored", vec![stored])?;
        let at = self.load.image().topic(TOPIC)?.partitions[0].replicas[0].0 as usize;
        self.stage.kill(at);
        let has_lost = self
            .stage
            .world
            .with_files(self.stage.machines[at].host, |mut files| {
                let replica = replica_path(&files, DIRECTORY);
                let has_journal = files
                    .size_bytes(&replica.with_file_name("journal.manifest"))
                    .is_some();
                if has_journal {
                    files.remove(&replica.with_file_name("__journal"));
                }
                has_journal
            });
        if has_lost {
            self.harmed.borrow_mut().insert(at);
            self.stage.counts.damaged_journals += 1;
            self.await_operator(at)?;
        }
        self.heal()?;
        self.delete_side_topic(TOPIC)
    }

    fn await_operator(&mut self, at: usize) -> Option<()> {
        let appended = self.spawn(|load| async move {
            side_topic::produce(&load, TOPIC, None, batch()).await;
        });
        for _ in 0..self.stage.rng.random_range(1..3) {
            self.stage.kill(at);
            self.stage.start(at);
            self.stage.run_for(OBSERVED_MS)?;
            assert!(
                !appended.is_finished(),
                "a log that has lost its journal continues unasked"
            );
        }
        let elected = self.spawn(|load| accept_loss(load, TOPIC.to_owned()));
        self.stage
            .expect("an accepted loss ends the wait", RECOVERS_WITHIN_MS, |_| {
                elected.is_finished() && appended.is_finished()
            })
    }
}

/// Does what an operator does for a partition that waits: asks for an unclean election.
pub(super) async fn accept_loss(load: Rc<Load>, topic: String) {
    let request = ElectLeadersRequest::default()
        .with_election_type(UNCLEAN)
        .with_topic_partitions(Some(vec![
            TopicPartitions::default()
                .with_topic(topic_name(&topic))
                .with_partitions(vec![0]),
        ]));
    while (load.image().topic(&topic)).is_some_and(|topic| topic.partitions[0].leader.is_none()) {
        load.any_broker().ask(2, &request).await;
        think(200).await;
    }
}

fn batch() -> BatchBuilder {
    BatchBuilder::new().record(Clock::system().now(), None, Some(b"v"))
}
