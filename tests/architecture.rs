//! Checks the repository against the rules in `architecture/rules.rs`, which Cargo cannot enforce, and checks that the paths named in the documents
//! exist.

#[path = "architecture/build_commit.rs"]
mod build_commit;
#[path = "architecture/import_cycles.rs"]
mod import_cycles;
#[path = "architecture/one_world.rs"]
mod one_world;
#[path = "architecture/perf_layers.rs"]
mod perf_layers;
#[path = "architecture/public_api.rs"]
mod public_api;
#[path = "architecture/recovery_decisions.rs"]
mod recovery_decisions;
#[path = "architecture/report_model.rs"]
mod report_model;
#[path = "architecture/rules.rs"]
mod rules;
#[path = "architecture/scanner.rs"]
mod scanner;
#[path = "architecture/unit_cycles.rs"]
mod unit_cycles;

use std::fs;
use std::path::Path;

use one_world::{REAL_WORLD_EXCEPTIONS, real_world_uses};
use rules::{FILE_LINES_MAX, LONGER_FILES, Source, UNSAFE_PLACES, Violation, check};

/// The files that a produce request passes through, in the order in which a newcomer should read them.
const READING_ORDER: [&str; 7] = [
    "src/server/connection.rs",
    "src/api/records/produce.rs",
    "src/shard/router.rs",
    "src/partition/replica.rs",
    "src/storage/log.rs",
    "src/storage/appender.rs",
    "src/io/disk/log_file.rs",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Every Rust file of the product and its tests, by its path from the root.
fn rust_files() -> Vec<String> {
    fn walk(folder: &Path, found: &mut Vec<String>) {
        let entries =
            fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        for path in entries.map(|entry| {
            entry
                .expect("a folder of the repository can be read")
                .path()
        }) {
            if path.is_dir() {
                walk(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(
                    path.strip_prefix(root())
                        .expect("it was found below")
                        .display()
                        .to_string(),
                );
            }
        }
    }
    let mut found = Vec::new();
    for folder in [
        "src",
        "perf/src",
        "perf/engine/src",
        "perf/report/src",
        "perf/sizing/src",
        "tests",
    ] {
        walk(&root().join(folder), &mut found);
    }
    found.sort();
    found
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn assert_none(violations: &[Violation]) {
    let list: Vec<String> = violations.iter().map(Violation::to_string).collect();
    assert!(
        list.is_empty(),
        "{} violations of the architecture:\n{}",
        list.len(),
        list.join("\n")
    );
}

#[test]
fn every_file_keeps_the_rules() {
    let mut violations = Vec::new();
    for path in rust_files() {
        violations.extend(check(Source {
            path: &path,
            text: &read(&path),
        }));
    }
    assert_none(&violations);
}

fn check_folder(folder: &str, check: impl FnOnce(&[Source<'_>])) {
    let paths = rust_files()
        .into_iter()
        .filter(|path| path.starts_with(folder));
    let files: Vec<_> = paths.map(|path| (read(&path), path)).collect();
    let sources: Vec<_> = files
        .iter()
        .map(|(text, path)| Source { path, text })
        .collect();
    assert!(!sources.is_empty(), "{folder} has no files");
    check(&sources);
}

#[test]
fn the_files_of_sizing_form_no_import_cycle() {
    for folder in ["perf/sizing/src/", "perf/src/commands/sizing/"] {
        check_folder(folder, |sources| {
            assert_eq!(import_cycles::find(sources), None, "in {folder}");
        });
    }
}

#[test]
fn the_files_of_the_data_path_form_no_import_cycle_but_the_named_ones() {
    for folder in unit_cycles::CRATES {
        check_folder(folder, |sources| {
            let mut imports = unit_cycles::imports(sources);
            for &(from, to, reason) in unit_cycles::MUTUAL_RECURSIONS {
                let is_needed = imports.remove(&(from, to)) && imports.contains(&(to, from));
                assert!(
                    is_needed || !from.starts_with(folder),
                    "{from} and {to} may import each other ({reason}) and do not"
                );
            }
            let cycle = import_cycles::cycle_among(imports);
            assert_eq!(cycle, None, "each of these files imports the next");
        });
    }
}

#[test]
fn every_exception_is_still_needed() {
    for (path, lines_max, reason) in LONGER_FILES {
        let lines = read(path).lines().count();
        assert!(
            lines > FILE_LINES_MAX,
            "{path} ({reason}) has {lines} lines and needs no exception of {lines_max}"
        );
    }
    for (place, reason) in UNSAFE_PLACES {
        assert!(
            root().join(place).exists(),
            "{place} may hold unsafe ({reason}) and does not exist"
        );
    }
    for &(path, name, reason) in REAL_WORLD_EXCEPTIONS {
        let text = read(path);
        let uses = real_world_uses(Source { path, text: &text });
        assert!(
            uses.iter().any(|found| found.name == name),
            "{path} may name {name} ({reason}) and does not"
        );
    }
}

/// Returns the paths in backticks that start with one of the repository's top-level folders.
fn named_paths(text: &str) -> Vec<(usize, String)> {
    let folders = [
        "src/", "perf/", "tests/", "scripts/", "results/", "fuzz/", "docs/", ".ci/",
    ];
    let mut found = Vec::new();
    for (index, line) in text.lines().enumerate() {
        for quoted in line.split('`').skip(1).step_by(2) {
            let path = quoted.split(' ').next().unwrap_or_default();
            if folders.iter().any(|folder| path.starts_with(folder)) {
                found.push((index + 1, path.to_owned()));
            }
        }
    }
    found
}

#[test]
fn every_path_that_the_map_and_the_readme_name_exists() {
    let mut violations = Vec::new();
    for document in ["ARCHITECTURE.md", "README.md"] {
        let text = read(document);
        for (line, path) in named_paths(&text) {
            if !root().join(&path).exists() {
                let source = Source {
                    path: document,
                    text: &text,
                };
                violations.push(source.violation(line, format!("{path} does not exist")));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn the_map_gives_the_reading_order_and_stays_a_map() {
    let map = read("ARCHITECTURE.md");
    let mut from = 0;
    for path in READING_ORDER {
        let at = map[from..].find(path);
        from += at.unwrap_or_else(|| {
            panic!("ARCHITECTURE.md: {path} is missing from the reading order, or misplaced")
        });
    }
    assert!(
        map.lines().count() < 200,
        "ARCHITECTURE.md is a map, not a book: fewer than 200 lines"
    );
    let folders = ["src", "perf/src", "perf/engine/src"]
        .into_iter()
        .flat_map(|folder| fs::read_dir(root().join(folder)).expect("src can be read"));
    for path in folders
        .map(|entry| entry.expect("src can be read").path())
        .filter(|path| path.is_dir())
    {
        let folder = path.strip_prefix(root()).expect("it was found below");
        let name = format!("`{}/`", folder.display());
        assert!(
            map.contains(&name),
            "ARCHITECTURE.md: the code map does not tell what {name} is"
        );
    }
}

#[test]
fn an_election_with_damage_takes_at_most_seven_files_to_read() {
    let map = read("ARCHITECTURE.md");
    let mut sections = map.split("\n## ");
    let section =
        sections.find(|section| section.starts_with("Reading order: an election with damage"));
    let paths = named_paths(section.expect("ARCHITECTURE.md has that reading order"));
    let file_count = paths
        .iter()
        .filter(|(_, path)| path.ends_with(".rs"))
        .count();
    assert!((1..=7).contains(&file_count), "it names {file_count} files");
}

#[test]
fn only_paths_of_the_repository_are_checked_in_documents() {
    let text =
        "`src/io/disk.rs` and `scripts/test --all`\nnot `target/x`, `broker.rack` or src/plain";
    assert_eq!(
        named_paths(text),
        [
            (1, "src/io/disk.rs".to_owned()),
            (1, "scripts/test".to_owned())
        ]
    );
}
