//! The operator who moves replicas between the log directories of a broker, and the steps of a move at which kills are aimed.

use std::time::Duration;

use corelog_base::model::internal_topic::OFFSETS_TOPIC;
use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::admin::{text, topic_name};
use crate::disk_set::LOG_DIRS;
use crate::load::Load;
use crate::wire::{Client, Lost};

/// A word of each step of a move, in their order. The table is written for the request and for the commit.
const STEP_WORDS: [&str; 9] = [
    "log-directories",
    "-future",
    "-future/0",
    "-future/partition.checkpoint",
    "move.count",
    "move.count.tmp to",
    "log-directories.tmp to",
    "-future to",
    "-delete",
];

/// A word for `World::kill_in`, and how many disk operations pass first.
pub fn some_step(rng: &mut StdRng) -> (&'static str, u64) {
    let word = STEP_WORDS[rng.random_range(0..STEP_WORDS.len())];
    (
        word,
        rng.random_range(0..80) / [1, 10][rng.random_range(0..2)],
    )
}

/// Starts, redirects or cancels a move. Returns whether the broker has accepted that.
pub async fn request(client: &mut Client, topic: &str, partition: i32, log_dir: &str) -> bool {
    use ResponseError::{
        KafkaStorageError, LogDirNotFound, ReplicaNotAvailable, UnknownTopicOrPartition,
    };
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let log_dir = AlterReplicaLogDir::default()
        .with_path(text(log_dir))
        .with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![log_dir]);
    let response = match client.ask(1 + up_to(1) as i16, &request).await {
        Ok(response) => response,
        Err(Lost::Closed) => return false,
        Err(Lost::Silent) => panic!("AlterReplicaLogDirs is not answered"),
    };
    match ResponseError::try_from_code(response.results[0].partitions[0].error_code) {
        None => true,
        Some(
            KafkaStorageError | LogDirNotFound | ReplicaNotAvailable | UnknownTopicOrPartition,
        ) => false,
        Some(error) => panic!("{request:?} is answered with {error:?}"),
    }
}

/// Names any directory. One time in four, a second request redirects or cancels the move at any of its steps.
pub async fn move_anywhere(client: &mut Client, topic: &str, partition: i32) {
    let some_log_dir = || LOG_DIRS[up_to(LOG_DIRS.len() as u64 - 1) as usize];
    if request(client, topic, partition, some_log_dir()).await && up_to(3) == 0 {
        sleep(Duration::from_millis(up_to(250))).await;
        request(client, topic, partition, some_log_dir()).await;
    }
}

/// The operator of the single broker. Runs until the load ends.
pub async fn run(load: Load) {
    let mut client = load.client("disk moves");
    loop {
        sleep(Duration::from_millis(up_to(400))).await;
        load.think().await;
        if load.is_ending() {
            return;
        }
        let place = load.some_place().filter(|_| load.chance(0.8));
        let (topic, partition) = place.map_or_else(
            || (OFFSETS_TOPIC.to_owned(), up_to(1) as i32),
            |place| {
                (
                    load.with(|ledger| ledger.topics[&place.topic].name.clone()),
                    place.partition,
                )
            },
        );
        move_anywhere(&mut client, &topic, partition).await;
    }
}
