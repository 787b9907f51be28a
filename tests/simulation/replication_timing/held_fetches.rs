//! The appends of one produce request complete a fetch together, but a partition that stalls does
//! not keep the consumers of the request's other partitions waiting.

use std::time::Duration;

use corelog_io::executor::sleep;
use futures_lite::future::{or, zip};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, FetchRequest};

use super::{Clients, PARTITION_COUNT, PROMPT, TOPIC, connect, produce_request};
use crate::admin::topic_name;
use crate::fetch_session::FetchSession;
use crate::ledger::Place;

/// How long the broker may hold a fetch.
const HOLD: Duration = Duration::from_millis(10);

struct Observed {
    /// The partitions with records in the fetch response.
    count: usize,
    /// From the produce request to the fetch response.
    delay: Duration,
    /// From the produce request to its response, or to the end of the wait for it.
    ack_delay: Duration,
}

/// Produces to all partitions of `topics` in one request, while a fetch waits for those of a new
/// topic `name`, whose only replicas are on the leader of `TOPIC`.
async fn fetch_during_produce(clients: &Clients, name: &str, topics: &[&str]) -> Observed {
    let (mut producer, mut consumer) = (connect(clients.leader), connect(clients.leader));
    let assignments = (0..PARTITION_COUNT).map(|index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(vec![BrokerId(clients.leader)])
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let created = &producer.ask(7, &request).await.unwrap().topics[0];
    assert_eq!(created.error_code, 0, "{created:?}");
    sleep(Duration::from_millis(500)).await;

    let topic = created.topic_id;
    let positions = (0..PARTITION_COUNT).map(|partition| {
        let asked = FetchPartition::default()
            .with_partition(partition)
            .with_partition_max_bytes(1 << 20);
        (Place { topic, partition }, asked)
    });
    let limits = FetchRequest::default()
        .with_min_bytes(1)
        .with_max_wait_ms(5_000);
    let pause = Duration::from_millis(100);
    let sent_at = clients.clock.monotonic() + pause;
    let fetch = async {
        let mut session = FetchSession::default();
        let fetched = session.fetch(&mut consumer, 16, &limits, positions.collect());
        let answers = fetched.await.unwrap();
        let with_records = answers.values().filter(|data| data.high_watermark == 1);
        (
            with_records.count(),
            clients.clock.monotonic().since(sent_at),
        )
    };
    let produce = async {
        sleep(pause).await;
        let request = produce_request(topics, 0..PARTITION_COUNT);
        let acks = async { drop(producer.ask(9, &request).await) };
        or(acks, sleep(Duration::from_secs(1))).await;
        clients.clock.monotonic().since(sent_at)
    };
    let ((count, delay), ack_delay) = zip(fetch, produce).await;
    Observed {
        count,
        delay,
        ack_delay,
    }
}

pub(super) async fn check_completed_together(clients: Clients) {
    let Observed { count, delay, .. } = fetch_during_produce(&clients, "whole", &["whole"]).await;
    assert!(
        count == PARTITION_COUNT as usize || delay >= HOLD,
        "a fetch returns {count} partitions of a produce request after {delay:?}"
    );
}

/// The follower `lagging` must be unable to acknowledge, but still be in the ISR.
pub(super) async fn check_stalled_partition(clients: Clients) {
    let Observed {
        count,
        delay,
        ack_delay,
    } = fetch_during_produce(&clients, "beside", &["beside", TOPIC]).await;
    assert!(ack_delay > 2 * PROMPT, "no partition has stalled");
    assert!(
        count > 0 && delay <= PROMPT,
        "a stalled partition delays the consumer of another topic by {delay:?}"
    );
}
