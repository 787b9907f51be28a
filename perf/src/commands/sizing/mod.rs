//! `corelog-perf size`: turns flags and reports into the inputs of `corelog-sizing`, and shows its answer.
//!
//! Owns: the flags, and the text, JSON and page. Must never know: how a run measures, or how a broker count is
//! calculated.

mod answer;
mod assumptions;
mod broker_flags;
mod captured_load;
mod charts;
mod cores_rows;
mod deciding_topics;
mod decision;
mod disk_amount;
mod error;
mod flag_values;
mod flags;
mod fullest_broker;
mod headline;
mod load_flags;
mod measured_load;
mod outcome;
mod page;
mod print;
mod ranking_text;
mod summary;
#[cfg(test)]
mod tests;
mod tiering_flags;

use std::path::{Path, PathBuf};

use corelog_report::analysis::sizing::report_files::{self, Found};
use corelog_report::analysis::sizing::reported::Reported;
use corelog_report::analysis::sizing::{measured, measured_writes};
use corelog_report::document::columns::Columns;
use corelog_report::document::{Document, View};
use corelog_sizing::broker_capacity::BrokerCapacity;
use corelog_sizing::cpu::with_decompression;
use corelog_sizing::defaults::UTILISATION_MAX;
use corelog_sizing::demand::Demand;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::machines::{Machine, MachineList, MachinesError, Ranking};
use corelog_sizing::measured::Measured;
use corelog_sizing::walkthrough::{self, Walkthrough};

use self::broker_flags::{BrokerArgs, check_replication_factor};
use self::captured_load::CapturedLoad;
use self::measured_load::MeasuredLoad;
use self::outcome::{Side, Sides};
use self::summary::Summary;
use self::tiering_flags::TieringArgs;
use crate::input::quantity::Percent;
use crate::input::text_file;
use crate::results::provenance::this_tool;

pub use self::error::SizeError;
pub use self::flags::{REFERENCE_FLAGS, SizeArgs};
pub use self::outcome::Sizing;

impl Sizing {
    /// The summary: the broker count, the limiting resource and the warnings, in at most 15 lines.
    pub fn short_text(&self, columns: Columns) -> String {
        Summary::of(self).text(columns)
    }

    /// The broker counts and the first warning of the 1 GB/s sizing example (`size --reference`), one per line. None for any other result.
    pub fn reference_lines(&self) -> Option<String> {
        match self {
            Self::Walkthrough(walkthrough) => summary::reference_lines(walkthrough),
            _ => None,
        }
    }

    /// The answer on one screen. The reference estimate is its calculation, so it stays whole.
    pub fn answer(&self, columns: Columns) -> String {
        match self {
            Self::Walkthrough(_) => self.text(columns),
            _ => answer::text(self, columns),
        }
    }

    /// The whole text report: the summary, and then the detailed calculation.
    pub fn text(&self, columns: Columns) -> String {
        let derivation = match self {
            Self::Sides(sides) => {
                let of_side =
                    |side: &Side| format!("== {} ==\n{}", side.name, side.sizing.text(columns));
                let texts: Vec<_> = sides.sides.iter().map(of_side).collect();
                texts.join("\n")
            }
            _ => Document::text(columns, |out| print::derivation(out, self)),
        };
        let assumptions =
            summary::assumptions(self).map_or_else(String::new, |line| columns.fit(&line));
        format!("{}{assumptions}\n{derivation}", self.short_text(columns))
    }

    /// Renders a self-contained HTML page.
    pub fn html(&self) -> String {
        page::Page(self).html(this_tool().label())
    }
}

/// What `--from` and `--load` supply.
#[derive(Clone, Copy)]
struct Known<'a> {
    reports: &'a Reported,
    capture: Option<&'a CapturedLoad>,
}

/// Sizes the cluster that the flags describe.
pub fn size(arguments: &SizeArgs) -> Result<Sizing, SizeError> {
    arguments.broker.check_disks()?;
    let mut list = arguments
        .machines
        .as_deref()
        .map(read_machines)
        .transpose()?;
    if let (Some(list), Some(price)) = (&mut list, arguments.cross_rack_price) {
        list.fill_in(price)?;
    }
    if let Some(list) = &mut list {
        list.fill_in_volumes(arguments.volume_prices())?;
    }
    let load = arguments.demand.load.as_deref();
    let capture = load
        .map(|path| CapturedLoad::read(path, &arguments.demand))
        .transpose()?;
    for_each_side(&arguments.from, arguments.case.as_deref(), |reports| {
        let known = Known {
            reports,
            capture: capture.as_ref(),
        };
        if arguments.walkthrough {
            return reference(reports, arguments.utilisation_max(), &arguments.tiering);
        }
        if let Some(list) = &list {
            let of_machine = |machine: &Machine| {
                let broker = arguments.broker.with_machine(machine);
                match estimate(arguments, &broker, known) {
                    Err(SizeError::Missing {
                        flag: "disk-space", ..
                    }) => Ok(None),
                    estimate => estimate.map(Some),
                }
            };
            let mut ranking = Ranking::of(
                list,
                arguments.utilisation_max(),
                arguments.read_from_followers,
                of_machine,
            )?;
            if let Some(cheapest) = ranking.ranked.first_mut()
                && let Some(machine) = list
                    .machines
                    .iter()
                    .find(|machine| machine.name == cheapest.name)
            {
                let broker = arguments.broker.with_machine(machine);
                add_assumptions(
                    &mut cheapest.estimate,
                    &SizeArgs {
                        broker,
                        ..arguments.clone()
                    },
                    known,
                );
            }
            return Ok(Sizing::Machines(Box::new(ranking)));
        }
        let mut estimate = estimate(arguments, &arguments.broker, known)?;
        add_assumptions(&mut estimate, arguments, known);
        Ok(Sizing::Estimate(Box::new(estimate)))
    })
}

