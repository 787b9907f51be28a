//! Makes the worker the OOM killer's first choice while it handles a request, because a request may be what exhausts the memory.
//!
//! An idle worker keeps the broker's score. Killing it would free almost nothing, and would make a supervisor stop the broker.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

const KILL_FIRST: &str = "1000";

pub(super) struct OomScore {
    /// Stays open, because the worker gives up the right to open files.
    file: File,
    inherited: String,
}

impl OomScore {
    /// `None` if the OOM killer would kill the whole cgroup anyway, or if a sandbox forbids changing the score.
    pub(super) fn open() -> Option<Self> {
        let (score, group) = (
            "/proc/self/oom_score_adj",
            "/sys/fs/cgroup/memory.oom.group",
        );
        Self::open_at(Path::new(score), Path::new(group))
    }

    fn open_at(score: &Path, oom_group: &Path) -> Option<Self> {
        // With `memory.oom.group`, which Kubernetes sets, the kernel kills all processes of a container together. A high score would then
        // only endanger the broker.
        if fs::read_to_string(oom_group).is_ok_and(|text| text.trim() == "1") {
            return None;
        }
        Some(Self {
            inherited: fs::read_to_string(score).ok()?,
            file: File::options().write(true).open(score).ok()?,
        })
    }

    pub(super) fn raised_during<T>(&self, work: impl FnOnce() -> T) -> T {
        // Ignore write errors: the score is only a preference, and the request does not depend on it.
        let _ = self.file.write_at(KILL_FIRST.as_bytes(), 0);
        let result = work();
        let _ = self.file.write_at(self.inherited.as_bytes(), 0);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCORE: &str = "/proc/self/oom_score_adj";

    #[test]
    fn the_score_is_raised_only_during_a_request() {
        let read = || fs::read_to_string(SCORE).unwrap();
        let inherited = read();
        let score = OomScore::open_at(Path::new(SCORE), Path::new("/nonexistent")).unwrap();
        assert_eq!(score.raised_during(read).trim(), KILL_FIRST);
        assert_eq!(read(), inherited);
    }

    #[test]
    fn the_score_stays_where_the_whole_container_would_be_killed() {
        let oom_group = tempfile::NamedTempFile::new().unwrap();
        fs::write(&oom_group, "1\n").unwrap();
        assert!(OomScore::open_at(Path::new(SCORE), oom_group.path()).is_none());
    }
}
