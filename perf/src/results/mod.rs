//! The results of a run: outages, the report in each format, the rate search and comparisons.

pub mod collection;
pub mod compare;
pub mod outage;
pub mod ramp;
pub mod report;
pub mod search;