/// The result of `size --reference --from REPORT`.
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
    size: impl Fn(&Reported) -> Result<Sizing, SizeError>,
) -> Result<Sizing, SizeError> {
    match report_files::find(from, case)? {
        Found::One(reports) => size(&reports),
        Found::Sides {
            case,
            other_cases,
            sides,
        } => {
            let target = sides.first().and_then(|(_, reports)| reports.target());
            let sized = sides
                .into_iter()
                .map(|(name, reports)| size(&reports).map(|sizing| Side { name, sizing }));
            Ok(Sizing::Sides(Sides {
                schema: "corelog-perf-sizing-versus",
                schema_version: 1,
                case,
                target,
                other_cases,
                sides: sized.collect::<Result<_, _>>()?,
            }))
        }
    }
}

/// Returns the load to size for, and the inputs that the reports measured for that load.
fn inputs(
    arguments: &SizeArgs,
    Known { reports, capture }: Known<'_>,
) -> Result<(Demand, Measured), SizeError> {
    let of_reports = || MeasuredLoad::of(reports);
    let load = capture.map_or_else(of_reports, |capture| capture.over(of_reports()));
    let mut demand = arguments.demand.demand(arguments.broker.brokers, &load)?;
    load.check_compression(&demand)?;
    demand.tiering = arguments.tiering.tiering(&demand, None)?;
    let mut measured = measured::read(reports, &demand)?;
    if let (Some(lead), None) = (&mut measured.lead_ns_per_gb, of_reports().compression_ratio) {
        lead.value = with_decompression(lead.value, &demand);
    }
    if arguments.broker.write_factor.is_none() {
        measured_writes::add_write_factor(&mut measured, reports, &demand);
    }
    measured
        .warnings
        .extend(of_reports().compression_warning(&demand, &measured));
    measured.warnings.splice(
        0..0,
        capture.iter().flat_map(|capture| capture.warnings.clone()),
    );
    Ok((demand, measured))
}

/// Sizes the load again with another value for each input that no flag gives.
fn add_assumptions(estimate: &mut Estimate, arguments: &SizeArgs, known: Known<'_>) {
    if !estimate.demand.has_ingest() || estimate.has_obstacle {
        return;
    }
    for other in assumptions::alternatives(arguments, estimate) {
        // A value that contradicts a flag is no alternative.
        if let Ok((demand, broker, measured)) =
            model_inputs(&other.arguments, &other.arguments.broker, known)
        {
            estimate.try_instead(other.assumed, other.flag, &demand, &broker, &measured);
        }
    }
}

/// Sizes the load of `arguments` for one machine type.
fn estimate(
    arguments: &SizeArgs,
    machine: &BrokerArgs,
    known: Known<'_>,
) -> Result<Estimate, SizeError> {
    let (demand, broker, measured) = model_inputs(arguments, machine, known)?;
    Ok(Estimate::of(
        demand,
        broker,
        arguments.utilisation_max(),
        machine.brokers,
        &measured,
    ))
}

/// The reports supply the values that `machine` does not set.
fn model_inputs(
    arguments: &SizeArgs,
    machine: &BrokerArgs,
    known: Known<'_>,
) -> Result<(Demand, BrokerCapacity, Measured), SizeError> {
    let (demand, mut measured) = inputs(arguments, known)?;
    check_replication_factor(&demand, machine.brokers)?;
    // Scale the measured disk rates to the number of disks, but not with --machines: those machines' disks may be of another kind.
    if let Some(disks) = machine.disks().filter(|_| arguments.machines.is_none()) {
        measured.scale_to_disks(disks);
    }
    measured.warnings.extend(machine.shared_rate_warning());
    machine.check(&measured, &demand)?;
    let broker = machine.capacity(&measured, &demand);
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
    Ok((demand, broker, measured))
}

fn reference(
    reports: &Reported,
    utilisation_max: Percent,
    tiering: &TieringArgs,
) -> Result<Sizing, SizeError> {
    let load = walkthrough::demand(walkthrough::DAY_S);
    let tiering = tiering.tiering(&load, Some(walkthrough::LOCAL_RETENTION_S))?;
    let tiering = tiering.expect("the local retention has a default");
    let flags = SizeArgs {
        max_utilization: Some(utilisation_max),
        ..SizeArgs::of_reference()
    };
    let nothing = Known {
        reports: &Reported::default(),
        capture: None,
    };
    let of_size = estimate(&flags, &flags.broker, nothing)?
        .answer
        .brokers_needed;
    let (demand, measured) = inputs(&flags, Known { reports, ..nothing })?;
    // Hardware values that the reports lack take their defaults, as in `size --reference` without reports.
    let with_reports = reports.first_path().map(|_| {
        let broker = flags.broker.capacity(&measured, &demand);
        (
            &measured,
            Estimate::of(demand, broker, utilisation_max, None, &measured),
        )
    });
    let walkthrough = Walkthrough::of(utilisation_max, &tiering, with_reports, of_size);
    Ok(Sizing::Walkthrough(Box::new(walkthrough)))
}
