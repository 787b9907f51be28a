//! Small requests and responses that would take much memory: a broker in a small container survives them and serves its other clients.

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiKey, DescribeConfigsRequest, DescribeProducersRequest, GroupId, MetadataRequest,
    OffsetFetchRequest, ProduceRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::broker::{Broker, new_directory, until};
use crate::memory::memory_group;
use crate::produce::{
    batch_of, create_topic, expect_value, fetch_request, produce, topic_data, topic_name,
};
use crate::wire::frame_of;

const MIB: u64 = 1024 * 1024;
const FETCH_VERSION: i16 = 11;

#[test]
fn stalled_consumers_of_many_partitions_neither_kill_the_broker_nor_starve_others() {
    const PARTITIONS: i32 = 48;
    const CONSUMERS: i64 = 9;
    const BATCHES_PER_BLOCK: i64 = 64;
    const PIPELINED_FETCHES: i64 = 27;
    let Some(group) = memory_group("stalled", 352 * MIB) else {
        eprintln!("not tested: this machine has no control groups of version 1");
        return;
    };
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    create_topic(&mut client, "t", PARTITIONS, &[]);
    let value = vec![b'v'; 16_300];
    let mut topic = topic_data("t", Some(batch_of(&[&value])));
    let first = topic.partition_data[0].clone();
    topic.partition_data = (0..PARTITIONS)
        .map(|index| first.clone().with_index(index))
        .collect();
    let request = ProduceRequest::default()
        .with_acks(1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    for _ in 0..CONSUMERS * BATCHES_PER_BLOCK {
        let answers = &client.ask(9, &request).responses[0].partition_responses;
        assert!(answers.iter().all(|answer| answer.error_code == 0));
    }
    broker.stop();

    // Each fetch takes one batch of another 1 MiB block from each partition. No timeout closes the stalled connections.
    let configs = ["cores=0,1", "socket.request.timeout.ms=3600000"];
    let broker = group.start(data.path(), &configs).unwrap();
    let mut stalled = Vec::new();
    for consumer in 0..CONSUMERS {
        let mut client = broker.client();
        let mut request = fetch_request(&mut client, FETCH_VERSION, "t", 0);
        let mut frames = BytesMut::new();
        for number in 0..PIPELINED_FETCHES {
            let offset = (consumer + number) % CONSUMERS * BATCHES_PER_BLOCK + 8;
            let partition = |index| {
                FetchPartition::default()
                    .with_partition(index)
                    .with_fetch_offset(offset)
                    .with_partition_max_bytes(20_000)
            };
            request.topics[0].partitions = (0..PARTITIONS).map(partition).collect();
            let key = ApiKey::Fetch as i16;
            frames.put(frame_of(key, FETCH_VERSION, number as i32, &request));
        }
        client.send(&frames);
        until("the response has begun", || client.has_answer());
        stalled.push(client);
    }
    let mut healthy = broker.client();
    produce(&mut healthy, "t", batch_of(&[b"new"])).unwrap();
    for block in 0..CONSUMERS {
        expect_value(&mut healthy, "t", block * BATCHES_PER_BLOCK, &value);
    }
    broker.stop();
}

#[test]
fn a_resource_that_a_request_names_many_times_is_described_once() {
    const REPEATS: usize = 1_000;
    const TOPIC_RESOURCE: i8 = 2;
    let data = new_directory();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    create_topic(&mut client, "t", 1, &[]);

    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic; REPEATS]));
    assert_eq!(client.ask(12, &request).topics.len(), 1);

    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(StrBytes::from_static_str("t"));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource; REPEATS]);
    assert_eq!(client.ask(4, &request).results.len(), 1);

    let topic = TopicRequest::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0; REPEATS]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic; 2]);
    let topics = client.ask(0, &request).topics;
    assert_eq!(topics.iter().flat_map(|topic| &topic.partitions).count(), 1);

    let offset_fetch = |partition_count| {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(vec![0; partition_count]);
        OffsetFetchRequest::default()
            .with_group_id(GroupId(StrBytes::from_static_str("g")))
            .with_topics(Some(vec![topic; 2]))
    };
    let topics = client.ask(1, &offset_fetch(REPEATS)).topics;
    assert_eq!(topics.iter().flat_map(|topic| &topic.partitions).count(), 1);

    client.send(&frame_of(
        ApiKey::OffsetFetch as i16,
        1,
        0,
        &offset_fetch(300_000),
    ));
    client.expect_closed();
}
