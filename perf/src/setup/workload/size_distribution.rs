//! `messageSizeDistribution`: size ranges with weights. As in the OpenMessaging Benchmark, a range stands for its midpoint.

use super::keys::Keys;
use crate::input::settings_file::{Count, FileError};
use crate::load::record::STAMP_BYTES;
use crate::load::size_mix::{SizeMix, WeightedSize};

const KEY: &str = "messageSizeDistribution";

/// Reads `messageSizeDistribution`; `None` if it is absent or empty. Each record must hold the identifying bytes that the data-loss audit checks,
/// so a smaller size is raised to fit them, with an entry in `not_applied`.
pub fn read(
    file: &str,
    keys: &Keys,
    not_applied: &mut Vec<String>,
) -> Result<Option<SizeMix>, FileError> {
    let invalid = |expected, got| FileError::Value {
        file: file.to_owned(),
        key: KEY.to_owned(),
        expected,
        got,
    };
    let mut sizes = Vec::new();
    for (range, &Count(weight)) in keys.message_size_distribution.iter().flatten() {
        let Some(bytes) = midpoint_bytes(range) else {
            let expected = "a mapping from ranges MIN-MAX, such as 0-256 or 1KB-4KB";
            return Err(invalid(expected, range.clone()));
        };
        if bytes < STAMP_BYTES && weight > 0 {
            not_applied.push(format!(
                "the size of the range {range} (its records have {STAMP_BYTES} bytes, which the audit needs)"
            ));
        }
        sizes.push(WeightedSize {
            bytes: bytes.max(STAMP_BYTES),
            weight,
        });
    }
    if sizes.is_empty() {
        return Ok(None);
    }
    let mix = SizeMix::new(sizes);
    mix.map(Some)
        .ok_or_else(|| invalid("weights with a sum above 0", "0".to_owned()))
}

fn midpoint_bytes(range: &str) -> Option<usize> {
    let (min, max) = range.split_once('-')?;
    let (min_bytes, max_bytes) = (size_bytes(min)?, size_bytes(max)?);
    (min_bytes <= max_bytes).then(|| min_bytes.midpoint(max_bytes))
}

/// Parses a size such as `4KB`. Here a KB has 1,024 bytes, unlike in the command-line flags.
fn size_bytes(text: &str) -> Option<usize> {
    let text = text.trim().to_uppercase();
    let units = [("KB", 1 << 10), ("MB", 1 << 20), ("B", 1), ("", 1)];
    let (number, unit_bytes) = units
        .into_iter()
        .find_map(|(unit, bytes)| Some((text.strip_suffix(unit)?, bytes)))?;
    number.trim().parse::<usize>().ok()?.checked_mul(unit_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mix(ranges: &str) -> Result<(Option<SizeMix>, Vec<String>), FileError> {
        let keys = crate::input::settings_file::parse("a.yaml", &format!("{KEY}: {ranges}"))?;
        let mut not_applied = Vec::new();
        Ok((read("a.yaml", &keys, &mut not_applied)?, not_applied))
    }

    #[test]
    fn a_range_stands_for_its_midpoint_in_binary_units() {
        let (mix, _) = mix("{100B-1KB: 3, 1 kb - 1MB: 1, 0-1: 0}").unwrap();
        let mix = mix.unwrap();
        assert_eq!((mix.smallest_bytes(), mix.largest_bytes()), (562, 524_800));
        assert_eq!(mix.mean_bytes(), (3.0 * 562.0 + 524_800.0) / 4.0);
    }

    #[test]
    fn a_size_below_the_stamp_is_raised_and_reported() {
        let (mix, not_applied) = mix("{0-16: 1}").unwrap();
        assert_eq!(mix.unwrap().smallest_bytes(), STAMP_BYTES);
        assert!(not_applied[0].contains("0-16"));
    }

    #[test]
    fn an_invalid_distribution_is_refused_with_its_cause() {
        assert_eq!(mix("{}").unwrap().0, None);
        for (ranges, cause) in [
            ("{1024: 1}", "MIN-MAX, such as 0-256 or 1KB-4KB, not '1024'"),
            ("{9-1: 1}", "not '9-1'"),
            ("{0-1GB: 1}", "not '0-1GB'"),
            ("{0-99: 0}", "sum above 0"),
            ("{0-99: -1}", "0-99 must be a whole number, not '-1'"),
            ("{0-99: 0.5}", "0-99 must be a whole number"),
            ("[100]", "messageSizeDistribution: expected mapping"),
        ] {
            let message = mix(ranges).unwrap_err().to_string();
            assert!(message.contains(cause), "{message}");
        }
    }
}
