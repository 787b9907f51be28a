//! Parses config values and checks them against their type and range.

use std::collections::BTreeSet;

use super::setting::ValueType;

/// The longest config value. Kafka's protocol gives strings a 16-bit length. A longer value is rejected with INVALID_CONFIG.
const SETTING_VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// A constraint on a config value, in addition to its type.
#[derive(Clone, Copy, Debug)]
pub enum Check {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    RatioUpTo1,
    OneOf(&'static [&'static str]),
    /// Each element of a list must be one of these values. The list may be empty, and a repeated element counts once.
    ElementsOf(&'static [&'static str]),
    /// Corelog supports only one of Kafka's values. Any other value is rejected with `reason`, rather than stored and ignored.
    Only {
        value: &'static str,
        reason: &'static str,
    },
    /// A custom format. The function returns the reason for rejecting a value.
    Form(fn(&str) -> Result<(), String>),
}

/// Checks that `raw` has the type and passes `check`. The error is the reason for rejecting it.
pub fn check(value_type: ValueType, check: &Check, raw: &str) -> Result<(), String> {
    if raw.len() > SETTING_VALUE_BYTES_MAX {
        return Err(format!(
            "it has {} bytes; at most {SETTING_VALUE_BYTES_MAX} are allowed",
            raw.len()
        ));
    }
    let raw = raw.trim();
    match value_type {
        ValueType::Boolean => drop(parse_boolean(raw)?),
        ValueType::Int => {
            let number = parse_int(raw)?;
            check_range(check, i64::from(number))?;
        }
        ValueType::Long => {
            let number = parse_long(raw)?;
            check_range(check, number)?;
        }
        ValueType::Double => {
            let number = parse_double(raw)?;
            if matches!(check, Check::RatioUpTo1) && !(0.0..=1.0).contains(&number) {
                return Err(format!("{number} is outside 0 to 1"));
            }
        }
        ValueType::String | ValueType::List | ValueType::Password => {}
    }
    check_text(check, raw)
}

pub fn parse_boolean(raw: &str) -> Result<bool, String> {
    if raw.eq_ignore_ascii_case("true") {
        Ok(true)
    } else if raw.eq_ignore_ascii_case("false") {
        Ok(false)
    } else {
        Err("expected true or false".into())
    }
}

pub fn parse_int(raw: &str) -> Result<i32, String> {
    raw.parse()
        .map_err(|_| format!("expected a whole number from {} to {}", i32::MIN, i32::MAX))
}

pub fn parse_long(raw: &str) -> Result<i64, String> {
    raw.parse()
        .map_err(|_| "expected a whole number of at most 64 bits".into())
}

pub fn parse_double(raw: &str) -> Result<f64, String> {
    match raw.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok(number),
        _ => Err("expected a number".into()),
    }
}

/// Splits a list value at commas, trims the elements and skips the empty ones.
pub fn parse_list(raw: &str) -> impl Iterator<Item = &str> {
    raw.split(',')
        .map(str::trim)
        .filter(|element| !element.is_empty())
}

/// The value as Kafka describes it: parsed and printed again, so that ` +05` is `5`, `TRUE` is `true` and the ratio `1` is `1.0`.
pub(super) fn canonical(value_type: ValueType, check: &Check, raw: &str) -> String {
    let raw = raw.trim();
    let printed = match value_type {
        ValueType::Boolean => parse_boolean(raw).map(|value| value.to_string()),
        ValueType::Int | ValueType::Long => parse_long(raw).map(|number| number.to_string()),
        ValueType::Double => parse_double(raw).map(print_as_java),
        ValueType::List => {
            let mut elements: Vec<_> = raw.split(',').map(str::trim).collect();
            if matches!(check, Check::ElementsOf(_)) {
                let mut seen = BTreeSet::new();
                elements.retain(|element| seen.insert(*element));
            }
            Ok(elements.join(","))
        }
        ValueType::String | ValueType::Password => Ok(raw.to_owned()),
    };
    printed.unwrap_or_else(|_| raw.to_owned())
}

/// Formats `number` as Java's `Double.toString` does.
fn print_as_java(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let printed = format!("{number:E}");
    if printed.contains('.') {
        printed
    } else {
        printed.replace('E', ".0E")
    }
}

fn check_range(check: &Check, number: i64) -> Result<(), String> {
    match *check {
        Check::AtLeast(min) if number < min => Err(format!("must be at least {min}")),
        Check::Between(min, max) if !(min..=max).contains(&number) => {
            Err(format!("must be from {min} to {max}"))
        }
        _ => Ok(()),
    }
}

