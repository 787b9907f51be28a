//! Empty files in a partition's directory that record when recovery found a loss. A coordinator may ask about a loss much later, so the files
//! stay. Their names hold all the data, so they need no disk block and no sync of their own:
//!
//! ```text
//! damage-<time>.loss          the log had damage, so batches of a transaction may have been lost or aborted
//! ordered-<time>.loss         the two marks below cover the damage of that time, so no clock has to order it
//! tail-<time>-<epoch>.loss    the newest records may have been lost, up to this leader epoch
//! unsynced-<version>.loss     transactions that began before this metadata version may have lost batches
//! batches-<producer>-<version>-<epoch>.loss    the same for one producer, up to this leader epoch
//! deferring-<id>-<producer>.loss    no loss yet: the producer's syncs are deferred, so a power loss needs the mark above
//! deferring-<id>.loss         the same for all producers, as releases 0.4.0 and 0.5.0 wrote it
//! ```
//!
//! The caller must sync the directory before it destroys any other evidence of the loss.

use std::cmp::Reverse;
use std::mem;
use std::path::Path;

use corelog_base::model::losses::{LOST_BATCHES_MAX, LOST_TAILS_MAX, LostBatches};
use corelog_base::model::{ImageVersion, LeaderEpoch, ProducerId, TimestampMs};
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, dir, fault_point, fs};

const SUFFIX: &str = ".loss";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossMark {
    Damage(TimestampMs),
    Tail(TimestampMs, LeaderEpoch),
    Unsynced(ImageVersion),
    /// Has the `page_cache::id`, so the mark itself shows a power loss, even if the start after it could not open the replica.
    DefersSyncs(u128, Option<ProducerId>),
    Ordered(TimestampMs),
    Batches(LostBatches),
}

impl LossMark {
    pub fn is_deferral(&self) -> bool {
        matches!(self, Self::DefersSyncs(..))
    }

    pub fn lost_batches(&self) -> Option<LostBatches> {
        match *self {
            Self::Batches(lost) => Some(lost),
            _ => None,
        }
    }

    pub fn unsynced_before(&self) -> Option<ImageVersion> {
        match *self {
            Self::Unsynced(before) => Some(before),
            _ => None,
        }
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
        let stored = marks.clone();
        let outdated = Self::take_outdated(marks);
        if marks.iter().any(|mark| !stored.contains(mark)) {
            return Self::store(dir, marks);
        }
        outdated.into_iter().try_for_each(|mark| mark.remove(dir))
    }

    /// Makes `marks` the only marks in `dir`, and syncs that.
    pub fn store(dir: &Path, marks: &[Self]) -> Result<(), FileError> {
        let stored = Self::list(dir)?;
        let new = Vec::from_iter(marks.iter().filter(|mark| !stored.contains(mark)));
        let outdated = Vec::from_iter(stored.iter().filter(|mark| !marks.contains(mark)));
        new.iter().try_for_each(|mark| mark.create(dir))?;
        // The new marks may replace the outdated ones, so they are synced first.
        if !new.is_empty() && !outdated.is_empty() {
            dir::sync_dir(dir)?;
        }
        outdated.iter().try_for_each(|mark| mark.remove(dir))?;
        dir::sync_dir(dir)
    }

    pub fn list(dir: &Path) -> Result<Vec<Self>, FileError> {
        let mut marks = Vec::new();
        for entry in fs::read_dir(dir).map_err(FileError::of("list", dir))? {
            let name = entry.map_err(FileError::of("list", dir))?.file_name();
            marks.extend(name.to_str().and_then(Self::parse));
        }
        Ok(marks)
    }

