//! A log in which each record has a segment of its own.

use std::fmt;

use crate::recovery::facts::LogFacts;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_metadata::LogEnd;
use corelog_storage::leader_epochs::LeaderEpochs;

/// One leader writes each epoch, so these two fields identify a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelLog {
    pub start: Offset,
    pub records: Vec<Record>,
    pub high_watermark: Offset,
    pub epochs: LeaderEpochs,
    pub unreadable: Option<Offset>,
}

impl ModelLog {
    /// Each character is an offset: the digit of its record's epoch, or `-` before the log's start.
    pub fn parse(text: &str) -> Self {
        let epochs = text.trim_start_matches('-');
        let mut log = Self::empty_at(Offset((text.len() - epochs.len()) as i64));
        for digit in epochs.bytes() {
            log.append(LeaderEpoch(i32::from(digit - b'0')));
        }
        log
    }

    pub fn empty_at(start: Offset) -> Self {
        Self {
            start,
            high_watermark: start,
            ..Self::default()
        }
    }

    pub fn end(&self) -> Offset {
        self.start.plus(self.records.len() as i64)
    }

    pub fn append(&mut self, epoch: LeaderEpoch) {
        let offset = self.end();
        self.epochs.assign(epoch, offset);
        self.records.push(Record { offset, epoch });
    }

    pub fn can_read(&self, record: Record) -> bool {
        self.records.contains(&record) && self.unreadable != Some(record.offset)
    }

    pub fn truncate(&mut self, to: Offset) {
        self.records.retain(|record| record.offset < to);
        self.epochs.truncate_from_end(to);
        self.high_watermark = self.high_watermark.min(to);
        self.unreadable.take_if(|offset| *offset >= to);
    }

    pub fn raise_start(&mut self, to: Offset) {
        self.start = self.start.max(to.min(self.high_watermark));
        self.records.retain(|record| record.offset >= self.start);
        self.epochs.truncate_from_start(self.start);
        self.unreadable.take_if(|offset| *offset < self.start);
    }

    pub fn facts(&self, damaged_from: Option<Offset>) -> LogFacts<'_> {
        let last = self.end().plus(-1).max(self.start);
        LogFacts {
            start: self.start,
            base: self.start,
            end: LogEnd {
                epoch: self.epochs.epoch_of(last).unwrap_or(LeaderEpoch::UNKNOWN),
                offset: self.end(),
            },
            high_watermark: self.high_watermark,
            epochs: &self.epochs,
            damaged_segment: damaged_from.map(|from| from.clamp(self.start, last)),
            has_writes_in_flight: false,
            has_transactions: false,
            has_open_transaction: false,
            has_had_loss: false,
        }
    }
}

impl fmt::Display for ModelLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}", "-".repeat(self.start.0 as usize))?;
        (self.records.iter()).try_for_each(|record| write!(f, "{}", record.epoch))?;
        write!(f, "]")
    }
}
