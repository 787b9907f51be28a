//! What is known of a committed offset.

use std::time::Duration;

use uuid::Uuid;

/// What `flush.ms` leaves open, with room for a tick and a sync on a sound disk.
pub const SYNCED_AFTER: Duration = Duration::from_millis(1_500);

/// A commit that was sent.
#[derive(Clone, Copy, Debug)]
pub struct SentCommit {
    pub offset: i64,
    /// The topic that had the name from the request until its answer. `None`: the commit may have reached a later topic of that name.
    pub topic: Option<Uuid>,
}

/// The offsets of `commits` that `topic` may show.
pub fn offsets_for<'a>(
    topic: Uuid,
    commits: impl IntoIterator<Item = &'a SentCommit>,
) -> impl Iterator<Item = i64> {
    let commits = commits.into_iter();
    commits
        .filter(move |commit| commit.topic.is_none_or(|id| id == topic))
        .map(|commit| commit.offset)
}

/// Of one group and partition.
#[derive(Clone, Debug, Default)]
pub struct Commits {
    pub confirmed: Option<(i64, Duration)>,
    /// Asked for since the last start, without an answer.
    pub possible: Vec<Option<i64>>,
    /// Asked for at any time.
    pub asked: Vec<SentCommit>,
    /// What was found after the last start, as long as nothing was confirmed since.
    pub before: Option<(Option<i64>, Duration)>,
    /// What was found then, and all that were confirmed since, each with its time.
    pub settled: Vec<(i64, Duration)>,
}

impl Commits {
    /// The least that is there after the power was lost at `at`: offsets only grow.
    pub fn surely_kept(&self, at: Duration) -> Option<i64> {
        let synced = self
            .settled
            .iter()
            .filter(|(_, since)| *since + SYNCED_AFTER < at);
        synced.map(|(offset, _)| *offset).max()
    }
}
