//! The shard and the broker only observe and execute a replica's recovery. `src/partition/recovery/` decides.

use super::rules::{Source, Violation};
use super::scanner::{Token, tokens};

/// What the metadata says about elections and bounds. No file of theirs reads it.
const ELECTION_STATE: &[&str] = &[
    "awaited_replicas",
    "can_do_without",
    "counts_on",
    "deleted_end",
    "deleted_ends",
    "elr",
    "ends_below_bounds",
    "has_deleted_all_before",
    "has_unverified_leader",
    "is_eligible",
    "is_too_short_to_lead",
    "last_known",
    "reported_log_end",
    "unclean_election_epoch",
];

/// Fields of the metadata's `Partition` whose names other types use too. The shard calls it `state`.
const STATE_FIELDS: &[&str] = &["bounds", "candidates", "verification"];

/// The names that request an election or remove records, each with the paths that may use it.
const RESERVED: &[(&str, &[&str])] = &[
    ("ElectUnclean", &[]),
    ("Forfeit", &[]),
    ("ReportLogEnd", &[]),
    ("Withdraw", &[]),
    ("Removed", &[TRUNCATOR]),
    ("Remainder", &[TRUNCATOR]),
    ("TailTruncation", &[TRUNCATOR]),
    ("remove_local_records", &[TRUNCATOR]),
    ("set_segments_aside", &[TRUNCATOR]),
    ("start_over", &[TRUNCATOR]),
    ("truncate_known", &[TRUNCATOR]),
    (
        "Truncator",
        &[
            TRUNCATOR,
            "src/shard/lifecycle/truncations.rs",
            "src/shard/lifecycle/test_role.rs",
            "src/shard/parts.rs",
        ],
    ),
];

const TRUNCATOR: &str = "src/shard/lifecycle/truncator";

pub fn recovery_decisions(source: Source<'_>) -> Vec<Violation> {
    let is_checked = ["src/shard/", "src/broker/"]
        .iter()
        .any(|folder| source.path.starts_with(folder));
    if !is_checked || source.path == "src/shard/test_shard.rs" {
        return Vec::new();
    }
    let mut violations = Vec::new();
    let mut previous = "";
    for placed in tokens(source.product_text()) {
        let Token::Ident(word) = placed.token else {
            continue;
        };
        let is_reserved = |(name, paths): &(&str, &[&str])| {
            *name == word && !paths.iter().any(|path| source.path.starts_with(path))
        };
        if ELECTION_STATE.contains(&word)
            || previous == "state" && STATE_FIELDS.contains(&word)
            || RESERVED.iter().any(is_reserved)
        {
            let reason = format!("{word} belongs to a decision of src/partition/recovery/");
            violations.push(source.violation(placed.line, reason));
        }
        previous = word;
    }
    violations
}

#[test]
fn a_decision_in_the_shard_is_found() {
    let count = |path, text| recovery_decisions(Source { path, text }).len();
    let review = "src/shard/replication/isr/review.rs";
    assert_eq!(
        count(review, "state.counts_on(me, loss) || state.bounds.is_set()"),
        2
    );
    assert_eq!(
        count(review, "let removed = Removed::Discard; // counts_on"),
        1
    );
    assert_eq!(
        count(review, "request.bounds; bounds::start_request(facts)"),
        0
    );
    assert_eq!(
        count("src/shard/lifecycle/truncator.rs", "Removed::Discard"),
        0
    );
    assert_eq!(count("src/broker/node_lifecycle.rs", "state.elr"), 1);
    assert_eq!(count("src/partition/recovery/step.rs", "state.elr"), 0);
}
