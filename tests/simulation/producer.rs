//! Plain producers send each value once. Idempotent producers retry a batch until its outcome is known.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use corelog_base::model::{ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::Codec;
use corelog_base::record::encode::BatchBuilder;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    InitProducerIdRequest, ProduceRequest, ProduceResponse, ProducerId as WireId,
};
use rand::RngExt;

use crate::ledger::{LATE_MAX, Place, ValueId, content_of};
use crate::load::Load;
use crate::wire::Client;

const VERSION: i16 = 13;
const CODECS: [Codec; 5] = [
    Codec::None,
    Codec::Gzip,
    Codec::Snappy,
    Codec::Lz4,
    Codec::Zstd,
];

/// The outcome of one batch, according to the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The broker acknowledged the batch, at this base offset if it is known.
    Confirmed(Option<i64>),
    Refused(i16),
    /// The batch may or may not be in the log. An idempotent producer retries.
    Open,
    /// The topic is gone.
    Gone,
    WrongSequence,
}

fn verdict_of(code: i16, base: i64) -> Verdict {
    match code {
        0 => Verdict::Confirmed(Some(base)),
        // DUPLICATE_SEQUENCE_NUMBER: the batch is in the log, but the broker does not remember its offset.
        46 => Verdict::Confirmed(None),
        // UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID.
        3 | 100 => Verdict::Gone,
        // CORRUPT_MESSAGE, MESSAGE_TOO_LARGE, INVALID_TIMESTAMP, INVALID_RECORD.
        2 | 10 | 32 | 87 => Verdict::Refused(code),
        // OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, UNKNOWN_PRODUCER_ID.
        45 | 47 | 59 => Verdict::WrongSequence,
        _ => Verdict::Open,
    }
}

struct Batch {
    place: Place,
    ids: Vec<ValueId>,
    builder: BatchBuilder,
}

/// A batch of new values.
fn new_batch(load: &Load, producer: u64, is_idempotent: bool, place: Place) -> Batch {
    let is_compacted = load.with(|ledger| {
        let topic = ledger.topics.get(&place.topic);
        topic.is_some_and(|it| it.rules.is_compacted)
    });
    let (count, codec, size, late_ms) = load.draw(|rng| {
        let count = match rng.random_range(0..8) {
            0 => rng.random_range(1..=60),
            _ => rng.random_range(1..=5),
        };
        let size = match rng.random_range(0..40) {
            0 => rng.random_range(8..=100_000 / count),
            1..10 => rng.random_range(8..=4_000),
            _ => rng.random_range(8..=300),
        };
        // Clients' clocks differ, so one batch's timestamp may call for a segment roll while the next batch's does not.
        let late_ms = match rng.random_range(0..4) {
            0 => rng.random_range(0..LATE_MAX.as_millis() as i64),
            _ => 0,
        };
        (
            count,
            CODECS[rng.random_range(0..CODECS.len())],
            size,
            late_ms,
        )
    });
    let (count, codec, size) = if load.takes_large(place) {
        (1, Codec::None, 300_000 + size)
    } else {
        (count, codec, size)
    };
    let mut builder = BatchBuilder::new().codec(codec);
    let (wall, now) = (TimestampMs(load.wall().0 - late_ms), load.now());
    let ids = (0..count).map(|_| {
        let key = match is_compacted {
            true => Some(format!("key-{}", load.one_of(12)).into_bytes()),
            false if load.chance(0.3) => Some(b"key".to_vec()),
            false => None,
        };
        let len = match is_compacted && load.chance(0.2) {
            true => None,
            false => Some(size),
        };
        let id =
            load.with(|it| it.new_value(place, producer, is_idempotent, key.clone(), len, now));
        let value = len.map(|len| content_of(id, len));
        let header = id.to_be_bytes();
        builder.push(
            wall,
            key.as_deref(),
            value.as_deref(),
            &[("id", Some(&header))],
        );
        id
    });
    let ids = ids.collect();
    Batch {
        place,
        ids,
        builder,
    }
}

fn request(acks: i16, batches: &[(Place, Bytes)]) -> ProduceRequest {
    let topics = batches.iter().map(|(place, records)| {
        let data = PartitionProduceData::default()
            .with_index(place.partition)
            .with_records(Some(records.clone()));
        TopicProduceData::default()
            .with_topic_id(place.topic)
            .with_partition_data(vec![data])
    });
    ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(30_000)
        .with_topic_data(topics.collect())
}

