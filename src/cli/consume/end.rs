//! The end position of `corelog consume`.

use std::collections::BTreeMap;

use crate::cli::print_notice;
use crate::cli::time::now;
use corelog_base::model::{Offset, TimestampMs};
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::metadata::TopicPartition;
use corelog_client::offsets::OffsetAt;

/// The `--until-*` flags. Consuming a partition stops at the first of these limits that it reaches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Until {
    /// `--until-end`: stop at the high watermark as of the start of reading, or under `read_committed` at the last stable offset.
    pub(super) log_end: bool,
    pub(super) offset: Option<Offset>,
    pub(super) time: Option<TimestampMs>,
}

/// The exclusive end offset of each partition whose end is known.
#[derive(Debug)]
pub(super) struct Ends {
    until: Until,
    offsets: BTreeMap<TopicPartition, Offset>,
    /// The `--until-time` value while it is still unresolved. Cleared once that time has passed and its offsets have been looked up.
    pending_time: Option<TimestampMs>,
}

impl Ends {
    pub(super) fn new(until: Until) -> Self {
        Self {
            until,
            offsets: BTreeMap::new(),
            pending_time: until.time,
        }
    }

    /// Resets the end offsets for a new set of partitions.
    pub(super) fn begin(
        &mut self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
    ) -> Result<(), ClientError> {
        *self = Self::new(self.until);
        if !self.until.log_end && self.until.offset.is_none() {
            return Ok(());
        }
        let mut is_reported = false;
        for (name, log_end) in cluster.offsets(partitions, OffsetAt::Latest)? {
            let log_end = log_end.unwrap_or(Offset::ZERO);
            if self.until.log_end {
                self.lower(&name, log_end);
            }
            let Some(offset) = self.until.offset else {
                continue;
            };
            self.lower(&name, offset);
            if self.offsets[&name] > log_end && self.until.time.is_none() && !is_reported {
                is_reported = true;
                print_notice(&format!(
                    "{name} ends at offset {log_end}; waiting until it reaches {offset} (--until-end does not wait)"
                ));
            }
        }
        Ok(())
    }

    /// Looks up the offsets for the end time once it has passed. A partition with no record at or after that time ends at its high watermark.
    pub(super) fn resolve_time(
        &mut self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
    ) -> Result<(), ClientError> {
        let Some(time) = self.pending_time.filter(|time| *time <= now()) else {
            return Ok(());
        };
        let log_ends = cluster.offsets(partitions, OffsetAt::Latest)?;
        let found = cluster.offsets(partitions, OffsetAt::Time(time))?;
        for name in partitions {
            self.lower(name, found[name].or(log_ends[name]).unwrap_or(Offset::ZERO));
        }
        self.pending_time = None;
        Ok(())
    }

    /// Whether this record is at or after the end of its partition.
    pub(super) fn excludes(
        &mut self,
        name: &TopicPartition,
        offset: Offset,
        timestamp: TimestampMs,
    ) -> bool {
        if self.until.time.is_some_and(|time| timestamp >= time) {
            self.lower(name, offset);
        }
        self.is_reached(name, offset)
    }

    pub(super) fn is_reached(&self, name: &TopicPartition, position: Offset) -> bool {
        self.offsets.get(name).is_some_and(|end| position >= *end)
    }

    pub(super) fn are_all_reached(&self, positions: &BTreeMap<TopicPartition, Offset>) -> bool {
        // A group member without partitions must keep running until the end time has passed.
        let is_bounded = self.until.log_end
            || self.until.offset.is_some()
            || self.until.time.is_some() && (self.pending_time.is_none() || !positions.is_empty());
        is_bounded
            && positions
                .iter()
                .all(|(name, position)| self.is_reached(name, *position))
    }

    fn lower(&mut self, name: &TopicPartition, offset: Offset) {
        let end = self.offsets.entry(name.clone()).or_insert(offset);
        *end = offset.min(*end);
    }
}
