//! How far behind a consumer can fall and still be served from memory.

use corelog_report::document::columns::Columns;

use super::{plain, sized};

/// With replication factor 3, each of the 6 brokers appends 100 MB/s.
fn load<'a>(more: &[&'a str]) -> Vec<&'a str> {
    let load = [
        "--ingest",
        "200MB/s",
        "--disk-space",
        "100TB",
        "--brokers",
        "6",
        "--partitions",
        "18",
    ];
    [&load, more].concat()
}

fn lag_seconds(more: &[&str]) -> (f64, f64) {
    let cache = plain(&load(more)).cache;
    (
        cache.lag_seconds_max.round(),
        cache.lag_seconds_max_at_peak.round(),
    )
}

#[test]
fn the_lag_is_half_the_memory_divided_by_the_appends_of_all_replicas() {
    assert_eq!(lag_seconds(&[]), (320.0, 320.0));
    assert_eq!(lag_seconds(&["--memory", "16GB"]), (80.0, 80.0));
    assert_eq!(lag_seconds(&["--replication-factor", "1"]), (960.0, 960.0));
}

#[test]
fn compression_lengthens_the_lag_and_a_peak_shortens_it() {
    assert_eq!(lag_seconds(&["--compression-ratio", "2"]), (640.0, 640.0));
    assert_eq!(lag_seconds(&["--peak-factor", "4"]), (320.0, 80.0));
}

#[test]
fn the_lag_does_not_exceed_the_retention() {
    assert_eq!(lag_seconds(&["--retention", "1m"]), (60.0, 60.0));
}

#[test]
fn a_cache_that_holds_less_than_was_asked_for_is_remarked() {
    let is_remarked = |cached| {
        let remarks = plain(&load(&["--cached", cached])).remarks;
        remarks.iter().any(|remark| remark.contains("--cached"))
    };
    assert_eq!(["320s", "321s"].map(is_remarked), [false, true]);
}

#[test]
fn text_json_and_html_show_the_lag_as_an_upper_bound() {
    let arguments = load(&["--memory", "16GB", "--framing-factor", "1"]);
    let estimate = super::estimate(&arguments);
    let text = sized(&arguments).unwrap().text(Columns::WIDE);
    for output in [text, sized(&arguments).unwrap().html()] {
        for expected in ["consumer lag served from memory", "80 s", "an upper bound"] {
            assert!(output.contains(expected), "no '{expected}' in {output}");
        }
    }
    let json = serde_json::to_value(&estimate).unwrap();
    assert_eq!(json["cache"]["broker_bytes"], 8_000_000_000u64);
    assert_eq!(json["cache"]["lag_seconds_max"], 80.0);
}
