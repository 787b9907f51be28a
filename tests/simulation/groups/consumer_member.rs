//! A member that uses ConsumerGroupHeartbeat. As in Kafka's clients, a heartbeat has only the fields that changed, and all after an error.

use std::time::Duration;

use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::Assignment;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, OffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;

use super::app::{ConsumerApp, REBALANCE_TIMEOUT_MS, some_topics};
use super::owners::Partitions;
use crate::admin::{text, topic_name};

/// With this many names of missing topics, the coordinator computes the assignment off its shard.
const PADDING_NAME_COUNT: usize = 2_000;

struct Member {
    app: ConsumerApp,
    id: StrBytes,
    instance: Option<StrBytes>,
    rack: Option<StrBytes>,
    assignor: Option<StrBytes>,
    uses_regex: bool,
    is_padded: bool,
    epoch: i32,
    /// `None`: the next heartbeat has all fields.
    reported: Option<Partitions>,
}

pub async fn run(mut app: ConsumerApp) {
    let uses_regex = up_to(3) == 0;
    if uses_regex {
        app.topics = vec!["a", "b", "late"];
    }
    let mut member = Member {
        id: text(&format!("m{}-{}", app.client, up_to(1 << 40))),
        instance: (up_to(2) == 0).then(|| text(&format!("i{}", app.client))),
        rack: (up_to(1) == 0).then(|| text(&format!("rack-{}", up_to(3)))),
        assignor: (up_to(3) == 0).then(|| text("range")),
        uses_regex,
        is_padded: up_to(11) == 0,
        epoch: 0,
        reported: None,
        app,
    };
    while !member.app.is_over() {
        if !member.uses_regex && member.app.happens(30) {
            member.app.topics = some_topics();
            member.reported = None;
        }
        member.heartbeat().await;
        if member.app.happens(4) {
            member.commit().await;
        }
    }
    member.app.abandon();
    // Otherwise it crashes.
    if up_to(3) > 0 {
        member.epoch = if member.instance.is_some() { -2 } else { -1 };
        let request = member.bare_request();
        member
            .app
            .ask(1, &request, |response| response.error_code)
            .await;
    }
}

impl Member {
    async fn heartbeat(&mut self) {
        let (request, owned) = (self.request(), self.app.owned().clone());
        self.reported = None;
        let Some((response, error, sent)) = self
            .app
            .ask(1, &request, |response| response.error_code)
            .await
        else {
            return;
        };
        match error {
            None => {}
            Some(
                ResponseError::UnknownMemberId
                | ResponseError::GroupIdNotFound
                | ResponseError::FencedInstanceId,
            ) if self.epoch > 0 => {
                assert!(
                    !self.app.has_lease(),
                    "a member has lost its place: {response:?}"
                );
                return self.rejoin();
            }
            Some(ResponseError::FencedMemberEpoch) => return self.rejoin(),
            // Its predecessor has crashed.
            Some(ResponseError::UnreleasedInstanceId) => {
                return sleep(Duration::from_millis(300)).await;
            }
            Some(_) => panic!("a heartbeat is refused: {request:?} {response:?}"),
        }
        assert!(
            response.member_epoch >= self.epoch.max(1),
            "a member epoch falls: {response:?}"
        );
        (self.epoch, self.reported) = (response.member_epoch, Some(owned.clone()));
        self.app.renew(sent);
        if let Some(assignment) = &response.assignment {
            let assigned = self.named(assignment).await;
            self.app.adopt(assigned).await;
        }
        if *self.app.owned() == owned {
            sleep(Duration::from_millis(response.heartbeat_interval_ms as u64)).await;
        }
    }

    fn rejoin(&mut self) {
        self.app.abandon();
        self.epoch = 0;
    }

    /// A new topic may be assigned before its creation is acknowledged.
    async fn named(&self, assignment: &Assignment) -> Partitions {
        let mut assigned = Partitions::new();
        for topic in &assignment.topic_partitions {
            let name = loop {
                let known = self.app.owners.topics.borrow().clone();
                match known.into_iter().find(|(_, (id, _))| *id == topic.topic_id) {
                    Some((name, _)) => break name,
                    None => sleep(Duration::from_millis(50)).await,
                }
            };
            assigned.extend(topic.partitions.iter().map(|&index| (name, index)));
        }
        assigned
    }

    fn bare_request(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.app.group_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_instance_id(self.instance.clone())
    }

    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let mut request = self.bare_request();
        if self.reported.as_ref() != Some(self.app.owned()) {
            let topics = self.app.owners.topics.borrow();
            let owned = self.app.owned().iter().map(|(name, index)| {
                TopicPartitions::default()
                    .with_topic_id(topics[name].0)
                    .with_partitions(vec![*index])
            });
            request.topic_partitions = Some(owned.collect());
        }
        if self.reported.is_some() {
            return request;
        }
        let names = self
            .app
            .topics
            .iter()
            .filter(|_| !self.uses_regex)
            .map(|name| topic_name(name));
        let padding = (0..PADDING_NAME_COUNT).take_while(|_| self.is_padded);
        let padding = padding.map(|number| topic_name(&format!("{number:04}")));
        request
            .with_rack_id(self.rack.clone())
            .with_server_assignor(self.assignor.clone())
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_subscribed_topic_names(Some(padding.chain(names).collect()))
            .with_subscribed_topic_regex(self.uses_regex.then(|| text("[a-z]+")))
    }

    /// The owner of a partition may always commit for it, even if it has missed newer epochs.
    async fn commit(&mut self) {
        let Some(&(name, index)) = self.app.owned().first() else {
            return;
        };
        let partition = OffsetCommitRequestPartition::default().with_partition_index(index);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.app.group_id())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(vec![topic]);
        match self
            .app
            .ask(9, &request, |response| {
                response.topics[0].partitions[0].error_code
            })
            .await
        {
            Some((_, None, _)) => self.app.owners.counts.borrow_mut().commits += 1,
            // A broker that is not the coordinator may not know a new partition yet.
            None | Some((_, Some(ResponseError::UnknownTopicOrPartition), _)) => {}
            Some((_, Some(error), _)) => assert!(
                !self.app.has_lease(),
                "an owner's commit is refused: {error:?}"
            ),
        }
    }
}
