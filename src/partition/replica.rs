//! This broker's copy of a partition. The log and what is known of its producers outlive the role that the copy plays.

use crate::model::{LogMark, Offset, TimestampMs};
use crate::partition::checked_batch::CheckedBatch;
use crate::partition::confirmed_end::ConfirmedEnd;
use crate::partition::fetch_waiters::WaitsForBytes;
use crate::partition::leader::{Leader, Leadership, Progress};
use crate::storage::appender::WriteId;
use crate::storage::log::{Admission, Ahead, Log};
use crate::storage::producers::producer_state::{ProducerBatch, ProducerState, Verdict};

pub struct Replica<A, W> {
    log: Log,
    producers: ProducerState,
    role: Role<A, W>,
}

/// What the copy is for at present. Those who wait belong to the role, not to the log.
enum Role<A, W> {
    Leader(Leader<A, W>),
    /// Before, between and after roles: nothing is appended, confirmed or shown. The next role starts from this high watermark.
    Resigned(ConfirmedEnd),
}

/// The copy does not lead its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotLeader;

/// What became of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is in the log (now, or as the repeat of a batch that is), and may be answered once `confirm_at` is confirmed.
    InLog {
        base_offset: Offset,
        log_append_time: Option<TimestampMs>,
        confirm_at: Offset,
    },
    /// The log has no room for it yet; nothing has changed.
    NotNow(Admission),
    /// Nothing has changed.
    NotLeader,
    /// `confirm_at`: clients take this refusal as success, so it may be given only once that offset is confirmed.
    Refused {
        why: ProducerRefusal,
        confirm_at: Offset,
    },
}

/// Why an idempotent producer's batch is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProducerRefusal {
    /// DUPLICATE_SEQUENCE_NUMBER
    #[error("sequence {0} was appended too long ago to know where")]
    DuplicateForgotten(crate::model::Sequence),
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    #[error("sequence {given} does not follow; {expected} would")]
    OutOfOrder {
        given: crate::model::Sequence,
        expected: crate::model::Sequence,
    },
    /// INVALID_PRODUCER_EPOCH
    #[error("producer epoch {given} is fenced by {current}")]
    Fenced {
        given: crate::model::ProducerEpoch,
        current: crate::model::ProducerEpoch,
    },
}

impl<A, W: WaitsForBytes> Replica<A, W> {
    /// A copy without a role, confirmed up to `high_watermark`.
    pub fn new(log: Log, producers: ProducerState, high_watermark: LogMark) -> Self {
        let mut confirmed_end = ConfirmedEnd::new(high_watermark);
        confirmed_end.on_appended(log.end());
        Self {
            role: Role::Resigned(confirmed_end),
            log,
            producers,
        }
    }

    /// Leads from the high watermark on that it has, or continues to lead. Panics if it leads in another epoch: it resigns first.
    pub fn lead(&mut self, leadership: Leadership) -> Progress<A, W> {
        self.role = Role::Leader(match self.take_role() {
            Role::Resigned(confirmed_end) => Leader::new(leadership, confirmed_end),
            Role::Leader(mut leader) => {
                leader.renew(leadership);
                leader
            }
        });
        self.progress()
    }

    /// Ends its role, and hands back everybody who waited for it. Writes under way continue.
    pub fn resign(&mut self) -> Progress<A, W> {
        let (confirmed_end, waiting) = match self.take_role() {
            Role::Leader(leader) => leader.resign(),
            Role::Resigned(confirmed_end) => (confirmed_end, Progress::default()),
        };
        self.role = Role::Resigned(confirmed_end);
        waiting
    }

    fn take_role(&mut self) -> Role<A, W> {
        let between = Role::Resigned(ConfirmedEnd::new(self.confirmed_end()));
        std::mem::replace(&mut self.role, between)
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    pub fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    pub fn producers_mut(&mut self) -> &mut ProducerState {
        &mut self.producers
    }

    pub fn leader(&self) -> Result<&Leader<A, W>, NotLeader> {
        match &self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Resigned(_) => Err(NotLeader),
        }
    }

