//! Produces metadata updates for the shards, tracks which updates each shard has applied, and holds the replies that wait for them. Nothing
//! here blocks.
//!
//! Rules:
//! - Every shard receives the same updates, in version order.
//! - Changes that cannot be sent yet are merged into one update, so a stuck shard does not cause memory use to grow.
//! - While updates are blocked, the shards receive previews, one at a time, so that leader changes never wait for directory operations.
//! - A preview is the newest image, from which a shard takes only its leader and follower roles.
//! - A topic is held back while a shard may still have a deleted topic of the same name, because both use the same directory paths.
//! - A reply is sent when every shard has applied an image that contains its change, or after `FOLLOW_METADATA_MS`.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashSet;

use super::command::Reply;
use super::followed::Followed;
use crate::followed::FOLLOW_METADATA_MS;
use corelog_base::model::limits::METADATA_UPDATES_IN_FLIGHT_MAX;
use corelog_base::model::{ShardId, TopicId, TopicName};
use corelog_io::clock::Monotonic;
use corelog_io::planted::Planted;
use corelog_metadata::{MetadataImage, MetadataRecord, MetadataUpdate, MetadataVersion};

/// The maximum number of replies that wait for the shards. At the limit, the oldest reply times out early.
const WAITING_REPLIES_MAX: usize = 16 * 1024;

pub struct MetadataFeed {
    shard_count: u16,
    /// The controller's newest metadata image, which may not have been sent to the shards yet.
    newest: Arc<MetadataImage>,
    /// The image in the last update, whose version is `version`.
    sent: Arc<MetadataImage>,
    version: MetadataVersion,
    /// The image on which the last preview was based. A preview gives the shards their leader and follower roles while full updates are blocked.
    previewed: Arc<MetadataImage>,
    /// The number of shards that have not acknowledged the last image from `next_preview`.
    preview_missing_count: u16,
    /// Updates that some shard has not applied, oldest first.
    in_flight: VecDeque<InFlight>,
    /// The replies to clients that wait for the shards to apply an update, oldest first.
    replies: VecDeque<WaitingReply>,
}

struct InFlight {
    version: MetadataVersion,
    sent_at: Monotonic,
    missing: Vec<ShardId>,
    deleted: BTreeSet<TopicName>,
}

struct WaitingReply {
    /// The version of the first update to the shards that may contain the change that this reply reports.
    first_version: MetadataVersion,
    /// The version of the first update that is certain to contain that change. `None` until that update is sent.
    version: Option<MetadataVersion>,
    /// The new topics, created before this reply was queued, that are still withheld from the shards because a deleted topic of the same name
    /// may still exist there. `None` until the first attempt to send an update.
    held: Option<Vec<TopicId>>,
    followed: Followed,
    since: Monotonic,
    reply: Reply<Followed>,
}

impl MetadataFeed {
    /// Creates a feed for shards that start with `image`.
    pub fn new(image: Arc<MetadataImage>, shard_count: u16) -> Self {
        Self {
            shard_count,
            newest: image.clone(),
            previewed: image.clone(),
            preview_missing_count: 0,
            sent: image,
            version: MetadataVersion::default(),
            in_flight: VecDeque::new(),
            replies: VecDeque::new(),
        }
    }

    /// Records `image` as the controller's newest image.
    pub fn offer(&mut self, image: &Arc<MetadataImage>) {
        self.newest = image.clone();
    }

    /// Calls `reply` once every shard has applied all images offered so far.
    pub fn reply_when_followed(&mut self, reply: Reply<Followed>, now: Monotonic) {
        let version = self.is_all_sent().then_some(self.version);
        if version.is_some() && self.in_flight.is_empty() {
            return reply(Followed::default());
        }
        if self.replies.len() == WAITING_REPLIES_MAX {
            self.give_up_oldest();
        }
        self.replies.push_back(WaitingReply {
            first_version: self.version.next(),
            version,
            held: None,
            followed: Followed::default(),
            since: now,
            reply,
        });
    }

