//! Finds the timestamp of the oldest unread batch, which costs one fetch for each position.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::metadata::{Broker, TopicPartition};
use corelog_base::model::{Offset, TimestampMs};

/// One measurement stops fetching at either limit. The remaining lags in time are unknown.
const BATCHES_MAX: usize = 1_000;
const BYTES_MAX: usize = 64 << 20;

/// After this many consecutive transaction markers, the age is unknown.
const MARKERS_SKIPPED_MAX: usize = 16;

/// A partition and an unread offset in it.
pub type Position = (TopicPartition, Offset);

/// The first data that a consumer at some position would read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oldest {
    /// The newest timestamp in that batch.
    WrittenAt(TimestampMs),
    /// A consumer that has read every record may still have committed the offset of a marker.
    OnlyMarkers,
    Undated,
}

/// What one measurement has fetched, from all leaders together.
#[derive(Debug, Default)]
pub struct FetchAllowance {
    batch_count: AtomicUsize,
    size_bytes: AtomicUsize,
}

impl FetchAllowance {
    pub fn is_used_up(&self) -> bool {
        self.batch_count.load(Relaxed) >= BATCHES_MAX || self.size_bytes.load(Relaxed) >= BYTES_MAX
    }
}

/// `None` if the allowance is used up, or the leader refuses the fetch.
pub fn oldest_unread(
    cluster: &mut Cluster,
    leader: &Broker,
    (partition, first): &Position,
    allowance: &FetchAllowance,
) -> Result<Option<Oldest>, ClientError> {
    if allowance.is_used_up() {
        return Ok(None);
    }
    allowance.batch_count.fetch_add(1, Relaxed);
    let mut offset = *first;
    for _ in 0..=MARKERS_SKIPPED_MAX {
        let header = match cluster.batch_header(leader, partition, offset) {
            Ok(Some(header)) => header,
            Ok(None) => return Ok((offset > *first).then_some(Oldest::OnlyMarkers)),
            Err(ClientError::Refused { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        allowance.size_bytes.fetch_add(header.size_bytes(), Relaxed);
        if !header.attributes.is_control() {
            let time = Some(header.max_timestamp).filter(|time| time.0 >= 0);
            return Ok(Some(time.map_or(Oldest::Undated, Oldest::WrittenAt)));
        }
        offset = header.next_offset();
    }
    Ok(Some(Oldest::Undated))
}