    pub fn leader_mut(&mut self) -> Result<&mut Leader<A, W>, NotLeader> {
        match &mut self.role {
            Role::Leader(leader) => Ok(leader),
            Role::Resigned(_) => Err(NotLeader),
        }
    }

    /// The end of what consumers may see.
    pub fn high_watermark(&self) -> Offset {
        self.confirmed_end().offset
    }

    /// The high watermark to the byte.
    pub fn confirmed_end(&self) -> LogMark {
        match &self.role {
            Role::Leader(leader) => leader.confirmed_end(),
            Role::Resigned(confirmed_end) => confirmed_end.mark(),
        }
    }

    /// Appends a checked batch, unless its producer's state refuses it or the log has no room yet.
    pub fn append(&mut self, batch: &CheckedBatch, now: TimestampMs, now_ns: u64) -> Outcome {
        let Role::Leader(leader) = &mut self.role else {
            return Outcome::NotLeader;
        };
        let header = batch.header();
        let producer = ProducerBatch::of(header);
        if let Some(producer) = &producer {
            let given = producer.first_sequence;
            match self.producers.check(producer, self.log.end().offset) {
                Verdict::Append => {}
                Verdict::Duplicate {
                    base_offset,
                    last_offset,
                    timestamp,
                } => {
                    return Outcome::InLog {
                        base_offset,
                        log_append_time: batch.valid().log_append_time().map(|_| timestamp),
                        confirm_at: last_offset.plus(1),
                    };
                }
                Verdict::DuplicateForgotten { before } => {
                    return Outcome::Refused {
                        why: ProducerRefusal::DuplicateForgotten(given),
                        confirm_at: before,
                    };
                }
                Verdict::OutOfOrder { expected } => {
                    let why = ProducerRefusal::OutOfOrder { given, expected };
                    return Outcome::Refused {
                        why,
                        confirm_at: Offset::ZERO,
                    };
                }
                Verdict::Fenced { current } => {
                    let why = ProducerRefusal::Fenced {
                        given: producer.epoch,
                        current,
                    };
                    return Outcome::Refused {
                        why,
                        confirm_at: Offset::ZERO,
                    };
                }
            }
        }
        match self.log.admission(header, now) {
            Admission::Now => {}
            not_now => return Outcome::NotNow(not_now),
        }
        let appended = self
            .log
            .append(batch.valid(), batch.bytes(), leader.epoch(), now);
        leader.on_appended(self.log.end());
        if let Some(producer) = &producer {
            let timestamp = header.max_timestamp;
            self.producers.record(
                producer,
                appended.base_offset,
                appended.last_offset,
                timestamp,
                now_ns,
            );
        }
        Outcome::InLog {
            base_offset: appended.base_offset,
            log_append_time: batch.valid().log_append_time(),
            confirm_at: appended.last_offset.plus(1),
        }
    }

    /// What consumers may see from the batch of `offset` on.
    pub fn ahead(&self, offset: Offset) -> Ahead {
        self.log.ahead(offset, self.confirmed_end())
    }

    /// The same without a look at the batches, so that it may be an index interval too much.
    pub fn ahead_at_most(&self, offset: Offset) -> Ahead {
        self.log.ahead_at_most(offset, self.confirmed_end())
    }

    pub fn on_written(&mut self, id: WriteId) -> Progress<A, W> {
        self.log.on_written(id);
        self.progress()
    }

    pub fn on_synced(&mut self, mark: LogMark) -> Progress<A, W> {
        self.log.on_synced(mark);
        self.progress()
    }

    fn progress(&mut self) -> Progress<A, W> {
        let (written, synced) = (self.log.written().offset, self.log.synced().offset);
        self.leader_mut()
            .map(|leader| leader.advance(written, synced))
            .unwrap_or_default()
    }
}
