//! The exports of the crate `corelog` are for other people's programs. Our own code imports the inner crates, so it never needs a new export.

use super::rules::{Source, Violation};
use super::scanner::{root_modules, tokens};

/// Files that act as such a program. `src/main.rs` has its own rule.
const PROGRAMS: [&str; 4] = [
    "src/exports/client_example.rs",
    "src/main.rs",
    "tests/formats/released_paths.rs",
    "tests/formats/released_types.rs",
];

pub fn inner_crates_only(source: Source<'_>) -> Vec<Violation> {
    if PROGRAMS.contains(&source.path) {
        return Vec::new();
    }
    let tokens = tokens(source.text);
    let mut imports = root_modules(&tokens, "corelog", None);
    if source.path.starts_with("src/cli/") {
        let depth = source.modules().map(|modules| modules.len());
        let own = root_modules(&tokens, "crate", depth).into_iter();
        imports.extend(own.filter(|import| import.name != "cli"));
    }
    imports
        .iter()
        .map(|import| {
            let reason = format!("import {} from its inner crate", import.name);
            source.violation(import.line, reason)
        })
        .collect()
}

#[test]
fn an_import_through_the_public_api_is_found() {
    for (path, text, count) in [
        ("tests/formats/log.rs", "use corelog::{io, model};", 2),
        ("perf/src/main.rs", "use corelog::client::wait;", 1),
        ("src/cli/acl.rs", "use crate::client::acls;", 1),
        ("src/cli/acl.rs", "use super::super::model;", 1),
        ("src/cli/acl.rs", "use crate::cli::exit;", 0),
        ("src/cli/acl.rs", "use corelog_client::acls;", 0),
        ("tests/formats/released_types.rs", "use corelog::io;", 0),
    ] {
        let found = inner_crates_only(Source { path, text });
        assert_eq!(found.len(), count, "{path}: {text}");
    }
}
