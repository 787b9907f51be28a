//! Finds the commit that is being built. The build scripts of `corelog` and `corelog-perf` share this file.
//!
//! No other crate may use it: a new commit recompiles the crate that does, and every crate above that one.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Names the commit where git cannot, as in a container build.
const OVERRIDE: &str = "CORELOG_COMMIT";
const DIRTY: &str = "-dirty";
const SHORT_ID_DIGITS: usize = 8;

/// Sets `CORELOG_BUILD_COMMIT` and `CORELOG_BUILD_VERSION` for the crate. An edit in `sources`, relative to `root`, updates both.
pub fn emit(root: &Path, sources: &[&str]) {
    println!("cargo:rerun-if-env-changed={OVERRIDE}");
    let sources = sources.iter().chain(&["Cargo.toml", "Cargo.lock"]);
    for path in sources.map(|path| root.join(path)).chain(head_files(root)) {
        println!("cargo:rerun-if-changed={}", path.display());
    }
    let given = std::env::var(OVERRIDE).ok().filter(|id| !id.is_empty());
    assert!(
        given.as_deref().is_none_or(is_commit),
        "{OVERRIDE} must be a commit id of at least 7 hexadecimal digits, optionally followed by {DIRTY}"
    );
    let commit = given.or_else(|| checked_out(root));
    let version = version_with(env!("CARGO_PKG_VERSION"), commit.as_deref());
    let commit = commit.as_deref().unwrap_or("unknown");
    println!("cargo:rustc-env=CORELOG_BUILD_COMMIT={commit}");
    println!("cargo:rustc-env=CORELOG_BUILD_VERSION={version}");
}

pub fn is_commit(text: &str) -> bool {
    let id = text.strip_suffix(DIRTY).unwrap_or(text);
    id.len() >= 7 && id.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// A semantic version with the commit as build metadata. It is one word, because scripts take the last word of `--version`.
pub fn version_with(version: &str, commit: Option<&str>) -> String {
    let Some(commit) = commit else {
        return version.to_owned();
    };
    let id = commit.trim_end_matches(DIRTY);
    let suffix = &commit[id.len()..];
    format!("{version}+{id:.SHORT_ID_DIGITS$}{suffix}")
}

/// The commit of the checkout at `root`, followed by `-dirty` if a tracked source file has changed.
pub fn checked_out(root: &Path) -> Option<String> {
    // Sources that were unpacked into another project's repository are not tracked there.
    git(root, "ls-files --error-unmatch Cargo.lock")?;
    let id = git(root, "rev-parse --verify HEAD")?;
    let status = "status --porcelain --untracked-files=no -- src perf Cargo.toml Cargo.lock";
    let suffix = if git(root, status)?.is_empty() {
        ""
    } else {
        DIRTY
    };
    Some(format!("{id}{suffix}"))
}

/// The files of which one changes when HEAD moves. All exist, because Cargo would rerun the script for a missing file in every build.
pub fn head_files(root: &Path) -> Vec<PathBuf> {
    let path_of = |name: &str| Some(root.join(git(root, &format!("rev-parse --git-path {name}"))?));
    let mut files: Vec<PathBuf> = ["HEAD", "logs/HEAD"]
        .into_iter()
        .filter_map(path_of)
        .collect();
    files.retain(|file| file.exists());
    // A packed branch has no file until its next commit, which changes the directory.
    let branch = git(root, "symbolic-ref HEAD").and_then(|name| path_of(&name));
    let existing = branch
        .iter()
        .flat_map(|file| file.ancestors())
        .find(|path| path.exists());
    files.extend(existing.map(Path::to_path_buf));
    files
}

/// `None` unless git is installed, `root` is the top of a repository, and the command succeeds.
fn git(root: &Path, arguments: &str) -> Option<String> {
    let root = root.canonicalize().ok()?;
    let output = Command::new("git")
        .current_dir(&root)
        .env("GIT_CEILING_DIRECTORIES", root.parent().unwrap_or(&root))
        .env("GIT_OPTIONAL_LOCKS", "0")
        // Git sets these for a hook, possibly of another repository.
        .env_remove("GIT_DIR")
        .env_remove("GIT_WORK_TREE")
        .env_remove("GIT_INDEX_FILE")
        .args(arguments.split(' '))
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
