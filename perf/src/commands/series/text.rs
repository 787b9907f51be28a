//! The text report of a series.

use std::fmt::Write;

use super::SeriesReport;
use super::case::override_note;
use super::report::CaseReport;
use crate::commands::sweep::SweepTable;
use crate::output::columns::Columns;
use crate::results::compare;

pub fn text(report: &SeriesReport, columns: Columns) -> String {
    let mut out = String::new();
    write_all(&mut out, report, columns).expect("writing to a string does not fail");
    out
}

fn write_all(out: &mut String, report: &SeriesReport, columns: Columns) -> std::fmt::Result {
    if !report.complete {
        writeln!(out, "Partial: the series was interrupted.")?;
    }
    for note in &report.notes {
        writeln!(out, "{note}")?;
    }
    match &report.sweep {
        Some(table) => write_sweep(out, report, table, columns)?,
        None => {
            for case in &report.cases {
                write_case(out, case, columns)?;
            }
        }
    }
    for warning in report.warnings() {
        out.write_str(&columns.fit(&format!("\n{warning}\n")))?;
    }
    Ok(())
}

fn write_sweep(
    out: &mut String,
    report: &SeriesReport,
    table: &SweepTable,
    columns: Columns,
) -> std::fmt::Result {
    write!(out, "\n{}", table.text(columns))?;
    for case in &report.cases {
        let failures = case
            .failures
            .iter()
            .map(|failure| format!("FAILED {failure}"));
        let differing = case.comparison.differing.iter();
        let differing = differing.map(|what| format!("conditions differ: {what}"));
        for line in failures
            .chain(differing)
            .chain(override_note(&case.overridden))
        {
            out.write_str(&columns.fit(&format!("{}: {line}", case.name)))?;
        }
    }
    Ok(())
}

fn write_case(out: &mut String, case: &CaseReport, columns: Columns) -> std::fmt::Result {
    writeln!(out, "\n{}", case.name)?;
    if !case.what.is_empty() {
        writeln!(out, "{}", case.what)?;
    }
    writeln!(out, "{}", case.command_line())?;
    if let Some(note) = override_note(&case.overridden) {
        writeln!(out, "{note}")?;
    }
    for contender in &case.contenders {
        if let Some(warm_up) = &contender.warm_up {
            out.write_str(&columns.fit(&format!("{}: {warm_up}\n", contender.name)))?;
        }
    }
    for failure in &case.failures {
        writeln!(out, "FAILED {failure}")?;
    }
    out.write_str(&compare::text(&case.comparison, columns))
}
