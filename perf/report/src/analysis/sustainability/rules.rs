//! The rules of the verdict, one for each reason.

use corelog_perf_engine::load::timeline::Second;
use corelog_perf_engine::plural::counted;

use super::backlog::Backlog;
use super::rate_drop::rate_drop;
use crate::analysis::ramp::whole_seconds;
use crate::model::run::{Loop, RateDrop, Reason, ReasonKind, StepReport, Sustainability};
use crate::notation::number;

pub const PRODUCE_QUOTA: &str = "producer_byte_rate";
pub const FETCH_QUOTA: &str = "consumer_byte_rate";

/// A client counts as throttled if the brokers told it to wait for this share of the step.
const THROTTLED_SHARE_MIN: f64 = 0.02;

/// A rate within this share of a quota is at the quota.
const QUOTA_SHARE_MAX: f64 = 0.03;
/// A load that only a quota holds back gets at least this share of it over a whole step.
const QUOTA_USED_SHARE_MIN: f64 = 0.7;

/// What the step's report does not contain. Rates are uncompressed payload.
#[derive(Debug, Default)]
pub struct Evidence {
    /// The measured window, since the step's start.
    pub window_s: (f64, f64),
    /// From the schedule to the ack. Empty in a closed loop.
    pub producers: Backlog,
    /// None without followers.
    pub replication: Option<Replication>,
    /// From the high watermark to the average subscription. Empty without consumers.
    pub consumers: Backlog,
    pub quotas: Vec<Quota>,
    /// The quota `request_percentage` applies to the load, or the quotas are not readable.
    pub may_have_request_quota: bool,
    pub unseen: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Replication {
    /// From the ack to the high watermark, until the ISR shrinks. Empty with `acks=all`.
    pub backlog: Backlog,
    /// The share of the load that goes to the partitions whose followers lag.
    pub lagging_share: f64,
    /// How many more replicas of running brokers are out of sync than before the step.
    pub dropped_replicas: u64,
    pub missing_replicas: u64,
}

#[derive(Debug)]
pub struct Quota {
    /// `PRODUCE_QUOTA` or `FETCH_QUOTA`.
    pub name: &'static str,
    /// The sum of the throttle times in the step's responses, including the warm-up.
    pub throttled_s: f64,
    /// The lowest quota of each broker in the measured window. None if it is unknown or not set.
    pub bytes_per_s: Option<f64>,
    /// The change that brought that quota or ended it.
    pub change: Option<QuotaChange>,
    /// The share of the load's payload rate that counts against the quota of the busiest broker.
    pub counted_share: f64,
}

/// A rate of None means no quota.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaChange {
    /// Since the step's start.
    pub at_s: f64,
    pub earlier_bytes_per_s: Option<f64>,
    pub later_bytes_per_s: Option<f64>,
}

impl QuotaChange {
    /// The lowest quota from `from_s` on, and its change. `readings` are a step's seconds with the
    /// quota that applied from then on, the first from before the step.
    pub fn lowest(readings: &[(f64, Option<f64>)], from_s: f64) -> (Option<f64>, Option<Self>) {
        let mut readings = readings.to_vec();
        readings.dedup_by_key(|(_, quota)| *quota);
        let first = readings
            .iter()
            .rposition(|(at_s, _)| *at_s <= from_s)
            .unwrap_or(0);
        let limits = (first..readings.len()).filter_map(|index| Some((index, readings[index].1?)));
        let Some((index, lowest)) = limits.min_by(|one, other| one.1.total_cmp(&other.1)) else {
            return (None, None);
        };
        let later = index.max(1);
        let change = readings.get(later).map(|&(at_s, later_bytes_per_s)| Self {
            at_s,
            earlier_bytes_per_s: readings[later - 1].1,
            later_bytes_per_s,
        });
        (Some(lowest), change)
    }

    fn description(self) -> String {
        let [earlier, later] = [self.earlier_bytes_per_s, self.later_bytes_per_s].map(|quota| {
            quota.map_or("unlimited".to_owned(), |rate| {
                format!("{} MB/s", number(rate / 1e6))
            })
        });
        format!(
            "it changed from {earlier} to {later} after {:.0} s",
            self.at_s
        )
    }
}

/// A reason, and the rate that avoids it.
type Finding = (Reason, Option<f64>);

fn finding(kind: ReasonKind, text: String, lasting_mb_per_s: Option<f64>) -> Finding {
    (Reason { kind, text }, lasting_mb_per_s)
}

fn dropped_text(drop: RateDrop) -> String {
    format!(
        "the rate dropped from {} to {} MB/s after {:.0} s",
        number(drop.earlier_mb_per_s),
        number(drop.later_mb_per_s),
        drop.at_s
    )
}

struct Rules<'a> {
    step: &'a StepReport,
    evidence: &'a Evidence,
    rate_drop: Option<RateDrop>,
}

