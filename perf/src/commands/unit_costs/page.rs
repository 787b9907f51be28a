//! The HTML report of `unit-costs`.

use maud::{Html, html};

use super::print::{cost_rows, replication_verdicts, text, verdict};
use super::report::UnitCostsReport;
use crate::output::columns::Columns;
use crate::output::page::bars::{Prediction, predicted_against_measured};
use crate::output::page::{answer, command_lines, page as framed, remarks, row};
use crate::output::plural::counted;
use crate::results::report::number;

pub fn page(report: &UnitCostsReport) -> String {
    let machine = &report.provenance.machine;
    let runs_argv = report.measurements.iter();
    let runs_argv = runs_argv.map(|run| format!("# {}\n{}", run.name, run.argv.join(" ")));
    let body = html! {
        (answer(&sentence(report)))
        @if let Some(reason) = &report.reason { p class="bad" { "Not valid: " (reason) ". Repeat the measurement on an idle machine, with a longer --duration and a freshly started broker." } }
        (checks(report))
        p {
            "A broker's CPU and memory cost per unit of work, measured in short runs at "
            (report.workload.producer_rates.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")) "."
        }
        p class="soft" {
            (machine.cpu_model) ", " (counted(machine.cores, "core")) ", kernel " (machine.kernel) "."
        }
        (remarks(&report.remarks))
        h2 { "Costs" }
        @for (name, value, source) in cost_rows(report) { (row(name, &value, &source)) }
        h2 { "Check" }
        p class=[(!report.check.holds).then_some("bad")] { "CPU for a mixed load that was not used to fit the model: " (verdict(&report.check)) "." }
        @for part in &report.check.parts { (row(part.what, &format!("{} cores", number(part.cores)), "")) }
        @for line in report.replication.iter().flat_map(replication_verdicts) { p { (line) "." } }
        (runs(report))
        details { summary { "The report as text" } pre { (text(report, Columns::OF_A_FILE)) } }
        (command_lines([report.provenance.argv.join(" ")].into_iter().chain(runs_argv)))
    };
    framed(
        &format!("Unit costs of {}", report.provenance.broker.label()),
        &body,
    )
}

fn sentence(report: &UnitCostsReport) -> String {
    let large = &report.at_large_batches;
    format!(
        "With large batches, a broker spends {} CPU-s/GB to receive records and {} CPU-s/GB to serve them. A mixed load used {:.0} % of the predicted CPU.",
        number(large.lead_cpu_s_per_gb),
        number(large.fetch_cpu_s_per_gb),
        (1.0 + report.check.difference) * 100.0
    )
}

fn checks(report: &UnitCostsReport) -> Html {
    let replicated = report.replication.iter();
    let replicated = replicated.map(|costs| ("with replication", &costs.check));
    let checks = [("mixed load", &report.check)]
        .into_iter()
        .chain(replicated);
    let predictions = checks.map(|(label, check)| Prediction {
        label: label.to_owned(),
        predicted: check.predicted_cores,
        measured: check.measured_cores,
    });
    let predictions: Vec<Prediction> = predictions.collect();
    let show = |cores| format!("{} cores", number(cores));
    predicted_against_measured("Broker CPU, predicted against measured", &predictions, show)
}

fn runs(report: &UnitCostsReport) -> Html {
    html! {
        h2 { "Runs" }
        div class="wide" { table {
            tr {
                th { "run" } th class="number" { "MB/s" } th class="number" { "requests/s" }
                th class="number" { "read MB/s" } th class="number" { "fetches/s" } th class="number" { "broker cores" }
                th class="number" { "RSS MB" } th class="number" { "CPU of other processes" }
            }
            @for measurement in &report.measurements {
                tr {
                    td { (measurement.name) }
                    td class="number" { (number(measurement.produced_mb_per_s)) }
                    td class="number" { (number(measurement.produce_requests_per_s)) }
                    td class="number" { (number(measurement.consumed_mb_per_s)) }
                    td class="number" { (number(measurement.fetches_per_s)) }
                    td class="number" { (number(measurement.broker_cores)) }
                    td class="number" { (number(measurement.broker_rss_bytes as f64 / 1e6)) }
                    td class="number" { (format!("{:.0} %", measurement.others * 100.0)) }
                }
            }
        } }
    }
}
