//! The transaction rates and latencies of one load step.

use std::fmt::{self, Write};

use serde::Serialize;

use super::StepReport;
use super::summary::number;
use crate::load::producer::transactions::TransactionResult;
use crate::probe::histogram::LatencySummary;

#[derive(Clone, Debug, Serialize)]
pub struct TransactionsReport {
    pub commits_per_s: f64,
    pub aborts_per_s: f64,
    /// From the EndTxn request to its response.
    pub commit_latency: Option<LatencySummary>,
    /// From a committed transaction's first request to its EndTxn response.
    pub duration: Option<LatencySummary>,
}

impl TransactionsReport {
    pub fn of(measured: &TransactionResult, seconds: f64) -> Self {
        let per_s = |count: u64| count as f64 / seconds.max(1e-9);
        Self {
            commits_per_s: per_s(measured.commit_latency.inner().len()),
            aborts_per_s: per_s(measured.aborts),
            commit_latency: measured.commit_latency.summary(),
            duration: measured.duration.summary(),
        }
    }
}

pub(super) fn write_step(out: &mut impl Write, step: &StepReport) -> fmt::Result {
    let Some(transactions) = &step.transactions else {
        return Ok(());
    };
    write!(out, "At {}, transactions: {transactions}", step.rate)?;
    writeln!(out, ". The publish latency lasts until the commit.")
}

impl fmt::Display for TransactionsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} commits/s, {} aborts/s",
            number(self.commits_per_s),
            number(self.aborts_per_s)
        )?;
        match self.commit_latency.as_ref().zip(self.duration.as_ref()) {
            Some((latency, duration)) => write!(
                f,
                "; commit p50 {} ms, p99 {} ms; whole transaction p50 {} ms",
                number(latency.p50_ms),
                number(latency.p99_ms),
                number(duration.p50_ms)
            ),
            None => Ok(()),
        }
    }
}
