//! Decides which requests a leader may answer alone, and which need its followers. That depends on the broker's lease: the period in which
//! the controller will not fence the broker and elect another leader.
//!
//! ```text
//!                                   with a lease         without a lease
//! acks=all                          the whole ISR        the whole ISR
//! acks=1                            the leader alone     the whole ISR
//! records below the high watermark  the leader alone     the leader alone
//! "this is the latest" answers      the leader alone     after a leader check
//! ```
//!
//! The high watermark waits for every replica that a clean election can choose, and a follower acknowledges only in its leader's epoch. So
//! every successor has all records below the high watermark, whether or not this leader has a lease.
//!
//! A *leader check* asks the same replicas whether they still follow this leader. If all of them do, no successor had accepted a write when
//! the check began.
//!
//! Having seen most voters exit replaces neither: they may have restarted beyond a network partition.
//!
//! With `unclean.leader.election.enable`, any replica may be the successor, so the ISR proves nothing. Without a lease, the leader of such a
//! topic only serves records below the high watermark. A leader that may have lost records in a crash (unverified) does so even with a lease.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use corelog_base::model::LeaderEpoch;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_partition::followers::{Followers, ProbeRound};
use corelog_partition::leader::Leader;

/// How long a request waits for a leader check, or two round trips if that is longer. After that,
/// the request fails with NOT_LEADER_OR_FOLLOWER or NOT_COORDINATOR.
const LEADER_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// A leader check in progress: the leader has sent probes that ask its followers whether they still follow it.
pub struct LeaderCheck {
    partition: Rc<HostedPartition>,
    epoch: LeaderEpoch,
    round: ProbeRound,
}

impl HostedPartition {
    /// Whether the lease is valid, so the controller cannot have fenced this broker for missed heartbeats. A single replica has no successor, and
    /// so needs no lease.
    pub fn has_lease(&self, context: &ShardContext) -> bool {
        !self.replication().is_replicated() || context.holds_lease()
    }

    /// Whether an unclean election may have replaced this leader by now: the topic allows one, and the broker's lease has expired.
    pub fn may_be_replaced_uncleanly(&self, context: &ShardContext) -> bool {
        self.replication().allows_unclean_election() && !self.has_lease(context)
    }

    /// Whether this replica leads, but may lack committed records after an unclean stop. It is read-only until its log is compared with another's.
    pub fn is_unverified_leader(&self) -> bool {
        let replica = self.replica();
        replica.leader().is_ok_and(Leader::is_unverified)
    }

    /// Whether another broker may lead by now: the lease has expired, or this leader has begun a leadership transfer.
    pub fn may_be_replaced(&self, context: &ShardContext) -> bool {
        !self.has_lease(context) || self.is_transferring()
    }

    /// Fails for a leader that has neither a lease nor contact with its ISR. Its clients should look for a successor instead of waiting.
    pub fn check_in_contact(&self, context: &ShardContext) -> Result<(), PartitionError> {
        (self.has_lease(context) || self.reaches_all_successors())
            .then_some(())
            .ok_or(PartitionError::NotLeader)
    }

    /// Whether a coordinator on this partition accepts requests. With a lease, it does except during a leadership transfer, which would hold its
    /// appends back. Without a lease, it must be in contact with every possible successor.
    pub fn may_coordinate(&self, context: &ShardContext) -> bool {
        if self.has_lease(context) {
            !self.is_transferring()
        } else {
            self.reaches_all_successors()
        }
    }

    /// Completes when it is certain that no newer leader appended records before this call.
    pub async fn check_knows_end(
        self: &Rc<Self>,
        context: &ShardContext,
    ) -> Result<(), PartitionError> {
        if self.is_unverified_leader() {
            return Err(PartitionError::OffsetNotAvailable);
        }
        if !self.may_be_replaced(context) {
            return Ok(());
        }
        if self.may_be_replaced_uncleanly(context) {
            return Err(PartitionError::NotLeader);
        }
        self.begin_leader_check()?.outcome().await
    }

    pub fn begin_leader_check(self: &Rc<Self>) -> Result<LeaderCheck, PartitionError> {
        let mut leader = self.leader_mut()?;
        let check = LeaderCheck {
            partition: self.clone(),
            epoch: leader.epoch(),
            round: leader.followers_mut().begin_probe_round(),
        };
        self.streams().notify();
        Ok(check)
    }

    /// The longest round trip to a replica that could succeed this leader. Zero on other replicas.
    pub fn round_trip_max(&self) -> Duration {
        let replica = self.replica();
        (replica.leader()).map_or(Duration::ZERO, |leader| leader.followers().round_trip_max())
    }

    fn reaches_all_successors(&self) -> bool {
        !self.replication().allows_unclean_election()
            && self.with_followers(Followers::are_reachable)
    }

    fn is_transferring(&self) -> bool {
        self.replication().is_replicated()
            && self
                .replica()
                .leader()
                .is_ok_and(|leader| leader.leadership_transfer().is_some())
    }

    /// Evaluates `holds` on the leader's followers. Returns false if this replica is not the leader.
    fn with_followers(&self, holds: impl FnOnce(&Followers) -> bool) -> bool {
        let replica = self.replica();
        replica
            .leader()
            .is_ok_and(|leader| holds(leader.followers()))
    }
}

impl LeaderCheck {
    pub async fn outcome(self) -> Result<(), PartitionError> {
        let Self {
            partition,
            epoch,
            round,
        } = self;
        let has_passed = || {
            Planted::LeaderCheckSkipped.is_here()
                || partition.leader_epoch() == Ok(epoch)
                    && partition.with_followers(|followers| followers.have_answered(round))
        };
        let decided = partition.until(|partition| {
            has_passed()
                || partition.leader_epoch() != Ok(epoch)
                || !partition.with_followers(Followers::are_reachable)
        });
        let timeout = LEADER_CHECK_TIMEOUT.max(2 * partition.round_trip_max());
        let _late = executor::timeout(timeout, decided).await;
        has_passed().then_some(()).ok_or(PartitionError::NotLeader)
    }
}
