//! The HTML report's section on consumer backlogs, with the results of each stage: building, draining and drained.

use maud::{Html, html};

use crate::results::report::backlog::{QUANTILES, sentence};
use crate::results::report::{Loop, Report, number};

pub fn backlogs(report: &Report) -> Html {
    let steps = report.steps.iter();
    let with_backlog: Vec<_> = steps
        .filter_map(|step| Some((step, step.backlog.as_ref()?)))
        .collect();
    if with_backlog.is_empty() {
        return html! {};
    }
    html! {
        h2 { "Backlog" }
        @for (step, backlog) in &with_backlog {
            p { (sentence(step, backlog)) }
            div class="wide" { table {
                tr {
                    th { "stage" } th class="number" { "s" } th class="number" { "produced MB/s" } th class="number" { "consumed MB/s" }
                    @for (name, _) in QUANTILES { th class="number" { (name) " ms" } }
                }
                @for stage_report in &backlog.stages {
                    tr {
                        td { (stage_report.stage.name()) }
                        td class="number" { (number(stage_report.seconds)) }
                        td class="number" { (number(stage_report.acked_mb_per_s)) }
                        td class="number" { (number(stage_report.consumed_mb_per_s)) }
                        @for (_, quantile) in QUANTILES {
                            td class="number" {
                                @if let (Loop::Open, Some(latency)) = (step.load, &stage_report.publish_latency) { (number(quantile(latency))) }
                            }
                        }
                    }
                }
            } }
        }
    }
}
