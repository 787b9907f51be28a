//! The three backlogs of a running step: the records that wait for an ack, for the followers and
//! for the consumers. They give the progress line, and the evidence for the step's verdict.

use corelog_report::analysis::sustainability::backlog::{Backlog, Level};
use corelog_report::notation::number;

use super::replication_watch::{Followers, ReplicationWatch};
use crate::load::live::Totals;
use crate::load::timeline::Second;

/// The progress line leaves out a backlog of less load.
const SHOWN_S_MIN: f64 = 0.25;

/// The cumulative record counts at one sample.
#[derive(Clone, Copy, Default)]
struct Counts {
    at_s: f64,
    /// None in a closed loop.
    offered: Option<f64>,
    sent: f64,
    /// Acknowledged or failed.
    answered: f64,
    acked: f64,
    /// The records that the average subscription has passed. None if no record has a subscription.
    consumed: Option<f64>,
}

pub struct Backlogs {
    counts: Vec<Counts>,
    mean_record_bytes: f64,
    watch: Option<ReplicationWatch>,
}

impl Backlogs {
    pub fn new(mean_record_bytes: f64, watch: Option<ReplicationWatch>) -> Self {
        Self {
            counts: Vec::new(),
            mean_record_bytes,
            watch,
        }
    }

    /// `totals` are the counters at the end of `second`.
    pub fn add(&mut self, second: &Second, totals: &Totals) {
        let offered_before = self.counts.last().and_then(|last| last.offered);
        let offered = second.offered_mb_per_s.map(|mb_per_s| {
            offered_before.unwrap_or(0.0) + mb_per_s * second.seconds * 1e6 / self.mean_record_bytes
        });
        let acked = totals.acked_records as f64;
        let read_share = totals.passed_records() as f64 / totals.records_to_consume as f64;
        self.counts.push(Counts {
            at_s: second.at_s + second.seconds,
            offered,
            sent: totals.sent_records as f64,
            answered: acked + totals.failed_records as f64,
            acked,
            consumed: (totals.records_to_consume > 0).then_some(acked * read_share),
        });
    }

    pub fn followers(&self) -> Option<Followers> {
        self.watch.as_ref().map(|watch| watch.seen().clone())
    }

    /// The acknowledged records at `at_s`, interpolated between two samples.
    pub fn acked_at(&self, at_s: f64) -> f64 {
        let after = self.counts.partition_point(|counts| counts.at_s < at_s);
        let before = after
            .checked_sub(1)
            .map_or_else(Counts::default, |index| self.counts[index]);
        self.counts.get(after).map_or(before.acked, |after| {
            let share = (at_s - before.at_s) / (after.at_s - before.at_s);
            before.acked + share * (after.acked - before.acked)
        })
    }

    /// A transaction's records are acknowledged only at its commit, or never. Such a load is
    /// therefore judged by what it sends.
    pub fn of_producers(&self, window_s: (f64, f64), is_transactional: bool) -> Vec<Level> {
        let level = |counts: &Counts| {
            Some(Level {
                at_s: counts.at_s,
                entered_records: counts.offered?,
                left_records: if is_transactional {
                    counts.sent
                } else {
                    counts.answered
                },
            })
        };
        Level::within(window_s, self.counts.iter().filter_map(level))
    }

    pub fn of_followers(&self, window_s: (f64, f64), followers: &Followers) -> Vec<Level> {
        let level = |&(at_s, committed): &(f64, f64)| Level {
            at_s,
            entered_records: self.acked_at(at_s),
            left_records: committed.min(self.acked_at(at_s)),
        };
        Level::within(window_s, followers.committed.iter().map(level))
    }

    /// Consumers can read only up to the high watermark, so what `replication` holds back is not
    /// their backlog.
    pub fn of_consumers(&self, window_s: (f64, f64), replication: Option<&Backlog>) -> Vec<Level> {
        let level = |counts: &Counts| {
            let readable = match replication {
                None => counts.acked,
                Some(backlog) => {
                    let index = backlog
                        .levels
                        .partition_point(|level| level.at_s < counts.at_s - 0.5);
                    let near = backlog
                        .levels
                        .get(index)
                        .filter(|level| level.at_s < counts.at_s + 0.5)?;
                    near.left_records
                }
            };
            Some(Level {
                at_s: counts.at_s,
                entered_records: readable,
                left_records: counts.consumed?.min(readable),
            })
        };
        Level::within(window_s, self.counts.iter().filter_map(level))
    }

    /// Whether the producers send as fast as they can.
    pub fn are_producers_pressed(&self) -> bool {
        self.counts.last().is_some_and(|last| {
            let is_behind =
                |offered: f64| offered - last.answered > SHOWN_S_MIN * offered / last.at_s;
            last.offered.is_none_or(is_behind)
        })
    }

    /// Describes the current backlogs for the progress line.
    pub fn progress(&self) -> String {
        let Some(last) = self.counts.last() else {
            return String::new();
        };
        let committed = self.watch.as_ref().and_then(|watch| {
            let seen = watch.seen();
            seen.committed
                .last()
                .copied()
                .filter(|(at_s, _)| *at_s > last.at_s - 2.5)
        });
        let unreplicated =
            committed.map(|(at_s, records)| (self.acked_at(at_s) - records).max(0.0));
        let unread = last.consumed.map(|consumed| last.acked - consumed);
        let backlogs = [
            (
                "unacknowledged",
                last.offered.map(|offered| offered - last.answered),
            ),
            ("unreplicated", unreplicated),
            ("unread", unread),
        ];
        let shown_min = SHOWN_S_MIN * last.offered.unwrap_or(last.acked) / last.at_s;
        let shown = backlogs.into_iter().filter_map(|(name, records)| {
            let mb = records.filter(|records| *records > shown_min)? * self.mean_record_bytes / 1e6;
            Some(format!("{} MB {name}", number(mb)))
        });
        match shown.collect::<Vec<_>>().join(" and ") {
            none if none.is_empty() => ", no backlog".to_owned(),
            shown => format!(", backlog {shown}"),
        }
    }
}