/// Sends the batches in one request. The verdicts are in their order.
async fn send(
    load: &Load,
    client: &mut Client,
    acks: i16,
    batches: &[(Place, Bytes)],
) -> Vec<Verdict> {
    let request = request(acks, batches);
    if acks == 0 {
        let _unheard = client.tell(VERSION, &request).await;
        return vec![Verdict::Open; batches.len()];
    }
    let response = match client.ask(VERSION, &request).await {
        Ok(response) => response,
        Err(lost) => {
            load.check_lost(lost, "a produce request");
            return vec![Verdict::Open; batches.len()];
        }
    };
    let places = batches.iter().map(|(place, _)| *place);
    places
        .map(|place| verdict_in(load, &response, place))
        .collect()
}

fn verdict_in(load: &Load, response: &ProduceResponse, place: Place) -> Verdict {
    let topics = response.responses.iter();
    let answer = topics
        .filter(|it| it.topic_id == place.topic)
        .flat_map(|it| &it.partition_responses)
        .find(|it| it.index == place.partition);
    match answer {
        Some(it) => verdict_of(it.error_code, it.base_offset),
        None => {
            load.with(|it| it.violation(format!("no answer for {place:?}")));
            Verdict::Open
        }
    }
}

/// Sends each value once.
pub async fn run_plain(load: Load) {
    let producer = load.new_producer();
    let mut client = load.client("plain");
    while !load.is_ending() {
        load.think().await;
        let _busy = load.busy();
        let mut places: Vec<Place> = (0..1 + load.one_of(3))
            .filter_map(|_| load.some_place())
            .collect();
        places.sort();
        places.dedup_by_key(|it| it.topic);
        if places.is_empty() || load.is_ending() {
            continue;
        }
        let acks = [0, 1, -1, -1][load.one_of(4)];
        let batches: Vec<Batch> = places
            .into_iter()
            .map(|place| new_batch(&load, producer, false, place))
            .collect();
        let spoils = load.chance(0.05);
        let bytes: Vec<(Place, Bytes)> = batches
            .iter()
            .map(|batch| {
                let mut bytes = batch.builder.build();
                if spoils {
                    // Change a byte that the CRC covers, so that the batch is corrupt.
                    let last = bytes.len() - 1;
                    bytes[last] ^= 0x55;
                }
                (batch.place, Bytes::from(bytes))
            })
            .collect();
        if spoils {
            // The corrupt batches must never appear in the log.
            for batch in &batches {
                load.with(|it| it.refused(&batch.ids));
            }
        }
        let verdicts = send(&load, &mut client, acks, &bytes).await;
        let now = load.now();
        for (batch, verdict) in batches.iter().zip(verdicts) {
            match verdict {
                Verdict::Confirmed(Some(base)) => {
                    load.with(|it| it.acked(now, &batch.ids, base, acks));
                }
                Verdict::Refused(code) if !spoils => {
                    load.with(|it| it.violation(format!("a good batch is refused with {code}")))
                }
                Verdict::Refused(_) | Verdict::Gone => load.with(|it| it.refused(&batch.ids)),
                Verdict::Open => {}
                Verdict::Confirmed(None) | Verdict::WrongSequence => {
                    let what = format!("a plain producer is told {verdict:?}");
                    load.with(|it| it.violation(what));
                }
            }
        }
    }
}

/// The outcome of `try_value`.
pub enum Trial {
    Acked,
    NotNow,
    /// The topic is deleted.
    Gone,
}

/// Sends one batch of new values.
pub async fn try_value(load: &Load, client: &mut Client, producer: u64, place: Place) -> Trial {
    let batch = new_batch(load, producer, false, place);
    let bytes = Bytes::from(batch.builder.build());
    let verdict = send(load, client, -1, &[(place, bytes)]).await[0];
    match verdict {
        Verdict::Confirmed(Some(base)) => {
            let now = load.now();
            load.with(|it| it.acked(now, &batch.ids, base, -1));
            Trial::Acked
        }
        Verdict::Gone => Trial::Gone,
        _ => Trial::NotNow,
    }
}

/// A producer's next sequence for one partition, and the numbers of power losses and kills at its last ack.
struct Sequences {
    next: i32,
    power_losses: u64,
    kills: u64,
}

/// Retries each batch until its outcome is known, so each value is in the log once and in order. Up to five requests are in flight, as in real
/// clients.
pub async fn run_idempotent(load: Load) {
    let producer = load.new_producer();
    let mut client = load.client("idempotent");
    let mut identity: Option<(ProducerId, ProducerEpoch)> = None;
    let mut sequences: BTreeMap<Place, Sequences> = BTreeMap::new();
    while !load.is_ending() {
        load.think().await;
        let _busy = load.busy();
        let Some(place) = load.some_place() else {
            continue;
        };
        let Some(identity_now) = identity else {
            identity = init(&load, &mut client).await;
            sequences.clear();
            continue;
        };
        let now_lost = load.power_losses();
        let sequence = sequences.entry(place).or_insert(Sequences {
            next: 0,
            power_losses: now_lost,
            kills: load.kills(),
        });
        let count = [1, 1, 1, 2, 5][load.one_of(5)];
        match send_in_sequence(
            &load,
            &mut client,
            producer,
            identity_now,
            place,
            sequence,
            count,
        )
        .await
        {
            Went::Well => {}
            Went::TopicGone => drop(sequences.remove(&place)),
            Went::Wrong => identity = None,
        }
    }
}

