//! Consumers that tail partitions, and helpers for fetches and offset lookups.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use corelog_base::record::RecordBatchHeader;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::RecordBatchDecoder;

use crate::fetch_session::FetchSession;
use crate::ledger::{Marks, Place, ReadRecord};
use crate::load::Load;
use crate::wire::{Client, Lost};

const VERSION: i16 = 13;
const OFFSET_OUT_OF_RANGE: i16 = 1;
const SESSION_PARTITIONS_MAX: usize = 6;

/// The result of one fetch.
pub struct Fetched {
    pub error_code: i16,
    pub high_watermark: i64,
    pub log_start: i64,
    /// The offset after the last whole batch. Compaction may have removed that batch's last records.
    pub next: Option<i64>,
    pub records: Vec<ReadRecord>,
}

pub async fn fetch(
    client: &mut Client,
    place: Place,
    offset: i64,
    max_wait: Duration,
    max_bytes: i32,
) -> Result<Fetched, Lost> {
    let topic = FetchTopic::default()
        .with_topic_id(place.topic)
        .with_partitions(vec![position_in(place, offset, max_bytes)]);
    let request = request_waiting(max_wait).with_topics(vec![topic]);
    let response = client.ask(VERSION, &request).await?;
    let answer = response
        .responses
        .into_iter()
        .flat_map(|it| it.partitions)
        .next();
    let Some(answer) = answer else {
        return Ok(Fetched {
            error_code: response.error_code.max(-1),
            high_watermark: -1,
            log_start: -1,
            next: None,
            records: Vec::new(),
        });
    };
    Ok(fetched_of(answer))
}

fn position_in(place: Place, offset: i64, max_bytes: i32) -> FetchPartition {
    FetchPartition::default()
        .with_partition(place.partition)
        .with_current_leader_epoch(-1)
        .with_last_fetched_epoch(-1)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(max_bytes)
}

fn request_waiting(max_wait: Duration) -> FetchRequest {
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(max_wait.as_millis() as i32)
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_session_id(0)
        .with_session_epoch(-1)
}

fn fetched_of(answer: PartitionData) -> Fetched {
    let (records, next) = decode(answer.records.unwrap_or_default());
    Fetched {
        error_code: answer.error_code,
        high_watermark: answer.high_watermark,
        log_start: answer.log_start_offset,
        next,
        records,
    }
}

/// Returns the records of all whole batches, and the offset after them. A partial batch at the end is ignored, as clients do.
fn decode(mut bytes: Bytes) -> (Vec<ReadRecord>, Option<i64>) {
    let mut records = Vec::new();
    let mut next = None;
    while bytes.len() >= 12 {
        let len = i32::from_be_bytes(bytes[8..12].try_into().expect("four bytes"));
        let whole = 12 + usize::try_from(len).expect("a length");
        if bytes.len() < whole {
            break;
        }
        let mut batch = bytes.split_to(whole);
        let header = RecordBatchHeader::parse(&batch).expect("a header");
        next = Some(header.next_offset().0);
        let (producer, base) = (header.producer_id, header.base_offset);
        let sequence_at = |offset: i64| {
            let steps = i32::try_from(offset - base.0).expect("an offset of the batch");
            (producer, header.base_sequence.plus(steps))
        };
        let set = RecordBatchDecoder::decode(&mut batch).expect("a batch");
        records.extend(set.records.into_iter().map(|record| {
            ReadRecord {
                offset: record.offset,
                timestamp: record.timestamp,
                sequence: producer.is_some().then(|| sequence_at(record.offset)),
                id: record
                    .headers
                    .get(&b"id"[..])
                    .and_then(Option::as_ref)
                    .and_then(|id| Some(u64::from_be_bytes(id[..].try_into().ok()?))),
                key: record.key.map(|it| it.to_vec()),
                value: record.value.map(|it| it.to_vec()),
            }
        }));
    }
    (records, next)
}

/// Returns the offset of the first record at or after a timestamp. -2 asks for the log start offset, and -1 for the latest offset.
pub async fn offset_at(
    client: &mut Client,
    name: &str,
    partition: i32,
    timestamp: i64,
) -> Result<Result<i64, i16>, Lost> {
    let of = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_current_leader_epoch(-1)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_partitions(vec![of]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![topic]);
    let response = client.ask(7, &request).await?;
    let answer = &response.topics[0].partitions[0];
    Ok(match answer.error_code {
        0 => Ok(answer.offset),
        code => Err(code),
    })
}

/// Returns the earliest and the latest offset of a partition.
pub async fn ends(
    client: &mut Client,
    name: &str,
    partition: i32,
) -> Result<Result<(i64, i64), i16>, Lost> {
    let start = offset_at(client, name, partition, -2).await?;
    let end = offset_at(client, name, partition, -1).await?;
    Ok(start.and_then(|start| end.map(|end| (start, end))))
}

/// Tails one partition at a time, and switches to another after a while.
pub async fn run(load: Load) {
    let mut client = load.client("consumer");
    while !load.is_ending() {
        load.think().await;
        if let Some(place) = load.some_place() {
            follow(&load, &mut client, place).await;
        }
    }
}

