//! A consumer of one partition. Like real ones it never goes back to an older leader epoch (KIP-320).
//!
//! A consumer that reads from followers (KIP-392) gets the same checks, except that a follower's high watermark and log start offset may lag behind
//! the leader's. Its log start offset may also be ahead, because each replica applies a deletion
//! when its own metadata has it.

use std::collections::BTreeSet;
use std::rc::Rc;

use corelog_base::model::NodeId;
use corelog_base::record::RecordBatchHeader;
use corelog_io::random::up_to;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};

use super::load::{Connection, Load, Topic, Work, think};
use crate::admin::topic_name;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

pub struct Consumer {
    load: Rc<Load>,
    topic: Topic,
    connection: Connection,
    /// False while `connection` is still the random first broker, if that broker is a follower.
    is_on_leader: bool,
    /// The replica from which it fetches instead of the leader, until the first error.
    follower: Option<Connection>,
    /// Empty if it reads only from the leader.
    rack: String,
    era: u64,
    epoch: i32,
    position: i64,
    /// The epoch and the end of the last batch that it has read.
    last: Option<(i32, i64)>,
    /// The highest log start offset and high watermark that this consumer has seen.
    log_start: i64,
    high_watermark: i64,
    seen: BTreeSet<i64>,
}

impl Consumer {
    pub fn new(load: Rc<Load>, topic: Topic) -> Self {
        let connection = load.any_broker();
        Self {
            is_on_leader: load.state(topic).leader == Some(NodeId(connection.broker as _)),
            connection,
            follower: None,
            rack: String::new(),
            era: load.era.get(),
            load,
            topic,
            epoch: 0,
            position: 0,
            last: None,
            log_start: 0,
            high_watermark: 0,
            seen: BTreeSet::new(),
        }
    }

    pub async fn run(mut self) {
        while !self.load.is_over.get() {
            think(100).await;
            if self.era != self.load.era.get() {
                self = Self::new(self.load, self.topic);
            }
            if up_to(100) == 0 {
                self.position = self.log_start;
            }
            if self.fetch().await.is_none() {
                self.find_connection().await;
            }
        }
    }

    /// Fetches from the follower that the leader prefers for a random rack. Sometimes it tries any broker instead, which may be out of
    /// sync, cut off or no replica at all.
    pub async fn run_on_followers(mut self) {
        while !self.load.is_over.get() {
            think(150).await;
            if self.era != self.load.era.get() {
                self = Self::new(self.load, self.topic);
            }
            if self.rack.is_empty() || up_to(20) == 0 {
                (self.rack, self.follower) = (format!("rack-{}", up_to(2)), None);
            } else if up_to(10) == 0 {
                self.follower = Some(self.load.any_broker());
            }
            if up_to(200) == 0 {
                self.position = self.log_start;
            }
            if self.fetch().await.is_none() {
                self.follower = None;
                self.find_connection().await;
            }
        }
    }

    /// Asks any broker for the end of the log, without a leader epoch. The broker may be a leader that has been replaced.
    pub async fn list_latest(mut self) {
        let load = self.load.clone();
        self.epoch = -1;
        while !load.is_over.get() {
            think(400).await;
            (self.connection, self.era) = (load.any_broker(), load.era.get());
            let committed_end = load.history(self.topic).borrow().committed_end;
            let Some(latest) = self.offset_at(LATEST).await else {
                continue;
            };
            load.on_done(self.topic, Work::ListLatest);
            assert!(
                latest >= committed_end,
                "the latest offset is stale: broker {} ends {:?} at {latest}, after {committed_end} was committed",
                self.connection.broker,
                self.topic
            );
        }
    }

    /// Reads from acknowledged offsets all over the log, most of which only the remote store has.
    pub async fn read_old_offsets(mut self) {
        while !self.load.is_over.get() {
            think(800).await;
            if self.era != self.load.era.get() {
                self = Self::new(self.load, self.topic);
            }
            if let Some((offset, _)) = self.some_known_batch() {
                self.position = offset;
            }
            if self.fetch().await.is_none() {
                self.find_connection().await;
            }
        }
    }

