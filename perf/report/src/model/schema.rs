//! The kinds of report, as their JSON names them. A change of meaning raises the version.

use std::fmt;

pub const SCHEMA_VERSION: u32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schema {
    Run,
    UnitCosts,
    Commits,
    /// The reports of `versus`, `--runs` and `--sweep`.
    Series,
    Reproduce,
    /// The runs of stock clients that `scripts/versus-kafka` measures.
    ClientCases,
}

impl Schema {
    /// The reports that `corelog-perf` writes itself.
    pub const OWN: [Self; 5] = [
        Self::Run,
        Self::UnitCosts,
        Self::Commits,
        Self::Series,
        Self::Reproduce,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Run => "corelog-perf-report",
            Self::UnitCosts => "corelog-perf-unit-costs",
            Self::Commits => "corelog-perf-commits",
            Self::Series => "corelog-perf-series",
            Self::Reproduce => "corelog-perf-reproduce",
            Self::ClientCases => "corelog-client-cases",
        }
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} version {SCHEMA_VERSION}", self.name())
    }
}
