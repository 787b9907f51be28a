//! Reads ranges of `_schemas` with any Kafka client: a broker's own, or that of the restore tool.

use std::ops::{ControlFlow, Range};
use std::thread;
use std::time::{Duration, Instant};

use super::BackupError;
use crate::log::topic::partition;
use crate::state::record::Record;
use corelog_base::model::Offset;
use corelog_client::cluster::Cluster;
use corelog_client::fetch::is_out_of_range;
use corelog_client::offsets::OffsetAt;

const FETCH_BYTES: i32 = 1024 * 1024;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

pub(super) fn end(client: &mut Cluster) -> Result<Offset, BackupError> {
    offset(client, OffsetAt::Latest)
}

fn offset(client: &mut Cluster, at: OffsetAt) -> Result<Offset, BackupError> {
    let mut offsets = client.offsets(&[partition()], at)?;
    (offsets.remove(&partition()).flatten())
        .ok_or_else(|| BackupError::Topic("its leader gave no offset".into()))
}

/// Visits the records that the topic still has in `offsets`, in ascending order. Fails after the client's timeout without progress.
pub(super) fn read(
    client: &mut Cluster,
    offsets: Range<Offset>,
    mut visit: impl FnMut(Offset, Record),
) -> Result<(), BackupError> {
    read_while(client, offsets, |offset, record| {
        visit(offset, record);
        true
    })
}

/// Like [`read`], until `visit` returns false.
pub(super) fn read_while(
    client: &mut Cluster,
    offsets: Range<Offset>,
    mut visit: impl FnMut(Offset, Record) -> bool,
) -> Result<(), BackupError> {
    let (mut position, mut advanced_at) = (offsets.start, Instant::now());
    let (mut wants_more, mut unvisited) = (true, offsets.clone());
    while wants_more && position < offsets.end {
        let next = match client.fetch_at_most(&partition(), position, FETCH_BYTES) {
            Ok(Some(fetched)) => fetched.records(|record, _| {
                if unvisited.contains(&record.offset) {
                    unvisited.start = record.offset.plus(1);
                    let key = record.key.unwrap_or_default().to_vec();
                    let value = record.value.map(<[u8]>::to_vec);
                    wants_more = visit(record.offset, Record { key, value });
                }
                if !wants_more || record.offset >= offsets.end {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            })?,
            Ok(None) => position,
            Err(error) if is_out_of_range(&error) => offset(client, OffsetAt::Earliest)?,
            Err(error) => return Err(error.into()),
        };
        if next > position {
            (position, advanced_at) = (next, Instant::now());
        } else if advanced_at.elapsed() < client.options().response_timeout {
            thread::sleep(RETRY_INTERVAL);
        } else {
            return Err(BackupError::Topic(format!(
                "its leader sends no batch at offset {position}"
            )));
        }
    }
    Ok(())
}
