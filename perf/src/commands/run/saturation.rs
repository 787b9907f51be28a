//! `--saturate`: doubles the producers until the rate stops rising. A device that serves requests
//! in parallel is busy all the time long before its limit, so only more load can show that limit.

use std::time::Duration;

use corelog_report::model::run::{Limit, LimitKind, MoreLoad};

use super::Run;
use super::error::RunError;
use super::step::{StepOutcome, StepPlan};
use crate::setup::plan::CLIENTS_MAX;

const PRODUCER_MULTIPLES: [u32; 4] = [2, 4, 8, 16];
const TRIAL_WARMUP_MAX: Duration = Duration::from_secs(1);
const TRIAL_DURATION_MAX: Duration = Duration::from_secs(3);

impl Run<'_> {
    /// Adds the trials to the report of `step`, and their records to its ledgers.
    pub(super) fn offer_more_load(
        &mut self,
        plan: StepPlan,
        step: &mut StepOutcome,
    ) -> Result<(), RunError> {
        if Limit::without_baselines(&step.report).kind != LimitKind::DiskBusy
            || self.plan.backlog.is_some()
        {
            return Ok(());
        }
        for producer_multiple in PRODUCER_MULTIPLES {
            let producers = self.plan.total(|part| part.producers * producer_multiple);
            if producers > CLIENTS_MAX || step.lost.is_some() || self.interrupt.is_asked() {
                break;
            }
            let trial = self.step(StepPlan {
                producer_multiple,
                warmup: plan.warmup.min(TRIAL_WARMUP_MAX),
                duration: plan.duration.min(TRIAL_DURATION_MAX),
                ..plan
            })?;
            for (of_topic, more) in step.ledgers.iter_mut().zip(trial.ledgers) {
                of_topic.extend(more);
            }
            (step.lost, step.lost_producers) = (trial.lost, trial.lost_producers);
            let limit = Limit::without_baselines(&trial.report);
            let waited_for_broker = limit.kind == LimitKind::DiskBusy || limit.saturates_broker();
            let report = &mut step.report;
            report.more_load.push(MoreLoad {
                producers,
                acked_mb_per_s: trial.report.acked_mb_per_s,
                waited_for_broker,
            });
            if !waited_for_broker
                || MoreLoad::plateau_mb_per_s(report.acked_mb_per_s, &report.more_load).is_some()
            {
                break;
            }
        }
        Ok(())
    }
}
