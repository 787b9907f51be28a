//! Decides what a replica does next. The first row that matches applies:
//!
//! | The metadata says | The replica | Role | Action | Request |
//! |---|---|---|---|---|
//! | No leader | | none | wait | its log end, then an unclean election if allowed |
//! | It is the leader | lacks the end of the remote log | none | reset | |
//! | | may have lost records in a crash | read-only leader | wait | its log end, then an unclean election at the timeout, if any |
//! | | ends below the bounds, and the election knew that | none | skip forward | |
//! | | ends below the bounds | none | wait | a new election |
//! | | | leader | serve | |
//! | Another leader, read-only | | none | wait | its log end |
//! | Another leader | | follower | see `following` | |
//!
//! A replica that is damaged or cannot write asks to withdraw instead, if another replica can lead.
//! That is so in every row, except while the controller compares logs: its log may be the longer one.
//! A leader sends that request only once its leadership transfer is due: see `request`.
//!
//! A replica that is not open has no role: see `request_at_start` and `request_of_closed`.

use std::time::Duration;

use super::action::{Action, Skip, WantedReset};
use super::facts::{Disk, Facts, Metadata};
use super::standing::{is_counted_on, is_relied_on};
use super::wait::Wait;
use super::{bounds, divergence, following};
use corelog_base::model::mirror::is_mirror_epoch;
use corelog_base::model::{NodeId, Offset};
use corelog_metadata::{
    LogEnd, Loss, Partition, RequestedChange, ends_below_bounds, is_too_short_to_lead,
};

/// How long an unclean election waits for replicas that do not report their log end, for example
/// because their disk has failed.
pub const REPLICA_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Stands for an unset `unclean.recovery.timeout.ms` where unclean elections are allowed.
const RECOVERY_TIMEOUT_DEFAULT: Duration = Duration::from_mins(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub role: Role,
    pub action: Action,
    /// For the controller. It may get lost, so each step repeats it while it is needed.
    pub request: Option<RequestedChange>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    /// Serves only records below its high watermark, and no replica follows it.
    ReadOnlyLeader,
    FollowerOf(NodeId),
    None,
}

/// `waited` is the time for which the partition has had no leader, or this read-only one.
pub fn next_step(facts: &Facts<'_>, metadata: Metadata<'_>, waited: Duration) -> Step {
    let state = metadata.state;
    if facts.is_stopping && state.is_replicated() {
        return Step::without_role(Action::Wait(Wait::ForClose), None);
    }
    let step = match state.leader {
        None => without_leader(facts, metadata, waited),
        Some(leader) if leader == facts.me => as_elected(facts, metadata, waited),
        Some(_) if !state.is_replicated() => Step::without_role(Action::Wait(Wait::ForClose), None),
        // Following such a leader could truncate the only intact logs.
        Some(_) if state.has_unverified_leader() => Step::without_role(
            Action::Wait(Wait::ForSecondReplica),
            report_for_comparison(facts, metadata, waited),
        ),
        Some(leader) => Step {
            role: Role::FollowerOf(leader),
            action: following::action(facts, metadata),
            request: None,
        },
    };
    let is_offline = facts.disk == Disk::Offline;
    let request = withdrawal(facts, metadata).or(step.request.filter(|_| !is_offline));
    Step {
        role: step.role,
        action: if is_offline {
            Action::Wait(Wait::ForDisk)
        } else {
            step.action
        },
        request: request.filter(|_| state.is_replicated()),
    }
}

/// The request of a starting broker, which is still fenced, for a replica that may have lost as
/// much as `loss` says. The broker serves only once no replica has a request left.
pub fn request_at_start(me: NodeId, loss: Loss, state: &Partition) -> Option<RequestedChange> {
    (state.is_replicated() && state.counts_on(me, loss)).then_some(RequestedChange::Withdraw(loss))
}

