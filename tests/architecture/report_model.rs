//! Each report has one type and one layout, so that no two copies of either can disagree.

use super::rules::{Source, Violation};
use super::scanner::{named_paths, tokens};

const REPORT_CRATE: &str = "perf/report/src/";
/// The modules of `corelog-report`, lowest first. A module imports only what is listed before it.
const REPORT_LAYERS: [&str; 9] = [
    "notation", "model", "migrate", "store", "analysis", "document", "views", "write", "sample",
];
const DOCUMENT: &str = "perf/report/src/document/";
/// Only these places may parse data. All but the first two parse something other than a report.
const READERS: [&str; 9] = [
    "perf/report/src/model/",
    "perf/report/src/migrate.rs",
    // The user's input files, and a capture.
    "perf/src/input/",
    "perf/src/setup/",
    "perf/src/commands/series/set_file.rs",
    "perf/src/commands/capture/",
    "perf/src/commands/sizing/captured_load.rs",
    // Messages between processes.
    "perf/src/commands/worker/",
    "perf/src/commands/local/",
];
const PARSING: [&str; 6] = [
    "Deserialize",
    "checked_json",
    "serde_json::Value",
    "serde_json::from_",
    "serde_json::to_value",
    "serde_json::{",
];

pub fn report_model(source: Source<'_>) -> Vec<Violation> {
    let is_in = |folder: &str| source.path.starts_with(folder);
    if !is_in(REPORT_CRATE) && !is_in("perf/src/") {
        return Vec::new();
    }
    let mut violations = layers(source);
    for (line, text) in (1..).zip(source.product_text().lines()) {
        if PARSING.iter().any(|word| text.contains(word)) && !READERS.into_iter().any(is_in) {
            violations.push(source.violation(line, "read a report with its type in model/"));
        }
        if (text.contains("html!") || text.contains("maud")) && !is_in(DOCUMENT) {
            violations.push(source.violation(line, "only document/ writes HTML"));
        }
    }
    violations
}

fn layers(source: Source<'_>) -> Vec<Violation> {
    let Some(path) = source
        .path
        .strip_prefix(REPORT_CRATE)
        .filter(|path| *path != "lib.rs")
    else {
        return Vec::new();
    };
    let rank = |module: &str| REPORT_LAYERS.iter().position(|layer| *layer == module);
    let Some(own_rank) = path.split(['/', '.']).next().and_then(rank) else {
        return vec![source.violation(1, "this module is missing from REPORT_LAYERS")];
    };
    let tokens = tokens(source.product_text());
    let mut violations = Vec::new();
    for import in named_paths(&tokens, "crate") {
        if rank(import.parts[1]).is_none_or(|rank| rank > own_rank) {
            let name = import.parts.join("::");
            violations.push(source.violation(
                import.line,
                format!("{name} is not listed before {path} in REPORT_LAYERS"),
            ));
        }
    }
    violations
}

#[test]
fn only_the_model_reads_a_report_and_only_the_document_writes_html() {
    let count = |path, text| report_model(Source { path, text }).len();
    for (text, home) in [
        (
            "#[derive(Deserialize)] struct Step;",
            "perf/report/src/model/run/step.rs",
        ),
        ("use serde_json::Value;", "perf/report/src/migrate.rs"),
        (
            "fn page() { html! { p {} } }",
            "perf/report/src/document/html.rs",
        ),
        (
            "use crate::document::Table;",
            "perf/report/src/views/run/mod.rs",
        ),
    ] {
        assert_eq!(count(home, text), 0, "{text}");
        assert_eq!(
            count("perf/report/src/analysis/sweep.rs", text),
            1,
            "{text}"
        );
    }
    assert_eq!(
        count("perf/src/commands/sizing/mod.rs", "use serde::Deserialize;"),
        1
    );
}