    /// Leaves in `marks` the newest `LOST_TAILS_MAX` tails, all deferrals, the newest lost batches
    /// of each producer and the newest mark of each other kind. Returns the others.
    pub fn take_outdated(marks: &mut Vec<Self>) -> Vec<Self> {
        let mut outdated = Self::take_outdated_batches(marks);
        let mut all = mem::take(marks);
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
            let kept_count = match kind[0] {
                Self::Tail(..) => LOST_TAILS_MAX,
                Self::DefersSyncs(..) | Self::Batches(_) => kind.len(),
                Self::Damage(_) | Self::Unsynced(_) | Self::Ordered(_) => 1,
            };
            let (older, newest) = kind.split_at(kind.len().saturating_sub(kept_count));
            outdated.extend(older);
            marks.extend(newest);
        }
        outdated
    }

    /// Beyond `LOST_BATCHES_MAX`, one mark for all producers replaces those of the oldest crashes.
    fn take_outdated_batches(marks: &mut Vec<Self>) -> Vec<Self> {
        let mut kept = Vec::from_iter(marks.iter().filter_map(Self::lost_batches));
        kept.sort_unstable_by_key(|lost| Reverse(*lost));
        kept.dedup_by_key(|lost| lost.producer);
        kept.sort_unstable_by_key(|lost| Reverse(lost.before));
        marks.extend(
            kept.get(LOST_BATCHES_MAX)
                .map(|lost| Self::Unsynced(lost.before)),
        );
        let covered = marks.iter().filter_map(Self::unsynced_before).max();
        kept.retain(|lost| Some(lost.before) > covered);
        let is_outdated = |mark: &mut Self| {
            mark.lost_batches()
                .is_some_and(|lost| !kept.contains(&lost))
        };
        marks.extract_if(.., is_outdated).collect()
    }

    pub(crate) fn file_name(self) -> String {
        match self {
            Self::Damage(at) => format!("damage-{}{SUFFIX}", at.0),
            Self::Ordered(at) => format!("ordered-{}{SUFFIX}", at.0),
            Self::Tail(at, epoch) => format!("tail-{}-{}{SUFFIX}", at.0, epoch.0),
            Self::Unsynced(before) => format!("unsynced-{}{SUFFIX}", before.0),
            Self::DefersSyncs(id, None) => format!("deferring-{id:x}{SUFFIX}"),
            Self::DefersSyncs(id, Some(producer)) => {
                format!("deferring-{id:x}-{}{SUFFIX}", producer.0)
            }
            Self::Batches(lost) => {
                let (producer, before, epoch) = (lost.producer.0, lost.before.0, lost.epoch.0);
                format!("batches-{producer}-{before}-{epoch}{SUFFIX}")
            }
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let time = |text: &str| text.parse().ok().map(TimestampMs);
        match name.strip_suffix(SUFFIX)?.split_once('-')? {
            ("damage", at) => time(at).map(Self::Damage),
            ("ordered", at) => time(at).map(Self::Ordered),
            ("deferring", rest) => {
                let (id, producer) = match rest.split_once('-') {
                    Some((id, producer)) => (id, Some(ProducerId(producer.parse().ok()?))),
                    None => (rest, None),
                };
                Some(Self::DefersSyncs(
                    u128::from_str_radix(id, 16).ok()?,
                    producer,
                ))
            }
            ("batches", rest) => {
                let mut parts = rest.splitn(3, '-');
                Some(Self::Batches(LostBatches {
                    producer: ProducerId(parts.next()?.parse().ok()?),
                    before: ImageVersion(parts.next()?.parse().ok()?),
                    epoch: LeaderEpoch(parts.next()?.parse().ok()?),
                }))
            }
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

    fn batches(producer: i64, before: u64) -> LossMark {
        LossMark::Batches(LostBatches {
            producer: ProducerId(producer),
            before: ImageVersion(before),
            epoch: LeaderEpoch(before as i32),
        })
    }

    #[test]
    fn each_producer_keeps_its_deferral_and_its_newest_lost_batches() {
        let dir = tempfile::tempdir().unwrap();
        let deferral =
            |producer: Option<i64>| LossMark::DefersSyncs(0xab, producer.map(ProducerId));
        let kept = [
            deferral(None),
            deferral(Some(1)),
            deferral(Some(2)),
            batches(1, 9),
            batches(2, 5),
        ];
        LossMark::store(dir.path(), &[&kept[..], &[batches(1, 5)]].concat()).unwrap();
        LossMark::remove_outdated(dir.path(), &mut LossMark::list(dir.path()).unwrap()).unwrap();
        let mut stored = LossMark::list(dir.path()).unwrap();
        stored.sort_unstable();
        assert_eq!(stored, kept);
    }

    #[test]
    fn at_the_limit_one_mark_covers_the_producers_of_the_oldest_crash() {
        let dir = tempfile::tempdir().unwrap();
        let oldest = (0..LOST_BATCHES_MAX as i64).map(|producer| batches(producer, 5));
        let mut marks = Vec::from_iter(oldest.chain([batches(7_000, 9)]));
        LossMark::store(dir.path(), &marks).unwrap();
        LossMark::remove_outdated(dir.path(), &mut marks).unwrap();
        let mut stored = LossMark::list(dir.path()).unwrap();
        stored.sort_unstable();
        assert_eq!(
            stored,
            [LossMark::Unsynced(ImageVersion(5)), batches(7_000, 9)]
        );
    }

    #[test]
    fn the_tail_of_the_oldest_epoch_goes_first_although_the_clock_was_set_back() {
        let tail = |epoch| LossMark::Tail(TimestampMs(100 - i64::from(epoch)), LeaderEpoch(epoch));
        let mut marks = (0..=LOST_TAILS_MAX as i32).map(tail).collect();
        assert_eq!(LossMark::take_outdated(&mut marks), [tail(0)]);
    }
}
