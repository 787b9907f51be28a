//! Tests of the transaction coordinator, with a log and a clock that the test controls.

mod ending;
mod fencing;
mod limits;
mod records;
mod schedule;
mod stage;
mod writing;
