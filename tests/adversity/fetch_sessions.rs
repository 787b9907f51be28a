//! Incremental fetch sessions (KIP-227) on the wire.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, ForgottenTopic};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest, FetchResponse, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};

use crate::broker::{Broker, new_directory, until};
use crate::fetches::{TOPIC, produce_to};
use crate::produce::{create_topic, fetch_request, topic_name};
use crate::wire::{Client, frame_of};

const BY_NAME: i16 = 12;
const BY_ID: i16 = 17;
const CHECKS: &str = "corelog_fetch_session_partition_checks_total";
const NOT_FOUND: i16 = 70;
const INVALID_EPOCH: i16 = 71;

/// A partition of a response: its index, its error code, its high watermark, and whether it has records.
type Listed = (i32, i16, i64, bool);

struct Consumer {
    client: Client,
    version: i16,
    /// The topic and the limits that every fetch of this consumer uses.
    template: FetchRequest,
    id: i32,
    epoch: i32,
}

impl Consumer {
    fn new(broker: &Broker, version: i16) -> Self {
        let mut client = broker.client();
        Self {
            template: fetch_request(&mut client, version, TOPIC, 0),
            client,
            version,
            id: 0,
            epoch: 0,
        }
    }

    /// Opens a session over `count` empty partitions. The owning shards then watch them for changes.
    fn idle(broker: &Broker, version: i16, count: i32) -> Self {
        let mut consumer = Self::new(broker, version);
        let positions: Vec<_> = (0..count).map(|index| (index, 0)).collect();
        assert_eq!(consumer.fetch(&positions).len(), positions.len());
        assert_ne!(consumer.id, 0);
        assert_eq!(consumer.fetch(&[]), []);
        consumer
    }

    /// The session's next request. It names these partitions, each with its offset.
    fn request(&mut self, positions: &[(i32, i64)]) -> FetchRequest {
        let mut request = self.template.clone();
        let partitions = positions.iter().map(|&(index, offset)| {
            FetchPartition::default()
                .with_partition(index)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(1 << 20)
        });
        request.topics[0].partitions = partitions.collect();
        self.epoch += 1;
        request
            .with_session_id(self.id)
            .with_session_epoch(self.epoch - 1)
    }

    fn forgetting(&mut self, indexes: &[i32]) -> FetchRequest {
        let topic = &self.template.topics[0];
        let forgotten = ForgottenTopic::default()
            .with_topic(topic.topic.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(indexes.to_vec());
        self.request(&[])
            .with_forgotten_topics_data(vec![forgotten])
    }

    fn send(&mut self, request: &FetchRequest) {
        let frame = frame_of(FetchRequest::KEY, self.version, 0, request);
        self.client.send(&frame);
    }

    fn receive(&mut self) -> FetchResponse {
        let mut frame = self.client.receive().unwrap();
        ResponseHeader::decode(&mut frame, FetchResponse::header_version(self.version)).unwrap();
        FetchResponse::decode(&mut frame, self.version).unwrap()
    }

    fn ask(&mut self, request: &FetchRequest) -> FetchResponse {
        let response = self.client.ask(self.version, request);
        self.id = response.session_id;
        response
    }

    fn fetch(&mut self, positions: &[(i32, i64)]) -> Vec<Listed> {
        let request = self.request(positions);
        listed(&self.ask(&request))
    }

    /// Starts a fetch that never times out, and returns once the broker has parked it.
    fn start_long_poll(&mut self, broker: &Broker, min_bytes: i32) {
        let request = self.request(&[]).with_max_wait_ms(i32::MAX);
        self.send(&request.with_min_bytes(min_bytes));
        until("the fetch waits", || {
            broker.metric("corelog_fetches_waiting") == 1
        });
    }

    /// The error code and the session id that a request with this session id and epoch gets.
    fn try_with(&mut self, id: i32, epoch: i32) -> (i16, i32) {
        let request = self.template.clone().with_session_id(id);
        let response = self
            .client
            .ask(self.version, &request.with_session_epoch(epoch));
        (response.error_code, response.session_id)
    }
}

fn listed(response: &FetchResponse) -> Vec<Listed> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let listed = partitions.map(|data| {
        let has_records = data.records.as_ref().map_or(0, Bytes::len) > 0;
        let index = data.partition_index;
        (index, data.error_code, data.high_watermark, has_records)
    });
    listed.collect()
}

