//! The inputs of every recovery decision: what a replica holds, and what the metadata says.

use std::time::Duration;

use corelog_base::model::{LeaderEpoch, NodeId, Offset};
use corelog_metadata::{LogEnd, Nodes, Partition, RemotePointer};
use corelog_storage::leader_epochs::LeaderEpochs;

/// What the metadata says about one partition.
#[derive(Clone, Copy)]
pub struct Metadata<'a> {
    pub state: &'a Partition,
    pub nodes: &'a Nodes,
    /// The remote log, if the topic is tiered.
    pub remote: Option<&'a RemotePointer>,
}

/// An open replica at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub me: NodeId,
    pub log: LogFacts<'a>,
    /// Damage that is not repaired in place. The replica must copy its log again from there.
    pub damage: Option<Damage>,
    pub disk: Disk,
    /// The epoch in which the replica leads now.
    pub leads_in: Option<LeaderEpoch>,
    pub stream: Stream,
    pub configs: Configs,
    pub is_stopping: bool,
}

/// `start <= local_start <= end`, and `base <= local_start`.
#[derive(Clone, Copy, Debug)]
pub struct LogFacts<'a> {
    pub start: Offset,
    /// The base offset of the first segment. It lies above `start` if tiered storage has evicted records.
    pub base: Offset,
    pub end: LogEnd,
    /// This replica's own value, which lags behind the leader's, and more so after a crash.
    pub high_watermark: Offset,
    pub epochs: &'a LeaderEpochs,
    /// Where a repair would truncate: the base offset of the segment with the first damage.
    pub damaged_segment: Option<Offset>,
    pub has_writes_in_flight: bool,
    pub has_transactions: bool,
    pub has_open_transaction: bool,
    /// A recovery has found that the log may have lost records.
    pub has_had_loss: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    pub from: Offset,
    /// The leader epoch in which the damage was found. A leader of this or an earlier epoch may
    /// still rely on the replica's acknowledgements.
    pub found_in: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    Free,
    /// Above `log.dirs.high.watermark`. A follower still replicates.
    NearlyFull,
    /// The follower has dropped batches for lack of space, and cannot accept more yet.
    Full,
    /// The log directory has failed, or the log is closed.
    Offline,
}

/// What a follower has learned from its leaders since its log was opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stream {
    /// The follower backs off after a failure, is being truncated, or has batches to append.
    pub is_busy: bool,
    /// The current leader has found this log to be a prefix of its own.
    pub is_accepted: bool,
    pub last_subscribed_epoch: Option<LeaderEpoch>,
    /// The high watermark that the current leader's process last sent.
    pub leader_high_watermark: Option<Offset>,
    /// The current leader's response to [`Subscribe::EpochEnd`](super::step::Subscribe::EpochEnd).
    pub leader_epoch_end: Option<LogEnd>,
    /// The current leader can send records only from this offset on. The remote store has the others.
    pub leader_local_start: Option<Offset>,
    /// The next repair must also fetch the records that this replica has evicted.
    pub wants_evicted_records: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Configs {
    /// `unclean.leader.election.enable`
    pub allows_unclean_election: bool,
    /// `unclean.recovery.timeout.ms`
    pub unclean_recovery_timeout: Option<Duration>,
    /// `min.insync.replicas`
    pub min_in_sync_count: usize,
    /// `cleanup.policy` has `compact`.
    pub is_compacted: bool,
}

impl LogFacts<'_> {
    /// The first offset that is on this disk and not deleted.
    pub fn local_start(&self) -> Offset {
        self.start.max(self.base)
    }

    pub fn has_evicted(&self) -> bool {
        self.start < self.base
    }
}

impl Metadata<'_> {
    /// Whether the leader may lack committed records of `log`: an unclean election has followed its last record.
    pub(super) fn is_after_unclean_election(&self, log: &LogFacts<'_>) -> bool {
        self.state.unclean_election_epoch() > Some(log.end.epoch)
    }
}
