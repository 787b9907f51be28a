//! The git commit that the metrics and the console show. The binary sets it at run time, so that a new commit does not recompile this crate.

use std::sync::OnceLock;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Sets the git commit that this process was built from. Later calls have no effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

pub(crate) fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}

/// The first eight digits of the git commit, plus any suffix such as `-dirty`, as in `corelog --version`.
pub(crate) fn short_commit() -> String {
    let (id, suffix) = commit().split_at(commit().find('-').unwrap_or(commit().len()));
    format!("{id:.8}{suffix}")
}
