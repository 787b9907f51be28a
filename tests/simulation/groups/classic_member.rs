//! A member that uses JoinGroup, SyncGroup and Heartbeat, eagerly or cooperatively.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, SyncGroupRequest, consumer_protocol_assignment,
    consumer_protocol_subscription,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::app::{ConsumerApp, REBALANCE_TIMEOUT_MS};
use super::owners::{Partitions, SESSION_TIMEOUT};
use crate::admin::{text, topic_name};

const EMBEDDED_VERSION: i16 = 3;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(300);
const TOPICS: [&str; 2] = ["a", "b"];

struct Member {
    app: ConsumerApp,
    is_eager: bool,
    id: StrBytes,
    /// `None`: the member must join.
    generation: Option<i32>,
    /// For the leader: the partitions that existed when it assigned them.
    assigned_among: Option<Partitions>,
}

pub async fn run(app: ConsumerApp) {
    let mut member = Member {
        app,
        is_eager: up_to(2) == 0,
        id: StrBytes::default(),
        generation: None,
        assigned_among: None,
    };
    while !member.app.is_over() {
        match member.generation {
            None => member.join().await,
            Some(generation) => member.heartbeat(generation).await,
        };
    }
    member.app.abandon();
    // Otherwise it crashes.
    if up_to(3) > 0 {
        let request = LeaveGroupRequest::default()
            .with_group_id(member.app.group_id())
            .with_member_id(member.id);
        member
            .app
            .ask(2, &request, |response| response.error_code)
            .await;
    }
}

impl Member {
    async fn join(&mut self) -> Option<()> {
        if self.is_eager || !self.app.has_lease() {
            self.app.abandon();
        }
        let reported = self.app.owned().clone();
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("test"))
            .with_metadata(subscription(&self.app.topics, &reported));
        let request = JoinGroupRequest::default()
            .with_group_id(self.app.group_id())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT.as_millis() as i32)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        let (joined, error, _) = self
            .app
            .ask(5, &request, |response| response.error_code)
            .await?;
        if error == Some(ResponseError::MemberIdRequired) {
            self.id = joined.member_id;
            return None;
        }
        self.check(error)?;
        let all = self.app.owners.partitions_of(&TOPICS);
        let request = SyncGroupRequest::default()
            .with_group_id(self.app.group_id())
            .with_member_id(self.id.clone())
            .with_generation_id(joined.generation_id)
            .with_assignments(assign(&joined.members, &all));
        self.assigned_among = (joined.leader == self.id).then_some(all);
        let (synced, error, sent) = self
            .app
            .ask(3, &request, |response| response.error_code)
            .await?;
        self.check(error)?;
        if !self.app.has_lease() {
            self.app.abandon();
        }
        self.app.renew(sent);
        let assigned = assigned_in(synced.assignment);
        self.generation = reported
            .is_subset(&assigned)
            .then_some(joined.generation_id);
        self.app.adopt(assigned).await;
        Some(())
    }

    async fn heartbeat(&mut self, generation: i32) -> Option<()> {
        sleep(HEARTBEAT_INTERVAL).await;
        let request = HeartbeatRequest::default()
            .with_group_id(self.app.group_id())
            .with_member_id(self.id.clone())
            .with_generation_id(generation);
        let (_, error, sent) = self
            .app
            .ask(3, &request, |response| response.error_code)
            .await?;
        self.check(error)?;
        self.app.renew(sent);
        let all = self.app.owners.partitions_of(&TOPICS);
        if self
            .assigned_among
            .as_ref()
            .is_some_and(|among| *among != all)
        {
            self.generation = None;
        }
        Some(())
    }

    fn check(&mut self, error: Option<ResponseError>) -> Option<()> {
        match error {
            None => return Some(()),
            Some(ResponseError::RebalanceInProgress) => {}
            Some(ResponseError::IllegalGeneration) => self.app.abandon(),
            Some(ResponseError::UnknownMemberId) => {
                self.app.abandon();
                self.id = StrBytes::default();
            }
            Some(error) => panic!("a classic member is refused: {error:?}"),
        }
        self.generation = None;
        None
    }
}

/// Round robin. A partition that another member still owns goes to no one in this generation.
fn assign(
    members: &[JoinGroupResponseMember],
    all: &Partitions,
) -> Vec<SyncGroupRequestAssignment> {
    let subscriptions: Vec<ConsumerProtocolSubscription> = members
        .iter()
        .map(|member| decode(member.metadata.clone()))
        .collect();
    let mut assignments = vec![ConsumerProtocolAssignment::default(); members.len()];
    for (place, &(name, index)) in all.iter().enumerate() {
        let mut takers: Vec<usize> = (0..members.len()).collect();
        takers.retain(|&taker| subscriptions[taker].topics.contains(&text(name)));
        let Some(&taker) = takers.get(place % takers.len().max(1)) else {
            continue;
        };
        let is_owned_by = |member: usize| {
            let mut owned = subscriptions[member].owned_partitions.iter();
            owned.any(|topic| topic.topic == topic_name(name) && topic.partitions.contains(&index))
        };
        if !(0..members.len()).any(|member| member != taker && is_owned_by(member)) {
            let partition = consumer_protocol_assignment::TopicPartition::default()
                .with_topic(topic_name(name))
                .with_partitions(vec![index]);
            assignments[taker].assigned_partitions.push(partition);
        }
    }
    let pairs = members.iter().zip(assignments);
    pairs
        .map(|(member, assignment)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(encode(&assignment))
        })
        .collect()
}

fn subscription(topics: &[&str], owned: &Partitions) -> Bytes {
    let owned = owned.iter().map(|&(name, index)| {
        consumer_protocol_subscription::TopicPartition::default()
            .with_topic(topic_name(name))
            .with_partitions(vec![index])
    });
    let subscription = ConsumerProtocolSubscription::default()
        .with_topics(topics.iter().map(|name| text(name)).collect())
        .with_owned_partitions(owned.collect());
    encode(&subscription)
}

fn assigned_in(bytes: Bytes) -> Partitions {
    let mut assigned = Partitions::new();
    if !bytes.is_empty() {
        for topic in decode::<ConsumerProtocolAssignment>(bytes).assigned_partitions {
            let name = TOPICS
                .into_iter()
                .find(|name| topic.topic == topic_name(name));
            let name = name.expect("a classic member gets only its topics");
            assigned.extend(topic.partitions.iter().map(|&index| (name, index)));
        }
    }
    assigned
}

fn encode(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(EMBEDDED_VERSION);
    message
        .encode(&mut bytes, EMBEDDED_VERSION)
        .expect("the message has this version");
    bytes.freeze()
}

fn decode<M: Decodable>(mut bytes: Bytes) -> M {
    assert_eq!(bytes.split_to(2)[..], EMBEDDED_VERSION.to_be_bytes());
    M::decode(&mut bytes, EMBEDDED_VERSION).expect("the embedded message is valid")
}
