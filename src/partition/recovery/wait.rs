//! The reasons for which a replica waits. The log and health print them.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The partition has no leader, and an eligible replica is down.
    ForEligibleReplica,
    /// The partition has no leader, and a last-known replica has not reported its log end.
    ForLastKnownReplicas,
    /// The partition has no leader, and no replica is known to have had all committed records.
    ForUncleanElection,
    /// The leader may have lost records in a crash, and must compare its log with another.
    ForSecondReplica,
    /// This replica is elected, but has lost committed records, and the election did not know that.
    ForNewElection,
    /// This replica is damaged, and may delete nothing while it can still be elected.
    ForWithdrawal,
    ForDiskSpace,
    /// The log directory has failed.
    ForDisk,
    /// The follower backs off, is being truncated, or has writes in flight. That ends by itself.
    ForOwnWork,
    /// The broker is stopping, or no longer has this replica.
    ForClose,
}

impl Wait {
    /// Whether the log names the partition if this wait lasts. A disk's state is logged once, for its directory.
    pub fn concerns_one_partition(self) -> bool {
        !matches!(
            self,
            Self::ForDiskSpace | Self::ForDisk | Self::ForOwnWork | Self::ForClose
        )
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ForEligibleReplica => "partition has no leader: start an eligible replica",
            Self::ForLastKnownReplicas => {
                "partition has no leader: start all last-known replicas, or run an unclean election"
            }
            Self::ForUncleanElection => {
                "partition has no leader: no replica is known to have all committed records; run an unclean election"
            }
            Self::ForSecondReplica => {
                "partition is read-only because its leader restarted after an unclean stop: start one of the awaited brokers \
                 with its disk, or accept a possible loss with corelog cluster elect --unclean"
            }
            Self::ForNewElection => {
                "the elected replica has lost committed records; asking for a new election"
            }
            Self::ForWithdrawal => "replica is damaged, and is repaired once it has left the ISR",
            Self::ForDiskSpace => "replica does not replicate, because its disk is full",
            Self::ForDisk => "replica is offline, because its log directory has failed",
            Self::ForOwnWork => "replica is finishing its own writes",
            Self::ForClose => "replica is being closed",
        })
    }
}