fn check_text(check: &Check, raw: &str) -> Result<(), String> {
    match check {
        Check::OneOf(allowed) if !allowed.contains(&raw) => {
            Err(format!("expected one of {}", allowed.join(", ")))
        }
        Check::ElementsOf(allowed) => check_elements(allowed, raw),
        Check::Only { value, reason } if !raw.eq_ignore_ascii_case(value) => {
            Err(format!("only {value:?} is supported: {reason}"))
        }
        Check::Form(form) => form(raw),
        _ => Ok(()),
    }
}

fn check_elements(allowed: &[&str], raw: &str) -> Result<(), String> {
    match parse_list(raw).find(|element| !allowed.contains(element)) {
        Some(element) => Err(format!("{element:?} is not one of {}", allowed.join(", "))),
        None => Ok(()),
    }
}

pub(super) fn check_rate(raw: &str) -> Result<(), String> {
    match parse_double(raw)? {
        rate if rate < 1.0 => Err("must be at least 1".into()),
        _ => Ok(()),
    }
}

pub(super) fn check_idle_time(raw: &str) -> Result<(), String> {
    match parse_long(raw)? {
        0 => Err("must be at least 1, or -1 for no limit".into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_must_be_of_its_type() {
        let legal = |value_type, raw| check(value_type, &Check::Any, raw).is_ok();
        assert!(legal(ValueType::Boolean, "TRUE"));
        assert!(!legal(ValueType::Boolean, "yes"));
        assert!(legal(ValueType::Int, " -2147483648 "));
        assert!(!legal(ValueType::Int, "2147483648"));
        assert!(legal(ValueType::Long, "9223372036854775807"));
        assert!(!legal(ValueType::Long, "9223372036854775808"));
        assert!(!legal(ValueType::Long, "1.5"));
        assert!(!legal(ValueType::Long, ""));
        assert!(legal(ValueType::Double, "0.25"));
        assert!(!legal(ValueType::Double, "NaN"));
        assert!(!legal(ValueType::Double, "inf"));
    }

    #[test]
    fn a_value_must_pass_its_check() {
        let why = |value_type, check_: &Check, raw| check(value_type, check_, raw).unwrap_err();
        assert_eq!(
            why(ValueType::Int, &Check::AtLeast(1), "0"),
            "must be at least 1"
        );
        assert_eq!(
            why(ValueType::Long, &Check::Between(1, 5), "6"),
            "must be from 1 to 5"
        );
        assert!(why(ValueType::Double, &Check::RatioUpTo1, "1.01").contains("outside 0 to 1"));
        assert!(why(ValueType::String, &Check::OneOf(&["a", "b"]), "c").contains("one of a, b"));
        let list = Check::ElementsOf(&["compact", "delete"]);
        assert!(check(ValueType::List, &list, "delete, compact").is_ok());
        assert!(check(ValueType::List, &list, "").is_ok());
        assert!(why(ValueType::List, &list, "delete,purge").contains("\"purge\""));
        assert!(check(ValueType::List, &list, "delete,delete").is_ok());
        let only = Check::Only {
            value: "producer",
            reason: "why",
        };
        assert_eq!(
            why(ValueType::String, &only, "zstd"),
            "only \"producer\" is supported: why"
        );
    }

    #[test]
    fn a_value_is_printed_as_kafka_prints_it() {
        for (value_type, raw, printed) in [
            (ValueType::Boolean, " TRUE", "true"),
            (ValueType::Long, "+0100 ", "100"),
            (ValueType::Double, "1", "1.0"),
            (ValueType::Double, ".250", "0.25"),
            (ValueType::Double, "0.001", "0.001"),
            (ValueType::Double, "0.0001", "1.0E-4"),
            (ValueType::Double, "15000000", "1.5E7"),
            (ValueType::List, "compact , delete", "compact,delete"),
        ] {
            assert_eq!(canonical(value_type, &Check::Any, raw), printed);
        }
        assert_eq!(
            canonical(ValueType::List, &Check::ElementsOf(&["a", "b"]), "b,a,b"),
            "b,a"
        );
    }

    #[test]
    fn a_value_has_a_bounded_length() {
        let long = "x".repeat(SETTING_VALUE_BYTES_MAX + 1);
        assert!(check(ValueType::String, &Check::Any, &long).is_err());
        assert!(check(ValueType::String, &Check::Any, &long[1..]).is_ok());
    }
}
