//! The architecture rules. Each rule is a function from a source file to its violations, and is tested with deliberate violations.

use std::fmt;

use super::one_world::one_world;
use super::perf_layers::perf_layers;
use super::public_api::inner_crates_only;
use super::recovery_decisions::recovery_decisions;
use super::report_model::report_model;
use super::scanner::{Token, named_paths, root_modules, tokens};

/// Modules that share a crate, whose order Cargo cannot enforce. Each may import the rest of its crate, but none of the others in its list.
/// The rest of the crate imports none of them.
const UPPER_MODULES: &[(&str, &[&str])] = &[
    ("base", &["config", "metrics", "protocol", "record"]),
    ("metadata", &["authorizer", "balance", "health", "quota"]),
    ("client", &["skew"]),
    ("coordinator", &["group", "transaction"]),
    ("partition", &["replication"]),
];

/// The paths that may contain `unsafe`, each with the reason.
pub const UNSAFE_PLACES: &[(&str, &str)] = &[
    (
        "src/io/",
        "raw file descriptors, io_uring and aligned memory",
    ),
    (
        "perf/engine/src/baseline/ring.rs",
        "raw io_uring submissions and the aligned memory they need",
    ),
];

/// A longer file probably has more than one responsibility.
pub const FILE_LINES_MAX: usize = 600;

/// The files that may be longer, each with its own bound and the reason.
pub const LONGER_FILES: &[(&str, usize, &str)] = &[];

/// Catch-all module names, which attract unrelated code.
const CATCH_ALL_NAMES: &[&str] = &[
    "util", "utils", "helper", "helpers", "manager", "managers", "types", "common", "misc",
];

/// What a crate's `lib.rs` says before any code.
const MOD_DOC_PARTS: &[&str] = &["Owns", "Must never know", "Runs on", "After a crash"];

#[derive(Debug)]
pub struct Violation {
    path: String,
    line: usize,
    reason: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.reason)
    }
}

/// A source file by its path from the repository's root.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub path: &'a str,
    pub text: &'a str,
}

impl<'a> Source<'a> {
    pub fn violation(&self, line: usize, reason: impl Into<String>) -> Violation {
        Violation {
            path: self.path.to_owned(),
            line,
            reason: reason.into(),
        }
    }

    /// Returns the file's non-test code: nothing for a test file, and otherwise the text without its inline tests.
    pub fn product_text(&self) -> &'a str {
        let is_of_tests = FILES_OF_TESTS.iter().any(|name| self.path.ends_with(name));
        if is_of_tests || self.path.contains("/tests/") {
            return "";
        }
        let tests = self.text.find("mod tests {");
        &self.text[..tests.unwrap_or(self.text.len())]
    }

    /// The crate and the modules of the file: `src/io/clock.rs` is in io, clock; `src/io/lib.rs` in io; `src/lib.rs` in none.
    pub fn modules(&self) -> Option<Vec<&str>> {
        let path = self.path.strip_prefix("src/")?.strip_suffix(".rs")?;
        let mut modules: Vec<&str> = path.split('/').collect();
        if matches!(modules.last(), Some(&("mod" | "lib" | "main"))) {
            modules.pop();
        }
        Some(modules)
    }
}

/// Folders that must access files and directories through `io::fs`.
const FILES_THROUGH_IO: [&str; 8] = [
    "src/api/",
    "src/broker/",
    "src/controller/",
    "src/coordinator/",
    "src/partition/",
    "src/shard/",
    "src/storage/",
    "src/writer/",
];

/// Files that hold nothing but tests.
const FILES_OF_TESTS: [&str; 2] = ["/tests.rs", "/fault_sweep.rs"];

pub fn check(source: Source<'_>) -> Vec<Violation> {
    let rules = [
        upper_modules,
        shard_folders,
        recovery_decisions,
        inner_crates_only,
        perf_layers,
        report_model,
        files_through_io,
        one_world,
        unsafe_only_where_named,
        file_length,
        mod_doc,
        catch_all_names,
        unfinished_code,
    ];
    rules.iter().flat_map(|rule| rule(source)).collect()
}

fn upper_modules(source: Source<'_>) -> Vec<Violation> {
    let modules = source.modules().unwrap_or_default();
    let is_own_crate = |(name, _): &&(&str, _)| Some(name) == modules.first();
    let Some((_, upper)) = UPPER_MODULES.iter().find(is_own_crate) else {
        return Vec::new();
    };
    root_modules(&tokens(source.text), "crate", Some(modules.len() - 1))
        .into_iter()
        .filter(|import| upper.contains(&&*import.name) && modules.get(1) != Some(&&*import.name))
        .map(|import| {
            let reason = format!(
                "only higher crates may import {}: return a value upwards, or move what both need down",
                import.name
            );
            source.violation(import.line, reason)
        })
        .collect()
}

/// The folders of the shard; each uses only those before it.
const SHARD_FOLDERS: [&str; 13] = [
    "hosted",
    "transaction_calls",
    "write",
    "remote",
    "read",
    "shares",
    "upkeep",
    "coordinators",
    "groups",
    "transactions",
    "lifecycle",
    "replication",
    "tiering",
];