/// The request of a replica that is not open, and may have lost as much as `loss` says.
/// `is_offline` says that the metadata lists the replica as offline.
pub fn request_of_closed(
    me: NodeId,
    loss: Loss,
    is_offline: bool,
    metadata: Metadata<'_>,
) -> Option<RequestedChange> {
    match loss {
        _ if !metadata.state.counts_on(me, loss) => None,
        // The controller treats an offline replica like one on a fenced broker, which can only withdraw.
        Loss::Everything if is_offline => Some(RequestedChange::Withdraw(loss)),
        Loss::Everything => Some(RequestedChange::Forfeit),
        _ => (metadata.state.can_do_without(me, metadata.nodes))
            .then_some(RequestedChange::Withdraw(loss)),
    }
}

impl Step {
    pub fn asks_to_withdraw(&self) -> bool {
        matches!(self.request, Some(RequestedChange::Withdraw(_)))
    }

    pub fn ends_read_only_wait(&self) -> bool {
        self.role == Role::ReadOnlyLeader && self.request == Some(RequestedChange::ElectUnclean)
    }

    fn without_role(action: Action, request: Option<RequestedChange>) -> Self {
        Self {
            role: Role::None,
            action,
            request,
        }
    }
}

fn without_leader(facts: &Facts<'_>, metadata: Metadata<'_>, waited: Duration) -> Step {
    let (state, me) = (metadata.state, facts.me);
    let wait = if !state.isr.is_empty() || !state.elr.is_empty() {
        Wait::ForEligibleReplica
    } else if !state.last_known.is_empty() {
        Wait::ForLastKnownReplicas
    } else {
        Wait::ForUncleanElection
    };
    let has_reported =
        |node: &NodeId| !metadata.nodes.serves(*node) || state.reported_log_end(*node).is_some();
    let is_delayed = state.last_known.contains(&me)
        && awaits_eligible_replica(facts, metadata)
        && waited < recovery_timeout(facts);
    let is_election_due = facts.configs.allows_unclean_election
        && facts.damage.is_none()
        && !is_delayed
        && (state.replicas.iter().all(has_reported) || waited >= REPLICA_REPORT_TIMEOUT);
    // If all replicas report an empty log, the controller concludes that none was ever written.
    let may_be_emptied =
        facts.log.end.offset == Offset::ZERO && facts.log.has_had_loss && !is_counted_on(state, me);
    let request = if may_be_emptied {
        is_election_due.then_some(RequestedChange::ElectUnclean)
    } else {
        // A damaged log reports its full length too. A shorter leader would truncate the records after the damage.
        report_then_elect(facts, metadata, facts.log.end, is_election_due)
    };
    Step::without_role(Action::Wait(wait), request)
}

fn as_elected(facts: &Facts<'_>, metadata: Metadata<'_>, waited: Duration) -> Step {
    let state = metadata.state;
    let is_read_only = state.has_unverified_leader();
    let report = is_read_only.then(|| report_for_comparison(facts, metadata, waited));
    // A leader that lacks records of the remote store would assign their offsets to other records.
    if let Some(&pointer) = metadata.remote
        && facts.leads_in != Some(state.leader_epoch)
        && bounds::lacks_remote_end(facts, metadata)
    {
        let from = pointer.end;
        let reset = Action::Reset(WantedReset { pointer, from });
        return Step::without_role(reset, report.flatten());
    }
    if let Some(request) = report {
        return Step {
            role: Role::ReadOnlyLeader,
            action: Action::Wait(Wait::ForSecondReplica),
            request,
        };
    }
    let is_election_informed = state.reported_log_end(facts.me).is_some();
    if is_too_short_to_lead(state, facts.log.end.offset) && !is_election_informed {
        // Another replica that can lead is elected without a comparison of the logs.
        let request = if state.can_do_without(facts.me, metadata.nodes) {
            RequestedChange::Withdraw(Loss::Something)
        } else {
            RequestedChange::ReportLogEnd(facts.log.end)
        };
        return Step::without_role(Action::Wait(Wait::ForNewElection), Some(request));
    }
    match skip(facts, metadata) {
        Some(skip) => Step::without_role(Action::Skip(skip), None),
        None => Step {
            role: Role::Leader,
            action: Action::Serve,
            request: None,
        },
    }
}

