//! Sizing: how many brokers a load needs, from what the load asks and what one broker gives.
//!
//! Owns: the arithmetic of the estimate, the reading of run reports for it, and its text, JSON and page. Must never
//! know: how a run measures, or a broker; whatever it says is computed from inputs that carry their source.

mod broker_capacity;
mod chart;
mod constraint;
mod cross_rack;
mod demand;
mod estimate;
mod flags;
mod measured;
mod notation;
mod page;
mod print;
mod run_report;
mod source;
#[cfg(test)]
mod tests;
mod unit_cost_report;
mod walkthrough;

use std::path::{Path, PathBuf};

use serde::Serialize;

pub use self::flags::{SizeArgs, SizeError};

use self::estimate::Estimate;
use self::flags::{BrokerArgs, HEADROOM_DEFAULT, check_copies};
use self::walkthrough::Walkthrough;
use crate::input::quantity::{self, Percent};
use crate::output::columns::Columns;

/// What `size` answers.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Sizing {
    Estimate(Box<Estimate>),
    Walkthrough(Box<Walkthrough>),
}

impl Sizing {
    pub fn text(&self, columns: Columns) -> String {
        match self {
            Self::Estimate(estimate) => print::estimate(estimate, columns),
            Self::Walkthrough(walkthrough) => print::walkthrough(walkthrough, columns),
        }
    }

    /// A page that needs nothing else.
    pub fn html(&self) -> String {
        match self {
            Self::Estimate(estimate) => page::estimate(estimate),
            Self::Walkthrough(walkthrough) => page::walkthrough(walkthrough),
        }
    }
}

/// Sizes what the flags describe.
pub fn size(arguments: &SizeArgs) -> Result<Sizing, SizeError> {
    if arguments.walkthrough {
        return reference(&arguments.from, arguments.headroom);
    }
    let demand = arguments.demand.demand()?;
    check_copies(&demand, arguments.broker.brokers)?;
    // --write-factor overrides the factor that the batch size would select.
    let batch_bytes = demand
        .batch_bytes
        .as_ref()
        .filter(|_| arguments.broker.write_factor.is_none())
        .map(|size| size.value);
    let mut measured = match arguments.from.as_slice() {
        [] => measured::Measured::without_reports(batch_bytes),
        paths => measured::read(paths, demand.sized_request_bytes(), batch_bytes)?,
    };
    let capacity = arguments.broker.capacity(&measured)?;
    if capacity.cost.tls_ns_per_gb.is_some() {
        measured
            .remarks
            .push("TLS adds I*(1 + 2*(R-1) + F)*c_tls to the CPU formula.".to_owned());
    }
    Ok(Sizing::Estimate(Box::new(Estimate::of(
        demand,
        capacity,
        arguments.headroom,
        arguments.broker.brokers,
        measured.remarks,
    ))))
}

/// What `size --reference --from REPORT` prints.
pub fn reference_from(report: &Path) -> Result<Sizing, SizeError> {
    let headroom = quantity::percent(HEADROOM_DEFAULT).expect("the default is a percentage");
    reference(&[report.to_owned()], headroom)
}

fn reference(reports: &[PathBuf], headroom: Percent) -> Result<Sizing, SizeError> {
    let measured = match reports {
        [] => None,
        paths => Some(measured::read(
            paths,
            walkthrough::demand(1).sized_request_bytes(),
            None,
        )?),
    };
    let with_costs = measured.map(|measured| {
        let costs = BrokerArgs::default().unit_costs(&measured);
        (measured, costs)
    });
    let walkthrough = Walkthrough::of(
        headroom,
        with_costs
            .as_ref()
            .map(|(measured, costs)| (measured, costs)),
    );
    Ok(Sizing::Walkthrough(Box::new(walkthrough)))
}
