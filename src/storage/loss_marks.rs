//! Empty files in a partition's directory that record when recovery found a loss. A coordinator may ask about a loss much later, so the files
//! stay. Their names hold all the data, so they need no disk block and no sync of their own:
//!
//! ```text
//! damage-<time>.loss          batches of a transaction may have been lost or aborted
//! tail-<time>-<epoch>.loss    the newest records may have been lost, up to this leader epoch
//! ```
//!
//! The caller must sync the directory before it destroys any other evidence of the loss.

use std::path::Path;

use corelog_base::model::losses::LOST_TAILS_MAX;
use corelog_base::model::{LeaderEpoch, TimestampMs};
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, dir, fault_point, fs};

const SUFFIX: &str = ".loss";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossMark {
    Damage(TimestampMs),
    Tail(TimestampMs, LeaderEpoch),
}

impl LossMark {
    pub fn create(self, dir: &Path) -> Result<(), FileError> {
        let path = dir.join(self.file_name());
        let created = fault_point::growth(|| fs::File::create(&path));
        created.map(drop).map_err(FileError::of("create", &path))
    }

    /// Returns the marks in `dir`, and removes the files of outdated ones.
    pub fn load(dir: &Path) -> Result<Vec<Self>, FileError> {
        let mut marks = Self::list(dir)?;
        for outdated in Self::take_outdated(&mut marks) {
            atomic_file::remove(&dir.join(outdated.file_name()))?;
        }
        Ok(marks)
    }

    /// Makes `marks` the only marks in `dir`, and syncs the new ones.
    pub fn store(dir: &Path, marks: &[Self]) -> Result<(), FileError> {
        let stored = Self::list(dir)?;
        for mark in marks.iter().filter(|mark| !stored.contains(mark)) {
            mark.create(dir)?;
        }
        dir::sync_dir(dir)?;
        // A removed mark that returns after a crash only fails a commit needlessly.
        let mut outdated = stored.iter().filter(|mark| !marks.contains(mark));
        outdated.try_for_each(|mark| atomic_file::remove(&dir.join(mark.file_name())).map(drop))
    }

    fn list(dir: &Path) -> Result<Vec<Self>, FileError> {
        let mut marks = Vec::new();
        for entry in fs::read_dir(dir).map_err(FileError::of("list", dir))? {
            let name = entry.map_err(FileError::of("list", dir))?.file_name();
            marks.extend(name.to_str().and_then(Self::parse));
        }
        Ok(marks)
    }

    /// Leaves the newest damage and the newest `LOST_TAILS_MAX` tails in `marks`, and returns the others.
    pub fn take_outdated(marks: &mut Vec<Self>) -> Vec<Self> {
        marks.sort_unstable();
        let (mut damages, mut tails): (Vec<_>, Vec<_>) =
            (marks.iter().copied()).partition(|mark| matches!(mark, Self::Damage(_)));
        *marks = tails.split_off(tails.len().saturating_sub(LOST_TAILS_MAX));
        marks.extend(damages.pop());
        [damages, tails].concat()
    }

    pub(crate) fn file_name(self) -> String {
        match self {
            Self::Damage(at) => format!("damage-{}{SUFFIX}", at.0),
            Self::Tail(at, epoch) => format!("tail-{}-{}{SUFFIX}", at.0, epoch.0),
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let time = |text: &str| text.parse().ok().map(TimestampMs);
        match name.strip_suffix(SUFFIX)?.split_once('-')? {
            ("damage", at) => time(at).map(Self::Damage),
            ("tail", rest) => {
                let (at, epoch) = rest.split_once('-')?;
                Some(Self::Tail(time(at)?, LeaderEpoch(epoch.parse().ok()?)))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_marks_of_each_kind_stay() {
        let dir = tempfile::tempdir().unwrap();
        let tail = |at| LossMark::Tail(TimestampMs(at), LeaderEpoch(3));
        let damage = |at| LossMark::Damage(TimestampMs(at));
        let newest = LOST_TAILS_MAX as i64;
        for mark in (0..=newest).map(tail).chain([damage(9), damage(10)]) {
            mark.create(dir.path()).unwrap();
        }
        let expected: Vec<_> = (1..=newest).map(tail).chain([damage(10)]).collect();
        assert_eq!(LossMark::load(dir.path()).unwrap(), expected);
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), expected.len());
    }
}
