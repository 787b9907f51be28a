//! The quotas of request time and of mutations, against a client that ignores its throttle times.
//! Each measurement of work has a fixed result in the simulation, so a small quota soon throttles.

use std::net::SocketAddr;
use std::time::Duration;

use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_metadata::quota::QuotaKind;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{AlterClientQuotasRequest, CreateTopicsRequest, MetadataRequest};
use rand::RngExt;

use super::scenario::CLOCK_DRIFT_PPM_MAX;
use super::security::insist;
use super::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::admin::topic_name;
use crate::wire::Client;

/// 100 µs of work per second, which is less than two requests need.
const REQUEST_PERCENTAGE: f64 = 0.01;
const REQUEST_COUNT: usize = 6;

/// The burst is 1.1 partitions, so one topic with two partitions uses it up for 9 s.
const MUTATION_RATE: f64 = 0.1;

/// A simulated broker admits 100 connections.
const ABANDONED_COUNT: usize = 120;

pub fn check(stage: &mut Stage) -> Option<()> {
    let at = (stage.rng).random_range(stage.first_broker..stage.machines.len());
    let broker = stage.machines[at].broker.address();
    let client = (stage.world).spawn_on(stage.client_host, "quotas", move || async move {
        check_request_time(broker).await?;
        check_mutations(broker).await
    });
    stage.expect("a throttled client is served", RECOVERS_WITHIN_MS, |_| {
        client.is_finished()
    })?;
    if let Err(violation) = client.join() {
        stage.world.fail(format!("node {at}: {violation}"));
    }
    Some(())
}

/// Returns a client to which the new quota applies.
async fn limited_client(broker: SocketAddr, kind: QuotaKind, value: f64) -> Client {
    let entity = EntityData::default()
        .with_entity_type("client-id".into())
        .with_entity_name(Some(kind.key().into()));
    let quota = OpData::default().with_key(kind.key().into());
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![quota.with_value(value)]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    insist(broker, &request, |response| {
        response.entries[0].error_code == 0
    })
    .await;
    Client::new(broker, kind.key())
}

async fn check_request_time(broker: SocketAddr) -> Result<(), String> {
    let mut client = limited_client(broker, QuotaKind::RequestTime, REQUEST_PERCENTAGE).await;
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let clock = Clock::system();
    let (started, mut muted_ms, mut last_ms) = (clock.monotonic(), 0, 0);
    for _ in 0..REQUEST_COUNT {
        let Ok(response) = client.ask(12, &request).await else {
            return Ok(());
        };
        muted_ms += std::mem::replace(&mut last_ms, response.throttle_time_ms);
    }
    let passed = clock.monotonic().since(started);
    // Throttle times are rounded up, and the broker measures them with its own clock.
    let due = Duration::from_millis(muted_ms as u64);
    let on_fastest_clock = passed.mul_f64(1.0 + CLOCK_DRIFT_PPM_MAX as f64 / 1e6);
    if muted_ms == 0 || on_fastest_clock + Duration::from_millis(REQUEST_COUNT as u64) < due {
        return Err(format!(
            "request_percentage is not enforced: {passed:?} passed, with throttle times of {due:?}"
        ));
    }
    match insist(broker, &request, |_| true).await.throttle_time_ms {
        0 => Ok(()),
        _ => Err("a client without a quota is throttled".into()),
    }
}

async fn check_mutations(broker: SocketAddr) -> Result<(), String> {
    let mut client = limited_client(broker, QuotaKind::Mutations, MUTATION_RATE).await;
    let topics = ["within-quota", "over-quota"].map(|name| {
        let topic = CreatableTopic::default().with_name(topic_name(name));
        topic.with_num_partitions(2).with_replication_factor(1)
    });
    let over_quota = ResponseError::ThrottlingQuotaExceeded.code();
    let both = CreateTopicsRequest::default().with_topics(topics.to_vec());
    let Ok(response) = client.ask(7, &both).await else {
        return Ok(());
    };
    match [0, 1].map(|index| response.topics[index].error_code) {
        [0, 0] => return Err("controller_mutation_rate is not enforced".into()),
        [first, _] if first == over_quota => return Err("a full budget refuses a topic".into()),
        _ => {}
    }
    let retry = CreateTopicsRequest::default().with_topics(topics[1..].to_vec());
    let is_locked_out = abandon_connections(broker, &retry).await;
    match client.ask(7, &retry).await {
        Ok(_) if is_locked_out => Err("closed connections count while they are muted".into()),
        Ok(response) if response.topics[0].error_code == over_quota => {
            Err("the connection was not muted until its mutations were paid".into())
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Closes more muted connections than the broker admits. Returns whether it refused the last ones.
async fn abandon_connections(broker: SocketAddr, refused: &CreateTopicsRequest) -> bool {
    let mut failures_in_a_row = 0;
    for _ in 0..ABANDONED_COUNT {
        let mut client = Client::new(broker, QuotaKind::Mutations.key());
        failures_in_a_row = match client.ask(7, refused).await {
            Ok(_) => 0,
            Err(_) => failures_in_a_row + 1,
        };
        let _unanswered = client.tell(7, refused).await;
        sleep(Duration::from_millis(20)).await;
    }
    failures_in_a_row >= 10
}
