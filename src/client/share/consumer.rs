//! A share consumer that acknowledges the records of each fetch before the next fetch.
//!
//! It fetches from one leader at a time. Parallel fetches would acquire more records than the caller wants, and releasing the surplus would
//! count against those records' delivery limit. Between fetches a share session holds no record, so the consumer can replace the session at
//! any time. The broker ends a session when its connection closes.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiKey, ShareAcknowledgeRequest, ShareFetchRequest};

use super::delivery::{Acquired, Delivery};
use super::member::{Assignment, ShareMember};
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::fetch::RESPONSE_BYTES;
use crate::groups::{about, group_id};
use crate::metadata::{by_topic, text};

/// The default of Java's `max.poll.records`.
const FETCH_RECORDS_MAX: u64 = 500;

/// The pause between the heartbeats of a member that has no partitions.
const ASSIGNMENT_BACKOFF: Duration = Duration::from_millis(250);

const OPENING_EPOCH: i32 = 0;

pub struct ShareConsumer {
    member: ShareMember,
    /// The share sessions, by the leader's address. A failed request drops its session, so the next fetch opens a new one.
    sessions: BTreeMap<String, Session>,
    /// The number of successful fetches. It selects the next leader, round-robin.
    fetch_count: usize,
    /// The number of consecutive fetches that returned no records.
    empty_count: usize,
    leader_count: usize,
}

struct Session {
    next_epoch: i32,
    partitions: Assignment,
}

impl Session {
    fn take_epoch(&mut self) -> i32 {
        let following = self.next_epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.next_epoch, following)
    }
}

impl ShareConsumer {
    pub fn new(group: &str, topics: &[String]) -> Self {
        Self {
            member: ShareMember::new(group, topics),
            sessions: BTreeMap::new(),
            fetch_count: 0,
            empty_count: 0,
            leader_count: 0,
        }
    }

    /// Joins the share group. The coordinator may assign partitions only in a later heartbeat.
    pub fn join(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.member.keep_alive(cluster)
    }

    pub fn leave(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.member.leave(cluster)
    }

    pub fn has_partitions(&self) -> bool {
        !self.member.assignment().is_empty()
    }

    /// Whether the last fetch from each leader was empty.
    pub fn is_drained(&self) -> bool {
        self.empty_count >= self.leader_count
    }

    /// Sends a heartbeat if one is due, and fetches from the next leader. Returns `None` if that leader had no records. The leader rounds
    /// `records_max` up to whole batches. A fetch long-polls only while `is_drained`, and then for `wait` divided by the number of leaders.
    pub fn fetch(
        &mut self,
        cluster: &mut Cluster,
        records_max: u64,
        wait: Duration,
    ) -> Result<Option<Delivery>, ClientError> {
        self.member.keep_alive(cluster)?;
        let assignment = self.member.assignment();
        let leaders = cluster.until_ready(|cluster| cluster.by_leader(assignment.keys()))?;
        self.sessions
            .retain(|leader, _| leaders.contains_key(leader));
        self.leader_count = leaders.len();
        let index = self.fetch_count.checked_rem(leaders.len());
        let Some((leader, led)) = index.and_then(|index| leaders.into_iter().nth(index)) else {
            sleep(ASSIGNMENT_BACKOFF);
            return Ok(None);
        };
        let partitions: Assignment = led
            .into_iter()
            .map(|name| (name.clone(), assignment[name]))
            .collect();
        let session = self.sessions.remove(&leader);
        let mut session = session
            .filter(|session| session.partitions == partitions)
            .unwrap_or(Session {
                next_epoch: OPENING_EPOCH,
                partitions,
            });
        let wait = if self.is_drained() {
            wait / self.leader_count as u32
        } else {
            Duration::ZERO
        };
        let request = self.fetch_request(&mut session, records_max, wait);
        let (acquired, delay) = cluster.ask(&leader, |broker| {
            self.acquire(broker, &request, &session.partitions)
        })?;
        self.sessions.insert(leader.clone(), session);
        if let Some(error) = delay {
            cluster.forget_routes();
            if acquired.is_empty() {
                return Err(error);
            }
        }
        self.fetch_count += 1;
        if acquired.is_empty() {
            self.empty_count += 1;
            return Ok(None);
        }
        self.empty_count = 0;
        Ok(Some(Delivery {
            leader,
            partitions: acquired,
        }))
    }

