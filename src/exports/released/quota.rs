//! The released paths below `corelog::quota`.

pub use corelog_metadata::quota::{Budget, Budgets, Direction, Rate, Windows};
