//! Checks of values that several flags of `size` share.

use std::time::Duration;

use corelog_sizing::demand::TIME_S_MAX;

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
