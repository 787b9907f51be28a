//! Checks the documentation: links resolve, the manual and the stored reports stay small, and the generated references are current.

#[path = "documents/links.rs"]
mod links;
#[path = "documents/references.rs"]
mod references;

use std::fs;
use std::path::Path;
use std::process::Command;

/// The size limit for all stored reports in a checkout.
const RESULTS_BYTES_MAX: u64 = 4 * 1000 * 1000;

/// The manual is `docs/` without the generated references.
const MANUAL_PAGES_MAX: usize = 16;
const MANUAL_WORDS_MAX: usize = 27_000;
const README_WORDS_MAX: usize = 899;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The files that git tracks in a folder. That leaves out builds, and reports that a user has not committed.
fn tracked_files(folder: &str) -> Vec<String> {
    let listed = Command::new("git")
        .args(["ls-files", folder])
        .current_dir(root())
        .output()
        .expect("git lists the files of this checkout");
    let listed = String::from_utf8(listed.stdout).expect("the names are text");
    listed.lines().map(str::to_owned).collect()
}

/// Counts as `wc -w` does.
fn word_count(file: &str) -> usize {
    let text = fs::read_to_string(root().join(file)).expect("the page reads");
    text.split_whitespace().count()
}

#[test]
fn the_manual_stays_short() {
    let pages: Vec<_> = tracked_files("docs")
        .into_iter()
        .filter(|file| file.ends_with(".md") && !file.ends_with("-reference.md"))
        .map(|file| (word_count(&file), file))
        .collect();
    assert!((1..=MANUAL_PAGES_MAX).contains(&pages.len()), "{pages:?}");
    let words: usize = pages.iter().map(|(words, _)| words).sum();
    assert!(words <= MANUAL_WORDS_MAX, "{words} words: {pages:?}");
}

#[test]
fn the_readme_stays_short() {
    let words = word_count("README.md");
    assert!(words <= README_WORDS_MAX, "README.md has {words} words");
}

#[test]
fn every_folder_of_results_is_explained_and_all_are_small() {
    let index = fs::read_to_string(root().join("results/README.md")).expect("it reads");
    let files = tracked_files("results");
    assert!(!files.is_empty(), "git keeps no results");
    let mut bytes = 0;
    for file in files {
        if let Some((folder, _)) = file["results/".len()..].split_once('/') {
            assert!(
                index.contains(&format!("]({folder}/")),
                "results/README.md does not say what {folder} shows"
            );
        }
        // Git still lists a deleted file until the deletion is committed.
        bytes += fs::metadata(root().join(file)).map_or(0, |it| it.len());
    }
    assert!(
        bytes < RESULTS_BYTES_MAX,
        "results/ has {bytes} bytes; see scripts/pack-results"
    );
}

/// The values of an attribute in a page, quoted or not.
fn attribute_values<'a>(page: &'a str, name: &str) -> Vec<&'a str> {
    let value = |rest: &'a str| match rest.strip_prefix('"') {
        Some(quoted) => quoted.split('"').next(),
        None => rest.split([' ', '>']).next(),
    };
    let start = format!(" {name}=");
    page.split(&start).skip(1).filter_map(value).collect()
}

#[test]
fn every_link_and_anchor_in_the_stored_pages_resolves() {
    let kept = ["results", "tests/releases/reports"]
        .map(tracked_files)
        .concat();
    let read = |path: &Path| fs::read_to_string(path).expect("the page reads");
    let mut count = 0;
    for file in kept.iter().filter(|file| file.ends_with(".html")) {
        let path = root().join(file);
        let page = read(&path);
        let links = ["href", "src"].map(|name| attribute_values(&page, name));
        for link in links.concat().iter().filter(|link| !link.contains("://")) {
            let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = match target {
                "" => path.clone(),
                relative => path.with_file_name(relative),
            };
            assert!(target.is_file(), "{file}: {link} does not exist");
            assert!(
                anchor.is_empty() || attribute_values(&read(&target), "id").contains(&anchor),
                "{file}: no element has the id of {link}"
            );
            count += 1;
        }
    }
    assert!(count > 0, "no links were found");
}
