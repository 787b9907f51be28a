//! The released paths below `corelog::admin`.

pub use corelog_admin::{AdminError, AdminServer, Phase, Readiness, set_commit};