/// The folders of `src/shard/replication/`; each uses only those before it.
const REPLICATION_FOLDERS: [&str; 4] = ["repair", "leader", "follower", "isr"];

fn shard_folders(source: Source<'_>) -> Vec<Violation> {
    let mut violations = folder_order(source, &[], &SHARD_FOLDERS);
    violations.extend(folder_order(source, &["replication"], &REPLICATION_FOLDERS));
    violations
}

/// Finds imports of a later folder of the shard crate's module `parent`, or of the files that wire the folders together.
fn folder_order(source: Source<'_>, parent: &[&str], folders: &[&str]) -> Vec<Violation> {
    let directory = [&["src/shard"], parent].concat().join("/");
    let is_own = |folder: &&str| source.path.starts_with(&format!("{directory}/{folder}/"));
    let Some(own) = folders.iter().position(is_own) else {
        return Vec::new();
    };
    let is_later =
        |name: &&str| folders[own + 1..].contains(name) || ["parts", "runtime"].contains(name);
    named_paths(&tokens(source.product_text()), "crate")
        .iter()
        .filter(|path| {
            let inside = path.parts[1..].strip_prefix(parent);
            inside.and_then(<[_]>::first).is_some_and(is_later)
        })
        .map(|path| source.violation(path.line, "a part of the shard uses a later one"))
        .collect()
}

/// Non-test code must access files through `io::fs`. Inline tests are exempt.
fn files_through_io(source: Source<'_>) -> Vec<Violation> {
    let is_above_io = FILES_THROUGH_IO
        .iter()
        .any(|place| source.path.starts_with(place));
    if !is_above_io {
        return Vec::new();
    }
    let idents: Vec<_> = tokens(source.product_text())
        .into_iter()
        .filter_map(|placed| match placed.token {
            Token::Ident(word) => Some((word, placed.line)),
            _ => None,
        })
        .collect();
    idents
        .windows(2)
        .filter(|pair| ["std", "unix"].contains(&pair[0].0) && pair[1].0 == "fs")
        .map(|pair| {
            source.violation(
                pair[1].1,
                "std::fs is named outside src/io: files and directories go through io::fs",
            )
        })
        .collect()
}

fn unsafe_only_where_named(source: Source<'_>) -> Vec<Violation> {
    if UNSAFE_PLACES
        .iter()
        .any(|(place, _)| source.path.starts_with(place))
        || source.path.starts_with("tests/")
    {
        return Vec::new();
    }
    lines_with(source, "unsafe")
        .map(|line| {
            source.violation(
                line,
                "unsafe stands outside the places that UNSAFE_PLACES names",
            )
        })
        .collect()
}

fn file_length(source: Source<'_>) -> Vec<Violation> {
    let lines = source.text.lines().count();
    let exception = LONGER_FILES.iter().find(|(path, ..)| *path == source.path);
    let lines_max = exception.map_or(FILE_LINES_MAX, |&(_, lines_max, _)| lines_max);
    if lines <= lines_max {
        return Vec::new();
    }
    let reason = format!(
        "{lines} lines, more than {lines_max}: is it still one noun? Else split it by noun"
    );
    vec![source.violation(lines, reason)]
}

fn mod_doc(source: Source<'_>) -> Vec<Violation> {
    let is_root = source.path.ends_with("/mod.rs") || source.path.ends_with("/lib.rs");
    if !is_root || source.path.starts_with("tests/") {
        return Vec::new();
    }
    let doc: Vec<&str> = source
        .text
        .lines()
        .map_while(|line| line.strip_prefix("//!"))
        .collect();
    if doc.is_empty() {
        return vec![source.violation(1, "it does not open with //!: say what the folder owns")];
    }
    let doc = doc.join(" ");
    // A crate and its upper modules say all four; any other folder says what it is.
    let is_layer = match source.modules().as_deref() {
        Some([] | [_]) => true,
        Some([own, module]) => UPPER_MODULES
            .iter()
            .any(|(name, upper)| name == own && upper.contains(module)),
        _ => false,
    };
    let missing: Vec<&str> = MOD_DOC_PARTS
        .iter()
        .copied()
        .filter(|part| !doc.to_lowercase().contains(&part.to_lowercase()))
        .collect();
    if is_layer && !missing.is_empty() {
        return vec![source.violation(
            1,
            format!(
                "the //! of this folder does not say: {}",
                missing.join(", ")
            ),
        )];
    }
    Vec::new()
}

fn catch_all_names(source: Source<'_>) -> Vec<Violation> {
    let path = source.path.strip_suffix(".rs").unwrap_or(source.path);
    path.split('/')
        .filter(|name| CATCH_ALL_NAMES.contains(name))
        .map(|name| {
            source.violation(
                1,
                format!("{name} says nothing and so collects everything: name the noun"),
            )
        })
        .collect()
}

