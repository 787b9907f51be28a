//! `corelog-perf size`: turns flags and reports into the inputs of `corelog-sizing`, and shows its answer.
//!
//! Owns: the flags, the reading of reports, and the text, JSON and page. Must never know: how a run measures, or how a broker count is
//! calculated.

mod chart;
mod error;
mod flag_values;
mod flags;
mod measured;
mod outcome;
mod page;
mod print;
mod provenance;
mod ranking_text;
mod report_files;
mod run_report;
mod summary;
#[cfg(test)]
mod tests;
mod tiering_flags;
mod unit_cost_report;

use std::path::{Path, PathBuf};

use corelog_sizing::defaults::UTILISATION_MAX;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::machines::{MachineList, MachinesError, Ranking};
use corelog_sizing::walkthrough::{self, Walkthrough};

pub use self::error::SizeError;
pub use self::flags::SizeArgs;
pub use self::outcome::Sizing;

use self::flags::{BrokerArgs, check_copies};
use self::outcome::{Side, Sides};
use self::report_files::Found;
use self::summary::Summary;
use self::tiering_flags::TieringArgs;
use crate::input::quantity::Percent;
use crate::input::text_file;
use crate::output::columns::Columns;
use crate::results::report::StoredReport;

impl Sizing {
    /// The count, the deciding resource and the warnings, in at most 15 lines.
    pub fn short_text(&self, columns: Columns) -> String {
        Summary::of(self).text(columns)
    }

    /// Of the reference estimate: the broker counts and the first warnings, one on each line.
    pub fn reference_lines(&self) -> Option<String> {
        match self {
            Self::Walkthrough(walkthrough) => Some(summary::reference_lines(walkthrough)),
            _ => None,
        }
    }

    /// The short text, and then the derivation.
    pub fn text(&self, columns: Columns) -> String {
        let derivation = match self {
            Self::Estimate(estimate) => print::estimate(estimate, columns),
            Self::Walkthrough(walkthrough) => print::walkthrough(walkthrough, columns),
            Self::Machines(ranking) => ranking_text::text(ranking, columns),
            Self::Sides(sides) => {
                let of_side =
                    |side: &Side| format!("== {} ==\n{}", side.name, side.sizing.text(columns));
                let texts: Vec<_> = sides.sides.iter().map(of_side).collect();
                texts.join("\n")
            }
        };
        format!("{}\n{derivation}", self.short_text(columns))
    }

    /// A page that needs nothing else.
    pub fn html(&self) -> String {
        page::of(self)
    }
}

/// Sizes what the flags describe.
pub fn size(arguments: &SizeArgs) -> Result<Sizing, SizeError> {
    let mut list = arguments
        .machines
        .as_deref()
        .map(read_machines)
        .transpose()?;
    if let (Some(list), Some(price)) = (&mut list, arguments.cross_rack_price) {
        list.fill_in(price)?;
    }
    for_each_side(&arguments.from, arguments.case.as_deref(), |reports| {
        if arguments.walkthrough {
            return reference(reports, arguments.utilisation_max(), &arguments.tiering);
        }
        if let Some(list) = &list {
            let ranking =
                Ranking::of(list, arguments.utilisation_max(), |machine| match estimate(
                    arguments,
                    &arguments.broker.with_machine(machine),
                    reports,
                ) {
                    Err(SizeError::Missing {
                        flag: "disk-space", ..
                    }) => Ok(None),
                    estimate => estimate.map(Some),
                })?;
            return Ok(Sizing::Machines(Box::new(ranking)));
        }
        let estimate = estimate(arguments, &arguments.broker, reports)?;
        Ok(Sizing::Estimate(Box::new(estimate)))
    })
}

/// What `size --reference --from REPORT` prints.
pub fn reference_from(report: &Path) -> Result<Sizing, SizeError> {
    for_each_side(&[report.to_owned()], None, |reports| {
        reference(reports, UTILISATION_MAX, &TieringArgs::default())
    })
}

fn read_machines(path: &Path) -> Result<MachineList, MachinesError> {
    let file = path.display().to_string();
    let text = text_file::read(path).map_err(|error| MachinesError(format!("{file}: {error}")))?;
    MachineList::parse(&file, &text)
}

fn for_each_side(
    from: &[PathBuf],
    case: Option<&str>,
    size: impl Fn(&[StoredReport]) -> Result<Sizing, SizeError>,
) -> Result<Sizing, SizeError> {
    match report_files::find(from, case)? {
        Found::One(reports) => size(&reports),
        Found::Sides {
            case,
            other_cases,
            sides,
        } => {
            let sized = sides
                .into_iter()
                .map(|(name, reports)| size(&reports).map(|sizing| Side { name, sizing }));
            Ok(Sizing::Sides(Sides {
                schema: "corelog-perf-sizing-versus",
                schema_version: 1,
                case,
                other_cases,
                sides: sized.collect::<Result<_, _>>()?,
            }))
        }
    }
}

/// Sizes the load of `arguments` for one machine. `reports` supply what `machine` leaves open.
fn estimate(
    arguments: &SizeArgs,
    machine: &BrokerArgs,
    reports: &[StoredReport],
) -> Result<Estimate, SizeError> {
    let mut demand = arguments.demand.demand(machine.brokers.is_some())?;
    demand.tiering = arguments.tiering.tiering(&demand, None)?;
    check_copies(&demand, machine.brokers)?;
    // --write-factor overrides the factor that the batch size would select.
    let batch_bytes = demand
        .batch_bytes
        .as_ref()
        .filter(|_| machine.write_factor.is_none())
        .map(|size| size.value);
    let mut measured = measured::read(reports, demand.sized_request_bytes(), batch_bytes)?;
    let broker = machine.capacity(&measured, &demand)?;
    if broker.cost.tls_ns_per_gb.is_some() {
        let remark = "TLS adds I*(1 + 2*(R-1) + F)*c_tls to the CPU formula.";
        measured.remarks.push(remark.to_owned());
    }
    if demand.tiering.is_some() {
        let remark = "With tiered storage, T is the local retention. Uploads add I to network out and I*c_cold to the CPU, and I to the \
             disk reads unless a segment fills within --cached. Groups that read from the bucket use network in instead of the disk.";
        measured.remarks.push(remark.to_owned());
    }
    measured.warnings.splice(0..0, arguments.headroom_warning());
    let utilisation_max = arguments.utilisation_max();
    Ok(Estimate::of(
        demand,
        broker,
        utilisation_max,
        machine.brokers,
        &measured,
    ))
}

fn reference(
    reports: &[StoredReport],
    utilisation_max: Percent,
    tiering: &TieringArgs,
) -> Result<Sizing, SizeError> {
    let load = walkthrough::demand(walkthrough::DAY_S);
    let tiering = tiering.tiering(&load, Some(walkthrough::LOCAL_RETENTION_S))?;
    let tiering = tiering.expect("the local retention has a default");
    let measured = measured::read(reports, load.sized_request_bytes(), None)?;
    let costs = BrokerArgs::default().unit_costs(&measured);
    let with_costs = (!reports.is_empty()).then_some((&measured, &costs));
    let walkthrough = Walkthrough::of(utilisation_max, &tiering, with_costs);
    Ok(Sizing::Walkthrough(Box::new(walkthrough)))
}
