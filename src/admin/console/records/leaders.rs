//! Sends the ListOffsets and Fetch requests for one page of records. It finds the leaders in the local metadata, so no request can create a topic.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use axum::body::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};

use crate::console::survey::Peers;
use corelog_base::model::{
    IsolationLevel, NodeId, Offset, PartitionIndex, ProducerId, TimestampMs,
};
use corelog_client::connection::Connection;
use corelog_client::error::ErrorCode;
use corelog_client::isolation::{TransactionFilter, wire_code};
use corelog_metadata::Topic;

/// The size limit of one Fetch response. A larger batch is still returned, as the only batch.
pub const FETCH_BYTES: usize = 64 * 1024;

/// The Fetch request's maximum wait. The requested records already exist, so a leader waits only if it cannot send them at once.
const FETCH_WAIT_MS: i32 = 500;

/// The most attempts of a Fetch that returns no records, as a leader does while it downloads them from tiered storage.
/// The page's time limit applies too.
const FETCH_ATTEMPTS_MAX: usize = 8;

/// The most broker connections that one read keeps open. At this limit a connection is closed before the next one is opened.
const CONNECTIONS_MAX: usize = 8;

#[derive(Clone, Copy)]
pub enum Lookup {
    LogStart,
    LastStable,
    HighWatermark,
    Time(TimestampMs),
}

pub struct Fetched {
    /// The fetched record batches. The last one may be truncated.
    pub batches: Bytes,
    pub filter: TransactionFilter,
}

/// Supplies the offsets and records of one topic's partitions. Each error is a message to show on the page.
pub trait Source {
    /// Looks up the offset `at` in each partition, in order. A result is `None` if a lookup by time finds no record at or after that time.
    fn offsets(&mut self, partitions: Range<i32>, at: Lookup) -> Vec<Result<Option<i64>, String>>;

    fn fetch(&mut self, partition: i32, offset: i64) -> Result<Fetched, String>;
}

pub struct Leaders {
    peers: Peers,
    topic: Arc<Topic>,
    deadline: Instant,
    connections: BTreeMap<NodeId, Connection>,
    /// A broker that has failed once is not asked again, so it costs one timeout at most.
    failures: BTreeMap<NodeId, String>,
}

impl Leaders {
    pub fn new(peers: Peers, topic: Arc<Topic>, deadline: Instant) -> Self {
        Self {
            peers,
            topic,
            deadline,
            connections: BTreeMap::new(),
            failures: BTreeMap::new(),
        }
    }

    fn leader_of(&self, partition: i32) -> Option<NodeId> {
        self.topic.partition(PartitionIndex(partition))?.leader
    }

    fn topic_name(&self) -> TopicName {
        TopicName(StrBytes::from_string(self.topic.name.to_string()))
    }

    fn call<R: Request>(
        &mut self,
        leader: Option<NodeId>,
        request: &R,
    ) -> Result<R::Response, String> {
        let leader = leader.ok_or("the partition has no leader")?;
        if let Some(failure) = self.failures.get(&leader) {
            return Err(failure.clone());
        }
        if Instant::now() >= self.deadline {
            return Err("the page reached its time limit".to_owned());
        }
        let response = self
            .connection(leader)
            .and_then(|connection| connection.call(request).map_err(|error| error.to_string()));
        response.map_err(|error| {
            let failure = format!("broker {leader} did not answer: {error}");
            self.connections.remove(&leader);
            self.failures.insert(leader, failure.clone());
            failure
        })
    }