    /// Returns the update to send to every shard now, if any. Call this after each `offer` and `on_applied`.
    pub fn next_update(&mut self, now: Monotonic) -> Option<MetadataUpdate> {
        if self.is_all_sent() || self.in_flight.len() == METADATA_UPDATES_IN_FLIGHT_MAX {
            return None;
        }
        let mut image = self.newest.clone();
        let mut delta = image.delta_since(&self.sent);
        let deleted: BTreeSet<_> = delta.deleted_topics().map(|it| it.name.clone()).collect();
        let is_taken = |name| {
            deleted.contains(name) || self.in_flight.iter().any(|it| it.deleted.contains(name))
        };
        let held: Vec<_> = delta
            .created_topics()
            .filter(|it| is_taken(&it.name) && !Planted::NameReusedEarly.is_here())
            .map(|it| it.id)
            .collect();
        if !held.is_empty() {
            // Withhold the new topics that reuse the name of a topic that is still being deleted. Send all other changes now.
            image = without_topics(&image, held.iter().copied());
            delta = image.delta_since(&self.sent);
            // Send the update even if only the image version changed: a shard may need that version to renew its lease (its right to lead).
            let is_same_version = image.version() == self.sent.version();
            if is_same_version && delta.topics.is_empty() && !delta.broker_settings_changed {
                self.note_sent_but(&held);
                return None;
            }
        }
        let version = self.version.next();
        (self.sent, self.version) = (image.clone(), version);
        let missing = (0..self.shard_count).map(ShardId).collect();
        self.in_flight.push_back(InFlight {
            version,
            sent_at: now,
            missing,
            deleted,
        });
        self.note_sent_but(&held);
        Some(MetadataUpdate {
            version,
            image,
            delta: Arc::new(delta),
        })
    }

    /// Returns a preview while the limit on in-flight updates is reached. A preview is the newest image without the topics that the shards
    /// do not know yet. Every shard takes its leader and follower roles from the preview and acknowledges it.
    pub fn next_preview(&mut self) -> Option<Arc<MetadataImage>> {
        let is_blocked =
            self.in_flight.len() == METADATA_UPDATES_IN_FLIGHT_MAX && !self.is_all_sent();
        let is_new = !Arc::ptr_eq(&self.previewed, &self.newest);
        if !is_blocked || !is_new || self.preview_missing_count > 0 {
            return None;
        }
        (self.previewed, self.preview_missing_count) = (self.newest.clone(), self.shard_count);
        let ids = self.newest.topics().map(|topic| topic.id);
        let unsent = ids.filter(|id| self.sent.topic_by_id(*id).is_none());
        Some(without_topics(&self.newest, unsent))
    }

    /// Records that one shard has acknowledged the last image from `next_preview`.
    pub fn on_previewed(&mut self) {
        self.preview_missing_count -= 1;
    }

    /// Records that `shard` has applied `version`. `unopened` has the topic and the error of each new partition that the shard failed to
    /// open.
    pub fn on_applied(
        &mut self,
        shard: ShardId,
        version: MetadataVersion,
        unopened: impl IntoIterator<Item = (TopicId, Arc<str>)>,
    ) {
        let update = self.in_flight.iter_mut().find(|it| it.version == version);
        let update = update.expect("a shard reports each update that it received exactly once");
        update.missing.retain(|it| *it != shard);
        let mut report = Followed::default();
        for (topic, why) in unopened {
            report.note_unopened(topic, why);
        }
        let earlier = self
            .replies
            .iter_mut()
            .take_while(|it| it.first_version <= version);
        for waiting in earlier.filter(|it| it.version.is_none_or(|last| version <= last)) {
            waiting.followed.add(&report);
        }
        while self
            .in_flight
            .front()
            .is_some_and(|it| it.missing.is_empty())
        {
            let done = self.in_flight.pop_front().map(|it| it.version);
            let due_count = self
                .replies
                .iter()
                .take_while(|it| it.version == done)
                .count();
            for waiting in self.replies.drain(..due_count) {
                (waiting.reply)(waiting.followed);
            }
        }
    }

    /// Sends the replies that have timed out.
    pub fn expire(&mut self, now: Monotonic) {
        let limit = Duration::from_millis(FOLLOW_METADATA_MS);
        while self
            .replies
            .front()
            .is_some_and(|it| now.since(it.since) >= limit)
        {
            self.give_up_oldest();
        }
    }

    /// The age of the oldest update that `shard` has not applied.
    pub fn lag(&self, shard: ShardId, now: Monotonic) -> Duration {
        let oldest = self.in_flight.iter().find(|it| it.missing.contains(&shard));
        oldest.map_or(Duration::ZERO, |it| now.since(it.sent_at))
    }

