//! Every link to a page leads to a file, and every anchor to a heading: in Markdown, and in sources, scripts and alert rules.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::{root, tracked_files};

/// Outside Markdown links, a page is named by its path from the root, which starts with one of these.
const FOLDERS: [&str; 6] = ["docs/", "packaging/", "perf/", "scripts/", "src/", "tests/"];

fn lines_outside_code_blocks(page: &str) -> impl Iterator<Item = &str> {
    let mut is_in_block = false;
    page.lines().filter(move |line| {
        is_in_block ^= line.trim_start().starts_with("```");
        !is_in_block
    })
}

fn is_in_anchor(character: char) -> bool {
    character.is_alphanumeric() || "-_".contains(character)
}

/// The anchors that GitHub gives to the headings of a page. A repeated heading gets `-1`, `-2` and so on.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in lines_outside_code_blocks(page).filter(|line| line.starts_with('#')) {
        let heading = line.trim_start_matches('#').trim();
        let mut first = heading.to_lowercase().replace(' ', "-");
        first.retain(is_in_anchor);
        let mut anchor = first.clone();
        let mut repeat_count = 0;
        while !anchors.insert(anchor) {
            repeat_count += 1;
            anchor = format!("{first}-{repeat_count}");
        }
    }
    anchors
}

/// The targets of `[text](target)`, apart from other sites.
fn markdown_links(page: &str) -> Vec<&str> {
    lines_outside_code_blocks(page)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next())
        .filter(|target| !target.contains("://"))
        .collect()
}

/// The pages that a text names by their path from the root, with their anchors.
fn named_pages(text: &str) -> Vec<&str> {
    let is_separator = |character: char| !is_in_anchor(character) && !"/.#".contains(character);
    text.lines()
        .filter(|line| line.contains(".md"))
        .flat_map(|line| line.split(is_separator))
        .map(|word| word.trim_end_matches(['.', '#']))
        .filter(|word| FOLDERS.iter().any(|folder| word.starts_with(folder)))
        .filter(|word| word.ends_with(".md") || word.contains(".md#"))
        .collect()
}

/// Why `link` leads nowhere. Its path is relative to `folder`, and an anchor alone refers to `source`.
fn defect(link: &str, folder: &Path, source: &Path) -> Option<&'static str> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() {
        source.to_owned()
    } else {
        folder.join(path)
    };
    if !target.exists() {
        return Some("no such file");
    }
    if anchor.is_empty() || target.extension().is_none_or(|extension| extension != "md") {
        return None;
    }
    let page = fs::read_to_string(&target).expect("the page reads");
    (!anchors(&page).contains(anchor)).then_some("no such heading")
}

#[test]
fn every_link_and_anchor_in_pages_sources_scripts_and_alerts_resolves() {
    let mut broken = Vec::new();
    let mut link_count = 0;
    for file in tracked_files(".") {
        let source = root().join(&file);
        // Binary files name no pages, and a file that was just removed is still tracked.
        let Ok(text) = fs::read_to_string(&source) else {
            continue;
        };
        let (links, folder) = if file.ends_with(".md") {
            let folder = source.parent().expect("a file is in a folder");
            (markdown_links(&text), folder)
        } else if file.starts_with("results/") || file.starts_with("tests/releases/reports/") {
            continue;
        } else {
            (named_pages(&text), root())
        };
        link_count += links.len();
        for link in links {
            if let Some(defect) = defect(link, folder, &source) {
                broken.push(format!("{file}: {link}: {defect}"));
            }
        }
    }
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
    assert!(link_count > 100, "only {link_count} links were found");
}

#[test]
fn anchors_drop_punctuation_number_repeats_and_skip_code_blocks() {
    let page = "# Kafka's `tools`\n## Notes\n```sh\n# a comment\n```\n## Notes\n";
    let expected = ["kafkas-tools", "notes", "notes-1"].map(String::from);
    assert_eq!(anchors(page), BTreeSet::from(expected));
}

#[test]
fn a_missing_file_or_heading_is_a_defect() {
    let text = "runbook: docs/operations.md#lost-disk\n// See `docs/install.md`, not report.md.";
    let expected = ["docs/operations.md#lost-disk", "docs/install.md"];
    assert_eq!(named_pages(text), expected);

    let source = root().join("docs/operations.md");
    let check = |link| defect(link, &root().join("docs"), &source);
    assert_eq!(check("#lost-disk"), None);
    assert_eq!(check("#found-disk"), Some("no such heading"));
    assert_eq!(check("install.md#lost-disk"), Some("no such heading"));
    assert_eq!(check("missing.md"), Some("no such file"));
}
