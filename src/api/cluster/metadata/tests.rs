use super::*;
use crate::test_context::{TestContext, read_back, run, string};
use corelog_base::model::internal_topic::OFFSETS_TOPIC;

fn named(name: &str) -> MetadataRequestTopic {
    MetadataRequestTopic::default().with_name(Some(WireTopicName(string(name))))
}

fn by_id(id: uuid::Uuid) -> MetadataRequestTopic {
    MetadataRequestTopic::default()
        .with_name(None)
        .with_topic_id(id)
}

fn request(topics: Option<Vec<MetadataRequestTopic>>, create: bool) -> MetadataRequest {
    MetadataRequest::default()
        .with_topics(topics)
        .with_allow_auto_topic_creation(create)
}

fn ask(context: &TestContext, request: MetadataRequest, version: i16) -> MetadataResponse {
    read_back(&run(handle(context.clone(), request, version)), version)
}

fn codes(response: &MetadataResponse) -> Vec<(&str, i16)> {
    let name = |topic: &MetadataResponseTopic| topic.name.as_ref().map_or(0, |name| name.len());
    assert!(response.topics.iter().all(|topic| name(topic) > 0));
    response
        .topics
        .iter()
        .map(|topic| (topic.name.as_ref().unwrap().as_str(), topic.error_code))
        .collect()
}

#[test]
fn every_version_names_broker_controller_and_partitions() {
    let context = TestContext::with_settings(&[("node.id", "5")]).with_topic("t", 2);
    for version in 0..=13 {
        let response = ask(&context, request(Some(vec![named("t")]), false), version);
        let broker = &response.brokers[0];
        assert_eq!(
            (broker.node_id.0, broker.host.as_str(), broker.port),
            (5, "broker.example", 19092)
        );
        if version >= 1 {
            assert_eq!(
                response.controller_id.0, 5,
                "admin clients send their requests there"
            );
        }
        if version >= 2 {
            assert_eq!(response.cluster_id.as_ref().unwrap().len(), 22);
        }
        let topic = &response.topics[0];
        assert_eq!((topic.error_code, topic.partitions.len()), (0, 2));
        assert_eq!(topic.topic_id.is_nil(), version < 10);
        let partition = &topic.partitions[1];
        assert_eq!(
            (
                partition.error_code,
                partition.partition_index,
                partition.leader_id.0
            ),
            (0, 1, 5)
        );
        assert_eq!(partition.leader_epoch, if version >= 7 { 0 } else { -1 });
        assert_eq!(
            (partition.replica_nodes.len(), partition.isr_nodes.len()),
            (1, 1)
        );
    }
}

#[test]
fn all_topics_are_null_or_in_version_0_an_empty_list() {
    let context = TestContext::new().with_topic("b", 1).with_topic("a", 1);
    assert_eq!(
        codes(&ask(&context, request(Some(Vec::new()), true), 0)),
        [("a", 0), ("b", 0)]
    );
    for version in 1..=13 {
        assert_eq!(
            codes(&ask(&context, request(None, true), version)),
            [("a", 0), ("b", 0)]
        );
        assert!(
            ask(&context, request(Some(Vec::new()), true), version)
                .topics
                .is_empty()
        );
    }
}

#[test]
fn asking_for_an_unknown_topic_creates_it() {
    let context = TestContext::with_settings(&[("num.partitions", "3")]);
    let topics = vec![named("new"), named("new"), named("no/name")];
    let response = ask(&context, request(Some(topics), true), 4);
    assert_eq!(codes(&response), [("new", 0), ("no/name", 17)]);
    assert_eq!(response.topics[0].partitions.len(), 3);
    assert_eq!(context.image().topic_count(), 1);
}

