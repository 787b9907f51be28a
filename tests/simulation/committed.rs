//! Tracks which values a committed offset may have.

use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

/// A write is synced within this time: `flush.ms`, plus one tick and one sync on a healthy disk.
pub const SYNCED_AFTER: Duration = Duration::from_millis(1_500);

/// The counter that a client has committed as both offset and metadata. It may lie beyond the log end, so after a crash the broker may return a
/// lower offset. The metadata always stays. `lost_records.rs` checks the lowered offsets.
pub fn counter_in(offset: i64, metadata: &Option<StrBytes>) -> Option<i64> {
    let counter = metadata.as_ref().and_then(|text| text.parse().ok());
    assert_eq!(counter.is_some(), offset >= 0, "{offset}, {metadata:?}");
    assert!(
        counter.is_none_or(|counter| offset <= counter),
        "{offset}, {metadata:?}"
    );
    counter
}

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

/// The commits of one group for one partition.
#[derive(Clone, Debug, Default)]
pub struct Commits {
    pub acked: Option<i64>,
    /// The commits since the last start that got no ack, and so may or may not be applied.
    pub possible: Vec<Option<i64>>,
    /// All commits that were ever sent.
    pub asked: Vec<SentCommit>,
    /// The offset that was read after the last start. Cleared when a later commit is acknowledged.
    pub before: Option<i64>,
}
