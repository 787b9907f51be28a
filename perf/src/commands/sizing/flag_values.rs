//! Helpers for the flags of `size`: validating a duration, and choosing between a flag's value and a measured value.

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

/// Returns the flag's value if the flag is set, or else the value that a report measured.
pub fn known<T: Clone>(flag: Option<T>, measured: &Option<Sourced<T>>) -> Option<Sourced<T>> {
    let flag = flag.map(|value| Sourced::new(value, Source::Flag));
    flag.or_else(|| measured.clone())
}

pub fn chosen<T: Clone>(flag: Option<T>, measured: &Option<Sourced<T>>, default: T) -> Sourced<T> {
    known(flag, measured).unwrap_or(Sourced::new(default, Source::Default))
}