#[test]
fn the_offsets_topic_is_created_with_the_brokers_settings_and_marked_internal() {
    let context = TestContext::with_settings(&[
        ("num.partitions", "3"),
        ("offsets.topic.num.partitions", "7"),
    ]);
    for version in 1..=13 {
        let topics = vec![named(OFFSETS_TOPIC), named("t")];
        let response = ask(&context, request(Some(topics), true), version);
        let internal: Vec<bool> = response.topics.iter().map(|it| it.is_internal).collect();
        assert_eq!(internal, [true, false], "version {version}");
        assert_eq!(response.topics[0].partitions.len(), 7);
    }
}

#[test]
fn a_topic_is_not_auto_created_if_the_client_or_the_broker_disables_it() {
    let unknown = [("new", ResponseError::UnknownTopicOrPartition.code())];
    let context = TestContext::new();
    assert_eq!(
        codes(&ask(&context, request(Some(vec![named("new")]), false), 4)),
        unknown
    );
    let context = TestContext::with_settings(&[("auto.create.topics.enable", "false")]);
    assert_eq!(
        codes(&ask(&context, request(Some(vec![named("new")]), true), 4)),
        unknown
    );
    assert_eq!(context.image().topic_count(), 0);
}

#[test]
fn a_topic_that_cannot_be_created_yet_gets_a_retriable_error() {
    let context = TestContext::new().without_controller();
    let response = ask(&context, request(Some(vec![named("new")]), true), 9);
    assert_eq!(
        codes(&response),
        [("new", ResponseError::LeaderNotAvailable.code())]
    );
    assert!(ResponseError::LeaderNotAvailable.is_retriable());
}

#[test]
fn topics_are_found_by_id_from_version_12_on() {
    let context = TestContext::new().with_topic("t", 1);
    let id = context.image().topic("t").unwrap().id.0;
    let unknown = uuid::Uuid::from_u128(9);
    for version in 12..=13 {
        let response = ask(
            &context,
            request(Some(vec![by_id(id), by_id(unknown)]), true),
            version,
        );
        assert_eq!(response.topics[0].name.as_ref().unwrap().as_str(), "t");
        let absent = &response.topics[1];
        assert_eq!(
            (absent.error_code, absent.topic_id),
            (ResponseError::UnknownTopicId.code(), unknown)
        );
        assert_eq!(absent.name, None);
    }
    for version in 10..=11 {
        let response = ask(&context, request(Some(vec![by_id(id)]), true), version);
        assert_eq!(
            response.topics[0].error_code,
            ResponseError::InvalidRequest.code()
        );
    }
    let neither = ask(
        &context,
        request(Some(vec![by_id(uuid::Uuid::nil())]), true),
        12,
    );
    assert_eq!(
        neither.topics[0].error_code,
        ResponseError::InvalidRequest.code()
    );
}

#[test]
fn authorized_operations_are_returned_on_request() {
    let context = TestContext::new().with_topic("t", 1);
    for version in 8..=13 {
        let mut asked = request(None, false).with_include_topic_authorized_operations(true);
        asked.include_cluster_authorized_operations = version <= 10;
        let response = ask(&context, asked, version);
        assert!(response.topics[0].topic_authorized_operations > 0);
        assert_eq!(response.cluster_authorized_operations > 0, version <= 10);
    }
}

#[test]
fn version_0_omits_exactly_the_replicas_whose_brokers_are_not_listed() {
    let all = vec![BrokerId(1), BrokerId(2)];
    let listed = [1, 2].map(|id| MetadataResponseBroker::default().with_node_id(BrokerId(id)));
    let whole = MetadataResponsePartition::default()
        .with_replica_nodes(all.clone())
        .with_isr_nodes(all);
    let mut short = whole.clone();
    omit_unlisted_replicas(&mut short, &listed);
    assert_eq!(short, whole);
    omit_unlisted_replicas(&mut short, &listed[..1]);
    assert_eq!(short.error_code, ResponseError::ReplicaNotAvailable.code());
    assert_eq!([short.replica_nodes, short.isr_nodes], [[BrokerId(1)]; 2]);
}
