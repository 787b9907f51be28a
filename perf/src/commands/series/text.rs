//! The text report of a series.

use std::fmt::Write;

use super::SeriesReport;
use super::case::override_note;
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
    for case in &report.cases {
        writeln!(out, "\n{}", case.name)?;
        if !case.what.is_empty() {
            writeln!(out, "{}", case.what)?;
        }
        writeln!(out, "corelog-perf run {}", case.run.join(" "))?;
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
        out.write_str(&compare::text(&case.comparison, columns))?;
    }
    for warning in report.warnings() {
        out.write_str(&columns.fit(&format!("\n{warning}\n")))?;
    }
    Ok(())
}
