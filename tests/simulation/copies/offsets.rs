//! Clients that commit offsets without joining a group. Once an offset's value is certain, no coordinator change may alter it.

use std::rc::Rc;

use corelog_io::random::up_to;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, DeleteTopicsRequest, FindCoordinatorRequest, GroupId,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};

use super::load::{Connection, Load, Topic, think};
use crate::admin::{text, topic_name};
use crate::committed::counter_in;

/// The offset that OffsetFetch returns if nothing is committed.
const NO_OFFSET: i64 = -1;

/// The limit on watched groups, whose last change failed and which are reread repeatedly. At the limit, the oldest group is dropped.
const WATCHED_GROUPS_MAX: usize = 8;

const RECREATED: &str = "recreated";

/// Partition 0 of a topic in one group.
struct Place {
    group: GroupId,
    topic: &'static str,
}

impl Place {
    fn new(group: &str, topic: &'static str) -> Self {
        let group = GroupId(text(group));
        Self { group, topic }
    }

    /// The error code. `None`: the connection ended, and the request may be executed at any later time.
    async fn commit(&self, connection: &mut Connection, offset: i64) -> Option<i16> {
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(&offset.to_string())));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(self.topic))
            .with_partitions(vec![partition]);
        // An offset with its own retention is stored in another format.
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id_or_member_epoch(-1)
            .with_retention_time_ms([-1, 86_400_000][up_to(1) as usize])
            .with_topics(vec![topic]);
        Some(connection.ask(4, &request).await?.topics[0].partitions[0].error_code)
    }

    async fn delete_offset(&self, connection: &mut Connection) -> Option<i16> {
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(topic_name(self.topic))
            .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
        let request = OffsetDeleteRequest::default()
            .with_group_id(self.group.clone())
            .with_topics(vec![topic]);
        Some(connection.ask(0, &request).await?.error_code)
    }

    async fn delete_group(&self, connection: &mut Connection) -> Option<i16> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group.clone()]);
        Some(connection.ask(2, &request).await?.results[0].error_code)
    }

    async fn fetch(&self, connection: &mut Connection) -> Option<i64> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(self.topic))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default()
            .with_group_id(self.group.clone())
            .with_topics(Some(vec![topic]));
        let response = connection.ask(7, &request).await?;
        let found = (response.error_code == 0).then(|| &response.topics[0].partitions[0])?;
        Some(counter_in(found.committed_offset, &found.metadata).unwrap_or(NO_OFFSET))
    }
}

/// All groups have the same coordinator: the offsets topic has one partition.
async fn find_coordinator(load: &Load) -> Option<Connection> {
    think(300).await;
    let request = FindCoordinatorRequest::default().with_key(text("any"));
    let found = load.any_broker().ask(3, &request).await?;
    (found.error_code == 0).then(|| Connection::to(found.node_id.0))
}

/// A group whose last change was answered with an error.
struct Watched {
    place: Place,
    /// The offsets before and after the change, until one of them was read.
    possible: Vec<i64>,
    era: u64,
}

/// Commits offsets, deletes offsets and deletes groups. A failed change may or may not be in the log. Once a later write is acknowledged, the outcome
/// is final, and every coordinator must report the same offset.
pub async fn change_and_reread(load: Rc<Load>) {
    let mut watched: Vec<Watched> = Vec::new();
    let mut group_count = 0;
    while !load.is_over.get() {
        let Some(mut connection) = find_coordinator(&load).await else {
            continue;
        };
        if reread(&load, &mut connection, &mut watched).await.is_none() {
            continue;
        }
        group_count += 1;
        let place = Place::new(&format!("tool-{group_count}"), Topic::Kept.name());
        watched.extend(change_until_failure(&load, &mut connection, place).await);
        if watched.len() > WATCHED_GROUPS_MAX {
            watched.remove(0);
        }
    }
}

async fn change_until_failure(
    load: &Load,
    connection: &mut Connection,
    place: Place,
) -> Option<Watched> {
    let (mut before, era) = (NO_OFFSET, load.era.get());
    for offset in 0..20 {
        let (code, after) = match up_to(3) {
            0 if before != NO_OFFSET => (place.delete_offset(connection).await?, NO_OFFSET),
            1 if before != NO_OFFSET => (place.delete_group(connection).await?, NO_OFFSET),
            _ => (place.commit(connection, offset).await?, offset),
        };
        if code != 0 {
            let possible = vec![before, after];
            return Some(Watched {
                place,
                possible,
                era,
            });
        }
        before = after;
        think(200).await;
    }
    None
}

async fn reread(
    load: &Load,
    connection: &mut Connection,
    watched: &mut Vec<Watched>,
) -> Option<()> {
    let later_write = Place::new("later", Topic::Kept.name());
    later_write
        .commit(connection, 0)
        .await
        .filter(|code| *code == 0)?;
    watched.retain(|group| group.era == load.era.get());
    for group in watched {
        let found = group.place.fetch(connection).await?;
        assert!(
            group.possible.contains(&found) || group.era != load.era.get(),
            "a settled offset has changed: {:?} has {found} instead of {:?}",
            group.place.group,
            group.possible
        );
        group.possible = vec![found];
    }
    Some(())
}

/// Deletes and recreates a topic and commits for it. The new topic never shows an offset of the old one, and never loses its own.
pub async fn commit_for_recreated_topic(load: Rc<Load>) {
    let mut recreation = Recreation {
        place: Place::new("recreating", RECREATED),
        load,
        offset: 0,
        unanswered: Vec::new(),
    };
    while !recreation.load.is_over.get() {
        recreation.round().await;
    }
}

struct Recreation {
    load: Rc<Load>,
    place: Place,
    offset: i64,
    /// Commits that may still reach any later topic.
    unanswered: Vec<i64>,
}

impl Recreation {
    async fn round(&mut self) -> Option<()> {
        let mut connection = find_coordinator(&self.load).await?;
        if let Some(old) = self.load.image().topic(RECREATED) {
            // By id, so that a request that is executed late cannot delete the next topic.
            let topic = DeleteTopicState::default()
                .with_name(None)
                .with_topic_id(old.id.0);
            let request = DeleteTopicsRequest::default().with_topics(vec![topic]);
            self.load.any_broker().ask(6, &request).await?;
        }
        let topic = CreatableTopic::default()
            .with_name(topic_name(RECREATED))
            .with_num_partitions(1)
            .with_replication_factor(-1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let created = self.load.any_broker().ask(7, &request).await?;
        if created.topics[0].error_code != 0 {
            return None;
        }
        let found = self.place.fetch(&mut connection).await?;
        assert!(
            found == NO_OFFSET || self.unanswered.contains(&found),
            "a new topic has the offset {found} of a deleted one"
        );
        self.offset += 1;
        let era = self.load.era.get();
        let code = self.place.commit(&mut connection, self.offset).await;
        self.unanswered
            .extend(code.is_none().then_some(self.offset));
        code.filter(|code| *code == 0)?;
        for _ in 0..up_to(20) {
            self.check_kept(era).await;
        }
        Some(())
    }

    async fn check_kept(&self, era: u64) -> Option<()> {
        let mut connection = find_coordinator(&self.load).await?;
        let found = self.place.fetch(&mut connection).await?;
        assert!(
            found == self.offset || self.unanswered.contains(&found) || era != self.load.era.get(),
            "the offset {} of a recreated topic has become {found}",
            self.offset
        );
        Some(())
    }
}
