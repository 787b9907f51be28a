//! What the groups of flags of `size` share: the check of a time, and the choice between a flag, a report and a default.

use std::time::Duration;

use corelog_sizing::demand::TIME_S_MAX;
use corelog_sizing::source::{Source, Sourced};

use super::error::SizeError;

pub fn seconds(flag: &'static str, time: Option<Duration>) -> Result<Option<u64>, SizeError> {
    match time.map(|time| time.as_secs()) {
        Some(0) => Err(SizeError::Zero { flag }),
        Some(seconds) if seconds > TIME_S_MAX => Err(SizeError::TooLarge {
            flag,
            most: "100 years",
        }),
        seconds => Ok(seconds),
    }
}

/// A flag comes before a report.
pub fn known<T: Clone>(flag: Option<T>, measured: &Option<Sourced<T>>) -> Option<Sourced<T>> {
    let flag = flag.map(|value| Sourced::new(value, Source::Flag));
    flag.or_else(|| measured.clone())
}

pub fn chosen<T: Clone>(flag: Option<T>, measured: &Option<Sourced<T>>, default: T) -> Sourced<T> {
    known(flag, measured).unwrap_or(Sourced::new(default, Source::Default))
}
