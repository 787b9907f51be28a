//! A consumer that keeps up is answered from watches, without a read by the partitions' shards.
//! It must get what such a read would return.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::broker::{Broker, new_directory};
use crate::fetches::{TOPIC, produce_to, walk};
use crate::produce::{create_topic, fetch_request};
use crate::wire::Client;

const VERSION: i16 = 12;
const PARTITION_COUNT: i32 = 6;
const PARTITION_BYTES: i32 = 4_000;
const STEP_COUNT: usize = 400;

/// The high watermark and the records of each partition.
type Fetched = BTreeMap<i32, (i64, Bytes)>;

fn fetched(response: &FetchResponse) -> Fetched {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let fetched = partitions.map(|data| {
        assert_eq!(data.error_code, 0);
        let records = data.records.clone().unwrap_or_default();
        (data.partition_index, (data.high_watermark, records))
    });
    fetched.collect()
}

fn request(client: &mut Client, positions: &[(i32, i64)]) -> FetchRequest {
    let mut request = fetch_request(client, VERSION, TOPIC, 0);
    let partitions = positions.iter().map(|&(index, offset)| {
        FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(PARTITION_BYTES)
    });
    request.topics[0].partitions = partitions.collect();
    request
}

/// The consumer mostly moves past its records, and sometimes repeats a fetch, seeks back, or asks
/// for a small response. Returns the bytes that it and the one-time fetches got.
fn tail(broker: &Broker, has_session: bool) -> usize {
    let mut random = StdRng::seed_from_u64(1);
    let [mut producer, mut consumer, mut other] = [(); 3].map(|()| broker.client());
    let mut positions: Vec<_> = (0..PARTITION_COUNT).map(|index| (index, 0)).collect();
    let (mut session_id, mut received_bytes) = (0, 0);
    for step in 0..STEP_COUNT {
        for _ in 0..[0, 1, 1, 2, 3, 12][random.random_range(0..6)] {
            let value_bytes = [10, 10, 700, 5_000][random.random_range(0..4)];
            let partition = random.random_range(0..PARTITION_COUNT);
            produce_to(&mut producer, partition, value_bytes);
        }
        positions.shuffle(&mut random);
        let max_bytes = [1_000, 1 << 20, 1 << 20][random.random_range(0..3)];
        let tailing = request(&mut consumer, &positions)
            .with_max_wait_ms(1)
            .with_min_bytes([1, 1, 500][random.random_range(0..3)])
            .with_max_bytes(max_bytes)
            .with_session_id(session_id)
            .with_session_epoch(if has_session { step as i32 } else { -1 });
        let response = consumer.ask(VERSION, &tailing);
        session_id = response.session_id;
        let got = fetched(&response);
        let sizes = got.values().map(|(_, records)| records.len());
        let sizes: Vec<_> = sizes.filter(|size| *size > 0).collect();
        assert!(sizes.len() <= 1 || sizes.iter().sum::<usize>() <= max_bytes as usize);
        received_bytes += sizes.iter().sum::<usize>();

        let mut is_any_behind = false;
        for (index, offset) in &mut positions {
            let once = request(&mut other, &[(*index, *offset)]);
            let (end, expected) = &fetched(&other.ask(VERSION, &once))[index];
            received_bytes += expected.len();
            is_any_behind |= *offset < *end;
            let Some((high_watermark, records)) = got.get(index) else {
                assert!(has_session, "a full response lacks partition {index}");
                continue;
            };
            assert_eq!(high_watermark, end, "step {step}");
            assert!(expected.starts_with(records), "step {step}");
            match random.random_range(0..20) {
                0 => *offset = random.random_range((*offset - 2).max(0)..=*offset),
                1 => {}
                _ if !records.is_empty() => *offset = walk(records.clone()).1,
                _ => {}
            }
        }
        assert_eq!(is_any_behind, !sizes.is_empty(), "step {step}");
    }
    received_bytes
}

#[test]
fn a_tailing_consumer_gets_what_a_single_fetch_gets_with_and_without_a_session() {
    for has_session in [true, false] {
        let data = new_directory();
        let broker = Broker::start(data.path(), &[]);
        create_topic(&mut broker.client(), TOPIC, PARTITION_COUNT, &[]);
        let received_bytes = tail(&broker, has_session);
        assert!(received_bytes > STEP_COUNT * 1_000);
        broker.stop();
    }
}
