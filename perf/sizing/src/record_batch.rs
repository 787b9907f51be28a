//! The size of Kafka's record batches, which is what brokers store and send.

pub const HEADER_BYTES: u64 = 61;

/// The attributes, the timestamp delta, the key's length and the count of headers take a byte each.
const RECORD_FIXED_BYTES: f64 = 4.0;

/// A batch size in bytes, given in one of two ways.
#[derive(Clone, Copy, Debug)]
pub enum BatchSize {
    /// The total size of the batch's messages before compression.
    Payload(u64),
    /// The batch as the broker receives it.
    Encoded(u64),
}

/// The bytes of a record batch per byte of its compressed payload. Each record's framing is compressed too, but the batch header is not.
pub fn framing_factor(message_bytes: u64, batch: BatchSize, compression_ratio: f64) -> f64 {
    let message = message_bytes as f64;
    let record_count = match batch {
        BatchSize::Payload(bytes) => bytes as f64 / message,
        BatchSize::Encoded(bytes) => {
            // Estimate the record count in two rounds, because the records' varint offset deltas make their size depend slightly on the count.
            let records = bytes.saturating_sub(HEADER_BYTES) as f64 * compression_ratio;
            let count_max = (records / record_bytes(message, 1.0)).max(1.0);
            records / record_bytes(message, count_max)
        }
    };
    let record_count = record_count.floor().max(1.0);
    let header = HEADER_BYTES as f64 * compression_ratio / record_count;
    (record_bytes(message, record_count) + header) / message
}

/// The mean size of a record in a batch of `record_count`.
fn record_bytes(message_bytes: f64, record_count: f64) -> f64 {
    let longer_deltas = varint_steps().map(|step| (record_count - step).max(0.0));
    let offset_delta = 1.0 + longer_deltas.sum::<f64>() / record_count;
    let body = RECORD_FIXED_BYTES + offset_delta + varint_bytes(message_bytes) + message_bytes;
    varint_bytes(body) + body
}

/// The values from which a zigzag varint takes one more byte.
fn varint_steps() -> impl Iterator<Item = f64> {
    (0..4).map(|step| 64.0 * 128f64.powi(step))
}

fn varint_bytes(value: f64) -> f64 {
    1.0 + varint_steps().filter(|step| value >= *step).count() as f64
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::{
        Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
    };

    use super::*;

    fn encoded_bytes(message_bytes: u64, record_count: u64) -> u64 {
        let record = |offset: u64| Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: 0,
            producer_id: 1,
            producer_epoch: 0,
            timestamp_type: TimestampType::Creation,
            offset: offset as i64,
            sequence: offset as i32,
            timestamp: 1,
            key: None,
            value: Some(vec![0; message_bytes as usize].into()),
            headers: Default::default(),
        };
        let records: Vec<_> = (0..record_count).map(record).collect();
        let options = RecordEncodeOptions {
            version: 2,
            compression: Compression::None,
        };
        let mut batch = Vec::new();
        RecordBatchEncoder::encode(&mut batch, &records, &options).unwrap();
        batch.len() as u64
    }

    #[test]
    fn the_factor_is_that_of_an_encoded_batch() {
        for (message, count) in [
            (10, 1),
            (10, 10_000),
            (100, 1),
            (100, 150),
            (1_000, 16),
            (100_000, 3),
        ] {
            let encoded = encoded_bytes(message, count);
            let real = encoded as f64 / (message * count) as f64;
            for batch in [
                BatchSize::Payload(message * count),
                BatchSize::Encoded(encoded),
            ] {
                let factor = framing_factor(message, batch, 1.0);
                assert!(
                    (factor / real - 1.0).abs() < 1e-3,
                    "{message} B, {batch:?}: {factor}, not {real}"
                );
            }
        }
    }

    #[test]
    fn compression_does_not_shrink_the_header() {
        let factor = framing_factor(100, BatchSize::Payload(100), 4.0);
        assert_eq!(factor * 25.0, 109.0 / 4.0 + 61.0);
    }
}