    /// Updates the waiting replies after all changes have been sent to the shards, except for the withheld topics in `held`. A reply does not
    /// wait for topics that were created after it was queued.
    fn note_sent_but(&mut self, held: &[TopicId]) {
        let still_held: FxHashSet<_> = held.iter().collect();
        for waiting in self.replies.iter_mut().filter(|it| it.version.is_none()) {
            let own = waiting.held.get_or_insert_with(|| held.to_vec());
            own.retain(|it| still_held.contains(it));
            waiting.version = own.is_empty().then_some(self.version);
        }
    }

    fn is_all_sent(&self) -> bool {
        Arc::ptr_eq(&self.sent, &self.newest)
    }

    fn give_up_oldest(&mut self) {
        if let Some(mut waiting) = self.replies.pop_front() {
            waiting.followed.note_late();
            (waiting.reply)(waiting.followed);
        }
    }
}

fn without_topics(
    image: &MetadataImage,
    topics: impl Iterator<Item = TopicId>,
) -> Arc<MetadataImage> {
    let deletion = |id: TopicId| MetadataRecord::TopicDeleted {
        topic_id: id.0.as_u128(),
    };
    let records: Vec<_> = topics.map(deletion).collect();
    Arc::new(image.apply(&records).expect("they are in the image"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NotFollowed;
    use corelog_base::model::NodeId;
    use corelog_io::answer::{Answer, answer};
    use corelog_metadata::{ClusterId, ImageVersion, Partition};

    const NOW: Monotonic = Monotonic::ZERO;

    fn feed() -> MetadataFeed {
        MetadataFeed::new(Arc::new(MetadataImage::new(ClusterId::from_bits(1))), 2)
    }

    fn id(topic_id: u128) -> TopicId {
        TopicId(uuid::Uuid::from_u128(topic_id))
    }

    fn change(feed: &mut MetadataFeed, record: MetadataRecord) -> Answer<Followed> {
        feed.offer(&Arc::new(feed.newest.apply(&[record]).unwrap()));
        let (sender, followed) = answer();
        feed.reply_when_followed(Box::new(|it| sender.send(it)), NOW);
        followed
    }

    fn create(feed: &mut MetadataFeed, topic_id: u128, name: &str) -> Answer<Followed> {
        let partitions = vec![(&Partition::new(vec![NodeId(1)])).into()];
        change(
            feed,
            MetadataRecord::TopicCreated {
                topic_id,
                name: name.into(),
                partitions,
                settings: Vec::new(),
            },
        )
    }

    fn apply_everywhere(feed: &mut MetadataFeed, version: MetadataVersion) {
        feed.on_applied(ShardId(0), version, []);
        feed.on_applied(ShardId(1), version, []);
    }

    fn verdict(reply: Answer<Followed>, topic_id: u128) -> Result<(), NotFollowed> {
        assert!(reply.is_ready());
        reply.wait().unwrap().check(id(topic_id))
    }

    #[test]
    fn a_reply_waits_for_the_last_shard_and_the_next_update_does_not() {
        let mut feed = feed();
        let first = create(&mut feed, 1, "a");
        let version = feed.next_update(NOW).unwrap().version;
        feed.on_applied(ShardId(0), version, []);
        let second = create(&mut feed, 2, "b");
        assert_eq!(feed.next_update(NOW).unwrap().version, version.next());
        assert!(!first.is_ready());
        feed.on_applied(ShardId(1), version, []);
        assert_eq!(verdict(first, 1), Ok(()));
        assert!(!second.is_ready());
    }

    #[test]
    fn changes_gather_into_one_update_while_a_shard_is_stuck() {
        let mut feed = feed();
        let mut sent_count = 0;
        for number in 1..=200 {
            drop(create(&mut feed, number, &format!("t{number}")));
            sent_count += usize::from(feed.next_update(NOW).is_some());
        }
        assert_eq!(sent_count, METADATA_UPDATES_IN_FLIGHT_MAX);
        apply_everywhere(&mut feed, MetadataVersion(1));
        let rest = feed.next_update(NOW).unwrap();
        assert_eq!(rest.delta.created_topics().count(), 200 - sent_count);
    }

    #[test]
    fn leadership_changes_reach_a_stuck_shard_as_previews_one_at_a_time() {
        let mut feed = feed();
        for number in 1..=METADATA_UPDATES_IN_FLIGHT_MAX as u128 {
            drop(create(&mut feed, number, &format!("t{number}")));
            assert!(feed.next_update(NOW).is_some() && feed.next_preview().is_none());
        }
        let elect = |feed: &mut MetadataFeed, leader| {
            let record = MetadataRecord::PartitionChanged {
                topic_id: 1,
                index: 0,
                partition: Box::new((&Partition::new(vec![NodeId(leader)])).into()),
            };
            drop(change(feed, record));
        };
        let leader_in = |image: &MetadataImage| image.topic("t1").unwrap().partitions[0].leader;
        drop(create(&mut feed, 100, "unsent"));
        elect(&mut feed, 2);
        assert!(feed.next_update(NOW).is_none());
        let preview = feed.next_preview().unwrap();
        assert_eq!(leader_in(&preview), Some(NodeId(2)));
        assert!(preview.topic("unsent").is_none());
        elect(&mut feed, 3);
        feed.on_previewed();
        assert!(feed.next_preview().is_none());
        feed.on_previewed();
        assert_eq!(leader_in(&feed.next_preview().unwrap()), Some(NodeId(3)));
    }

    #[test]
    fn a_topic_that_waits_for_its_name_does_not_hold_back_the_version_that_leases_need() {
        let mut feed = feed();
        drop(create(&mut feed, 1, "a"));
        feed.next_update(NOW).unwrap();
        let deletion = MetadataRecord::TopicDeleted { topic_id: 1 };
        drop(change(&mut feed, deletion));
        feed.next_update(NOW).unwrap();
        drop(create(&mut feed, 2, "a"));
        let version = ImageVersion(3);
        feed.offer(&Arc::new(feed.newest.as_ref().clone().at_version(version)));
        let image = feed.next_update(NOW).unwrap().image;
        assert!(image.version() == version && image.topic("a").is_none());
        assert!(feed.next_update(NOW).is_none());
    }

    #[test]
    fn a_name_is_used_again_only_when_every_shard_has_deleted_its_topic() {
        let mut feed = feed();
        drop(create(&mut feed, 1, "a"));
        let version = feed.next_update(NOW).unwrap().version;
        apply_everywhere(&mut feed, version);
        drop(change(
            &mut feed,
            MetadataRecord::TopicDeleted { topic_id: 1 },
        ));
        let (again, other) = (create(&mut feed, 2, "a"), create(&mut feed, 3, "b"));
        let ahead = feed.next_update(NOW).unwrap();
        assert!(ahead.image.topic("a").is_none() && ahead.image.topic("b").is_some());
        feed.on_applied(ShardId(0), ahead.version, [(id(3), "full".into())]);
        assert!(feed.next_update(NOW).is_none());
        feed.on_applied(ShardId(1), ahead.version, []);
        assert!(!again.is_ready());
        let rest = feed.next_update(NOW).unwrap();
        assert_eq!(rest.image.topic("a").unwrap().id, id(2));
        apply_everywhere(&mut feed, rest.version);
        assert_eq!(verdict(again, 2), Ok(()));
        assert!(matches!(
            verdict(other, 3),
            Err(NotFollowed::Unopened { .. })
        ));
    }

    #[test]
    fn a_stuck_shard_has_a_lag_and_its_replies_time_out() {
        let mut feed = feed();
        let reply = create(&mut feed, 1, "a");
        let version = feed.next_update(NOW).unwrap().version;
        feed.on_applied(ShardId(0), version, []);
        let limit = Duration::from_millis(FOLLOW_METADATA_MS);
        feed.expire(NOW + limit / 2);
        assert!(!reply.is_ready());
        feed.expire(NOW + limit);
        assert_eq!(verdict(reply, 1), Err(NotFollowed::Late));
        assert_eq!(
            [0, 1].map(|it| feed.lag(ShardId(it), NOW + limit)),
            [Duration::ZERO, limit]
        );
    }

    #[test]
    fn a_client_that_keeps_reusing_topic_names_starves_no_reply() {
        let mut feed = feed();
        drop((create(&mut feed, 1, "t1"), create(&mut feed, 2, "t0")));
        let mut version = feed.next_update(NOW).unwrap().version;
        let other = create(&mut feed, 100, "other");
        for number in 3..10 {
            drop(change(
                &mut feed,
                MetadataRecord::TopicDeleted {
                    topic_id: number - 2,
                },
            ));
            drop(create(&mut feed, number, &format!("t{}", number % 2)));
            apply_everywhere(&mut feed, version);
            version = feed.next_update(NOW).unwrap().version;
            assert!(!feed.is_all_sent());
        }
        assert_eq!(verdict(other, 100), Ok(()));
    }
}
