//! Merges the partitions of a page by timestamp. Each partition keeps its offset order, so paging neither skips nor repeats a record.

use super::budget::Budget;
use super::cursor::Cursor;
use super::kept::KeptRecord;
use super::leaders::{Lookup, Source};
use super::selection::{Direction, Selection};

pub struct Read {
    pub records: Vec<KeptRecord>,
    pub partitions: Vec<PartitionRead>,
    /// The limit on bytes or time that kept a partition from being read further, if any.
    pub reached_limit: Option<&'static str>,
}

/// What one page read from one partition. An offset is `None` if the leader did not report it.
#[derive(serde::Serialize)]
pub struct PartitionRead {
    pub partition: i32,
    pub start_offset: Option<i64>,
    pub last_stable_offset: Option<i64>,
    pub high_watermark: Option<i64>,
    /// The page covers the offsets from this one to just before `page_end_offset`.
    pub page_start_offset: Option<i64>,
    pub page_end_offset: Option<i64>,
    /// Which records could not be decoded, and why.
    pub skipped: Option<String>,
    /// Why the partition could not be read further.
    pub error: Option<String>,
}

impl PartitionRead {
    pub fn has_open_transaction(&self) -> bool {
        self.last_stable_offset.is_some() && self.last_stable_offset < self.high_watermark
    }
}

pub fn read(source: &mut impl Source, selection: &Selection, mut budget: Budget) -> Read {
    let (mut partitions, mut cursors) = open(source, selection);
    let (mut records, mut reached_limit) = (Vec::new(), None);
    while records.len() < selection.limit {
        reached_limit = reached_limit.or(fill_in_turns(&mut cursors, source, &mut budget).err());
        let heads = cursors.iter_mut().flatten();
        let heads = heads.filter_map(|cursor| Some((cursor.peek()?.timestamp.0, cursor)));
        let next = match selection.direction {
            Direction::Forward => heads.min_by_key(|(timestamp, _)| *timestamp),
            Direction::Backward => heads.max_by_key(|(timestamp, _)| *timestamp),
        };
        let Some(record) = next.and_then(|(_, cursor)| cursor.take()) else {
            break;
        };
        records.push(record);
    }
    for (partition, cursor) in partitions.iter_mut().zip(cursors) {
        let Some(cursor) = cursor else { continue };
        match selection.direction {
            Direction::Forward => partition.page_end_offset = Some(cursor.position()),
            Direction::Backward => partition.page_start_offset = Some(cursor.position()),
        }
        (partition.skipped, partition.error) = (cursor.skipped(), cursor.failure());
    }
    Read {
        records,
        partitions,
        reached_limit,
    }
}

/// Gives each cursor its next record. They fetch in turns, so that a search for a key does not spend
/// the whole budget on a partition without that key.
fn fill_in_turns(
    cursors: &mut [Option<Cursor<'_>>],
    source: &mut impl Source,
    budget: &mut Budget,
) -> Result<(), &'static str> {
    while cursors.iter().flatten().any(Cursor::needs_fetch) {
        for cursor in (cursors.iter_mut().flatten()).filter(|cursor| cursor.needs_fetch()) {
            budget.reached_limit().map_or(Ok(()), Err)?;
            cursor.fetch(source, budget);
        }
    }
    Ok(())
}

/// Looks up each partition's offsets and opens a cursor on it. A partition whose lookup fails gets no cursor, and keeps the requested offset
/// for the next page.
fn open<'a>(
    source: &mut impl Source,
    selection: &'a Selection,
) -> (Vec<PartitionRead>, Vec<Option<Cursor<'a>>>) {
    let mut look_up = |at| source.offsets(selection.partitions.clone(), at);
    // Look up the high watermark before the last stable offset. Otherwise records that arrive in between would look like an open transaction.
    let [starts, ends, stable_ends] =
        [Lookup::LogStart, Lookup::HighWatermark, Lookup::LastStable].map(&mut look_up);
    let at_time = selection.time.map(|time| look_up(Lookup::Time(time)));
    let open_one = |(index, partition): (usize, i32)| {
        let known = |offsets: &[Result<Option<i64>, String>]| {
            let offset = offsets[index].clone()?;
            offset.ok_or_else(|| "the leader has no offsets yet".to_owned())
        };
        let requested = selection.offsets[index];
        let cursor = known(&starts).and_then(|start| {
            let log = start..known(&stable_ends)?.max(start);
            let offset = match (requested, &at_time) {
                (None, Some(at_time)) => at_time[index].clone()?,
                _ => requested,
            };
            let offset = offset.unwrap_or(log.end);
            Ok(Cursor::new(selection, partition, log, offset))
        });
        let position = cursor.as_ref().ok().map(Cursor::position).or(requested);
        let read = PartitionRead {
            partition,
            start_offset: known(&starts).ok(),
            last_stable_offset: known(&stable_ends).ok(),
            high_watermark: known(&ends).ok(),
            page_start_offset: position,
            page_end_offset: position,
            skipped: None,
            error: cursor.as_ref().err().cloned(),
        };
        (read, cursor.ok())
    };
    let partitions = selection.partitions.clone();
    partitions.enumerate().map(open_one).unzip()
}
