//! Decides what a replica may have lost, and marks that in its directory for the coordinators. A leader epoch orders a loss against offset
//! commits, and a version of the metadata orders it against transactions.

use std::path::Path;

use corelog_base::model::losses::LostBatches;
use corelog_base::model::{ImageVersion, LeaderEpoch, NodeId, TimestampMs};
use corelog_io::clock::Clock;
use corelog_io::file_error::FileError;
use corelog_io::{dir, page_cache};
use corelog_metadata::{MetadataImage, Partition};
use corelog_storage::loss_marks::LossMark;
use corelog_storage::recovery::recover::LostEntries;

/// The versions of the metadata before which a transaction can have lost batches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Versions {
    /// A crash precedes the broker's registration.
    registered_in: ImageVersion,
    /// Damage can also arise while the broker runs.
    opened_in: ImageVersion,
}

impl Versions {
    pub fn of(image: &MetadataImage, me: NodeId) -> Option<Self> {
        Some(Self {
            registered_in: ImageVersion(image.nodes().broker(me)?.epoch.0),
            opened_in: image.version(),
        })
    }
}

/// What the first recovery of a replica after a start has found. Recovery itself marks the damage that it finds in the segments.
pub(super) struct Findings {
    pub may_lack_unsynced: bool,
    pub lost_entries: Option<LostEntries>,
    /// The replica's directory was missing, or its log was given up.
    pub lacks_records: bool,
    /// Recovery has truncated the log at damage.
    pub is_cut_short: bool,
    pub had_cached_writes: bool,
    /// `flush.messages=1`
    pub syncs_records: bool,
    /// `transaction.flush.enable`
    pub syncs_transactions: bool,
}

impl Findings {
    fn may_lack_tail(&self) -> bool {
        self.may_lack_unsynced && !self.syncs_records
            || self.lacks_records
            || self.is_cut_short
            || self.had_cached_writes
            || self.lost_entries.is_some()
    }

    fn has_damage(&self) -> bool {
        self.lacks_records || (self.lost_entries).is_some_and(LostEntries::may_include_transactions)
    }

    /// The marks for transactional batches that were not synced, and may be lost. Write caching
    /// never holds deferred batches.
    fn marks_for_unsynced(
        &self,
        stored: &[LossMark],
        directory: &Path,
        before: ImageVersion,
        epoch: LeaderEpoch,
    ) -> Vec<LossMark> {
        // Up to 0.4.0, a lost tail got no mark that orders it against transactions.
        let has_unordered_tail = stored.iter().any(|mark| matches!(mark, LossMark::Tail(..)))
            && stored.iter().all(|mark| mark.unsynced_before().is_none());
        if !self.syncs_transactions && (self.may_lack_tail() || has_unordered_tail) {
            return vec![LossMark::Unsynced(before)];
        }
        let may_lack_deferred = |cache_id| {
            self.may_lack_unsynced
                || self.is_cut_short
                || self.lost_entries.is_some()
                || !page_cache::has_survived(directory, cache_id)
        };
        let marks = stored.iter().filter_map(|mark| match *mark {
            LossMark::DefersSyncs(cache_id, producer) if may_lack_deferred(cache_id) => {
                Some(producer.map_or(LossMark::Unsynced(before), |producer| {
                    LossMark::Batches(LostBatches {
                        producer,
                        before,
                        epoch,
                    })
                }))
            }
            _ => None,
        });
        marks.collect()
    }
}

/// The marks of a replica that has just been recovered.
pub(super) struct Marks {
    pub all: Vec<LossMark>,
    /// The caller must sync the directory.
    pub has_new: bool,
}

/// The newest leader epoch that the replica's records can have. If the replica opens only after its election, it has no record of that
/// epoch yet.
pub(super) fn newest_epoch(state: &Partition, me: NodeId) -> LeaderEpoch {
    LeaderEpoch(state.leader_epoch.0 - i32::from(state.leader == Some(me)))
}

