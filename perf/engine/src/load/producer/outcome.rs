//! Tracks the outcome of each batch: acked, rejected, retried or unknown.

use std::collections::{BTreeMap, BTreeSet};

use super::batch::ProducerIdentity;
use super::frame::ack_of;
use super::latencies::Latencies;
use super::ledger::Ledger;
use super::link::Answer;
use super::retry::Retries;
use super::span::{BatchSpan, ValueSizes};
use super::transactions::TransactionResult;
use super::{ProducerPlan, ProducerResult, RESEND_DELAY_NS};
use crate::kafka::client::error::ErrorCode;
use crate::kafka::client::failure::Failure;
use crate::load::live::Live;
use crate::load::schedule::Schedule;
use crate::probe::clock::Clock;
use crate::probe::histogram::LatencyHistogram;

/// The error detail for a batch that fails because its transaction failed.
const TRANSACTION_FAILED: Option<&str> = Some("the transaction failed");

/// How a transaction has ended.
#[derive(Clone, Copy)]
pub enum Fate {
    Committed,
    /// Aborted on purpose.
    Aborted,
    /// One of the transaction's requests, or its abort, failed. The producer never asked to commit it.
    Failed(Failure),
    /// The commit failed, so the transaction may have ended either way.
    Unknown(Failure),
}

/// The open transaction.
#[derive(Default)]
struct Pending {
    /// The batches that their leaders have acknowledged, with their base offsets.
    written: Vec<(BatchSpan, Option<i64>)>,
    failure: Option<Failure>,
}

pub struct Outcomes {
    clock: Clock,
    schedule: Schedule,
    pub value_sizes: ValueSizes,
    is_idempotent: bool,
    readings: u64,
    retries: Retries,
    pub ledger: Ledger,
    latencies: Latencies,
    errors: BTreeMap<String, u64>,
    resends: Vec<BatchSpan>,
    resend_from_ns: u64,
    /// The partitions with a sequence gap, because a batch of this idempotent producer failed permanently. Empty with transactions.
    gaps: BTreeSet<usize>,
    was_refused: bool,
    resent: BTreeMap<String, u64>,
    unsent_records: u64,
    /// The open transaction. `None` if the producer is not transactional.
    pending: Option<Pending>,
}

impl Outcomes {
    pub fn new(plan: &ProducerPlan, clock: Clock) -> Self {
        let is_idempotent = plan.identity != ProducerIdentity::NONE || plan.transactions.is_some();
        Self {
            clock,
            schedule: plan.schedule,
            value_sizes: plan.value_sizes(),
            readings: plan.readings.into(),
            is_idempotent,
            retries: if is_idempotent {
                Retries::Retriable
            } else {
                plan.retry.retries
            },
            ledger: Ledger::new(plan.number, plan.topic.leaders.len()),
            latencies: Latencies::new(plan.window),
            errors: BTreeMap::new(),
            resends: Vec::new(),
            resend_from_ns: 0,
            gaps: BTreeSet::new(),
            was_refused: false,
            resent: BTreeMap::new(),
            unsent_records: 0,
            pending: plan.transactions.map(|_| Pending::default()),
        }
    }

    /// Ends the producer's send schedule early, so that records scheduled from `end_ns` on are not counted as unsent.
    pub fn end_at(&mut self, end_ns: u64) {
        self.schedule = self.schedule.ending_at(end_ns);
    }

    pub fn publish(&mut self, live: &Live) {
        self.latencies.publish(live);
    }

    pub fn answered(&mut self, answer: Answer, live: &Live) {
        Live::subtract(&live.requests_in_flight, 1);
        if answer.throttle_ms > 0 {
            Live::add(&live.produce_throttle_ms, answer.throttle_ms);
        }
        let now_ns = self.clock.now_ns();
        for (place, span) in answer.spans.into_iter().enumerate() {
            let ack = ack_of(&answer.acks, place, span.partition as i32);
            self.was_refused |= ack.is_some_and(|it| !it.error.is_ok());
            match ack {
                None => self.failed(&span, Failure::NoAnswerForPartition, None, live),
                Some(ack) if ack.error.is_ok() => self.acked(span, ack.base_offset, now_ns, live),
                Some(ack)
                    if ack.error == ErrorCode::DUPLICATE_SEQUENCE_NUMBER && self.is_idempotent =>
                {
                    self.acked(span, None, now_ns, live)
                }
                Some(ack) if self.retries.covers(Failure::Code(ack.error)) => {
                    self.resend_later(span, Failure::Code(ack.error), now_ns, live)
                }
                Some(ack) => {
                    if self.pending.is_none() && !ack.error.leaves_open_whether_written() {
                        self.ledger.refuse(&span);
                    }
                    self.failed(&span, Failure::Code(ack.error), None, live);
                }
            }
        }
    }

