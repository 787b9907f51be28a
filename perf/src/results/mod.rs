//! What a run adds to its report besides the measurements: its provenance and the rate search.

pub mod provenance;
pub mod search;
