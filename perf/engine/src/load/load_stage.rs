//! The stages of a load, which tell its threads what to do.

use serde::{Deserialize, Serialize};

/// The current stage of a load. A load that builds no consumer backlog stays `Steady` until its schedule ends.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum LoadStage {
    /// Producers send, and consumers read at the log end.
    #[default]
    Steady,
    /// Consumers pause, so that a backlog grows.
    Building,
    /// Consumers have resumed and read the backlog.
    Draining,
    /// Consumers have caught up.
    Drained,
    /// Producers send no new records.
    Ending,
}

impl LoadStage {
    const ALL: [Self; 5] = [
        Self::Steady,
        Self::Building,
        Self::Draining,
        Self::Drained,
        Self::Ending,
    ];

    /// Encodes the stage for storage in an atomic.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Returns None for an unknown code.
    pub fn of_code(code: u8) -> Option<Self> {
        Self::ALL.get(usize::from(code)).copied()
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Steady => "steady",
            Self::Building => "building",
            Self::Draining => "draining",
            Self::Drained => "drained",
            Self::Ending => "ending",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_stage_comes_back_from_its_code_and_another_code_is_none() {
        for stage in LoadStage::ALL {
            assert_eq!(LoadStage::of_code(stage.code()), Some(stage));
        }
        assert_eq!(LoadStage::of_code(5), None);
    }
}
