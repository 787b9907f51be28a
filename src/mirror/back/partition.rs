//! Packs one partition's later records into batches that Kafka accepts, and translates offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use corelog_base::model::{Offset, ProducerEpoch, ProducerId, Sequence, TopicId};
use corelog_base::record::Codec;
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::records::Record;
use corelog_client::cluster::Cluster;
use corelog_client::metadata::TopicPartition;
use corelog_client::time::now;

use super::limits::{self, Limits};
use crate::state::{Entry, ReturnProgress};
use crate::wire::Failure;

/// Less than a batch for the source, because compressed records grow when they are read.
const FETCH_BYTES: i32 = 256 * 1024;

pub(super) struct Returning {
    pub(super) name: TopicPartition,
    pub(super) topic_id: TopicId,
    pub(super) copied_end: Offset,
    /// The target's log when the command began.
    pub(super) log: Range<Offset>,
    pub(super) limits: Limits,
    /// The offsets that groups have committed on the target.
    pub(super) commits: BTreeSet<Offset>,
    pub(super) progress: ReturnProgress,
    /// The record that the next one must replace, so that only one command at a time continues.
    pub(super) stored: Option<Entry>,
    /// Whether the batch that `progress` describes may be missing from the source.
    pub(super) is_pending: bool,
    /// Where the source will end, by the records that `refusals` has counted.
    pub(super) planned_end: i64,
}

impl Returning {
    pub(super) fn is_done(&self) -> bool {
        !self.is_pending && self.progress.target_to >= self.log.end.0
    }

    /// Returns the next batch, and the progress to record before it is sent. The batch is `None`
    /// if its offsets have no committed record. A pending batch is built again with the same
    /// sequences, because the request of a killed command may still arrive.
    pub(super) fn pack(
        &self,
        target: &mut Cluster,
        producer: (i64, i16),
    ) -> Result<(Option<Bytes>, ReturnProgress), Failure> {
        let mut next = self.progress.clone();
        let (end, bytes_max) = if self.is_pending {
            (Offset(next.target_to), usize::MAX)
        } else {
            (next.target_from, next.source_from) = (next.target_to, next.source_to);
            (self.log.end, self.limits.packed_bytes_max())
        };
        let (id, epoch) = *next.producer.get_or_insert(producer);
        let first = next.producer_from.unwrap_or(self.copied_end.0);
        let sequence = Sequence(((next.source_from - first) & i64::from(i32::MAX)) as i32);
        let mut batch =
            BatchBuilder::new().producer(ProducerId(id), ProducerEpoch(epoch), sequence);
        let mut offsets = Vec::new();
        let (reached, codec) = self.read(target, Offset(next.target_from)..end, |record| {
            if !offsets.is_empty()
                && batch.uncompressed_bytes() + limits::size_bytes(record) > bytes_max
            {
                return ControlFlow::Break(());
            }
            limits::push(&mut batch, record);
            offsets.push(record.offset);
            ControlFlow::Continue(())
        })?;
        (next.target_to, next.source_to) = (reached.0, next.source_from + offsets.len() as i64);
        for commit in self.commits.range(Offset(next.target_from)..=reached) {
            next.anchors.insert(
                commit.0,
                next.source_from + offsets.partition_point(|offset| offset < commit) as i64,
            );
        }
        // The source decides about a batch that seems too large, since its limit may be raised by now.
        let build = || {
            self.limits
                .build(batch, codec)
                .unwrap_or_else(|smallest| smallest)
                .into()
        };
        Ok(((!offsets.is_empty()).then(build), next))
    }

    /// Describes the first record to return that each of the source's configs would refuse. Also
    /// returns where the source will end.
    pub(super) fn refusals(
        &self,
        target: &mut Cluster,
    ) -> Result<(BTreeMap<&'static str, String>, i64), Failure> {
        let (from, mut source_end) = if self.is_pending {
            (self.progress.target_from, self.progress.source_from)
        } else {
            (self.progress.target_to, self.progress.source_to)
        };
        let mut refusals = BTreeMap::new();
        self.read(target, Offset(from)..self.log.end, |record| {
            source_end += 1;
            if let Some((config, reason)) = self.limits.refusal(record, now()) {
                refusals.entry(config).or_insert_with(|| {
                    format!(
                        "{}: the record at offset {} {reason}, so change {config} on the source",
                        self.name, record.offset
                    )
                });
            }
            ControlFlow::Continue(())
        })?;
        Ok((refusals, source_end))
    }

    /// Like [`read`], for the part of `range` that the target still has.
    fn read(
        &self,
        target: &mut Cluster,
        range: Range<Offset>,
        visit: impl FnMut(&Record<'_>) -> ControlFlow<()>,
    ) -> Result<(Offset, Codec), Failure> {
        let start = range.start.max(self.log.start);
        read(target, &self.name, start..range.end, visit)
    }

    /// Keeps only the anchors that a commit needs, and adds one where this command continues.
    pub(super) fn renew_anchors(&mut self) {
        let progress = &self.progress;
        let needed = self
            .commits
            .iter()
            .filter_map(|commit| progress.anchors.range(..=commit.0).next_back());
        let start = if self.is_pending {
            (progress.target_from, progress.source_from)
        } else {
            (progress.target_to, progress.source_to)
        };
        self.progress.anchors = needed
            .map(|(target, source)| (*target, *source))
            .chain([start])
            .collect();
    }

    /// The source's offset of the first returned record from `commit` on. A commit without an
    /// anchor was made after its records were returned, so they are counted again. Compaction since
    /// then can only make the result too low, which repeats records and skips none.
    pub(super) fn translate(
        &self,
        target: &mut Cluster,
        commit: Offset,
    ) -> Result<Offset, Failure> {
        let progress = &self.progress;
        if commit.0 >= progress.target_to {
            return Ok(Offset(progress.source_to));
        }
        if commit <= self.copied_end || progress.target_to == progress.source_to {
            return Ok(commit);
        }
        let copied_end = &self.copied_end.0;
        let (&from, &(mut translated)) = progress
            .anchors
            .range(..=commit.0)
            .next_back()
            .unwrap_or((copied_end, copied_end));
        self.read(target, Offset(from)..commit, |_| {
            translated += 1;
            ControlFlow::Continue(())
        })?;
        Ok(Offset(translated))
    }
}

/// Visits the committed records in `range`. Returns the offset of the record that `visit`
/// refused or else the range's end, and the codec of the last compressed batch that was
/// fetched.
pub(super) fn read(
    cluster: &mut Cluster,
    name: &TopicPartition,
    range: Range<Offset>,
    mut visit: impl FnMut(&Record<'_>) -> ControlFlow<()>,
) -> Result<(Offset, Codec), Failure> {
    let (mut next, mut codec) = (range.start, Codec::None);
    while next < range.end {
        let fetched = cluster
            .fetch_at_most(name, next, FETCH_BYTES)?
            .filter(|fetched| fetched.headers().next().is_some());
        let fetched = fetched
            .ok_or_else(|| Failure::retriable(format!("{name}: no records at offset {next}")))?;
        let codecs = fetched
            .headers()
            .filter_map(|header| header.attributes.codec().ok());
        codec = codecs
            .filter(|found| *found != Codec::None)
            .last()
            .unwrap_or(codec);
        let mut refused = None;
        next = fetched.records(|record, _| {
            if record.offset < range.end && visit(record).is_continue() {
                return ControlFlow::Continue(());
            }
            refused = Some(record.offset);
            ControlFlow::Break(())
        })?;
        if let Some(offset) = refused {
            return Ok((offset.min(range.end), codec));
        }
    }
    Ok((range.end, codec))
}
