//! Merges `--rate` and its related flags with the workload's rate.

use std::time::Duration;

use corelog_report::model::run::Hold;

use super::PlanError;
use crate::input::quantity::Rate;
use crate::setup::offer::{Offer, RateTerm, RateUnit, SearchPlan, SearchStart};
use crate::setup::run_flags::RunArgs;

/// The default length of a rate search's trial. Trials are short because there are many. The final rate is verified at full length.
const TRY_DURATION_DEFAULT: Duration = Duration::from_secs(5);
const TRY_WARMUP_MAX: Duration = Duration::from_secs(1);

impl RunArgs {
    /// Decides the rates to offer from `--rate`, or else from the workload's rate, `of_workload`.
    /// `of_workload` is None if the workload's `producerRate: 0` asks for a search.
    pub(super) fn offer(
        &self,
        of_workload: Option<Rate>,
        warmup: Duration,
        duration: Duration,
    ) -> Result<Offer, PlanError> {
        let scaled = |per_s: u64, factor: f64| ((per_s as f64 * factor).round() as u64).max(1);
        let of_workload = match (of_workload, self.scale) {
            (rate, None) => rate,
            (Some(Rate::Bytes(per_s)), Some(factor)) => Some(Rate::Bytes(scaled(per_s, factor))),
            (Some(Rate::Records(per_s)), Some(factor)) => Some(Rate::records(per_s * factor)),
            (_, Some(_)) => {
                return Err(PlanError::WithoutEffect {
                    flag: "scale",
                    reason: "on a workload without a fixed rate",
                });
            }
        };
        let (unit, start_per_s) = match (self.rate.as_slice(), of_workload) {
            ([], Some(rate)) => return self.without_search(vec![rate]),
            ([], None) => (RateUnit::RecordsPerS, None),
            ([RateTerm::Search(None)], _) => (RateUnit::BytesPerS, None),
            ([RateTerm::Search(Some(SearchStart { unit, per_s }))], _) => (*unit, Some(*per_s)),
            (terms, _) => return self.without_search(rates(terms)?),
        };
        let try_duration = self
            .try_duration
            .unwrap_or(TRY_DURATION_DEFAULT.min(duration));
        if try_duration.is_zero() {
            return Err(PlanError::Zero {
                name: "trial duration",
            });
        }
        let hold = self.hold.unwrap_or(Hold::KeepUp);
        Ok(Offer::Search(SearchPlan {
            hold,
            unit,
            start_per_s,
            try_warmup: warmup.min(TRY_WARMUP_MAX),
            try_duration,
        }))
    }

    fn without_search(&self, rates: Vec<Rate>) -> Result<Offer, PlanError> {
        let bounds_latency = self
            .fail_on
            .iter()
            .any(|condition| condition.needs_fixed_rate());
        if bounds_latency && rates.iter().all(|rate| *rate == Rate::Max) {
            return Err(PlanError::LatencyBoundInClosedLoop);
        }
        let flags = [
            ("hold", self.hold.is_some()),
            ("try-duration", self.try_duration.is_some()),
        ];
        let offer = Offer::Rates(rates);
        match flags.into_iter().find(|(_, said)| *said) {
            Some((flag, _)) => Err(PlanError::WithoutSearch {
                flag,
                offered: offer.names().join(", "),
            }),
            None => Ok(offer),
        }
    }
}

fn rates(terms: &[RateTerm]) -> Result<Vec<Rate>, PlanError> {
    let mut rates = Vec::new();
    for term in terms {
        match term {
            RateTerm::One(rate) => rates.push(*rate),
            RateTerm::Ramp(ramp) => rates.extend(ramp.rates()),
            RateTerm::Search(_) => return Err(PlanError::SearchNotAlone),
        }
    }
    Ok(rates)
}
