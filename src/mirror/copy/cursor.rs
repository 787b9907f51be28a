//! One partition's position, as a state machine that sends no requests.
//!
//! ```text
//! Unplaced --probe, read the last batch--> Comparing --same batch on the source--> Copying
//! Comparing, Copying --offset not on the source--> OutOfRange --log start is later--> Copying
//! any phase --an error or a new leader--> Unplaced, after a delay
//! ```
//!
//! Only `Copying` appends to the target or deletes from it. If the source has no topic id, it begins
//! only after an identical batch, or after the planner has checked the whole topic. The log start of
//! such a source deletes no copied record.

use std::ops::Range;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;

use corelog_base::model::{LeaderEpoch, Marker, Offset, TimestampMs};
use corelog_base::record::{HeaderError, RecordBatchHeader};
use corelog_client::error::ErrorCode;

use super::Task;
use super::comparison::{Comparison, compare, is_filler};
use super::stitch::{Run, StitchError};
use super::tombstones::TombstoneClock;
use crate::lock;
use crate::state::{IdentityCheck, Problem, ProblemKind};
use crate::wire::Failure;

/// The delay after a failure doubles from the first to the second value.
const DELAY_MIN: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(5);

/// How often a cursor looks for the result of the planner's check.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long fetches must return nothing below the source's end before a gap is suspected.
const STALL_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Phase {
    Unplaced { due: Instant },
    Comparing(RecordBatchHeader),
    OutOfRange,
    Copying,
}

/// What a fetch asks of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) offset: Offset,
    pub(super) last_epoch: LeaderEpoch,
    pub(super) current_epoch: LeaderEpoch,
}

pub(super) struct Cursor {
    task: Task,
    phase: Phase,
    delay: Duration,
    /// The target's log, including the run that is in flight.
    copied: Range<Offset>,
    /// The source's leader epoch of the last batch in `copied`.
    epoch: LeaderEpoch,
    /// The copy has no record below this offset that the source still had when it was copied.
    fillers_end: Offset,
    source_start: Offset,
    source_end: Option<Offset>,
    /// Where to fetch instead of the copied end, because the source has nothing before it.
    skip_to: Offset,
    /// Ends the copy's open transactions in the skipped range, which may have held their markers.
    aborts: Vec<Marker>,
    /// Whether no fetch has succeeded since `place`. Later, a second mirror may be further.
    is_just_placed: bool,
    /// The copied end that `place` has found.
    placed_end: Offset,
    stalled_since: Option<Instant>,
    tombstones: TombstoneClock,
    /// An epoch from the source's metadata that its leader has refused as too old. Before Kafka 2.4
    /// the metadata keeps such an epoch until a reassignment ends (KAFKA-9212).
    fenced_epoch: Option<LeaderEpoch>,
}

impl Cursor {
    pub(super) fn new(task: Task) -> Self {
        Self {
            task,
            phase: Phase::Unplaced {
                due: Instant::now(),
            },
            delay: DELAY_MIN,
            copied: Offset::ZERO..Offset::ZERO,
            epoch: LeaderEpoch::UNKNOWN,
            fillers_end: Offset::ZERO,
            source_start: Offset::ZERO,
            source_end: None,
            skip_to: Offset::ZERO,
            aborts: Vec::new(),
            is_just_placed: false,
            placed_end: Offset::ZERO,
            stalled_since: None,
            tombstones: TombstoneClock::default(),
            fenced_epoch: None,
        }
    }

    pub(super) fn task(&self) -> &Task {
        &self.task
    }

    /// Takes the partition's newer task. A new leader on either side may have a shorter log.
    pub(super) fn update(&mut self, task: Task) {
        if (&task.source, &task.target) != (&self.task.source, &self.task.target) {
            (self.phase, self.delay) = (
                Phase::Unplaced {
                    due: Instant::now(),
                },
                DELAY_MIN,
            );
        }
        self.task = task;
    }

    /// Notes that the source may have changed without an error. No run may be in flight.
    pub(super) fn compare_again(&mut self) {
        // The compared batch can fill a response. If every fetch is slow, a partition that lags
        // would then be compared for ever, so it first copies something.
        let may_lag = self.is_just_placed || self.source_end > Some(self.copied.end);
        if may_lag && self.copied.end == self.placed_end && self.position().is_some() {
            return;
        }
        let mut report = lock(&self.task.report);
        if report.identity_check == IdentityCheck::Passed {
            report.identity_check = IdentityCheck::Unasked;
        }
        if matches!(self.phase, Phase::Copying) {
            report.is_compared = false;
            self.phase = Phase::Unplaced {
                due: Instant::now(),
            };
        }
    }