    fn connection(&mut self, leader: NodeId) -> Result<&mut Connection, String> {
        if self.connections.len() == CONNECTIONS_MAX && !self.connections.contains_key(&leader) {
            self.connections.pop_last();
        }
        Ok(match self.connections.entry(leader) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(place) => place.insert(self.peers.open(leader)?),
        })
    }

    fn list_offsets_request(&self, partitions: &[i32], at: Lookup) -> ListOffsetsRequest {
        let (timestamp, isolation) = match at {
            Lookup::LogStart => (-2, IsolationLevel::ReadUncommitted),
            Lookup::HighWatermark => (-1, IsolationLevel::ReadUncommitted),
            Lookup::LastStable => (-1, IsolationLevel::ReadCommitted),
            Lookup::Time(time) => (time.0.max(0), IsolationLevel::ReadCommitted),
        };
        let partitions = partitions.iter().map(|partition| {
            ListOffsetsPartition::default()
                .with_partition_index(*partition)
                .with_timestamp(timestamp)
        });
        let topic = ListOffsetsTopic::default()
            .with_name(self.topic_name())
            .with_partitions(partitions.collect());
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(wire_code(isolation))
            .with_topics(vec![topic])
    }
}

impl Source for Leaders {
    fn offsets(&mut self, partitions: Range<i32>, at: Lookup) -> Vec<Result<Option<i64>, String>> {
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for partition in partitions {
            let led = by_leader.entry(self.leader_of(partition)).or_default();
            led.push(partition);
        }
        let mut offsets = BTreeMap::new();
        for (leader, led) in by_leader {
            let request = self.list_offsets_request(&led, at);
            let response = self.call(leader, &request);
            for partition in led {
                let offset = response
                    .as_ref()
                    .map_err(String::clone)
                    .and_then(|response| {
                        let mut results =
                            response.topics.iter().flat_map(|topic| &topic.partitions);
                        let result = results.find(|result| result.partition_index == partition);
                        let result = result.ok_or(MISSING)?;
                        check(result.error_code)?;
                        Ok((result.offset >= 0).then_some(result.offset))
                    });
                offsets.insert(partition, offset);
            }
        }
        offsets.into_values().collect()
    }

    fn fetch(&mut self, partition: i32, offset: i64) -> Result<Fetched, String> {
        let mut fetched = self.fetch_once(partition, offset)?;
        for _ in 1..FETCH_ATTEMPTS_MAX {
            if !fetched.batches.is_empty() {
                break;
            }
            fetched = self.fetch_once(partition, offset)?;
        }
        Ok(fetched)
    }
}

impl Leaders {
    fn fetch_once(&mut self, partition: i32, offset: i64) -> Result<Fetched, String> {
        let wanted = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(FETCH_BYTES as i32);
        let topic = FetchTopic::default()
            .with_topic(self.topic_name())
            .with_partitions(vec![wanted]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_min_bytes(1)
            .with_max_wait_ms(FETCH_WAIT_MS)
            .with_max_bytes(FETCH_BYTES as i32)
            .with_isolation_level(wire_code(IsolationLevel::ReadCommitted))
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let response = self.call(self.leader_of(partition), &request)?;
        check(response.error_code)?;
        let topics = response.responses.into_iter();
        let result = topics.flat_map(|topic| topic.partitions).next();
        let result = result.ok_or(match response.throttle_time_ms {
            0 => MISSING,
            _ => "a quota throttles the console's own client",
        })?;
        check(result.error_code)?;
        let aborted = result.aborted_transactions.iter().flatten();
        let aborted = aborted.map(|aborted| {
            (
                ProducerId(aborted.producer_id.0),
                Offset(aborted.first_offset),
            )
        });
        Ok(Fetched {
            filter: TransactionFilter::new(aborted),
            batches: result.records.unwrap_or_default(),
        })
    }
}

const MISSING: &str = "the leader's response does not have the partition";

fn check(error_code: i16) -> Result<(), String> {
    match ErrorCode(error_code) {
        ErrorCode::NONE => Ok(()),
        _ if error_code == ResponseError::TopicAuthorizationFailed.code() => Err(
            "the console's own client lacks Read on the topic; add its principal to super.users or set admin.client.config"
                .to_owned(),
        ),
        code => Err(format!("the leader answered {code}")),
    }
}
