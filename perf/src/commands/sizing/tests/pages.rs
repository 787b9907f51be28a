//! The HTML report is self-contained and agrees with the text report.

use super::sized;

const LOAD: [&str; 4] = ["--ingest", "1GB/s", "--disk-space", "350TB"];

#[test]
fn a_page_is_self_contained_and_supports_phones_and_dark_mode() {
    for arguments in [&LOAD[..], &["--reference"]] {
        let page = sized(arguments).unwrap().html();
        assert!(page.starts_with("<!DOCTYPE html>") && page.ends_with("</html>"));
        assert!(page.contains("prefers-color-scheme: dark"));
        assert!(page.contains("width=device-width"));
        corelog_report::document::assert_layout(&page, "The fullest ");
        for outside in ["http://", "https://", "<script", "<link", "src="] {
            let found = page.replace("http://www.w3.org/2000/svg", "");
            assert!(!found.contains(outside), "the page needs {outside}");
        }
    }
}

#[test]
fn the_chart_has_a_line_and_a_legend_for_each_curve() {
    let page = sized(&LOAD).unwrap().html();
    let (_, page) = page.split_once("Brokers by ingest rate").unwrap();
    assert_eq!(page.matches("class=\"key\"").count(), 5);
    assert!(page.matches("<polyline").count() >= 5);
}

#[test]
fn the_page_says_how_many_brokers() {
    assert!(
        sized(&LOAD)
            .unwrap()
            .html()
            .contains("9 brokers for 1 GB/s")
    );
}