    pub(super) fn needs_placing(&self, now: Instant) -> bool {
        matches!(self.phase, Phase::Unplaced { due } if due <= now)
    }

    pub(super) fn needs_route(&self) -> bool {
        matches!(self.phase, Phase::Unplaced { .. })
            && self.delay < DELAY_MAX
            && self.has(ProblemKind::Unavailable)
    }

    fn has(&self, kind: ProblemKind) -> bool {
        lock(&self.task.report)
            .problem
            .as_ref()
            .is_some_and(|problem| problem.kind == kind)
    }

    pub(super) fn is_out_of_range(&self) -> bool {
        matches!(self.phase, Phase::OutOfRange)
    }

    pub(super) fn fail(&mut self, problem: Problem) {
        if problem.is_stop() {
            self.delay = DELAY_MAX;
        }
        let mut report = lock(&self.task.report);
        report.set_problem(Some(problem));
        // The source may return with another log, to which its groups' commits then refer.
        report.is_compared = false;
        report.identity_check = IdentityCheck::Unasked;
        drop(report);
        self.start_over();
    }

    fn start_over(&mut self) {
        self.phase = Phase::Unplaced {
            due: Instant::now() + self.delay,
        };
        self.delay = DELAY_MAX.min(self.delay * 2);
    }

    /// Continues at the end of the target's `log`, whose last batch is `last`.
    pub(super) fn place(&mut self, log: Range<Offset>, last: Option<RecordBatchHeader>) {
        if self.has(ProblemKind::MissedTombstones) {
            if log.end.0 < lock(&self.task.report).refused_end.unwrap_or(i64::MAX) {
                return self.start_over();
            }
            // A second mirror has passed the gap, so it kept up while this one paused.
            let mut report = lock(&self.task.report);
            (report.problem, report.caught_up_ms, report.began_ms) = (None, None, None);
            self.tombstones = TombstoneClock::default();
        }
        (self.aborts, self.is_just_placed, self.placed_end) = (Vec::new(), true, log.end);
        let report = lock(&self.task.report);
        let epoch = report
            .source_epoch
            .filter(|_| report.copied_end == Some(log.end.0));
        drop(report);
        self.epoch = epoch.map_or(LeaderEpoch::UNKNOWN, LeaderEpoch);
        self.fillers_end = log.start;
        (self.copied, self.skip_to, self.stalled_since) = (log, Offset::ZERO, None);
        match last.filter(|header| !is_filler(header)) {
            Some(header) => self.phase = Phase::Comparing(header),
            None => self.conclude(Comparison::Compacted),
        }
    }

    /// After a truncation, only an identical batch lets the copy continue.
    fn conclude(&mut self, comparison: Comparison) {
        if comparison == Comparison::Different {
            let offset = self.copied.end.plus(-1);
            return self.fail(Problem::truncated(format!(
                "it has diverged, and has another batch at offset {offset}"
            )));
        }
        if self.has(ProblemKind::SourceTruncated) {
            if comparison != Comparison::Same {
                return self.start_over();
            }
            lock(&self.task.report).problem = None;
        }
        if comparison != Comparison::Same
            && !self.task.topic.has_id
            && !matches!(self.phase, Phase::Copying)
        {
            let mut report = lock(&self.task.report);
            if report.identity_check != IdentityCheck::Passed {
                (report.identity_check, report.is_compared) = (IdentityCheck::Asked, false);
                self.phase = Phase::Unplaced {
                    due: Instant::now() + CHECK_INTERVAL,
                };
                return;
            }
        }
        self.phase = Phase::Copying;
        self.report_end();
    }

    fn report_end(&self) {
        let mut report = lock(&self.task.report);
        (report.copied_end, report.is_compared) = (Some(self.copied.end.0), true);
        report.source_epoch = self.epoch.is_known().then_some(self.epoch.0);
    }

    pub(super) fn position(&self) -> Option<Position> {
        let offset = match self.phase {
            Phase::Comparing(_) => self.copied.end.plus(-1),
            Phase::Copying => self.copied.end.max(self.skip_to),
            Phase::Unplaced { .. } | Phase::OutOfRange => return None,
        };
        Some(Position {
            offset,
            last_epoch: self.epoch,
            current_epoch: Some(self.task.source.epoch)
                .filter(|epoch| self.fenced_epoch != Some(*epoch))
                .unwrap_or(LeaderEpoch::UNKNOWN),
        })
    }

    /// Takes the partition's part of a fetch response, and returns what to append.
    pub(super) fn receive(&mut self, part: &PartitionData, now: TimestampMs) -> Option<Run> {
        self.position()?;
        self.try_receive(part, now).unwrap_or_else(|problem| {
            self.fail(problem);
            None
        })
    }