fn unfinished_code(source: Source<'_>) -> Vec<Violation> {
    // The markers are assembled from pieces, so that this file does not match them.
    let marks = [
        ["TO", "DO"],
        ["FIX", "ME"],
        ["todo", "!("],
        ["unimplemented", "!("],
        ["allow(dead", "_code"],
    ];
    let mut violations = Vec::new();
    for (index, line) in source.text.lines().enumerate() {
        for mark in marks.map(|parts| parts.concat()) {
            if line.contains(&mark) {
                violations.push(
                    source.violation(index + 1, format!("{mark}: finish it or leave it out")),
                );
            }
        }
    }
    violations
}

fn lines_with<'a>(source: Source<'a>, word: &'a str) -> impl Iterator<Item = usize> + 'a {
    tokens(source.text)
        .into_iter()
        .filter(move |placed| placed.token == Token::Ident(word))
        .map(|placed| placed.line)
}

#[cfg(test)]
mod planted {
    use super::*;

    fn reasons(path: &str, text: &str) -> Vec<String> {
        check(Source { path, text })
            .iter()
            .map(Violation::to_string)
            .collect()
    }

    fn assert_found(path: &str, text: &str, expected: &str) {
        let found = reasons(path, text);
        assert!(
            found.len() == 1 && found[0].contains(expected),
            "planted {expected:?}, found {found:?}"
        );
    }

    #[test]
    fn an_import_of_an_upper_module_of_the_same_crate_is_found() {
        for (path, text, module) in [
            ("src/base/model/ids.rs", "use crate::config::X;", "config"),
            (
                "src/base/record/crc.rs",
                "use super::super::metrics;",
                "metrics",
            ),
            (
                "src/coordinator/group/id.rs",
                "use crate::{transaction, x};",
                "transaction",
            ),
            ("src/metadata/image.rs", "use super::health::X;", "health"),
        ] {
            assert_found(
                path,
                text,
                &format!("only higher crates may import {module}"),
            );
        }
        let fine = "use crate::{model::Offset, record::x}; use super::y;";
        assert!(reasons("src/base/record/crc.rs", fine).is_empty());
    }

    #[test]
    fn unsafe_outside_its_places_is_found() {
        let text = "fn f() { unsafe { g() } }";
        assert_found("src/shard/tick.rs", text, "unsafe stands outside");
        assert!(reasons("src/io/disk.rs", text).is_empty());
        let words = "// unsafe\nconst A: &str = \"unsafe\";";
        assert!(reasons("src/shard/tick.rs", words).is_empty());
    }

    #[test]
    fn file_access_that_bypasses_io_is_found() {
        let expected = "std::fs is named outside src/io";
        for text in [
            "use std::fs;",
            "use std::os::unix::fs::FileExt;",
            "use std::{fs, io};",
            "fn f() { std::fs::remove_file(p); }",
        ] {
            assert_found("src/storage/scan.rs", text, expected);
            assert_found("src/broker/node.rs", text, expected);
        }
        for (path, text) in [
            ("src/storage/scan.rs", "use corelog_io::fs;"),
            ("src/storage/scan.rs", "mod tests { use std::fs; }"),
            ("src/cli/log_dump.rs", "use std::fs;"),
        ] {
            assert!(reasons(path, text).is_empty(), "{path}: {text}");
        }
    }

    #[test]
    fn a_long_file_is_found() {
        assert!(reasons("src/api/fetch.rs", &"//\n".repeat(FILE_LINES_MAX)).is_empty());
        assert_found(
            "src/api/fetch.rs",
            &"//\n".repeat(FILE_LINES_MAX + 1),
            "601 lines",
        );
    }

    #[test]
    fn a_folder_that_does_not_say_what_it_owns_is_found() {
        assert_found(
            "src/storage/recovery/mod.rs",
            "mod x;",
            "does not open with //!",
        );
        let doc = "//! Owns: x. Must never know: y.\n//! Runs on: z.\n";
        assert_found("src/storage/lib.rs", doc, "does not say: After a crash");
        assert!(
            reasons(
                "src/storage/lib.rs",
                &format!("{doc}//! After a crash: w.\n")
            )
            .is_empty()
        );
    }

    #[test]
    fn a_catch_all_name_is_found() {
        assert_found("src/storage/utils.rs", "", "utils says nothing");
        assert_found("src/api/helpers/fetch.rs", "", "helpers says nothing");
    }

    #[test]
    fn unfinished_code_is_found() {
        assert_found(
            "src/api/fetch.rs",
            &["// TO", "DO later"].concat(),
            "finish it or leave it out",
        );
        assert_found(
            "src/api/fetch.rs",
            &["fn f() { todo", "!() }"].concat(),
            "finish it or leave it out",
        );
    }

    #[test]
    fn a_part_of_the_shard_that_uses_a_later_one_is_found() {
        let text = "use crate::groups::host::GroupHost;";
        assert_found("src/shard/write/intake.rs", text, "uses a later one");
        assert!(reasons("src/shard/lifecycle/roles.rs", text).is_empty());
    }
}