fn skip(facts: &Facts<'_>, metadata: Metadata<'_>) -> Option<Skip> {
    let (state, end) = (metadata.state, facts.log.end);
    // A mirror copies the same records to the same offsets again, and only whole batches.
    if is_mirror_epoch(state.leader_epoch) {
        return None;
    }
    if !state.is_replicated() || !state.has_log_start() {
        // An only replica deletes without the controller, so only the deleted end is reliable.
        let deleted = state.bounds.deleted_end()?;
        let is_all_deleted = end.offset < deleted.offset && end.epoch <= deleted.epoch;
        return is_all_deleted.then_some(Skip::Restart(deleted.offset));
    }
    let compacted_end = state.bounds.compacted_end();
    if end.offset < state.log_start {
        Some(Skip::Restart(state.log_start))
    } else if end.offset < compacted_end {
        Some(Skip::Fill(compacted_end))
    } else {
        None
    }
}

/// An unclean election can lose acknowledged records, so one of the two configs must ask for it.
fn recovery_timeout(facts: &Facts<'_>) -> Duration {
    match facts.configs.unclean_recovery_timeout {
        Some(timeout) => timeout,
        None if facts.configs.allows_unclean_election => RECOVERY_TIMEOUT_DEFAULT,
        None => Duration::MAX,
    }
}

/// The request while the leader is read-only.
fn report_for_comparison(
    facts: &Facts<'_>,
    metadata: Metadata<'_>,
    waited: Duration,
) -> Option<RequestedChange> {
    let (state, log) = (metadata.state, &facts.log);
    let leader = state.leader?;
    let mut end = log.end;
    // A replica that is out may have a later epoch than the leader, and still lack committed records.
    if !state.counts_on(facts.me, Loss::Everything) {
        let leader_end = state.reported_log_end(leader)?;
        if !divergence::contains(log.epochs, log.start..end.offset, leader_end) {
            end = end.min(leader_end);
        }
    }
    let mut timeout = recovery_timeout(facts);
    if facts.configs.allows_unclean_election && !awaits_eligible_replica(facts, metadata) {
        timeout = timeout.min(REPLICA_REPORT_TIMEOUT);
    }
    let is_election_due = facts.me == leader && waited >= timeout;
    report_then_elect(facts, metadata, end, is_election_due)
}

fn report_then_elect(
    facts: &Facts<'_>,
    metadata: Metadata<'_>,
    end: LogEnd,
    is_election_due: bool,
) -> Option<RequestedChange> {
    if facts.log.has_writes_in_flight {
        // On a failing disk they never complete, and the log end is known only after a restart.
        None
    } else if metadata.state.reported_log_end(facts.me) != Some(end) {
        Some(RequestedChange::ReportLogEnd(end))
    } else {
        is_election_due.then_some(RequestedChange::ElectUnclean)
    }
}

/// Whether this replica lacks committed records that an eligible replica still has, and could not
/// serve `acks=all` alone. Its election would then lose much and gain little.
fn awaits_eligible_replica(facts: &Facts<'_>, metadata: Metadata<'_>) -> bool {
    ends_below_bounds(metadata.state, facts.log.end.offset)
        && !metadata.state.elr.is_empty()
        && facts.configs.min_in_sync_count > 1
}

fn withdrawal(facts: &Facts<'_>, metadata: Metadata<'_>) -> Option<RequestedChange> {
    let (state, me) = (metadata.state, facts.me);
    let loss = match (facts.damage, facts.disk) {
        // Report a total loss, because the repair may start by emptying the log.
        (Some(damage), _) => is_relied_on(damage, state, me).then_some(Loss::Everything),
        (None, Disk::Full | Disk::Offline) => state.is_eligible(me).then_some(Loss::Something),
        (None, Disk::Free | Disk::NearlyFull) => None,
    };
    let is_compared = state.has_unverified_leader() && facts.disk != Disk::Offline;
    loss.filter(|_| !is_compared && state.can_do_without(me, metadata.nodes))
        .map(RequestedChange::Withdraw)
}