    fn try_receive(
        &mut self,
        part: &PartitionData,
        now: TimestampMs,
    ) -> Result<Option<Run>, Problem> {
        let (end, diverging) = (self.copied.end, part.diverging_epoch.end_offset);
        if (0..end.0).contains(&diverging) {
            return Err(Problem::truncated(format!(
                "it diverged at offset {diverging}, and the copy ends at {end}"
            )));
        }
        let is_short = part.error_code == 0 && (0..end.0).contains(&part.high_watermark);
        if ErrorCode(part.error_code) == ErrorCode::OFFSET_OUT_OF_RANGE
            || is_short
            || diverging >= 0
        {
            self.phase = Phase::OutOfRange;
            return Ok(None);
        }
        if part.error_code == ResponseError::FencedLeaderEpoch.code() {
            self.fenced_epoch = Some(self.task.source.epoch);
        }
        Failure::check(part.error_code, None).map_err(|failure| Problem::at_source(&failure))?;
        self.source_start = Offset(part.log_start_offset.max(0));
        self.is_just_placed = false;
        lock(&self.task.report)
            .first_start
            .get_or_insert(self.source_start.0);
        if part.high_watermark >= 0 {
            self.source_end = Some(Offset(part.high_watermark));
            lock(&self.task.report).source_end = Some(part.high_watermark);
        }
        let records = part.records.clone().unwrap_or_default();
        if !records.is_empty() {
            self.stalled_since = None;
        }
        if let Phase::Comparing(last) = self.phase {
            let original = match RecordBatchHeader::parse(&records) {
                Ok(header) => header,
                Err(HeaderError::TooShort { .. }) => return Ok(None),
                Err(error) => return Err(self.describe(StitchError::Header(error))),
            };
            if original.next_offset() == end {
                self.epoch = original.leader_epoch;
            }
            self.conclude(compare(&last, &original));
        }
        if !matches!(self.phase, Phase::Copying) {
            return Ok(None);
        }
        let mut run =
            Run::stitch(&records, end, &self.aborts).map_err(|error| self.describe(error))?;
        // The log start may be inside a batch, so fill up to it only if no batch follows.
        if self.source_end == Some(self.skip_to) {
            run.fill(self.skip_to);
        }
        self.accept(run, now)
    }

    fn accept(&mut self, run: Run, now: TimestampMs) -> Result<Option<Run>, Problem> {
        if run.batch_count == 0 {
            return Ok(None);
        }
        // A missed tombstone does no harm if all earlier records are deleted anyway.
        if run.lacks_records
            && self.copied.end > self.followed_start()
            && let Some(retention_ms) = self.task.topic.tombstone_retention_ms
            && TombstoneClock::is_overdue(&lock(&self.task.report), retention_ms, now)
        {
            let message = format!(
                "the mirror was behind for longer than delete.retention.ms ({retention_ms}), and \
                 compaction may have removed tombstones or markers after offset {}; delete the \
                 topic on the target for a new copy",
                self.copied.end
            );
            lock(&self.task.report).refused_end = Some(run.end.0);
            return Err(Problem::new(ProblemKind::MissedTombstones, message));
        }
        (self.copied.end, self.epoch, self.stalled_since) = (run.end, run.epoch, None);
        self.aborts.clear();
        Ok(Some(run))
    }

    fn describe(&self, error: StitchError) -> Problem {
        let end = self.copied.end.max(self.skip_to);
        match error {
            StitchError::Header(HeaderError::Magic {
                magic: magic @ (0 | 1),
            }) => {
                // Kafka refuses DeleteRecords for a compacted topic, whose old records are its state.
                let removal = match self.task.topic.tombstone_retention_ms {
                    Some(_) => {
                        "produce their keys again in v2 and let the source compact them away"
                    }
                    None => "delete them on the source",
                };
                let message = format!(
                    "the records at offset {end} have message format v{magic}, and Corelog stores \
                     only v2; {removal}, or copy the topic with MirrorMaker"
                );
                Problem::new(ProblemKind::OldFormat, message)
            }
            StitchError::Header(error) => Problem::new(
                ProblemKind::Rejected,
                format!("the source's batch at offset {end} is damaged: {error}"),
            ),
            StitchError::Straddles { base_offset } => Problem::truncated(format!(
                "it has diverged, and its batch at offset {base_offset} spans the copied end {}",
                self.copied.end
            )),
        }
    }

