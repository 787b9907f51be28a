//! Renders the stored one-broker report.

use std::fs;
use std::path::{Path, PathBuf};

use corelog_report::document::columns::Columns;
use corelog_report::document::{View, assert_layout};

use super::{render, view};

fn stored() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases/reports/2027-01-02-one-broker")
}

#[test]
fn the_text_and_the_page_have_the_answer_the_two_counts_and_the_hardware() {
    let rendering = view(&stored()).unwrap();
    let page = rendering.html("");
    assert_layout(&page, "What the broker stored");
    assert!(page.contains("Topic led: throughput") && page.contains("--one-broker"));
    let text = Vec::from_iter(rendering.text(Columns::WIDE).split_whitespace()).join(" ");
    for part in [
        "383 MB/s for 60 s",
        "at least 9 brokers",
        "Buy 12",
        "may carry more",
        "2.00GHz, 2 cores",
        "/dev/vda, ext4",
        " GB",
        "io_uring",
    ] {
        assert!(
            page.contains(part) && text.contains(part),
            "{part} is missing in {text}"
        );
    }
}

#[test]
fn a_report_with_a_failed_audit_is_rendered_without_a_count() {
    let directory = tempfile::tempdir().unwrap();
    let json = fs::read_to_string(stored().join("report.json")).unwrap();
    let failed = json.replace("\"failures\": []", "\"failures\": [\"a record is lost\"]");
    fs::write(directory.path().join("report.json"), failed).unwrap();
    render(directory.path()).unwrap();
    for name in ["report.txt", "report.html"] {
        let text = fs::read_to_string(directory.path().join(name)).unwrap();
        assert!(text.contains("FAILED: a record is lost") && !text.contains("Buy"));
    }
}

#[test]
fn another_report_is_refused() {
    let error = view(&stored().with_file_name("2026-12-29-reproduce")).err();
    assert!(error.unwrap().to_string().contains("not a report of"));
}