    fn acked(&mut self, span: BatchSpan, base_offset: Option<i64>, now_ns: u64, live: &Live) {
        match &mut self.pending {
            Some(pending) => pending.written.push((span, base_offset)),
            None => self.committed(&span, base_offset, now_ns, live),
        }
    }

    fn committed(&mut self, span: &BatchSpan, base_offset: Option<i64>, now_ns: u64, live: &Live) {
        self.ledger.ack(span, base_offset);
        self.count_acked(span, now_ns, live);
    }

    /// Marks the open transaction as failed and drops its pending retries, which would get OUT_OF_ORDER_SEQUENCE_NUMBER forever.
    pub fn fail_transaction(&mut self, failure: Failure, live: &Live) {
        if let Some(pending) = &mut self.pending {
            pending.failure.get_or_insert(failure);
            let resends = std::mem::take(&mut self.resends);
            self.discard(resends, live);
        }
    }

    /// Counts the batches as failed, without sending them, because their transaction has failed.
    pub fn discard(&mut self, spans: Vec<BatchSpan>, live: &Live) {
        let failure = self.pending.as_ref().and_then(|pending| pending.failure);
        let failure = failure.expect("the transaction has failed");
        for span in &spans {
            self.ledger.refuse(span);
            self.count_error(span, failure, TRANSACTION_FAILED, live);
        }
    }

