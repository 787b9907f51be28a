//! What follows from the measurements in a report. Nothing here knows how a report is shown.

pub mod compare;
pub mod conditions;
pub mod headline;
pub mod limit;
pub mod outage;
pub mod ramp;
pub mod reproduce;
pub mod sizing;
pub mod statistics;
pub mod sustainability;
pub mod sweep;