/// Adds the marks for the findings of a `start`, and for damage that no earlier call has ordered. On a full disk, the new marks last only as
/// long as the replica stays open. Does blocking I/O.
pub(super) fn add_marks(
    directory: &Path,
    start: Option<&Findings>,
    epoch: LeaderEpoch,
    versions: Option<Versions>,
) -> Result<Marks, FileError> {
    let (mut stored, now) = (LossMark::list(directory)?, Clock::system().now());
    let (mut new, mut damage) = (Vec::new(), unordered_damage(&stored));
    // Damage that is not ordered yet must not be removed as outdated.
    if damage.is_empty() {
        LossMark::remove_outdated(directory, &mut stored)?;
    }
    if start.is_some_and(Findings::has_damage) {
        new.push(LossMark::Damage(now));
        damage.push(now);
    }
    if epoch.is_known() && (!damage.is_empty() || start.is_some_and(Findings::may_lack_tail)) {
        new.push(LossMark::Tail(now, epoch));
    }
    let mut ordered = Vec::new();
    if let Some(versions) = versions {
        if !damage.is_empty() {
            new.push(LossMark::Unsynced(versions.opened_in));
            ordered.extend(damage.into_iter().map(LossMark::Ordered));
        } else if let Some(findings) = start {
            new.extend(findings.marks_for_unsynced(
                &stored,
                directory,
                versions.registered_in,
                epoch,
            ));
        }
    }
    if create(&new, directory)? && !ordered.is_empty() {
        dir::sync_dir(directory)?;
        create(&ordered, directory)?;
    }
    let has_new = !new.is_empty();
    stored.extend(new.into_iter().chain(ordered));
    Ok(Marks {
        all: stored,
        has_new,
    })
}

fn unordered_damage(marks: &[LossMark]) -> Vec<TimestampMs> {
    let unordered = marks.iter().filter_map(|mark| match *mark {
        LossMark::Damage(at) if !marks.contains(&LossMark::Ordered(at)) => Some(at),
        _ => None,
    });
    unordered.collect()
}

/// Returns whether the disk had room for all.
fn create(marks: &[LossMark], directory: &Path) -> Result<bool, FileError> {
    for mark in marks {
        match mark.create(directory) {
            Err(error) if error.is_disk_full() => return Ok(false),
            created => created?,
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_syncs_an_old_releases_lost_tail_fails_the_transactions_before_one_start() {
        let directory = tempfile::tempdir().unwrap();
        let tail = LossMark::Tail(TimestampMs(1_000), LeaderEpoch(3));
        tail.create(directory.path()).unwrap();
        let start = |version, syncs_transactions| {
            let findings = Findings {
                may_lack_unsynced: false,
                lost_entries: None,
                lacks_records: false,
                is_cut_short: false,
                had_cached_writes: false,
                syncs_records: false,
                syncs_transactions,
            };
            let versions = Some(Versions {
                registered_in: ImageVersion(version),
                opened_in: ImageVersion(version),
            });
            let marks =
                add_marks(directory.path(), Some(&findings), LeaderEpoch(3), versions).unwrap();
            let unsynced = marks.all.iter().filter_map(LossMark::unsynced_before);
            unsynced.max().map(|before| before.0)
        };
        assert_eq!(start(5, true), None);
        assert_eq!([start(10, false), start(20, false)], [Some(10); 2]);
    }

    #[test]
    fn damage_is_ordered_once_whatever_the_clock_says() {
        let directory = tempfile::tempdir().unwrap();
        let open = |version| {
            let (registered_in, opened_in) = (ImageVersion(version), ImageVersion(version));
            let versions = Some(Versions {
                registered_in,
                opened_in,
            });
            let marks = add_marks(directory.path(), None, LeaderEpoch(3), versions).unwrap();
            let unsynced = marks.all.iter().filter_map(LossMark::unsynced_before);
            unsynced.max().map(|before| before.0)
        };
        assert_eq!(open(5), None);
        for (at, version) in [(2_000, 10), (1_000, 20), (3_000, 30)] {
            LossMark::Damage(TimestampMs(at))
                .create(directory.path())
                .unwrap();
            assert_eq!([open(version), open(version + 1)], [Some(version); 2]);
        }
    }
}
