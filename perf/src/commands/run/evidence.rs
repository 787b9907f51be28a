//! Collects the evidence for a step's verdict, and lets the cluster recover from a step that failed.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use corelog_report::analysis::sustainability::backlog::Backlog;
use corelog_report::analysis::sustainability::rules::{
    Evidence, FETCH_QUOTA, PRODUCE_QUOTA, Quota, QuotaChange, Replication,
};
use corelog_report::model::run::{ReasonKind, StepReport, Sustainability};

use super::Run;
use super::replication_watch::Followers;
use super::step_backlogs::Backlogs;
use crate::kafka::client::quotas::Quotas;
use crate::load::live::Totals;
use crate::load::producer::frame::Acks;
use crate::load::producer::ledger::Ledger;
use crate::output::plural::counted;
use crate::setup::plan::LoadPlan;

/// How long a broker counts bytes against a quota, with Kafka's default `quota.window.*` configs.
pub const QUOTA_WINDOW: Duration = Duration::from_secs(11);

/// A partition lags if it has this share of the average lag.
const LAG_SHARE_MIN: f64 = 0.15;

const TICK: Duration = Duration::from_millis(100);

/// What one step leaves behind that would distort the next.
#[derive(Default)]
pub struct Aftermath {
    /// Set if the followers lag: how many replicas were already out of sync before that step.
    out_of_sync_before: Option<u64>,
    quota_used_until: Option<Instant>,
}

/// What a step recorded besides its report.
pub struct Recorded<'a> {
    pub window_s: (f64, f64),
    pub backlogs: &'a Backlogs,
    /// The counters at the end of the window.
    pub totals: Totals,
    /// Empty if the quotas are not readable.
    pub quotas: &'a [(f64, Quotas)],
    /// By topic.
    pub ledgers: &'a [Vec<Ledger>],
}

