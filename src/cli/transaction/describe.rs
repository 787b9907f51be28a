//! `corelog transaction describe`.

use std::fmt;

use serde::Serialize;

use super::DescribeArguments;
use crate::cli::escape::printable;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::print_described;
use crate::cli::table::{Align, Table};
use crate::cli::time::now;
use corelog_client::transactions::Transaction;

/// A transactional id, as `list --json` and `describe --json` print it.
#[derive(Debug, Serialize)]
pub(super) struct Described {
    pub(super) transactional_id: String,
    pub(super) state: String,
    pub(super) coordinator: i32,
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    timeout_ms: i32,
    /// `null` unless a transaction is open.
    start_time_ms: Option<i64>,
    /// How long the transaction has been open, by this machine's clock. `null` unless a transaction is open.
    pub(super) open_ms: Option<u64>,
    pub(super) partitions: Vec<Partition>,
}

#[derive(Debug, Serialize)]
pub(super) struct Partition {
    topic: String,
    partition: i32,
}

impl From<Transaction> for Described {
    fn from(transaction: Transaction) -> Self {
        let start_time_ms = transaction.start_time.map(|time| time.0);
        let partitions = transaction.partitions.into_iter().map(|name| Partition {
            topic: name.topic,
            partition: name.partition,
        });
        Self {
            transactional_id: transaction.id,
            state: transaction.state,
            coordinator: transaction.coordinator.0,
            producer_id: transaction.producer_id.0,
            producer_epoch: transaction.producer_epoch.0,
            timeout_ms: transaction.timeout_ms,
            start_time_ms,
            open_ms: start_time_ms.map(age_ms),
            partitions: partitions.collect(),
        }
    }
}

pub(super) fn age_ms(time_ms: i64) -> u64 {
    u64::try_from(now().0.saturating_sub(time_ms)).unwrap_or(0)
}

pub(super) fn seconds(duration_ms: u64) -> String {
    format!("{:.1}s", duration_ms as f64 / 1e3)
}

pub(super) fn run(arguments: &DescribeArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let described = arguments
        .ids
        .iter()
        .map(|id| cluster.transaction(id).map(Described::from));
    print_described(&described.collect::<Result<Vec<_>, _>>()?, arguments.json)?;
    Ok(Outcome::Done)
}

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: {}",
            printable(&self.transactional_id),
            printable(&self.state)
        )?;
        if let Some(open_ms) = self.open_ms {
            write!(f, ", open for {}", seconds(open_ms))?;
        }
        write!(
            f,
            ", timeout {}, producer {} epoch {}, coordinator {}",
            seconds(self.timeout_ms.max(0) as u64),
            self.producer_id,
            self.producer_epoch,
            self.coordinator
        )?;
        if self.partitions.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(&[("TOPIC", Align::Left), ("PARTITION", Align::Right)]);
        for name in &self.partitions {
            table.push([name.topic.clone(), name.partition.to_string()]);
        }
        write!(f, "\n\n{table}")
    }
}
