//! Decides which request an open replica sends to the controller. The first row that matches
//! applies:
//!
//! | The step asks | The replica | It sends |
//! |---|---|---|
//! | to withdraw | does not lead, or cannot use its log | the withdrawal |
//! | | leads, and its leadership transfer is due | the withdrawal |
//! | | leads | its request as the leader |
//! | to report its log end | is not counted on | the report, after it notes missed batches |
//! | for anything else | | that request |
//! | for nothing | | its request as the leader |
//!
//! A leader first transfers its leadership, because it might otherwise continue to lead after the
//! controller has removed it.

use super::standing::is_counted_on;
use corelog_base::model::NodeId;
use corelog_metadata::{Partition, RequestedChange};

/// A replica that wants to withdraw, after it has begun to transfer any leadership that it has.
#[derive(Clone, Copy, Debug)]
pub struct Withdrawing {
    pub is_leader: bool,
    /// Its log is open, and its directory is online.
    pub is_usable: bool,
    pub is_transfer_due: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Request {
    pub change: Option<RequestedChange>,
    /// The log may win an election and still lack batches of open transactions, because the high
    /// watermark has not waited for it.
    pub may_have_missed_batches: bool,
}

/// `withdrawing` is set if [`Step::asks_to_withdraw`](super::step::Step::asks_to_withdraw).
pub fn request_of_open(
    me: NodeId,
    state: &Partition,
    of_step: Option<RequestedChange>,
    as_leader: Option<RequestedChange>,
    withdrawing: Option<Withdrawing>,
) -> Request {
    let must_transfer_first = withdrawing
        .is_some_and(|replica| replica.is_leader && replica.is_usable && !replica.is_transfer_due);
    let is_report = matches!(of_step, Some(RequestedChange::ReportLogEnd(_)));
    Request {
        change: of_step.filter(|_| !must_transfer_first).or(as_leader),
        may_have_missed_batches: is_report && !is_counted_on(state, me),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::Offset;
    use corelog_metadata::Loss;

    #[test]
    fn a_leader_with_a_usable_log_withdraws_only_once_its_transfer_is_due() {
        let (me, state) = (NodeId(1), Partition::new(vec![NodeId(1), NodeId(2)]));
        let withdrawal = || Some(RequestedChange::Withdraw(Loss::Something));
        let as_leader = || Some(RequestedChange::RaiseStart(Offset(7)));
        let sent = |is_leader, is_usable, is_transfer_due| {
            let replica = Withdrawing {
                is_leader,
                is_usable,
                is_transfer_due,
            };
            request_of_open(me, &state, withdrawal(), as_leader(), Some(replica)).change
        };
        assert_eq!(sent(true, true, false), as_leader());
        assert_eq!(sent(true, true, true), withdrawal());
        assert_eq!(sent(true, false, false), withdrawal());
        assert_eq!(sent(false, true, false), withdrawal());
    }
}