    pub fn has_failed_transaction(&self) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|pending| pending.failure.is_some())
    }

    pub fn take_transaction_failure(&mut self) -> Option<Failure> {
        self.pending.as_mut()?.failure.take()
    }

    /// Ends the open transaction in the producer's accounts: its written batches count as acked, rejected or unknown, depending on `fate`.
    pub fn settle(&mut self, fate: Fate, live: &Live) {
        let Some(pending) = self.pending.as_mut().map(std::mem::take) else {
            return;
        };
        let now_ns = self.clock.now_ns();
        for (span, base_offset) in &pending.written {
            match fate {
                Fate::Committed => self.committed(span, *base_offset, now_ns, live),
                Fate::Aborted | Fate::Failed(_) => self.ledger.refuse(span),
                Fate::Unknown(_) => {}
            }
            if let Fate::Failed(failure) | Fate::Unknown(failure) = fate {
                self.count_error(span, failure, TRANSACTION_FAILED, live);
            }
        }
        if let Fate::Unknown(_) = fate {
            self.ledger
                .doubt(pending.written.iter().map(|(span, _)| span));
        }
    }

    /// With acks=0, a batch counts as acked once it is written to the socket.
    pub fn written_without_ack(&mut self, spans: &[BatchSpan], live: &Live) {
        Live::subtract(&live.requests_in_flight, 1);
        let now_ns = self.clock.now_ns();
        spans
            .iter()
            .for_each(|span| self.count_acked(span, now_ns, live));
    }

    fn count_acked(&mut self, span: &BatchSpan, now_ns: u64, live: &Live) {
        span.each_intended(&self.schedule, |intended_ns, record_count| {
            self.latencies.record(intended_ns, now_ns, record_count);
        });
        live.acked_at(now_ns);
        Live::add(
            &live.records_to_consume,
            self.readings * u64::from(span.record_count),
        );
        Live::add(&live.acked_records, u64::from(span.record_count));
        Live::add(&live.acked_bytes, self.value_sizes.total_bytes(span));
    }

    /// Handles batches whose connection broke before the response.
    pub fn unanswered(&mut self, spans: Vec<BatchSpan>, reason: &str, now_ns: u64, live: &Live) {
        for span in spans {
            match self.retries.covers(Failure::ConnectionLost) {
                true => self.resend_later(span, Failure::ConnectionLost, now_ns, live),
                false => self.failed(&span, Failure::ConnectionLost, Some(reason), live),
            }
        }
    }

    /// Fails the batches that have no response at the end of the run, and all pending retries.
    pub fn never_answered(&mut self, spans: Vec<BatchSpan>, live: &Live) {
        for span in spans.iter().chain(&std::mem::take(&mut self.resends)) {
            self.failed(span, Failure::NeverAnswered, None, live);
            let now_ns = self.clock.now_ns();
            span.each_intended(&self.schedule, |intended_ns, record_count| {
                self.latencies
                    .record_unacked(intended_ns, now_ns, record_count);
            });
        }
    }

    /// Counts the records from `next_record` on that were due but still unsent when the run ended.
    pub fn never_sent(&mut self, next_record: u64) {
        let due_count = self
            .schedule
            .record_count_before(self.clock.now_ns())
            .unwrap_or(next_record);
        self.unsent_records = due_count.saturating_sub(next_record);
        for record in next_record..due_count {
            self.record_unsent_wait(self.schedule.intended_ns(record, 0));
        }
    }

    /// Counts a record that was still in the accumulator at the end of the run.
    pub fn never_taken(&mut self, record: u64) {
        self.unsent_records += 1;
        self.record_unsent_wait(self.schedule.intended_ns(record, 0));
    }

    /// Records an unsent record's wait as a latency. Omitting it would hide the longest waits.
    fn record_unsent_wait(&mut self, intended_ns: u64) {
        self.latencies
            .record_unacked(intended_ns, self.clock.now_ns(), 1);
    }

    fn failed(&mut self, span: &BatchSpan, failure: Failure, detail: Option<&str>, live: &Live) {
        if self.pending.is_some() {
            // Record the batch as rejected: even if the broker wrote it, its transaction will not commit.
            self.ledger.refuse(span);
            self.fail_transaction(failure, live);
        } else if self.is_idempotent {
            self.gaps.insert(span.partition);
        }
        self.count_error(span, failure, detail, live);
    }

    fn count_error(
        &mut self,
        span: &BatchSpan,
        failure: Failure,
        detail: Option<&str>,
        live: &Live,
    ) {
        let error = match detail {
            Some(detail) => format!("{failure}: {detail}"),
            None => failure.to_string(),
        };
        *self.errors.entry(error).or_default() += u64::from(span.record_count);
        live.failed(failure, u64::from(span.record_count));
    }

    /// Whether the broker has rejected a batch since the last call.
    pub fn take_was_refused(&mut self) -> bool {
        std::mem::take(&mut self.was_refused)
    }

    pub fn has_resends(&self) -> bool {
        !self.resends.is_empty()
    }

    pub fn resend_from_ns(&self) -> u64 {
        self.resend_from_ns
    }

    fn resend_later(&mut self, span: BatchSpan, reason: Failure, now_ns: u64, live: &Live) {
        if self.has_failed_transaction() {
            return self.discard(vec![span], live);
        }
        *self.resent.entry(reason.to_string()).or_default() += u64::from(span.record_count);
        live.will_be_resent(reason, u64::from(span.record_count));
        // Skip the retry back-off if a known sequence gap caused the error: a new producer epoch resolves that at once.
        let is_after_gap = reason == Failure::Code(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)
            && self.gaps.contains(&span.partition);
        if !is_after_gap {
            self.resend_from_ns = now_ns + RESEND_DELAY_NS;
        }
        self.resends.push(span);
    }

    pub fn partition_with_gap(&self) -> Option<usize> {
        self.gaps.first().copied()
    }

    /// Renumbers a partition's batches that await a retry, for the new producer epoch that follows a permanently failed batch. Returns the first
    /// new sequence number. If the broker did write an earlier attempt of such a batch, the audit counts it as present without an ack.
    pub fn close_gap(&mut self, partition: usize) -> u64 {
        self.gaps.remove(&partition);
        let first_sequence = self.ledger.streams[partition].sent_count;
        self.resends.sort_by_key(|span| span.first_sequence);
        for span in &mut self.resends {
            if span.partition == partition {
                span.first_sequence = self.ledger.send(partition, span.record_count);
            }
        }
        first_sequence
    }

    /// Removes and returns the oldest batch awaiting a retry from each partition that `is_wanted` accepts, at most `count_max` in total.
    pub fn take_resends(
        &mut self,
        count_max: usize,
        is_wanted: impl Fn(usize) -> bool,
    ) -> Vec<BatchSpan> {
        self.resends
            .sort_by_key(|span| (span.partition, span.first_sequence));
        let mut taken: Vec<BatchSpan> = Vec::new();
        self.resends.retain(|span| {
            let take = taken.len() < count_max
                && is_wanted(span.partition)
                && taken
                    .last()
                    .is_none_or(|last| last.partition != span.partition);
            if take {
                taken.push(span.clone());
            }
            !take
        });
        // Without idempotence, give a retry new sequence numbers, because the first attempt may be in the log even after NOT_LEADER_OR_FOLLOWER.
        // The audit counts that attempt as present without an ack. So any duplicate or reordering that it still finds is the broker's fault.
        if !self.is_idempotent {
            for span in &mut taken {
                span.first_sequence = self.ledger.send(span.partition, span.record_count);
            }
        }
        taken
    }

    pub fn into_result(
        self,
        lag: LatencyHistogram,
        send_delay: LatencyHistogram,
        transactions: TransactionResult,
    ) -> ProducerResult {
        ProducerResult {
            ledger: self.ledger,
            latency: self.latencies.into_histogram(),
            lag,
            send_delay,
            transactions,
            errors: self.errors,
            resent: self.resent,
            unsent_records: self.unsent_records,
        }
    }
}