    fn fetch_request(
        &self,
        session: &mut Session,
        records_max: u64,
        wait: Duration,
    ) -> ShareFetchRequest {
        let epoch = session.take_epoch();
        let added = session.partitions.iter().filter(|_| epoch == OPENING_EPOCH);
        let topics = by_topic(added).into_values().map(|topic| {
            let partitions = topic
                .iter()
                .map(|(index, _)| FetchPartition::default().with_partition_index(*index));
            FetchTopic::default()
                .with_topic_id(*topic[0].1)
                .with_partitions(partitions.collect())
        });
        let records_max = records_max.min(FETCH_RECORDS_MAX) as i32;
        ShareFetchRequest::default()
            .with_group_id(Some(group_id(self.member.group())))
            .with_member_id(Some(text(self.member.id())))
            .with_share_session_epoch(epoch)
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(RESPONSE_BYTES)
            .with_max_records(records_max)
            .with_batch_size(records_max)
            .with_topics(topics.collect())
    }

    /// Sends the ShareFetch and returns the acquired records. A partition's error is returned beside them instead of failing the call, because
    /// the records of the other partitions are already locked.
    fn acquire(
        &self,
        broker: &mut Connection,
        request: &ShareFetchRequest,
        partitions: &Assignment,
    ) -> Result<(Vec<Acquired>, Option<ClientError>), ClientError> {
        let api = ApiKey::ShareFetch;
        let response = broker.call(request)?;
        let message = response.error_message.as_deref();
        broker.refuse_error(
            api,
            &about(self.member.group()),
            response.error_code,
            message,
        )?;
        let names: BTreeMap<_, _> = partitions
            .iter()
            .map(|(name, topic_id)| ((*topic_id, name.partition), name))
            .collect();
        let (mut acquired, mut failure) = (Vec::new(), None);
        for topic in response.responses {
            for data in topic.partitions {
                let Some(name) = names.get(&(topic.topic_id, data.partition_index)) else {
                    return Err(broker.protocol(format!(
                        "a {api:?} response with a partition that is not in the share session"
                    )));
                };
                let (about, message) =
                    (format!("records of {name}"), data.error_message.as_deref());
                match broker.refuse_error(api, &about, data.error_code, message) {
                    Ok(()) => acquired.extend(Acquired::of(name, topic.topic_id, data)),
                    Err(error) => failure = Some(error),
                }
            }
        }
        Ok((acquired, failure))
    }

    /// Acknowledges `delivery`, and returns once the leader has stored the acknowledgements. After an error the group may deliver the records
    /// again. There is no retry, because the record locks are lost when the connection closes or the leader changes.
    pub fn acknowledge(
        &mut self,
        cluster: &mut Cluster,
        delivery: Delivery,
    ) -> Result<(), ClientError> {
        let api = ApiKey::ShareAcknowledge;
        let session = self.sessions.remove(&delivery.leader);
        let mut session =
            session.expect("no fetch comes between a delivery and its acknowledgement");
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group_id(self.member.group())))
            .with_member_id(Some(text(self.member.id())))
            .with_share_session_epoch(session.take_epoch())
            .with_topics(delivery.acknowledgements());
        let about = about(self.member.group());
        let stored = cluster.ask(&delivery.leader, |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(
                api,
                &about,
                response.error_code,
                response.error_message.as_deref(),
            )?;
            let mut partitions = response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|data| {
                broker.refuse_error(api, &about, data.error_code, data.error_message.as_deref())
            })
        });
        if stored.is_ok() {
            self.sessions.insert(delivery.leader, session);
        } else {
            // Disconnecting makes the broker release the records that are still locked.
            cluster.disconnect(&delivery.leader);
        }
        stored
    }
}