impl Sustainability {
    pub fn of(step: &StepReport, evidence: &Evidence) -> Self {
        let (from_s, to_s) = evidence.window_s;
        let seconds: Vec<_> = whole_seconds(&step.timeline, from_s, to_s).collect();
        let mut rules = Rules {
            step,
            evidence,
            rate_drop: None,
        };
        let throttling = evidence.quotas.iter().find(|quota| rules.throttles(quota));
        let producers = rules.producers();
        // A fixed rate that keeps up drops only after it has caught up. A quota lets bursts
        // through, and a paused consumer changes what the producers get.
        let can_drop = (step.load == Loop::Closed || producers.is_some())
            && throttling.is_none()
            && step.backlog.is_none();
        rules.rate_drop = can_drop.then(|| rate_drop(&seconds)).flatten();

        let unexplained = evidence
            .quotas
            .iter()
            .find(|quota| rules.is_unexplained(quota));
        let mut findings: Vec<_> = match unexplained {
            Some(quota) => vec![quota.unexplained_finding()],
            None => (evidence.quotas.iter())
                .filter_map(|quota| rules.quota(quota))
                .collect(),
        };
        findings.extend(rules.dropped());
        findings.extend(rules.replication());
        for (name, backlog) in [(PRODUCE_QUOTA, producers), (FETCH_QUOTA, rules.consumers())] {
            // Between a quota's bursts, any rate can be measured. Only the quota itself lasts.
            let is_explained = evidence.quotas.iter().any(|quota| {
                quota.name == name && rules.throttles(quota) && rules.quota(quota).is_some()
            });
            findings.extend(backlog.map(|(reason, rate)| (reason, rate.filter(|_| !is_explained))));
        }
        findings.extend(rules.errors());

        let mut unseen = evidence.unseen.clone();
        if seconds.len() < super::rate_drop::SECONDS_MIN {
            let seconds_min = super::rate_drop::SECONDS_MIN;
            unseen.push(format!("a drop of the rate, which needs {seconds_min} s"));
        }
        let rates = findings.iter().filter_map(|(_, rate)| *rate);
        Self {
            sustainable: findings.is_empty(),
            sustainable_mb_per_s: if findings.is_empty() {
                Some(step.acked_mb_per_s)
            } else {
                rates.reduce(f64::min).filter(|_| unexplained.is_none())
            },
            reasons: findings.into_iter().map(|(reason, _)| reason).collect(),
            rate_drop: rules.rate_drop,
            throttled_by: (unexplained.map(Quota::candidates))
                .or_else(|| throttling.map(Quota::description)),
            missing_replicas: evidence
                .replication
                .as_ref()
                .map_or(0, |seen| seen.missing_replicas),
            unseen,
        }
    }
}

impl Quota {
    fn description(&self) -> String {
        match self.bytes_per_s {
            Some(bytes_per_s) => {
                let rate = number(bytes_per_s / 1e6);
                format!("the quota {} of {rate} MB/s per broker", self.name)
            }
            None => self.candidates(),
        }
    }

    /// A response does not say which quota its throttle time is for.
    fn candidates(&self) -> String {
        format!("the quota {} or request_percentage", self.name)
    }

    fn unexplained_finding(&self) -> Finding {
        let text = format!("{} throttled the load", self.candidates());
        finding(ReasonKind::Quota, text, None)
    }

    fn allowed_mb_per_s(&self) -> Option<f64> {
        Some(self.bytes_per_s? / 1e6 / self.counted_share)
    }
}