    /// A lookup by time must not pass an acknowledged batch that has this time or a later one. The log must start at 0.
    pub async fn look_up_times(mut self) {
        let load = self.load.clone();
        while !load.is_over.get() {
            think(1_500).await;
            self.era = load.era.get();
            let Some(connection) = load.find_leader(self.topic.name()).await else {
                continue;
            };
            (self.connection, self.epoch) = connection;
            let Some(latest) = self.offset_at(LATEST).await else {
                continue;
            };
            self.high_watermark = latest;
            let Some((_, timestamp)) = self.some_known_batch() else {
                continue;
            };
            let Some(found) = self.offset_at(timestamp).await else {
                continue;
            };
            let history = load.history(self.topic).borrow();
            let first = history
                .from(0)
                .find(|(_, known)| known.id.max_timestamp() >= timestamp);
            let at_found = history.from(found).next().filter(|(at, _)| *at == found);
            assert!(
                first.is_none_or(|(first, _)| (0..=first).contains(&found))
                    && at_found.is_none_or(|(_, known)| known.id.max_timestamp() >= timestamp),
                "a lookup of time {timestamp} gives offset {found} instead of {first:?}"
            );
            load.counts.borrow_mut().tiering.lookups += 1;
        }
    }

    /// Returns the offset and timestamp of an acknowledged batch between this consumer's log start offset and high watermark.
    fn some_known_batch(&self) -> Option<(i64, i64)> {
        let history = self.load.history(self.topic).borrow();
        let from =
            self.log_start + up_to((self.high_watermark - self.log_start).max(0) as u64) as i64;
        let (offset, known) = history.from(from).next()?;
        (offset < self.high_watermark).then_some((offset, known.id.max_timestamp()))
    }

    /// Reads and checks the whole log. No producer may be running.
    pub async fn inspect(mut self) {
        while self.find_connection().await.is_none() {}
        while self.position < self.high_watermark {
            if self.fetch().await.is_none() {
                self.find_connection().await;
            }
        }
        let history = self.load.history(self.topic).borrow();
        assert!(
            self.log_start >= history.log_start,
            "the log start goes back to {}",
            self.log_start
        );
        let lost = &history.due(self.log_start, self.topic == Topic::Compacted) - &self.seen;
        assert!(
            lost.is_empty() && self.high_watermark >= history.end(),
            "a confirmed record is lost or changed: {:?} lacks {lost:?}",
            self.topic
        );
    }

    async fn find_connection(&mut self) -> Option<()> {
        let (leader, epoch) = self
            .load
            .find_leader(self.topic.name())
            .await
            .filter(|(_, epoch)| *epoch >= self.epoch)?;
        self.move_to_leader(leader, epoch);
        if let Some((epoch, end)) = self.last {
            let asked = OffsetForLeaderPartition::default()
                .with_current_leader_epoch(self.epoch)
                .with_leader_epoch(epoch);
            let request = OffsetForLeaderEpochRequest::default().with_topics(vec![
                OffsetForLeaderTopic::default()
                    .with_topic(topic_name(self.topic.name()))
                    .with_partitions(vec![asked]),
            ]);
            let response = self.connection.ask(4, &request).await?;
            let answer = &response.topics[0].partitions[0];
            self.counts(answer.error_code)?;
            assert!(
                answer.end_offset >= end,
                "a confirmed record is lost or changed: epoch {epoch} of {:?} was read up to {end}: {answer:?}",
                self.topic
            );
        }
        let log_start = self.offset_at(EARLIEST).await?;
        self.hear(log_start, self.high_watermark);
        let high_watermark = self.offset_at(LATEST).await?;
        self.hear(log_start, high_watermark);
        Some(())
    }

    fn move_to_leader(&mut self, leader: Connection, epoch: i32) {
        if !self.is_on_leader {
            // The leader may not have applied a deletion that the follower has shown.
            self.log_start = 0;
        }
        (self.connection, self.epoch, self.is_on_leader) = (leader, epoch, true);
    }

    async fn offset_at(&mut self, timestamp: i64) -> Option<i64> {
        let asked = ListOffsetsPartition::default()
            .with_current_leader_epoch(self.epoch)
            .with_timestamp(timestamp);
        let request = ListOffsetsRequest::default().with_topics(vec![
            ListOffsetsTopic::default()
                .with_name(topic_name(self.topic.name()))
                .with_partitions(vec![asked]),
        ]);
        let response = self.connection.ask(7, &request).await?;
        let answer = &response.topics[0].partitions[0];
        self.counts(answer.error_code).map(|()| answer.offset)
    }

