//! Empty files in a partition's directory that record when recovery found a loss. A coordinator may ask about a loss much later, so the files
//! stay. Their names hold all the data, so they need no disk block and no sync of their own:
//!
//! ```text
//! damage-<time>.loss          the log had damage, so batches of a transaction may have been lost or aborted
//! ordered-<time>.loss         the two marks below cover the damage of that time, so no clock has to order it
//! tail-<time>-<epoch>.loss    the newest records may have been lost, up to this leader epoch
//! unsynced-<version>.loss     transactions that began before this metadata version may have lost batches
//! deferring-<id>.loss         no loss yet: the replica defers the syncs of transactions, so a power loss needs the mark above
//! ```
//!
//! The caller must sync the directory before it destroys any other evidence of the loss.

use std::mem;
use std::path::Path;

use corelog_base::model::losses::LOST_TAILS_MAX;
use corelog_base::model::{ImageVersion, LeaderEpoch, TimestampMs};
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, dir, fault_point, fs};

const SUFFIX: &str = ".loss";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossMark {
    Damage(TimestampMs),
    Tail(TimestampMs, LeaderEpoch),
    Unsynced(ImageVersion),
    /// Has the `page_cache::id`, so the mark itself shows a power loss, even if the start after it could not open the replica.
    DefersSyncs(u128),
    Ordered(TimestampMs),
}

impl LossMark {
    pub fn is_deferral(&self) -> bool {
        matches!(self, Self::DefersSyncs(_))
    }

    pub fn create(self, dir: &Path) -> Result<(), FileError> {
        let path = dir.join(self.file_name());
        let created = fault_point::growth(|| fs::File::create(&path));
        created.map(drop).map_err(FileError::of("create", &path))
    }

    fn remove(self, dir: &Path) -> Result<(), FileError> {
        atomic_file::remove(&dir.join(self.file_name())).map(drop)
    }

    /// Takes the outdated ones from `marks`, and removes their files.
    pub fn remove_outdated(dir: &Path, marks: &mut Vec<Self>) -> Result<(), FileError> {
        let outdated = Self::take_outdated(marks);
        outdated.into_iter().try_for_each(|mark| mark.remove(dir))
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
        outdated.try_for_each(|mark| mark.remove(dir))
    }

    pub fn list(dir: &Path) -> Result<Vec<Self>, FileError> {
        let mut marks = Vec::new();
        for entry in fs::read_dir(dir).map_err(FileError::of("list", dir))? {
            let name = entry.map_err(FileError::of("list", dir))?.file_name();
            marks.extend(name.to_str().and_then(Self::parse));
        }
        Ok(marks)
    }

    /// Leaves the newest `LOST_TAILS_MAX` tails and the newest mark of each other kind in `marks`, and returns the others.
    pub fn take_outdated(marks: &mut Vec<Self>) -> Vec<Self> {
        let (mut all, mut outdated) = (mem::take(marks), Vec::new());
        all.sort_unstable();
        all.dedup();
        // The epoch tells which tails are the newest, because the clock may have been set back.
        all.sort_by_key(|mark| match *mark {
            Self::Tail(_, epoch) => Self::Tail(TimestampMs::NONE, epoch),
            other => other,
        });
        for kind in all
            .chunk_by(|left, right| mem::discriminant(left) == mem::discriminant(right))
            .rev()
        {
            let kept_count = if matches!(kind[0], Self::Tail(..)) {
                LOST_TAILS_MAX
            } else {
                1
            };
            let (older, newest) = kind.split_at(kind.len().saturating_sub(kept_count));
            outdated.extend(older);
            marks.extend(newest);
        }
        outdated
    }

    pub(crate) fn file_name(self) -> String {
        match self {
            Self::Damage(at) => format!("damage-{}{SUFFIX}", at.0),
            Self::Ordered(at) => format!("ordered-{}{SUFFIX}", at.0),
            Self::Tail(at, epoch) => format!("tail-{}-{}{SUFFIX}", at.0, epoch.0),
            Self::Unsynced(before) => format!("unsynced-{}{SUFFIX}", before.0),
            Self::DefersSyncs(id) => format!("deferring-{id:x}{SUFFIX}"),
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let time = |text: &str| text.parse().ok().map(TimestampMs);
        match name.strip_suffix(SUFFIX)?.split_once('-')? {
            ("damage", at) => time(at).map(Self::Damage),
            ("ordered", at) => time(at).map(Self::Ordered),
            ("deferring", id) => u128::from_str_radix(id, 16).ok().map(Self::DefersSyncs),
            ("unsynced", before) => Some(Self::Unsynced(ImageVersion(before.parse().ok()?))),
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
        let mut marks = LossMark::list(dir.path()).unwrap();
        LossMark::remove_outdated(dir.path(), &mut marks).unwrap();
        assert_eq!(marks, expected);
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), expected.len());
    }

    #[test]
    fn the_tail_of_the_oldest_epoch_goes_first_although_the_clock_was_set_back() {
        let tail = |epoch| LossMark::Tail(TimestampMs(100 - i64::from(epoch)), LeaderEpoch(epoch));
        let mut marks = (0..=LOST_TAILS_MAX as i32).map(tail).collect();
        assert_eq!(LossMark::take_outdated(&mut marks), [tail(0)]);
    }
}
