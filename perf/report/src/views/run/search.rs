//! The trials and the result of a search for the highest sustainable rate.

use corelog_perf_engine::probe::histogram::LatencySummary;

use crate::document::columns::Column;
use crate::document::{Document, Table};
use crate::model::run::SearchReport;
use crate::notation::number;

pub fn write(out: &mut Document, search: &SearchReport) {
    out.line(format!(
        "{} Trials of {} s, each after {} s of warm-up:",
        search.conclusion(),
        search.try_duration_seconds,
        search.try_warmup_seconds
    ));
    let head = [
        "  offered",
        "acked MB/s",
        "p50 ms",
        "p99 ms",
        "p99.9 ms",
        "",
    ];
    let mut rows = Vec::new();
    for tried in &search.tries {
        let quantile = |of: fn(&LatencySummary) -> f64| {
            let latency = tried.publish_latency.as_ref();
            latency.map_or_else(|| "-".to_owned(), |latency| number(of(latency)))
        };
        rows.push(vec![
            format!("  {}", tried.rate),
            number(tried.acked_mb_per_s),
            quantile(|latency| latency.p50_ms),
            quantile(|latency| latency.p99_ms),
            quantile(|latency| latency.p999_ms),
            tried.verdict(),
        ]);
    }
    out.table(
        Table::of_numbers(head)
            .with_column(head.len() - 1, Column::Prose)
            .rows(rows),
    );
    out.on_page(|out| {
    out.note(format!("The search ends when the lowest failed rate is at most {} % above the highest passed rate. The passed rate is then measured for the full duration.", search.within_percent));
});
    out.blank();
}

#[cfg(test)]
mod tests {
    use crate::document::View;

    use crate::document::columns::Columns;
    use crate::sample;
    use crate::store::stored::StoredReport;
    use crate::write::write_json;

    #[test]
    fn the_text_names_the_found_rate_and_why_each_other_trial_failed() {
        let (report, _) = sample::search_report();
        let text = report.text(Columns::WIDE);
        for line in [
            "The highest rate with p99 <= 5 ms is 10.0 MB/s; 20.0 MB/s failed: p99 was 9.9 ms, not <= 5 ms.",
            "passed at full duration",
        ] {
            assert!(text.contains(line), "{text}");
        }
        let first = &report.headline.results[0];
        assert_eq!(first.what, "highest rate with p99 <= 5 ms");
        assert_eq!(first.value, 10.0);
    }

    #[test]
    fn a_search_that_finds_no_rate_has_a_reason_and_no_headline() {
        let (mut report, _) = sample::search_report();
        let search = report.search.as_mut().expect("a search");
        (search.found, search.found_mb_per_s) = (None, None);
        search.reason = Some("even 1 MB/s failed".to_owned());
        let text = report.text(Columns::WIDE);
        assert!(
            text.contains("was not found: even 1 MB/s failed."),
            "{text}"
        );
        let headline =
            crate::model::run::Headline::of(None, None, &[], report.search.as_ref(), &[]);
        assert!(headline.results.is_empty());
    }

    #[test]
    fn generator_lag_in_a_trial_does_not_invalidate_the_report() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("report.json");
        let (mut report, _) = sample::search_report();
        report.search.as_mut().expect("a search").tries[1].generator_valid = false;
        write_json(&report, &path).expect("it is written");
        let stored = StoredReport::read(&path)
            .and_then(StoredReport::whole)
            .expect("a valid report");
        let stored = serde_json::to_value(stored.into_run().expect("a run").search).unwrap();
        assert_eq!(stored["hold"]["latency"]["quantile"], "p99");
        assert_eq!(stored["found"], "10.0 MB/s");
        assert!(stored["tries"][0]["publish_latency"].is_null());
    }
}