    async fn fetch(&mut self) -> Option<()> {
        let offset = self.position;
        let last_fetched_epoch = self
            .last
            .filter(|(_, end)| *end == offset && self.topic == Topic::Kept)
            .map_or(-1, |(epoch, _)| epoch);
        let asked = FetchPartition::default()
            .with_current_leader_epoch(self.epoch)
            .with_fetch_offset(self.position)
            .with_last_fetched_epoch(last_fetched_epoch)
            .with_partition_max_bytes(1 << 20);
        let request = FetchRequest::default()
            .with_max_wait_ms(300)
            .with_min_bytes(1)
            .with_rack_id(self.rack.clone().into())
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic_id(self.load.id(self.topic))
                    .with_partitions(vec![asked]),
            ]);
        let connection = self.follower.as_mut().unwrap_or(&mut self.connection);
        let broker = connection.broker;
        let answer = if self.load.uses_fetch_sessions {
            connection.fetch_in_session(16, &request).await?
        } else {
            let mut response = connection.ask(16, &request).await?;
            response.responses.remove(0).partitions.remove(0)
        };
        if answer.current_leader.leader_epoch > self.epoch && up_to(1) == 0 {
            self.move_to_leader(
                Connection::to(answer.current_leader.leader_id.0),
                answer.current_leader.leader_epoch,
            );
            self.follower = None;
            return Some(());
        }
        self.counts(answer.error_code)?;
        assert!(
            answer.high_watermark >= 0 && answer.last_stable_offset == answer.high_watermark,
            "a successful fetch has no high watermark: {answer:?}"
        );
        assert_eq!(
            answer.diverging_epoch.epoch, -1,
            "a confirmed record is lost or changed: the log diverges before {offset}"
        );
        let mut rest = answer.records.as_deref().unwrap_or_default();
        let preferred = answer.preferred_read_replica.0;
        if preferred >= 0 {
            let rack_of = |broker| format!("rack-{}", broker % 3);
            assert!(
                rest.is_empty() && rack_of(preferred) == self.rack && rack_of(broker) != self.rack,
                "broker {broker} redirects a consumer in {:?} to broker {preferred}",
                self.rack
            );
            self.follower = Some(Connection::to(preferred));
            return Some(());
        }
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            assert!(
                header.crc_fits(
                    rest.split_off(..header.size_bytes())
                        .expect("batches are whole")
                ),
                "a damaged batch is served"
            );
            self.take(&header);
            assert!(
                self.position <= answer.high_watermark,
                "a batch is shown above the high watermark"
            );
        }
        if self.follower.is_some() {
            // No leader may later report less than this follower did.
            self.high_watermark = self.high_watermark.max(answer.high_watermark);
            return Some(());
        }
        // A new leader that cannot settle serves the records below its own high watermark, which may be lower than an earlier one.
        let high_watermark = if offset < answer.high_watermark {
            answer.high_watermark.max(self.high_watermark)
        } else {
            answer.high_watermark
        };
        self.hear(answer.log_start_offset, high_watermark);
        Some(())
    }

    fn take(&mut self, header: &RecordBatchHeader) {
        let (base, next) = (header.base_offset.0, header.next_offset().0);
        assert!(
            self.position < next
                && (base <= self.position && header.record_count > 0
                    || self.topic == Topic::Compacted),
            "a read from {} gives {header:?}",
            self.position
        );
        self.position = next;
        if header.record_count > 0 {
            self.last = Some((header.leader_epoch.0, next));
            self.seen.insert(base);
            if self.follower.is_none() {
                self.load.on_done(self.topic, Work::Fetch);
            }
            self.load
                .history(self.topic)
                .borrow_mut()
                .on_committed(next);
            self.load.history(self.topic).borrow_mut().learn(
                header,
                self.load.state(self.topic).log_start.0,
                self.load.now(),
            );
            self.load.counts.borrow_mut().read += header.record_count as u64;
        }
    }

    fn hear(&mut self, log_start: i64, high_watermark: i64) {
        assert!(
            log_start >= self.log_start && high_watermark >= self.high_watermark,
            "the marks go back: {:?} was {}..{}, and is {log_start}..{high_watermark}",
            self.topic,
            self.log_start,
            self.high_watermark
        );
        assert!(
            log_start == 0 || self.topic == Topic::Deleting,
            "nobody has deleted below {log_start}"
        );
        (self.log_start, self.high_watermark, self.position) =
            (log_start, high_watermark, self.position.max(log_start));
    }

    /// Returns `Some` if the response succeeded and belongs to the current era. Panics on OFFSET_OUT_OF_RANGE for a topic that deletes no records.
    fn counts(&self, code: i16) -> Option<()> {
        if self.era != self.load.era.get() {
            return None;
        }
        assert!(
            code != ResponseError::OffsetOutOfRange.code() || self.topic == Topic::Deleting,
            "a confirmed record is lost or changed: {} of {:?} is out of range",
            self.position,
            self.topic
        );
        (code == 0).then_some(())
    }
}