fn with_topic(partition_count: i32, settings: &[&str], test: impl FnOnce(&Broker, &mut Client)) {
    let data = new_directory();
    let broker = Broker::start(data.path(), settings);
    let mut client = broker.client();
    create_topic(&mut client, TOPIC, partition_count, &[]);
    test(&broker, &mut client);
    broker.stop();
}

#[test]
fn a_session_accepts_only_its_own_id_its_next_epoch_and_its_way_of_naming_topics() {
    with_topic(1, &[], |broker, _| {
        let mut consumer = Consumer::new(broker, BY_NAME);
        let (_, id) = consumer.try_with(0, 0);
        assert_ne!(id, 0);
        assert_eq!(consumer.try_with(id + 1, 1), (NOT_FOUND, 0));
        assert_eq!(consumer.try_with(0, 1), (NOT_FOUND, 0));
        for epoch in [2, -2] {
            assert_eq!(consumer.try_with(id, epoch), (INVALID_EPOCH, 0));
        }
        assert_eq!(consumer.try_with(id, 1), (0, id));
        assert_eq!(consumer.try_with(id, 1), (INVALID_EPOCH, 0));
        let by_id = FetchRequest::default().with_session_id(id);
        let refused = consumer.client.ask(BY_ID, &by_id.with_session_epoch(2));
        let topic_id_error = ResponseError::FetchSessionTopicIdError.code();
        assert_eq!(refused.error_code, topic_id_error);
        let mut other = Consumer::new(broker, BY_NAME);
        assert_eq!(other.try_with(id, 2), (NOT_FOUND, 0));
        assert_eq!(consumer.try_with(id, 2), (0, id));
    });
}

#[test]
fn epoch_0_replaces_a_session_and_epoch_minus_1_closes_the_session_that_it_names() {
    with_topic(1, &[], |broker, _| {
        let mut consumer = Consumer::new(broker, BY_ID);
        let (_, old) = consumer.try_with(0, 0);
        let (_, id) = consumer.try_with(old, 0);
        assert_eq!(consumer.try_with(old, 1), (NOT_FOUND, 0));
        assert_eq!(consumer.try_with(0, -1), (0, 0));
        assert_eq!(consumer.try_with(old, -1), (0, 0));
        assert_eq!(consumer.try_with(id, 1), (0, id));
        assert_eq!(consumer.try_with(id, -1), (0, 0));
        assert_eq!(consumer.try_with(id, 2), (NOT_FOUND, 0));
        assert_eq!(broker.metric("corelog_fetch_sessions"), 0);
    });
}

#[test]
fn a_response_lists_what_changed_and_repeats_records_until_the_client_moves_past_them() {
    with_topic(12, &[], |broker, client| {
        for (version, index) in [(7, 3), (BY_NAME, 2), (13, 1), (BY_ID, 0)] {
            let mut consumer = Consumer::idle(broker, version, index + 1);
            produce_to(client, index, 10);
            assert_eq!(consumer.fetch(&[]), [(index, 0, 1, true)]);
            assert_eq!(consumer.fetch(&[]), [(index, 0, 1, true)]);
            assert_eq!(consumer.fetch(&[(index, 1)]), []);
            assert_eq!(consumer.fetch(&[(11, 0)]), [(11, 0, 0, false)]);
            assert_eq!(consumer.fetch(&[(index, 0)]), [(index, 0, 1, true)]);
        }
    });
}

