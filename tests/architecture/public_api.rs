//! The exports of the crate `corelog` are for other people's programs. Our own code imports the inner crates, so it never needs a new export.

use super::rules::{Source, Violation};
use super::scanner::{root_modules, tokens};

/// The one file that acts as such a program.
const EXAMPLE: &str = "src/exports/client_example.rs";

pub fn inner_crates_only(source: Source<'_>) -> Vec<Violation> {
    if source.path == EXAMPLE {
        return Vec::new();
    }
    let tokens = tokens(source.text);
    let imports = root_modules(&tokens, "corelog", None);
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
        ("src/cli/acl.rs", "use corelog::client::acls;", 1),
        ("src/cli/acl.rs", "use crate::cli::exit;", 0),
        ("src/cli/acl.rs", "use corelog_client::acls;", 0),
        (EXAMPLE, "use corelog::client;", 0),
    ] {
        let found = inner_crates_only(Source { path, text });
        assert_eq!(found.len(), count, "{path}: {text}");
    }
}
