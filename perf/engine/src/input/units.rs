//! The spellings of units. Letter case matters only where it separates bits from bytes, or minutes from months.

const SECONDS_PER_DAY: f64 = 86_400.0;

const BITS_OR_BYTES: &str = "write MB, GB or TB for bytes, or Mbit or Gbit for bits";
const DECIMAL_OR_BINARY: &str =
    "write kB, MB, GB or TB for powers of 1000, or KiB, MiB, GiB or TiB for powers of 1024";
const MINUTES_OR_MONTHS: &str = "write min for minutes or mo for months";

const PREFIXES: [[&str; 2]; 5] = [
    ["kilo", "k"],
    ["mega", "m"],
    ["giga", "g"],
    ["tera", "t"],
    ["peta", "p"],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnitError {
    Unknown,
    /// The unit has several possible meanings. The string advises the user what to write instead.
    Ambiguous(&'static str),
}

/// Splits `Gibit` into 2^30 and `bit`.
fn split_prefix(unit: &str) -> (f64, &str) {
    for (power, names) in (1..).zip(PREFIXES) {
        if let Some(rest) = names.iter().find_map(|name| strip_prefix(unit, name)) {
            return match strip_prefix(rest, "i") {
                Some(rest) => (1024f64.powi(power), rest),
                None => (1000f64.powi(power), rest),
            };
        }
    }
    (1.0, unit)
}

fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn strip_suffix<'a>(text: &'a str, suffix: &str) -> Option<&'a str> {
    let (rest, end) = text.split_at_checked(text.len().checked_sub(suffix.len())?)?;
    end.eq_ignore_ascii_case(suffix).then_some(rest)
}

fn is_one_of(word: &str, names: &[&str]) -> bool {
    let singular = strip_suffix(word, "s").unwrap_or(word);
    names.iter().any(|name| singular.eq_ignore_ascii_case(name))
}

/// Bytes per unit of a size.
pub(super) fn size(unit: &str) -> Result<f64, UnitError> {
    let (factor, base) = split_prefix(unit);
    match base {
        "B" => Ok(factor),
        // Read a lower-case `gb` as bytes, because sizes are not given in bits. Reject `Gb`, which is the proper symbol of a gigabit.
        "b" if unit.starts_with(char::is_lowercase) => Ok(factor),
        "b" => Err(UnitError::Ambiguous(BITS_OR_BYTES)),
        // Accept a binary prefix without the `B`, because Kubernetes writes sizes as `64Gi`.
        "" if unit.ends_with(['i', 'I']) => Ok(factor),
        "" if !unit.is_empty() => Err(UnitError::Ambiguous(DECIMAL_OR_BINARY)),
        _ if is_one_of(base, &["byte"]) => Ok(factor),
        _ => Err(UnitError::Unknown),
    }
}

/// Seconds per unit of a time. A month has 30 days and a year has 365.
pub(super) fn time(unit: &str) -> Result<f64, UnitError> {
    if unit == "M" {
        return Err(UnitError::Ambiguous(MINUTES_OR_MONTHS));
    }
    let units: [(&str, &[&str], f64); 8] = [
        ("ms", &["msec", "millisecond"], 1e-3),
        ("s", &["sec", "second"], 1.0),
        ("m", &["min", "minute"], 60.0),
        ("h", &["hr", "hour"], 3600.0),
        ("d", &["day"], SECONDS_PER_DAY),
        ("w", &["wk", "week"], 7.0 * SECONDS_PER_DAY),
        ("mo", &["mon", "month"], 30.0 * SECONDS_PER_DAY),
        ("y", &["yr", "year"], 365.0 * SECONDS_PER_DAY),
    ];
    units
        .into_iter()
        .find(|(symbol, names, _)| unit.eq_ignore_ascii_case(symbol) || is_one_of(unit, names))
        .map(|(_, _, seconds)| seconds)
        .ok_or(UnitError::Unknown)
}

/// Splits `TB/day` or `TB per day` into `TB` and the seconds of a day.
fn split_period(unit: &str) -> Result<(&str, f64), UnitError> {
    let lower = unit.to_ascii_lowercase();
    let (amount, period) = ["/", " per ", " a "]
        .into_iter()
        .find_map(|per| {
            lower
                .find(per)
                .map(|at| (&unit[..at], &unit[at + per.len()..]))
        })
        .ok_or(UnitError::Unknown)?;
    // Reject `/m` as ambiguous: in a rate, it means "per month" as often as "per minute".
    if period.trim() == "m" {
        return Err(UnitError::Ambiguous(MINUTES_OR_MONTHS));
    }
    Ok((amount.trim(), time(period.trim())?))
}

/// Bytes per second for one unit of a data rate.
pub(super) fn byte_rate(unit: &str) -> Result<f64, UnitError> {
    match split_prefix(unit) {
        (factor, "bps") => return Ok(factor / 8.0),
        (factor, "Bps") => return Ok(factor),
        (_, "BPS") => return Err(UnitError::Ambiguous(BITS_OR_BYTES)),
        // Read `10GbE` and `10 Gigabit`, as networks are sold, as bits per second.
        (factor, base) if is_one_of(base, &["be", "bit"]) => return Ok(factor / 8.0),
        _ => {}
    }
    let (amount, seconds) = split_period(unit)?;
    let bytes = match split_prefix(amount) {
        (factor, base) if is_one_of(base, &["bit"]) => factor / 8.0,
        // Reject `mb/s` and `Mb/s`, which people use for both bits and bytes. Over a longer period, such as a day, traffic is always in bytes.
        (_, "b") if seconds <= 1.0 => return Err(UnitError::Ambiguous(BITS_OR_BYTES)),
        (_, "") => size(amount).map_err(|_| UnitError::Unknown)?,
        _ => size(amount)?,
    };
    Ok(bytes / seconds)
}

/// Records per second for one unit of a record rate, such as `kmsg/s` or `million records per day`.
pub(super) fn record_rate(unit: &str) -> Result<f64, UnitError> {
    let (amount, seconds) = split_period(unit)?;
    let multipliers = [
        ("", 1.0),
        ("k", 1e3),
        ("thousand", 1e3),
        ("m", 1e6),
        ("million", 1e6),
        ("billion", 1e9),
    ];
    let is_records =
        |word: &str| is_one_of(word.trim(), &["msg", "message", "rec", "record", "event"]);
    multipliers
        .into_iter()
        .find(|(name, _)| strip_prefix(amount, name).is_some_and(is_records))
        .map(|(_, count)| count / seconds)
        .ok_or(UnitError::Unknown)
}