#[test]
fn a_fetch_looks_only_at_the_partitions_that_changed() {
    with_topic(200, &[], |broker, client| {
        let mut consumer = Consumer::idle(broker, BY_ID, 200);
        assert_eq!(broker.metric("corelog_fetch_session_partitions"), 200);
        let checks = broker.metric(CHECKS);
        let request = consumer.request(&[]).with_max_wait_ms(10);
        assert_eq!(listed(&consumer.ask(&request)), []);
        assert_eq!(broker.metric(CHECKS), checks);
        consumer.start_long_poll(broker, 1);
        produce_to(client, 77, 10);
        assert_eq!(listed(&consumer.receive()), [(77, 0, 1, true)]);
        assert_eq!(broker.metric(CHECKS), checks + 1);
    });
}

#[test]
fn a_consumer_that_keeps_up_reads_only_the_partition_with_new_records() {
    with_topic(8, &[], |broker, client| {
        let mut consumer = Consumer::idle(broker, BY_ID, 8);
        let (checks, mut moved) = (broker.metric(CHECKS), Vec::new());
        for index in 0..8 {
            let request = consumer.request(&moved).with_max_wait_ms(i32::MAX);
            consumer.send(&request.with_min_bytes(1));
            until("the fetch waits", || {
                broker.metric("corelog_fetches_waiting") == 1
            });
            produce_to(client, index, 10);
            assert_eq!(listed(&consumer.receive()), [(index, 0, 1, true)]);
            moved = vec![(index, 1)];
        }
        assert_eq!(broker.metric(CHECKS), checks + 8);
    });
}

#[test]
fn a_long_poll_adds_up_the_bytes_of_watched_partitions() {
    with_topic(4, &[], |broker, client| {
        let mut consumer = Consumer::idle(broker, BY_ID, 4);
        produce_to(client, 3, 1_000);
        consumer.start_long_poll(broker, 4_000);
        for index in [0, 0, 1] {
            produce_to(client, index, 1_000);
        }
        let all = [(0, 0, 2, true), (1, 0, 1, true), (3, 0, 1, true)];
        assert_eq!(listed(&consumer.receive()), all);
    });
}

#[test]
fn partitions_are_served_round_robin_when_max_bytes_allows_only_one() {
    with_topic(3, &[], |broker, client| {
        let mut consumer = Consumer::idle(broker, BY_ID, 3);
        consumer.template.max_bytes = 1;
        for index in 0..3 {
            produce_to(client, index, 10);
        }
        let first = [(0, 0, 1, true), (1, 0, 1, false), (2, 0, 1, false)];
        assert_eq!(consumer.fetch(&[]), first);
        for index in [1, 2, 0, 1] {
            assert_eq!(consumer.fetch(&[]), [(index, 0, 1, true)]);
        }
    });
}

#[test]
fn a_forgotten_partition_is_not_listed_and_a_session_ends_with_its_last_partition() {
    with_topic(4, &[], |broker, client| {
        for (version, last) in [(BY_NAME, 3), (BY_ID, 1)] {
            let mut consumer = Consumer::idle(broker, version, last + 1);
            produce_to(client, last, 10);
            let request = consumer.forgetting(&[last, 99]);
            assert_eq!(listed(&consumer.ask(&request)), []);
            assert_eq!(consumer.fetch(&[(last, 1)]), [(last, 0, 1, false)]);
            let request = consumer.forgetting(&[0, 1, 2, 3]);
            let response = consumer.ask(&request);
            assert_eq!((response.error_code, response.session_id), (0, 0));
        }
    });
}

