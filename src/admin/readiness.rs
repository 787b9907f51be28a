//! The phase of the process, from start to shutdown, as `/readyz` reports it.

use std::fmt;
use std::sync::{Mutex, PoisonError};

/// The lifecycle phase of the process. Phases only advance, in the order listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Starting,
    /// The node is waiting to reach the active controller and to be registered with it.
    Joining,
    /// Logs are being opened and, after an unclean stop, checked.
    Recovering {
        partitions_done: usize,
        partitions_all: usize,
    },
    /// The broker is serving clients.
    Ready,
    /// The broker accepts no new connections, and is completing and flushing the requests in flight.
    Draining,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("starting"),
            Self::Recovering {
                partitions_done,
                partitions_all,
            } => {
                write!(
                    f,
                    "recovering: {partitions_done}/{partitions_all} partitions"
                )
            }
            Self::Joining => f.write_str("joining the cluster"),
            Self::Ready => f.write_str("ready"),
            Self::Draining => f.write_str("draining"),
        }
    }
}

/// The current phase, which says whether clients may be routed to this node. The broker sets it, and `/readyz` reports it.
#[derive(Debug)]
pub struct Readiness(Mutex<Phase>);

impl Default for Readiness {
    fn default() -> Self {
        Self(Mutex::new(Phase::Starting))
    }
}

impl Readiness {
    /// Advances to `phase`. An earlier phase is ignored, so that a late recovery report cannot move a draining broker back.
    pub fn advance(&self, phase: Phase) {
        let mut now = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *now = phase.max(*now);
    }

    pub fn phase(&self) -> Phase {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draining_broker_never_becomes_ready_again() {
        let readiness = Readiness::default();
        assert_eq!(readiness.phase(), Phase::Starting);
        let half = Phase::Recovering {
            partitions_done: 5,
            partitions_all: 10,
        };
        readiness.advance(half);
        readiness.advance(Phase::Recovering {
            partitions_done: 4,
            partitions_all: 10,
        });
        assert_eq!(readiness.phase(), half);
        readiness.advance(Phase::Ready);
        readiness.advance(Phase::Draining);
        readiness.advance(Phase::Ready);
        readiness.advance(half);
        assert_eq!(readiness.phase(), Phase::Draining);
    }
}