impl Rules<'_> {
    fn mb_per_s(&self, records_per_s: f64) -> f64 {
        records_per_s * self.step.acked_mb_per_s / self.step.acked_records_per_s.max(1e-9)
    }

    fn throttles(&self, quota: &Quota) -> bool {
        quota.throttled_s > THROTTLED_SHARE_MIN * self.evidence.window_s.1
    }

    /// Whether the load may have been throttled for its request time, and not for its bytes. What
    /// such a quota allows is unknown: the step's rate includes a burst, and depends on the batches.
    fn is_unexplained(&self, quota: &Quota) -> bool {
        let is_at_byte_quota = quota.allowed_mb_per_s().is_some_and(|allowed| {
            (self.step.acked_mb_per_s - allowed).abs() <= QUOTA_SHARE_MAX * allowed
        });
        self.evidence.may_have_request_quota && self.throttles(quota) && !is_at_byte_quota
    }

    /// A broker first allows about ten seconds of a quota at once. A short step may therefore
    /// exceed a quota without being throttled, or fall into the pause that follows a burst.
    fn quota(&self, quota: &Quota) -> Option<Finding> {
        let allowed = quota.allowed_mb_per_s()?;
        let rate = self
            .step
            .offered_mb_per_s
            .unwrap_or(self.step.acked_mb_per_s);
        let is_in_pause = self.step.load == Loop::Closed
            && self.throttles(quota)
            && rate < (1.0 - QUOTA_SHARE_MAX) * allowed;
        let mut text = format!("{} allows {} MB/s", quota.description(), number(allowed));
        text.extend(
            quota
                .change
                .map(|change| format!(" ({})", change.description())),
        );
        // Bursts only add to what a quota allows. If the rate dropped and the whole step stayed far
        // below the quota, something else held the load back, and only the later rate lasts.
        let timeline = Vec::from_iter(&self.step.timeline);
        let sum = |amount: fn(&Second) -> f64| timeline.iter().copied().map(amount).sum::<f64>();
        let mean =
            sum(|second| second.acked_mb_per_s * second.seconds) / sum(|second| second.seconds);
        let drop = rate_drop(&timeline).filter(|drop| {
            is_in_pause && drop.later_mb_per_s > 0.0 && mean < QUOTA_USED_SHARE_MIN * allowed
        });
        text.extend(drop.map(|drop| format!(", but {}", dropped_text(drop))));
        let lasting = drop.map_or(allowed, |drop| drop.later_mb_per_s);
        // A mean over two quotas can equal the lower one by chance.
        let has_changed =
            quota.change.is_some() && self.step.load == Loop::Closed && self.throttles(quota);
        (rate > (1.0 + QUOTA_SHARE_MAX) * allowed || is_in_pause || has_changed)
            .then(|| finding(ReasonKind::Quota, text, Some(lasting)))
    }

    fn dropped(&self) -> Option<Finding> {
        let drop = self.rate_drop?;
        let text = dropped_text(drop);
        Some(finding(
            ReasonKind::RateDropped,
            text,
            Some(drop.later_mb_per_s),
        ))
    }

    fn producers(&self) -> Option<Finding> {
        let growth = self.evidence.producers.growth();
        let behind = match growth {
            Some(growth) => format!("fell {:.1} s behind", growth.behind_s),
            None if self.step.unsent_records > 0 => "could not send every record".to_owned(),
            None => return None,
        };
        let (acked, offered) = (self.step.acked_mb_per_s, self.step.offered_mb_per_s?);
        let text = format!(
            "the producers {behind}, and only {} of {} MB/s were acknowledged",
            number(acked),
            number(offered)
        );
        let later = growth.map_or(acked, |growth| self.mb_per_s(growth.left_records_per_s));
        Some(finding(
            ReasonKind::ProducersBehind,
            text,
            Some(later.min(acked)),
        ))
    }

    fn replication(&self) -> Option<Finding> {
        let replication = self.evidence.replication.as_ref()?;
        let growth = replication.backlog.growth();
        let behind = growth.map(|growth| format!("the followers {:.1} s", growth.behind_s));
        let dropped = (replication.dropped_replicas > 0).then(|| {
            let replicas = counted(replication.dropped_replicas, "replica");
            format!("{replicas} left the ISR")
        });
        let text = match (behind, dropped) {
            (Some(behind), Some(dropped)) => format!("with {behind} back until {dropped}"),
            (Some(behind), None) => format!("with {behind} back at the end"),
            (None, Some(dropped)) => format!("and {dropped}"),
            (None, None) => return None,
        };
        // The whole load must slow down until the partitions that lag keep up.
        let lasting = growth.map(|growth| {
            let missing = growth.entered_records_per_s - growth.left_records_per_s;
            let lagging_share = replication
                .lagging_share
                .max(missing / growth.entered_records_per_s);
            self.mb_per_s(growth.entered_records_per_s - missing / lagging_share)
        });
        let text = format!("replication fell behind, {text}");
        Some(finding(ReasonKind::ReplicationBehind, text, lasting))
    }

    fn consumers(&self) -> Option<Finding> {
        if let Some(backlog) = &self.step.backlog {
            let text = "the consumers did not drain the backlog".to_owned();
            return (backlog.built_gb.is_some() && backlog.drain_s.is_none())
                .then(|| finding(ReasonKind::ConsumersBehind, text, None));
        }
        let growth = self.evidence.consumers.growth()?;
        let read = self.mb_per_s(growth.left_records_per_s);
        let text = format!(
            "the consumers fell {:.1} s behind, and each subscription read only {} of {} MB/s",
            growth.behind_s,
            number(read),
            number(self.mb_per_s(growth.entered_records_per_s))
        );
        Some(finding(ReasonKind::ConsumersBehind, text, Some(read)))
    }

    fn errors(&self) -> Option<Finding> {
        let step = self.step;
        let text = match (
            step.errors.keys().next(),
            step.consumer_errors.keys().next(),
        ) {
            (Some(error), _) => format!("records failed: {error}"),
            (None, Some(error)) => format!("a consumer failed: {error}"),
            (None, None) if step.acked_mb_per_s > 0.0 => return None,
            (None, None) => "no record was acknowledged".to_owned(),
        };
        Some(finding(ReasonKind::Errors, text, None))
    }
}
