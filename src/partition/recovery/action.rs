//! The actions that `step::next_step` chooses from.

use crate::recovery::wait::Wait;
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_metadata::RemotePointer;
use corelog_peer::replication_message::Span;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Serve,
    /// What a follower sends to its leader, unless it is subscribed already.
    Subscribe(Subscribe),
    Reset(WantedReset),
    Skip(Skip),
    Wait(Wait),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subscribe {
    /// Ask for the records after the log end.
    Records,
    /// The log must be copied again, but the replica could still be elected. It sends its position,
    /// because a leader with an even shorter log must yield, and then reports itself as damaged.
    CheckThenWithdraw,
    /// Before a repair: ask where this epoch ends in the leader's log.
    EpochEnd(LeaderEpoch),
    /// Ask the leader to read these offsets, so that the follower can remove them.
    Repair(Span),
}

/// The replica must empty its log, and continue it with the state in the remote store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedReset {
    pub pointer: RemotePointer,
    /// The new local log starts where a remote segment ends, at or above this offset.
    pub from: Offset,
}

/// How an elected replica moves its log end up to the bounds, so that no offset is assigned twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    /// All its records are deleted. The log restarts at this offset.
    Restart(Offset),
    /// It keeps its records, aborts its open transactions, and fills the gap up to this offset with empty batches.
    Fill(Offset),
}