    /// Notes a fetch that was sent at `asked`. A fetch session leaves out unchanged partitions.
    pub(super) fn note_fetch(&mut self, asked: TimestampMs, now: Instant) {
        let (Some(position), Some(source_end)) = (self.position(), self.source_end) else {
            return;
        };
        if position.offset < source_end {
            self.stalled_since.get_or_insert(now);
        }
        if matches!(self.phase, Phase::Copying) {
            let mut report = lock(&self.task.report);
            report.fetched_ms = Some(asked.0);
            if !self.is_just_placed {
                report.identity_check = IdentityCheck::Unasked;
            }
            self.tombstones.advance(
                &mut report,
                self.task.topic.tombstone_retention_ms,
                source_end,
                asked,
            );
            if report.copied_end == Some(source_end.0) {
                report.set_problem(None);
                self.delay = DELAY_MIN;
            }
        }
    }

    pub(super) fn acknowledge(&mut self, result: Result<(), Failure>) {
        match result {
            Ok(()) => {
                self.report_end();
                lock(&self.task.report).set_problem(None);
                self.delay = DELAY_MIN;
            }
            // Another mirror was faster.
            Err(failure) if failure.is(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                lock(&self.task.report).set_problem(None);
                self.delay = self.delay.min(DELAY_MAX / 10);
                self.start_over();
            }
            Err(failure) => self.fail(Problem::at_target(&failure)),
        }
    }

    /// Takes the source's `log` after a fetch was out of range, and a marker for each open
    /// transaction of the copy.
    pub(super) fn resolve_range(&mut self, log: Range<Offset>, aborts: Vec<Marker>) {
        let end = self.copied.end;
        if log.end < end {
            lock(&self.task.report).source_end = Some(log.end.0);
            return self.fail(Problem::truncated(format!(
                "it ends at offset {}, and the copy at {end}",
                log.end
            )));
        }
        // The source may no longer know the epoch, which also puts a fetch out of range.
        self.epoch = LeaderEpoch::UNKNOWN;
        if log.start < end {
            lock(&self.task.report).source_epoch = None;
            return self.start_over();
        }
        if !self.is_just_placed {
            return self.start_over();
        }
        self.conclude(Comparison::Compacted);
        if self.position().is_none() {
            return;
        }
        self.skip_to = log.start;
        if self.copied.is_empty() {
            self.fillers_end = log.start;
        }
        self.aborts = if log.start > end { aborts } else { Vec::new() };
        let mut report = lock(&self.task.report);
        let first_start = if end == Offset::ZERO { log.start } else { end };
        let from = end.0.max(*report.first_start.get_or_insert(first_start.0));
        if from < log.start.0 && !report.has_diverged() {
            report.lost = Some((from, log.start.0));
        }
    }

    /// The lost range that the next run will skip.
    pub(super) fn pending_loss(&self) -> Option<(i64, i64)> {
        lock(&self.task.report)
            .lost
            .filter(|(_, to)| *to > self.copied.end.0)
    }

    /// Whether a source that begins at `start` has deleted what follows this copy's records.
    pub(super) fn is_overtaken_by(&self, start: Offset) -> bool {
        self.is_just_placed && Offset::ZERO < self.copied.end && self.copied.end < start
    }

    /// The offset from which compaction may have removed every batch of the source.
    pub(super) fn suspected_gap(&self, now: Instant) -> Option<Offset> {
        self.task.topic.tombstone_retention_ms?;
        self.stalled_since
            .filter(|since| now >= *since + STALL_TIME)?;
        Some(self.position()?.offset)
    }

    pub(super) fn dismiss_gap(&mut self) {
        self.stalled_since = None;
    }

    /// Fills up to the source's end, because the source has no batch before it.
    pub(super) fn close_gap(&mut self, now: TimestampMs) -> Option<Run> {
        self.dismiss_gap();
        self.conclude(Comparison::Compacted);
        self.position()?;
        let mut run = Run::starting_at(self.copied.end, &self.aborts);
        run.fill(self.source_end?);
        self.accept(run, now)
            .map_err(|problem| self.fail(problem))
            .ok()?
    }

    /// The source's log start, as far as the copy follows it without the operator's agreement.
    fn followed_start(&self) -> Offset {
        if self.task.topic.has_id {
            self.source_start
        } else {
            self.source_start.min(self.fillers_end)
        }
    }

    /// The log start that the target should get, which is at most the acknowledged end.
    pub(super) fn wanted_start(&self) -> Option<Offset> {
        if !matches!(self.phase, Phase::Copying) || self.followed_start() <= self.copied.start {
            return None;
        }
        let start = self
            .followed_start()
            .min(Offset(lock(&self.task.report).copied_end?));
        (start > self.copied.start).then_some(start)
    }

    pub(super) fn set_start(&mut self, start: Offset) {
        self.copied.start = start;
    }
}
