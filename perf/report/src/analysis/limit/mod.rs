//! Finds the limit (bottleneck) of a load step from the measurements in its report.

mod measured;

mod rules;
#[cfg(test)]
mod tests;
mod usage;

use crate::model::run::{Limit, LimitKind, Report, StepReport, TryReport};

/// A load step's bottleneck can count as that of the whole run if the step reached this share of the run's highest rate.
const NEAR_HIGHEST: f64 = 0.9;

impl Limit {
    /// The limit of each load step. It also works for old reports, which have no `limit` fields.
    pub fn of_steps(report: &Report) -> Vec<Self> {
        report
            .steps
            .iter()
            .map(|step| rules::limit(report, step))
            .collect()
    }

    /// What limited the run's highest rate. None if the run has no step.
    ///
    /// A search reports only the step that passed, so its limit is the one stored from its trials.
    pub fn of_run(report: &Report) -> Option<Self> {
        if report.search.is_some() {
            let evidence = "the report does not have the resource use of the search's trials";
            let unknown = || Self::new(LimitKind::Unknown, evidence.to_owned(), Vec::new());
            return Some(report.limit.clone().unwrap_or_else(unknown));
        }
        let rates = report.steps.iter().map(StepReport::lasting_mb_per_s);
        Self::of_highest_rate(rates.zip(Self::of_steps(report)).collect())
    }

    /// The limit that a step's own measurements show, while the run is still in progress.
    pub fn without_baselines(step: &StepReport) -> Self {
        rules::limit(&Report::default(), step)
    }

    /// Picks the run's bottleneck from each step's sustainable rate and bottleneck. Among steps near the highest rate, it prefers one that
    /// saturated the broker.
    fn of_highest_rate(limits: Vec<(f64, Self)>) -> Option<Self> {
        let highest = limits.iter().map(|(rate, _)| *rate).fold(0.0, f64::max);
        let rank = |(rate, limit): &(f64, Self)| {
            let is_near = *rate >= NEAR_HIGHEST * highest;
            let is_limited = limit.kind != LimitKind::Offer;
            (is_near && limit.saturates_broker(), is_near && is_limited)
        };
        let best = limits
            .into_iter()
            .max_by(|one, other| rank(one).cmp(&rank(other)).then(one.0.total_cmp(&other.0)));
        best.map(|(_, limit)| limit)
    }
}

impl Report {
    /// Fills in every `limit` field. Call it only after the last baselines, whose results it uses.
    pub fn with_limits(mut self) -> Self {
        let limits = Limit::of_steps(&self);
        for (step, limit) in self.steps.iter_mut().zip(limits) {
            step.limit = Some(limit);
        }
        let Some(mut search) = self.search.take() else {
            self.limit = Limit::of_run(&self);
            return self;
        };
        let mut limits = Vec::new();
        for tried in &mut search.tries {
            let limit = rules::limit(&self, &tried.step);
            tried.limit = Some(limit.clone());
            limits.push((tried.step.lasting_mb_per_s(), limit));
        }
        Self {
            limit: Limit::of_highest_rate(limits),
            search: Some(search),
            ..self
        }
    }

    /// The trial of a rate search whose bottleneck is reported as that of the whole run.
    pub fn limiting_trial(&self) -> Option<&TryReport> {
        let mut tries = self.search.iter().flat_map(|search| &search.tries);
        tries.find(|tried| tried.limit == self.limit)
    }
}