async fn follow(load: &Load, client: &mut Client, place: Place) {
    let mut position = first_position(load, place);
    for _ in 0..load.one_of(12) {
        load.wait_open().await;
        if load.is_ending() {
            return;
        }
        let max_wait = some_max_wait(load);
        let max_bytes = some_max_bytes(load);
        let asked = Asked::now(load, place, position, max_wait);
        let fetched = match fetch(client, place, position, max_wait, max_bytes).await {
            Ok(fetched) => fetched,
            Err(lost) => return load.check_lost(lost, "a fetch"),
        };
        match asked.check(load, client, fetched, load.now()).await {
            Some(next) => position = next,
            None => return,
        }
    }
}

/// Follows several partitions in one fetch session, and now and then adds or forgets one.
pub async fn run_with_session(load: Load) {
    let (mut client, mut session) = (load.client("session"), FetchSession::default());
    let mut followed: BTreeMap<Place, (i64, i32)> = BTreeMap::new();
    while !load.is_ending() {
        load.think().await;
        if (followed.is_empty() || load.chance(0.3))
            && let Some(place) = load.some_place()
            && followed.remove(&place).is_none()
            && followed.len() < SESSION_PARTITIONS_MAX
        {
            followed.insert(place, (first_position(&load, place), some_max_bytes(&load)));
        }
        if followed.is_empty() || load.is_ending() {
            continue;
        }
        let max_wait = some_max_wait(&load);
        let (mut all_asked, mut positions) = (Vec::new(), BTreeMap::new());
        for (&place, &(position, max_bytes)) in &followed {
            all_asked.push(Asked::now(&load, place, position, max_wait));
            positions.insert(place, position_in(place, position, max_bytes));
        }
        let limits = request_waiting(max_wait);
        let answers = match session
            .fetch(&mut client, VERSION, &limits, positions)
            .await
        {
            Ok(answers) => answers,
            Err(lost) => {
                load.check_lost(lost, "a fetch in a session");
                // A power loss may drop records that this consumer has already read.
                followed.clear();
                continue;
            }
        };
        let now = load.now();
        let mut results: Vec<_> = all_asked.into_iter().zip(answers.into_values()).collect();
        // The check of an error may wait for the broker, and the other results must be checked before time passes.
        results.sort_by_key(|(_, answer)| answer.error_code != 0);
        for (asked, answer) in results {
            let place = asked.place;
            let (_, max_bytes) = followed.remove(&place).expect("it is followed");
            if let Some(next) = asked
                .check(&load, &mut client, fetched_of(answer), now)
                .await
            {
                followed.insert(place, (next, max_bytes));
            }
        }
    }
}

fn first_position(load: &Load, place: Place) -> i64 {
    if load.chance(0.5) {
        0
    } else {
        load.with(|it| it.marks(place).high_watermark)
    }
}

fn some_max_wait(load: &Load) -> Duration {
    Duration::from_millis([0, 100, 500, 3_000][load.one_of(4)])
}

fn some_max_bytes(load: &Load) -> i32 {
    [1, 10_000, 1 << 20][load.one_of(3)]
}

/// One partition of a fetch, and what clients knew of the partition when the fetch was sent.
struct Asked {
    place: Place,
    position: i64,
    max_wait: Duration,
    at: Duration,
    before: Marks,
}

impl Asked {
    fn now(load: &Load, place: Place, position: i64, max_wait: Duration) -> Self {
        Self {
            place,
            position,
            max_wait,
            at: load.now(),
            before: load.with(|it| it.marks(place)),
        }
    }

    /// Checks the result that arrived at `now`. Returns the next position, or `None` if the consumer should leave the partition.
    async fn check(
        self,
        load: &Load,
        client: &mut Client,
        fetched: Fetched,
        now: Duration,
    ) -> Option<i64> {
        let Self {
            place,
            position,
            max_wait,
            at: asked,
            before,
        } = self;
        match fetched.error_code {
            0 => {}
            OFFSET_OUT_OF_RANGE => {
                let name = load.with(|it| it.topics.get(&place.topic).map(|it| it.name.clone()))?;
                let Ok(Ok(start)) = offset_at(client, &name, place.partition, -2).await else {
                    return None;
                };
                load.with(|it| {
                    let is_same_topic = it.topics.get(&place.topic).is_some_and(|it| !it.is_being_deleted);
                    if is_same_topic && (start..=before.high_watermark).contains(&position) {
                        it.violation(format!(
                            "{position} of {place:?} is out of range, though the log starts at {start}"
                        ));
                    }
                });
                return Some(start);
            }
            _ => return None,
        }
        let marks = Marks {
            high_watermark: fetched.high_watermark,
            log_start: fetched.log_start,
        };
        load.with(|it| it.read(now, place, position, &fetched.records, before, marks));
        // A record that was acknowledged in the first half of the wait must have ended the long poll early.
        let half = asked + max_wait / 2;
        let is_late = max_wait >= Duration::from_secs(1)
            && now >= asked + max_wait
            && !load.is_slow()
            && load.with(|it| it.has_acked_since(place, position, half));
        if is_late {
            load.with(|it| {
                it.violation(format!(
                    "a long poll from {position} of {place:?}, begun at {asked:?}, slept over a record until {now:?}"
                ));
            });
        }
        Some(fetched.next.unwrap_or(position).max(position))
    }
}
