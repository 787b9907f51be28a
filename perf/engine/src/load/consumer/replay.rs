//! The read benchmark: reads a range of the log as fast as possible, once or repeatedly. It parses only batch headers, unless the records
//! have mixed sizes.

use super::reader::{ReadPlan, Reader};
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::error::ClientError;
use crate::load::live::Live;
use crate::probe::clock::Clock;

#[derive(Clone, Copy, Debug, Default)]
pub struct ReplayResult {
    pub records: u64,
    pub fetches: u64,
    /// How many times the offset range was read to its end.
    pub passes: u64,
}

/// Reads the plan's offset range until the time `until_ns`. Without `repeat`, it also stops at the end of the range. If `message_bytes` is
/// None, the records have mixed sizes and are parsed to count their bytes.
pub fn replay(
    plan: ReadPlan,
    message_bytes: Option<u64>,
    repeat: bool,
    until_ns: u64,
    clock: Clock,
    live: &Live,
) -> Result<ReplayResult, ClientError> {
    let start = plan.positions.clone();
    let mut reader = Reader::open(plan)?;
    let mut result = ReplayResult::default();
    let mut records_before_pass = 0;
    while clock.now_ns() < until_ns && !live.is_stopped() {
        let (mut records, mut value_bytes) = (0, 0);
        let more = reader.step(|fetched| {
            for batch in whole_batches(fetched.records) {
                let record_count = batch.record_count.max(0) as u64;
                records += record_count;
                match message_bytes {
                    Some(bytes) => value_bytes += record_count * bytes,
                    // Ignore a batch that cannot be parsed: the audit reports it.
                    None => _ = batch.records(|_, value| value_bytes += value.len() as u64),
                }
            }
        });
        live.moved(reader.take_traffic());
        let more = more?;
        Live::add(&live.consumed_records, records);
        Live::add(&live.consumed_bytes, value_bytes);
        result.records += records;
        result.fetches += u64::from(more);
        if !more {
            result.passes += 1;
            // Stop also if this pass read no records, which means that retention has deleted the whole range.
            if !repeat || result.records == records_before_pass {
                break;
            }
            records_before_pass = result.records;
            reader.rewind(start.clone());
        }
    }
    Ok(result)
}