#[test]
fn errors_and_diverging_epochs_are_listed_until_the_client_corrects_them() {
    with_topic(2, &[], |broker, client| {
        let mut consumer = Consumer::idle(broker, BY_ID, 2);
        produce_to(client, 1, 10);
        let mut request = consumer.request(&[(0, 5), (1, 5), (2, 0)]);
        request.topics[0].partitions[1].last_fetched_epoch = 0;
        let out_of_range = ResponseError::OffsetOutOfRange.code();
        let unknown = (2, ResponseError::UnknownTopicOrPartition.code(), -1, false);
        let expected = [(0, out_of_range, -1, false), (1, 0, 1, false), unknown];
        assert_eq!(listed(&consumer.ask(&request)), expected);
        let request = consumer.request(&[]).with_max_wait_ms(i32::MAX);
        let response = consumer.ask(&request);
        assert_eq!(listed(&response), expected);
        let diverged = &response.responses[0].partitions[1];
        assert_eq!(diverged.diverging_epoch.end_offset, 1);
        let corrected = [(0, 0, 0, false), (1, 0, 1, false), unknown];
        assert_eq!(consumer.fetch(&[(0, 0), (1, 1)]), corrected);
        assert_eq!(consumer.fetch(&[]), [unknown]);
    });
}

#[test]
fn a_new_log_start_offset_is_listed_once() {
    with_topic(1, &[], |broker, client| {
        let mut consumer = Consumer::idle(broker, BY_ID, 1);
        produce_to(client, 0, 10);
        assert_eq!(consumer.fetch(&[(0, 1)]), [(0, 0, 1, false)]);
        assert_eq!(consumer.fetch(&[]), []);
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(1)]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
        let deleted = client.ask(2, &request.with_timeout_ms(30_000));
        assert_eq!(deleted.topics[0].partitions[0].error_code, 0);
        let request = consumer.request(&[]);
        let response = consumer.ask(&request);
        assert_eq!(response.responses[0].partitions[0].log_start_offset, 1);
        assert_eq!(consumer.fetch(&[]), []);
    });
}

#[test]
fn a_deletion_ends_a_long_poll_and_only_a_session_by_name_follows_the_recreated_topic() {
    with_topic(1, &[], |broker, client| {
        let [mut by_name, mut by_id] =
            [BY_NAME, BY_ID].map(|version| Consumer::idle(broker, version, 1));
        by_name.start_long_poll(broker, 1);
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(TOPIC)])
            .with_timeout_ms(30_000);
        assert_eq!(client.ask(4, &request).responses[0].error_code, 0);
        assert_ne!(listed(&by_name.receive())[0].1, 0);
        let unknown = ResponseError::UnknownTopicOrPartition.code();
        assert_eq!(by_name.fetch(&[]), [(0, unknown, -1, false)]);
        create_topic(client, TOPIC, 1, &[]);
        produce_to(client, 0, 10);
        assert_eq!(by_name.fetch(&[]), [(0, 0, 1, true)]);
        let unknown_id = ResponseError::UnknownTopicId.code();
        assert_eq!(by_id.fetch(&[]), [(0, unknown_id, -1, false)]);
    });
}

#[test]
fn pipelined_fetches_use_their_session_in_order() {
    with_topic(2, &[], |broker, client| {
        let mut consumer = Consumer::idle(broker, BY_ID, 2);
        consumer.start_long_poll(broker, 1);
        let later = [
            consumer.request(&[(1, 1)]),
            consumer.request(&[(1, 0)]),
            consumer.forgetting(&[1]),
        ];
        later.iter().for_each(|request| consumer.send(request));
        produce_to(client, 1, 10);
        let with_records = vec![(1, 0, 1, true)];
        let responses = [(); 4].map(|()| listed(&consumer.receive()));
        assert_eq!(
            responses,
            [with_records.clone(), vec![], with_records, vec![]]
        );
    });
}

#[test]
fn without_a_free_slot_a_fetch_is_served_in_full_and_a_closed_connection_frees_its_slot() {
    let settings = ["max.incremental.fetch.session.cache.slots=1"];
    with_topic(1, &settings, |broker, _| {
        let first = Consumer::idle(broker, BY_ID, 1);
        let mut second = Consumer::new(broker, BY_ID);
        assert_eq!(second.fetch(&[(0, 0)]), [(0, 0, 0, false)]);
        assert_eq!(second.id, 0);
        assert_eq!(broker.metric("corelog_fetch_sessions_declined_total"), 1);
        drop(first);
        until("the slot is free", || second.try_with(0, 0).1 != 0);
    });
}