impl Run<'_> {
    pub(super) fn judge_step(
        &mut self,
        step: &StepReport,
        recorded: &Recorded<'_>,
    ) -> Sustainability {
        let followers = recorded.backlogs.followers();
        let verdict = Sustainability::of(step, &self.evidence(step, recorded, followers.as_ref()));

        let missing = followers.and_then(|followers| followers.missing);
        self.aftermath = Aftermath {
            out_of_sync_before: verdict
                .reason(ReasonKind::ReplicationBehind)
                .and(missing.map(|(before, _)| before.out_of_sync)),
            quota_used_until: verdict
                .has_used_quota()
                .then(|| Instant::now() + QUOTA_WINDOW),
        };
        verdict
    }

    /// Keeps the previous step's backlog and used quota out of the next step's verdict.
    pub(super) fn await_recovery(&mut self) {
        let aftermath = std::mem::take(&mut self.aftermath);
        if let Some(out_of_sync_max) = aftermath.out_of_sync_before {
            self.await_catch_up(out_of_sync_max);
        }
        if let Some(until) = aftermath.quota_used_until {
            self.progress.phase("waiting for the quota", None);
            while Instant::now() < until && !self.interrupt.is_asked() {
                sleep(TICK);
            }
        }
    }

    fn evidence(
        &self,
        step: &StepReport,
        recorded: &Recorded<'_>,
        followers: Option<&Followers>,
    ) -> Evidence {
        let Recorded {
            window_s, backlogs, ..
        } = *recorded;
        let sent = self.sent_by_partition(recorded.ledgers);
        let records_per_s = step.acked_records_per_s;
        let pending_records = self.pending_records(records_per_s);
        let backlog = |levels, more_records: f64| Backlog {
            levels,
            pending_records: pending_records + more_records,
        };
        let replication = followers.map(|followers| Replication {
            backlog: backlog(backlogs.of_followers(window_s, followers), 0.0),
            lagging_share: lagging_share(&sent, followers, backlogs),
            dropped_replicas: followers
                .missing
                .map_or(0, |(before, after)| after.dropped_since(before)),
            missing_replicas: followers
                .missing
                .map_or(0, |(before, after)| after.absent_since(before)),
        });
        let held_back = replication.as_ref().map(|replication| &replication.backlog);
        let held_back = held_back.filter(|backlog| backlog.growth().is_some());
        let is_transactional = self
            .plan
            .parts()
            .iter()
            .any(|part| part.transactions.is_some());
        let fetch_wait_s = self.plan.mean_by_bytes(|part| {
            let waits = part.fetch.response_bytes_min > 1;
            f64::from(part.fetch.wait_ms_max) / 1e3 * f64::from(u8::from(waits))
        });
        Evidence {
            window_s,
            producers: Backlog {
                levels: backlogs.of_producers(window_s, is_transactional),
                pending_records: self.plan.mean_by_bytes(LoadPlan::pending_s) * records_per_s
                    + self.plan.total(|part| part.producers) as f64,
            },
            consumers: backlog(
                backlogs.of_consumers(window_s, held_back),
                fetch_wait_s * records_per_s,
            ),
            unseen: self.unseen(followers, replication.as_ref()),
            replication,
            quotas: self.quotas_of(step, recorded, &sent),
            may_have_request_quota: recorded.quotas.is_empty()
                || recorded
                    .quotas
                    .iter()
                    .any(|(_, quotas)| quotas.request_percentage.is_some()),
        }
    }

    /// The records that can be in open batches and transactions although the brokers keep up.
    fn pending_records(&self, records_per_s: f64) -> f64 {
        let transaction_s = |part: &LoadPlan| {
            let duration = part.transactions.and_then(|plan| plan.duration_max);
            duration.map_or(0.0, |duration| duration.as_secs_f64())
        };
        let pending_s = self
            .plan
            .mean_by_bytes(|part| part.pending_s().max(transaction_s(part)));
        let of_producers = self.plan.total(|part| {
            let records = part.transactions.and_then(|plan| plan.records_max);
            part.producers.saturating_mul(records.unwrap_or(1))
        });
        pending_s * records_per_s + of_producers as f64
    }

    fn sent_by_partition(&self, ledgers: &[Vec<Ledger>]) -> Vec<Vec<f64>> {
        let topics = self.topics.iter().zip(ledgers);
        let of_topics = topics.map(|(topic, ledgers)| {
            let sent = |partition: usize| {
                let streams = ledgers
                    .iter()
                    .filter_map(|ledger| ledger.streams.get(partition));
                streams.map(|stream| stream.sent_count as f64).sum()
            };
            (0..topic.leaders.len()).map(sent).collect()
        });
        of_topics.collect()
    }

    fn quotas_of(
        &self,
        step: &StepReport,
        recorded: &Recorded<'_>,
        sent: &[Vec<f64>],
    ) -> Vec<Quota> {
        let totals = &recorded.totals;
        let mut by_leader: BTreeMap<_, (f64, f64)> = BTreeMap::new();
        let mut all_bytes = 0.0;
        for ((topic, part), sent) in self.topics.iter().zip(self.plan.of_topics()).zip(sent) {
            for (leader, records) in topic.leaders.iter().zip(sent) {
                let bytes = records * part.mean_message_bytes();
                let (produced, fetched) = by_leader.entry(leader).or_default();
                *produced += bytes;
                *fetched += bytes * f64::from(part.readings());
                all_bytes += bytes;
            }
        }
        let wire_share = totals.wire_bytes as f64 / totals.sent_bytes as f64;
        let counted_share = |bytes: fn(&(f64, f64)) -> f64| {
            by_leader.values().map(bytes).fold(0.0, f64::max) / all_bytes * wire_share
        };
        let lowest = |rate: fn(&Quotas) -> Option<f64>| {
            let readings = recorded
                .quotas
                .iter()
                .map(|(at_s, quotas)| (*at_s, rate(quotas)));
            QuotaChange::lowest(&Vec::from_iter(readings), recorded.window_s.0)
        };
        let (bytes_per_s, change) = lowest(|quotas| quotas.produce_bytes_per_s);
        let produce = Quota {
            name: PRODUCE_QUOTA,
            throttled_s: totals.produce_throttle_ms as f64 / 1e3,
            bytes_per_s,
            change,
            counted_share: counted_share(|bytes| bytes.0),
        };
        let (bytes_per_s, change) = lowest(|quotas| quotas.fetch_bytes_per_s);
        let fetch = Quota {
            name: FETCH_QUOTA,
            throttled_s: totals.fetch_throttle_ms as f64 / 1e3,
            bytes_per_s: bytes_per_s.filter(|_| step.replay_mb_per_s.is_none()),
            change,
            counted_share: counted_share(|bytes| bytes.1),
        };
        let quotas = [produce, fetch].into_iter();
        quotas
            .filter(|quota| quota.counted_share.is_normal())
            .collect()
    }

    fn unseen(
        &self,
        followers: Option<&Followers>,
        replication: Option<&Replication>,
    ) -> Vec<String> {
        let mut unseen = Vec::new();
        let has_levels = replication.is_some_and(|seen| seen.backlog.levels.len() > 1);
        match followers.map(|followers| followers.missing) {
            Some(None) => unseen.push("the followers, because no broker responded".to_owned()),
            Some(Some((before, after))) if after.absent_since(before) > 0 => {
                let replicas = counted(after.absent_since(before), "replica");
                unseen.push(format!(
                    "{replicas} on stopped brokers, or already out of sync before the step"
                ));
            }
            Some(Some(_)) if self.acks_before_followers() && !has_levels => {
                unseen.push("the followers' lag, for lack of two readings".to_owned());
            }
            _ => {}
        }
        if self.plan.total(LoadPlan::readings) == 0 {
            unseen.push("consumers, because the load has none".to_owned());
        }
        if self.plan.parts().iter().any(|part| part.acks == Acks::None) {
            unseen.push("rejected records, because acks=0 has no responses".to_owned());
        }
        if self.quotas.is_none() {
            unseen.push(
                "a quota that has not throttled yet, because the quotas are not readable"
                    .to_owned(),
            );
        }
        if let Some(percentage) = self.quotas.and_then(|quotas| quotas.request_percentage) {
            unseen.push(format!(
                "how close the load is to its quota request_percentage of {percentage}"
            ));
        }
        if self.acks_from_page_cache {
            unseen.push("writes that wait in the broker's page cache".to_owned());
        }
        unseen
    }
}

/// The share of the records that went to partitions whose followers lag.
fn lagging_share(sent: &[Vec<f64>], followers: &Followers, backlogs: &Backlogs) -> f64 {
    let Some(&(at_s, committed)) = followers.committed.last() else {
        return 1.0;
    };
    let all: f64 = sent.iter().flatten().sum();
    let acked = backlogs.acked_at(at_s);
    let kept_up = (acked - LAG_SHARE_MIN * (acked - committed)) / all;
    let partitions = sent
        .iter()
        .flatten()
        .zip(followers.advances.iter().flatten());
    let lagging = partitions.filter(|(sent, advance)| (**advance as f64) < kept_up * **sent);
    let share = lagging.map(|(sent, _)| sent).sum::<f64>() / all;
    if share.is_normal() { share } else { 1.0 }
}
