//! Checks the documentation: links resolve, stored reports stay small, and the generated references are current.

#[path = "documents/references.rs"]
mod references;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// What a checkout carries of reports.
const RESULTS_BYTES_MAX: u64 = 4 * 1000 * 1000;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// What git keeps of `results/`; runs that somebody made and did not commit are nobody else's.
fn kept_results() -> Vec<String> {
    let listed = Command::new("git")
        .args(["ls-files", "results"])
        .current_dir(root())
        .output()
        .expect("git lists the files of this checkout");
    let listed = String::from_utf8(listed.stdout).expect("the names are text");
    listed.lines().map(str::to_owned).collect()
}

fn documents() -> Vec<PathBuf> {
    let mut documents: Vec<PathBuf> = [
        "README.md",
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
    ]
    .iter()
    .map(|name| root().join(name))
    .collect();
    documents.push(root().join("results/README.md"));
    for folder in ["docs", "perf"] {
        let entries = fs::read_dir(root().join(folder)).expect("the folder is there");
        documents.extend(
            entries
                .map(|entry| entry.expect("the folder reads").path())
                .filter(|path| path.extension().is_some_and(|it| it == "md")),
        );
    }
    documents
}

/// Where the `[text](target)` of a Markdown text lead, but for other sites and places in the same page.
fn links(text: &str) -> impl Iterator<Item = &str> {
    text.split("](")
        .skip(1)
        .filter_map(|rest| rest.split(')').next())
        .map(|target| target.split('#').next().unwrap_or_default())
        .filter(|target| !target.is_empty() && !target.contains("://"))
}

#[test]
fn every_link_of_the_documents_leads_to_a_file() {
    let mut count = 0;
    for document in documents() {
        let text = fs::read_to_string(&document).expect("the document reads");
        for target in links(&text) {
            let path = document.parent().expect("it is in a folder").join(target);
            assert!(path.exists(), "{}: {target}", document.display());
            count += 1;
        }
    }
    assert!(count > 20, "only {count} links were found");
}

#[test]
fn every_folder_of_results_is_explained_and_all_are_small() {
    let index = fs::read_to_string(root().join("results/README.md")).expect("it reads");
    let files = kept_results();
    assert!(!files.is_empty(), "git keeps no results");
    let mut bytes = 0;
    for file in files {
        if let Some((folder, _)) = file["results/".len()..].split_once('/') {
            assert!(
                index.contains(&format!("]({folder}/")),
                "results/README.md does not say what {folder} shows"
            );
        }
        // A file that was just removed is not committed yet.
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
    let kept = kept_results();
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