enum Went {
    Well,
    TopicGone,
    /// The producer cannot continue its sequence.
    Wrong,
}

/// Sends `count` new batches, and resends from the first unacknowledged batch until all are acknowledged.
async fn send_in_sequence(
    load: &Load,
    client: &mut Client,
    producer: u64,
    (id, epoch): (ProducerId, ProducerEpoch),
    place: Place,
    sequence: &mut Sequences,
    count: usize,
) -> Went {
    let mut first = sequence.next;
    let mut waiting: VecDeque<(Vec<ValueId>, ProduceRequest)> = VecDeque::new();
    for _ in 0..count {
        let batch = new_batch(load, producer, true, place);
        let builder = batch.builder.producer(id, epoch, Sequence(first));
        first += batch.ids.len() as i32;
        let request = request(-1, &[(place, Bytes::from(builder.build()))]);
        waiting.push_back((batch.ids, request));
    }
    let mut attempts = 0;
    while !waiting.is_empty() {
        let requests: Vec<&ProduceRequest> = waiting.iter().map(|(_, request)| request).collect();
        let answers = client.ask_each(VERSION, &requests).await;
        for answer in answers {
            let verdict = match answer {
                Ok(response) => verdict_in(load, &response, place),
                Err(lost) => {
                    load.check_lost(lost, "a produce request");
                    Verdict::Open
                }
            };
            match verdict {
                Verdict::Confirmed(base) => {
                    let (ids, _) = waiting.pop_front().expect("each has one answer");
                    if let Some(base) = base {
                        let now = load.now();
                        load.with(|it| it.acked(now, &ids, base, -1));
                    }
                    load.with(|it| it.idempotent_count += ids.len() as u64);
                    sequence.next += ids.len() as i32;
                    // All earlier batches are in the log, so only a later data loss can justify a sequence error.
                    sequence.power_losses = load.power_losses();
                    sequence.kills = load.kills();
                    continue;
                }
                Verdict::Refused(code) => {
                    load.with(|it| {
                        it.violation(format!("a good batch is refused with {code}"));
                    });
                    return Went::Wrong;
                }
                Verdict::Gone => {
                    let is_being_deleted = load.with(|it| {
                        it.topics
                            .get(&place.topic)
                            .is_none_or(|it| it.is_being_deleted)
                    });
                    if !is_being_deleted {
                        load.with(|it| {
                            it.violation(format!(
                                "{place:?} is unknown, although its topic was made and not deleted"
                            ));
                        });
                    }
                    if is_being_deleted || load.is_ending() {
                        return Went::TopicGone;
                    }
                }
                Verdict::WrongSequence => {
                    // A power loss, or a kill with `write.caching`, may have dropped the earlier batches.
                    let rules =
                        load.with(|ledger| Some(ledger.topics.get(&place.topic)?.rules.clone()));
                    let is_durable = rules.as_ref().is_some_and(|rules| rules.is_durable);
                    let has_cached = rules.is_none_or(|rules| rules.may_cache(Duration::ZERO));
                    let may_have_lost = sequence.power_losses != load.power_losses()
                        || has_cached && sequence.kills != load.kills();
                    if is_durable || !may_have_lost {
                        let next = sequence.next;
                        load.with(|it| {
                            it.violation(format!(
                                "sequence {next} of producer {id:?} at {place:?} is refused, and nothing was lost"
                            ));
                        });
                    }
                    return Went::Wrong;
                }
                Verdict::Open => {}
            }
            // Ignore the responses to the later batches: they are out of sequence, or are resent as well.
            break;
        }
        attempts += 1;
        if load.is_ending() && attempts > 20 {
            return Went::Wrong;
        }
        load.think().await;
    }
    Went::Well
}

async fn init(load: &Load, client: &mut Client) -> Option<(ProducerId, ProducerEpoch)> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_producer_id(WireId(-1))
        .with_producer_epoch(-1);
    match client.ask(4, &request).await {
        Ok(it) if it.error_code == 0 => Some((
            ProducerId(it.producer_id.0),
            ProducerEpoch(it.producer_epoch),
        )),
        // COORDINATOR_LOAD_IN_PROGRESS: the broker could not store a block of producer ids.
        Ok(it) if it.error_code == 14 => None,
        Ok(refusal) => {
            load.with(|it| it.violation(format!("no producer id: {refusal:?}")));
            None
        }
        Err(lost) => {
            load.check_lost(lost, "InitProducerId");
            None
        }
    }
}
