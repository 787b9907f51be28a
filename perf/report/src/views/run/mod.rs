//! The report of a run, written for a first-time reader.

mod backlog;
mod details;
mod groups;
mod opening;
mod resources;
mod search;
mod settings;
mod summary;
mod timeline;
mod workers;

use crate::document::{Document, View};
use crate::model::run::{RawHistogram, Report};

pub struct RunView<'a> {
    pub report: &'a Report,
    /// Without them, the page has no curves of the percentiles.
    pub histograms: &'a [RawHistogram],
}

impl View for RunView<'_> {
    fn title(&self) -> String {
        self.report.title()
    }

    fn lay_out(&self, out: &mut Document) {
        let report = self.report;
        out.on_page(|out| opening::write(out, report));
        summary::write(out, report);
        out.on_page(|out| {
            opening::write_utilization(out, report);
            timeline::write(out, report);
            timeline::write_latency(out, report, self.histograms);
            resources::write(out, report);
            details::write(out, report);
        });
    }
}

impl View for Report {
    fn title(&self) -> String {
        self.workload.name.clone()
    }

    fn lay_out(&self, out: &mut Document) {
        RunView {
            report: self,
            histograms: &[],
        }
        .lay_out(out);
    }
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeMap;

    use corelog_perf_engine::load::live::Failures;

    use super::*;
    use crate::model::run::Outage;
    use crate::sample;

    fn html(report: &Report, histograms: &[RawHistogram]) -> String {
        RunView { report, histograms }.html("")
    }

    #[test]
    fn text_and_page_say_acks_all_and_cpu_s_per_gb() {
        let (mut report, histograms) = sample::report();
        report.workload.durability.acks = -1;
        let config = &mut report.workload.producer_config;
        config.insert("acks".to_owned(), "-1".to_owned());
        let text = report.text(crate::document::columns::Columns::OF_A_FILE);
        for output in [text, html(&report, &histograms)] {
            assert!(output.contains("acks=all"), "{output}");
            for old in ["acks=-1", ">-1<", " s/GB"] {
                assert!(!output.contains(old), "{old}: {output}");
            }
        }
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["workload"]["durability"]["acks"], -1);
    }

    #[test]
    fn a_page_is_whole_and_asks_the_network_for_nothing() {
        let (report, histograms) = sample::report();
        let page = html(&report, &histograms);
        assert!(page.starts_with("<!DOCTYPE html>") && page.ends_with("</html>"));
        for loads in ["<script", "<link", "src=", "url(", "@import", "href=\"http"] {
            assert!(!page.contains(loads), "the page has {loads}");
        }
        assert_eq!(page.matches("<svg").count(), page.matches("</svg>").count());
    }

    #[test]
    fn an_invalid_run_says_so_before_any_result() {
        let (mut report, histograms) = sample::report();
        assert!(!html(&report, &histograms).contains("class=\"bad\""));
        report.steps[0].generator.valid = false;
        report.steps[0].generator.reason = Some("its lag <b> distorts".to_owned());
        let page = html(&report, &histograms);
        let warning = page.find("class=\"bad\"").expect("a warning");
        assert!(warning < page.find("<table").expect("a table"));
        assert!(page.contains("its lag &lt;b&gt; distorts"));
    }

    #[test]
    fn a_chart_omits_a_partial_last_second() {
        let (mut report, histograms) = sample::report();
        let before = html(&report, &histograms);
        for step in &mut report.steps {
            let mut rest = step.timeline.last().expect("a second").clone();
            (rest.at_s, rest.seconds, rest.acked_mb_per_s) = (rest.at_s + 1.0, 0.1, 0.0);
            step.timeline.push(rest);
        }
        let after = html(&report, &histograms);
        let charts = |page: &str| {
            let begin = page.find("<h2>Timeline").expect("the charts");
            page[begin..page.find("<h2>Latency").expect("the next part")].to_owned()
        };
        assert!(charts(&before).contains("<polyline"));
        assert_eq!(charts(&after), charts(&before));
    }

    #[test]
    fn no_word_is_broken_where_a_column_is_narrow() {
        let page = html(&sample::report().0, &[]);
        let style = &page[..page.find("</style>").expect("a style")];
        let body = &style[style.find("body {").expect("a rule")..];
        let body = &body[..body.find('}').expect("its end")];
        assert!(!body.contains("anywhere"), "{body}");
    }

    #[test]
    fn every_worker_has_its_line() {
        let (mut report, histograms) = sample::report();
        assert!(!html(&report, &histograms).contains("worker a:1"));
        report.provenance.workers = ["a:1", "b:2"].map(sample::worker).into();
        let page = html(&report, &histograms);
        assert!(page.contains("worker a:1") && page.contains("worker b:2"));
        assert!(page.contains("+1.500") && page.contains("0.250"));
    }

    #[test]
    fn every_open_rate_has_its_curve_and_a_closed_one_none() {
        let (report, histograms) = sample::report();
        let page = html(&report, &histograms);
        let percentiles = page.find("Latency by percentile").expect("the chart");
        assert!(page[percentiles..].contains("10.0 MB/s"));
        assert!(page.contains("Latency against throughput"));
    }

    #[test]
    fn an_outage_is_reported_before_any_result_and_its_seconds_are_shaded_and_listed() {
        let (mut report, histograms) = sample::report();
        let without = html(&report, &histograms);
        report.steps[1].outages = vec![Outage {
            start_s: 2.5,
            seconds: 3.2,
            acks_stopped: true,
            ended: true,
            failures: Failures {
                errors: BTreeMap::from([("CONNECTION_LOST".to_owned(), 9)]),
                ..Failures::default()
            },
        }];
        let page = html(&report, &histograms);
        let outage_at = page
            .find("acks stopped for 3.2 s at 2.5 s")
            .expect("the outage is reported");
        assert!(outage_at < page.find("<table").expect("a table"));
        assert!(page.contains("9 failed records (CONNECTION_LOST)"));
        assert!(page.contains("Shaded periods") && !without.contains("Shaded periods"));
        assert!(page.matches("<rect").count() > without.matches("<rect").count());
    }

    #[test]
    fn a_search_shows_its_trials_and_plots_them_all_against_the_load() {
        let (report, histograms) = sample::search_report();
        let page = html(&report, &histograms);
        assert!(page.contains("The highest rate with p99 &lt;= 5 ms is 10.0 MB/s"));
        assert!(page.contains("failed: p99 was 9.9 ms"));
        let chart = &page[page.find("Latency against throughput").expect("the chart")..];
        let chart = &chart[..chart.find("</svg>").expect("its end")];
        // Six dots: three latency quantiles each for the rate that passed and for the trial that failed.
        assert_eq!(chart.matches("<circle").count(), 6);
    }

    #[test]
    fn every_kind_of_run_opens_with_its_answer_and_one_chart() {
        let mut at_max = sample::report();
        at_max.0.steps.truncate(1);
        for ((report, histograms), caption) in [
            (sample::report(), "Latency against throughput"),
            (sample::search_report(), "Latency against throughput"),
            (at_max, "Utilization at the highest rate"),
        ] {
            crate::document::assert_layout(&html(&report, &histograms), caption);
        }
    }
}
