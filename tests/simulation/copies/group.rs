//! The only member of a group: it commits ever higher offsets, wherever its coordinator is.

use std::rc::Rc;

use corelog_io::random::up_to;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::load::{Connection, Load, Topic, think};
use crate::admin::{text, topic_name};
use crate::committed::counter_in;

pub struct Member {
    load: Rc<Load>,
    group: GroupId,
    /// The member id, the generation, and the era in which the member joined.
    membership: Option<(StrBytes, i32, u64)>,
    offset: i64,
}

impl Member {
    pub fn new(load: Rc<Load>) -> Self {
        Self {
            load,
            group: GroupId(text("g")),
            membership: None,
            offset: 0,
        }
    }

    /// Ends with a commit that succeeds.
    pub async fn run(mut self) {
        while self.work_with_coordinator().await.is_none() {
            think(300).await;
        }
    }

    async fn work_with_coordinator(&mut self) -> Option<()> {
        let found = self
            .load
            .any_broker()
            .ask(
                3,
                &FindCoordinatorRequest::default().with_key(self.group.0.clone()),
            )
            .await?;
        let mut connection = Connection::to((found.error_code == 0).then_some(found.node_id.0)?);
        loop {
            let is_last = self.load.is_over.get();
            self.check_committed(&mut connection).await?;
            if self.membership.is_none() {
                self.join(&mut connection).await?;
            }
            self.commit(&mut connection).await?;
            if is_last {
                return Some(());
            }
            if up_to(3) == 0 {
                // Ask a random broker, which may be a stale coordinator.
                self.check_committed(&mut self.load.any_broker()).await;
            }
            think(400).await;
        }
    }

    async fn join(&mut self, connection: &mut Connection) -> Option<()> {
        let era = self.load.era.get();
        let join = JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_session_timeout_ms(600_000)
            .with_rebalance_timeout_ms(200)
            .with_protocol_type(text("test"))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name(text("named")),
            ]);
        let joined = connection
            .ask(3, &join)
            .await
            .filter(|it| it.error_code == 0)?;
        let sync = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(joined.member_id.clone())
            .with_generation_id(joined.generation_id);
        connection
            .ask(2, &sync)
            .await
            .filter(|it| it.error_code == 0)?;
        self.load.counts.borrow_mut().assignments += 1;
        self.membership = Some((joined.member_id, joined.generation_id, era));
        Some(())
    }

    async fn commit(&mut self, connection: &mut Connection) -> Option<()> {
        self.offset += 1;
        let ((id, generation, joined_in), era) = (self.membership.clone()?, self.load.era.get());
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(Topic::Kept.name()))
            .with_partitions(vec![
                OffsetCommitRequestPartition::default()
                    .with_committed_offset(self.offset)
                    .with_committed_metadata(Some(text(&self.offset.to_string()))),
            ]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(id)
            .with_generation_id_or_member_epoch(generation)
            .with_topics(vec![topic]);
        let response = connection
            .ask(8, &request)
            .await
            .filter(|_| era == self.load.era.get())?;
        match ResponseError::try_from_code(response.topics[0].partitions[0].error_code) {
            None => {
                self.load
                    .commits
                    .borrow_mut()
                    .push((self.offset, self.load.now()));
                self.load.counts.borrow_mut().commits += 1;
                return Some(());
            }
            Some(
                ResponseError::NotCoordinator
                | ResponseError::CoordinatorLoadInProgress
                | ResponseError::CoordinatorNotAvailable,
            ) => {}
            Some(error) => {
                assert!(joined_in != era, "a member has lost its place: {error:?}");
                self.membership = None;
            }
        }
        None
    }

    async fn check_committed(&self, connection: &mut Connection) -> Option<()> {
        let response = connection
            .ask(
                7,
                &OffsetFetchRequest::default()
                    .with_group_id(self.group.clone())
                    .with_topics(None),
            )
            .await
            .filter(|it| it.error_code == 0)?;
        let found = response
            .topics
            .first()
            .and_then(|topic| {
                counter_in(
                    topic.partitions[0].committed_offset,
                    &topic.partitions[0].metadata,
                )
            })
            .unwrap_or(0);
        let acked = self
            .load
            .commits
            .borrow()
            .last()
            .map_or(0, |(offset, _)| *offset);
        assert!(
            (acked..=self.offset).contains(&found),
            "the committed offset goes back from {acked} to {found}"
        );
        Some(())
    }
}
