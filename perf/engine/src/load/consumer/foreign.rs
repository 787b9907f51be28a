//! Looks for records that an application wrote, which a load must neither join nor push out.

use super::reader::{Position, ReadPlan, Reader};
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::cluster::Topic;
use crate::kafka::client::error::ClientError;
use crate::kafka::client::fetch::FetchLimits;
use crate::kafka::client::offsets::OffsetAt;
use crate::load::record::Stamp;

/// The places that are read in a whole topic. Each partition gets at least its first and its last.
const PLACES_PER_TOPIC: usize = 32;
/// A broker can return nothing for a while, as under a quota or from a remote store.
const EMPTY_RESPONSES_MAX: u32 = 40;

const LIMITS: FetchLimits = FetchLimits {
    client_id: ClientId::OWN,
    response_bytes_max: 16 << 20,
    partition_bytes_max: 128 << 10,
    response_bytes_min: 1,
    wait_ms_max: 500,
    request_timeout: None,
    is_read_committed: false,
};

/// Reads evenly spaced batches of each partition. Returns the partition and the offset of a record
/// without the stamp of `corelog-perf`.
pub fn find_foreign_record(topic: &Topic) -> Result<Option<(usize, i64)>, ClientError> {
    let gap_count = (PLACES_PER_TOPIC / topic.leaders.len().max(1)).max(1) as i64;
    for (leader, partitions) in topic.partitions_by_leader() {
        let mut reader = Reader::open(ReadPlan {
            topic: topic.name.clone(),
            leader: leader.clone(),
            brokers: Vec::new(),
            positions: Vec::new(),
            limits: LIMITS,
            is_scanned: false,
        })?;
        let starts = reader.offsets(&partitions, OffsetAt::Earliest)?;
        let ends = reader.offsets(&partitions, OffsetAt::Latest)?;
        for place in 0..=gap_count {
            let position = |&partition: &usize| {
                let (start, end) = (starts[&partition]?, ends[&partition]?);
                // Two offsets, because one can be a transaction's marker.
                let next_offset = start + (end - start - 2).max(0) * place / gap_count;
                Some(Position {
                    partition,
                    next_offset,
                    end_offset: end.min(next_offset + 2),
                })
            };
            reader.rewind(partitions.iter().filter_map(position).collect());
            if let Some(found) = read(&mut reader, &topic.name)? {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

fn read(reader: &mut Reader, topic: &str) -> Result<Option<(usize, i64)>, ClientError> {
    let (mut found, mut empty_count) = (None, 0);
    while empty_count < EMPTY_RESPONSES_MAX {
        empty_count += 1;
        let has_more = reader.step(|fetched| {
            empty_count = 0;
            found = found.or_else(|| Some((fetched.partition, foreign_offset(fetched.records)?)));
        })?;
        if found.is_some() || !has_more {
            return Ok(found);
        }
    }
    Err(ClientError::Topic {
        topic: topic.to_owned(),
        reason: "returns no records below its end offset".to_owned(),
    })
}

/// A batch that cannot be decoded counts as foreign.
fn foreign_offset(records: &[u8]) -> Option<i64> {
    let mut batches = whole_batches(records).filter(|batch| !batch.is_control());
    batches.find_map(|batch| {
        let mut found = None;
        let decoded = batch.records(|offset, value| {
            found = found.or(Stamp::decode(value).is_err().then_some(offset));
        });
        decoded.map_or(Some(batch.base_offset), |()| found)
    })
}
