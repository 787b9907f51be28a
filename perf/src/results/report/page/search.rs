//! The table of a search's trials.

use maud::{Html, html};

use crate::probe::histogram::LatencySummary;
use crate::results::report::{SearchReport, number};

pub fn tries(search: &SearchReport) -> Html {
    let quantiles: [fn(&LatencySummary) -> f64; 3] = [
        |latency| latency.p50_ms,
        |latency| latency.p99_ms,
        |latency| latency.p999_ms,
    ];
    html! {
        h2 { "Search for the " (search.title()) }
        div class="wide" { table {
            tr {
                th { "offered" } th class="number" { "acknowledged MB/s" } th class="number" { "p50 ms" }
                th class="number" { "p99 ms" } th class="number" { "p99.9 ms" } th { "" }
            }
            @for tried in &search.tries {
                tr {
                    td { (tried.rate) }
                    td class="number" { (number(tried.acked_mb_per_s)) }
                    @for quantile in quantiles {
                        td class="number" {
                            @if let Some(latency) = &tried.publish_latency { (number(quantile(latency))) }
                        }
                    }
                    td class="long" { (tried.verdict()) }
                }
            }
        } }
        p class="soft" {
            "The search ends when the lowest failed rate is at most " (search.within_percent)
            " % above the highest passed rate. The passed rate is then measured for the full duration, and the results below \
             come from that step."
        }
    }
}
