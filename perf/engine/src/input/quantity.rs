//! Parses sizes, rates and times: `1MB` is 10^6 bytes, `1MiB` is 2^20. The parsers never guess, so a rate needs its unit.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;

use crate::input::units::{self, UnitError};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    #[error("'{0}' does not start with a number")]
    NoNumber(String),
    #[error("'{text}' has the unknown unit '{unit}'; valid units are {known}")]
    UnknownUnit {
        text: String,
        unit: String,
        known: &'static str,
    },
    #[error("'{text}' has no unit; use a value such as {example}")]
    NoUnit { text: String, example: &'static str },
    #[error("'{text}' is ambiguous: {advice}")]
    Ambiguous { text: String, advice: &'static str },
    #[error("'{0}' must be greater than zero")]
    Zero(String),
    #[error("'{0}' is too large")]
    TooLarge(String),
    #[error("'{text}' is not {allowed}")]
    OutOfRange { text: String, allowed: &'static str },
}

/// Splits `1.5MiB` into 1.5 and `MiB`.
fn split(text: &str) -> Result<(f64, &str), QuantityError> {
    let text = text.trim();
    let end = text
        .find(|c: char| !c.is_ascii_digit() && c != '.' && c != '_')
        .unwrap_or(text.len());
    let number = text[..end]
        .replace('_', "")
        .parse()
        .map_err(|_| QuantityError::NoNumber(text.to_owned()))?;
    if text[end..].starts_with(',') {
        return Err(QuantityError::Ambiguous {
            text: text.to_owned(),
            advice: "write the number without commas, as in 1500 or 1.5",
        });
    }
    Ok((number, text[end..].trim()))
}

fn unit_error(error: UnitError, text: &str, unit: &str, known: &'static str) -> QuantityError {
    let text = text.to_owned();
    match error {
        UnitError::Ambiguous(advice) => QuantityError::Ambiguous { text, advice },
        UnitError::Unknown => QuantityError::UnknownUnit {
            text,
            unit: unit.to_owned(),
            known,
        },
    }
}

/// Multiplies the number by its unit and rounds. The result must be at least 1.
fn positive(text: &str, number: f64, unit: f64) -> Result<u64, QuantityError> {
    let value = (number * unit).round();
    match value {
        v if v > 2f64.powi(53) => Err(QuantityError::TooLarge(text.to_owned())),
        v if v < 1.0 => Err(QuantityError::Zero(text.to_owned())),
        v => Ok(v as u64),
    }
}

const SIZE_UNITS: &str =
    "B, kB, MB, GB, TB, PB (powers of 1000) and KiB, MiB, GiB, TiB, PiB (powers of 1024)";

/// Parses a size that must have a unit, such as `1KB` or `20TB`.
pub fn bytes_with_unit(text: &str) -> Result<Bytes, QuantityError> {
    match split(text)? {
        (_, "") => Err(QuantityError::NoUnit {
            text: text.to_owned(),
            example: "1KB, 1GB or 20TB",
        }),
        _ => text.parse(),
    }
}

/// A number of bytes of at least 1, as `1024`, `16KiB` or `1MB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct Bytes(pub u64);

impl FromStr for Bytes {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        let (number, unit) = split(text)?;
        let unit_bytes = match unit {
            "" => 1.0,
            _ => units::size(unit).map_err(|error| unit_error(error, text, unit, SIZE_UNITS))?,
        };
        positive(text, number, unit_bytes).map(Self)
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            n if n >= 1 << 30 && n % (1 << 30) == 0 => write!(f, "{} GiB", n >> 30),
            n if n >= 1 << 20 && n % (1 << 20) == 0 => write!(f, "{} MiB", n >> 20),
            n if n >= 1 << 10 && n % (1 << 10) == 0 => write!(f, "{} KiB", n >> 10),
            n if n >= 1_000_000_000 => write!(f, "{:.2} GB", n as f64 / 1e9),
            n if n >= 1_000_000 => write!(f, "{:.1} MB", n as f64 / 1e6),
            n => write!(f, "{n} B"),
        }
    }
}

/// The send rate of one load step. A benchmark run consists of one or more such steps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rate {
    /// As fast as the limit on requests in flight allows. This is a closed loop, so its latency is not comparable with that at a fixed rate.
    Max,
    /// Payload bytes per second, over all producers.
    Bytes(u64),
    /// Records per second, over all producers.
    Records(f64),
    /// A percentage of the rate that the run reached in its most recent load step at `Rate::Max`.
    PercentOfMax(f64),
}

impl Rate {
    /// Rounds to millionths, so that a calculated rate prints as a short number.
    pub fn records(per_s: f64) -> Self {
        Self::Records((per_s * 1e6).round().max(1.0) / 1e6)
    }
}

const RATE_EXAMPLE: &str = "200MB/s, 50000msg/s, 20% (of this run's max) or max";

impl FromStr for Rate {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        if text == "max" {
            return Ok(Self::Max);
        }
        let (number, unit) = split(text)?;
        match unit {
            "" => Err(QuantityError::NoUnit {
                text: text.to_owned(),
                example: RATE_EXAMPLE,
            }),
            "%" if number > 0.0 => Ok(Self::PercentOfMax(number)),
            "%" => Err(QuantityError::Zero(text.to_owned())),
            _ => match (units::record_rate(unit), units::byte_rate(unit)) {
                (Ok(records), _) => positive(text, (number * records).ceil(), 1.0)
                    .map(|_| Self::records(number * records)),
                (_, Ok(bytes)) => positive(text, number, bytes).map(Self::Bytes),
                (_, Err(error)) => Err(unit_error(error, text, unit, RATE_EXAMPLE)),
            },
        }
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Max => f.write_str("max"),
            Self::Bytes(n) => write!(f, "{:.1} MB/s", *n as f64 / 1e6),
            Self::Records(n) => write!(f, "{n} msg/s"),
            Self::PercentOfMax(percent) => write!(f, "{percent}% of max"),
        }
    }
}

const BYTE_RATE_EXAMPLE: &str = "500MB/s, 5TB/day, 10Gbit/s or 10Gbps";

/// Bytes per second, from `500MB/s`, `5TB/day`, `10Gbit/s` or `10Gbps`.
pub fn bytes_per_s(text: &str) -> Result<u64, QuantityError> {
    let (number, unit) = split(text)?;
    if unit.is_empty() {
        return Err(QuantityError::NoUnit {
            text: text.to_owned(),
            example: BYTE_RATE_EXAMPLE,
        });
    }
    let unit_bytes =
        units::byte_rate(unit).map_err(|error| unit_error(error, text, unit, BYTE_RATE_EXAMPLE))?;
    positive(text, number, unit_bytes)
}

/// A percentage such as `70%`, above 0 and at most 100. It is stored in hundredths of a percent, so that arithmetic is exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Percent {
    pub hundredths: u16,
}

impl Percent {
    pub const ALL: Self = Self { hundredths: 10_000 };
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %", f64::from(self.hundredths) / 100.0)
    }
}

impl Serialize for Percent {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(f64::from(self.hundredths) / 100.0)
    }
}

pub fn percent(text: &str) -> Result<Percent, QuantityError> {
    let (number, unit) = split(text)?;
    let hundredths = (number * 100.0).round();
    match unit {
        "" => Err(QuantityError::NoUnit {
            text: text.to_owned(),
            example: "70%",
        }),
        "%" if (1.0..=10_000.0).contains(&hundredths) => Ok(Percent {
            hundredths: hundredths as u16,
        }),
        "%" => Err(QuantityError::OutOfRange {
            text: text.to_owned(),
            allowed: "more than 0% and at most 100%",
        }),
        _ => Err(QuantityError::UnknownUnit {
            text: text.to_owned(),
            unit: unit.to_owned(),
            known: "%",
        }),
    }
}

/// Parses a CPU time per GB, such as `1.5s/GB`, into nanoseconds.
pub fn cpu_ns_per_gb(text: &str) -> Result<u64, QuantityError> {
    const CPU_NS_PER_GB_MAX: u64 = 1_000_000_000_000;
    let (number, unit) = split(text)?;
    let ns = match unit {
        "s/GB" | "CPU-s/GB" => positive(text, number, 1e9)?,
        "ms/GB" => positive(text, number, 1e6)?,
        "" => {
            return Err(QuantityError::NoUnit {
                text: text.to_owned(),
                example: "1.5s/GB",
            });
        }
        _ => {
            return Err(QuantityError::UnknownUnit {
                text: text.to_owned(),
                unit: unit.to_owned(),
                known: "s/GB and ms/GB",
            });
        }
    };
    if ns > CPU_NS_PER_GB_MAX {
        return Err(QuantityError::TooLarge(text.to_owned()));
    }
    Ok(ns)
}

/// Parses a CPU time, such as `40us`, into nanoseconds.
pub fn cpu_ns(text: &str) -> Result<u64, QuantityError> {
    const CPU_NS_MAX: u64 = 1_000_000_000;
    let (number, unit) = split(text)?;
    let ns = match unit {
        "ns" => positive(text, number, 1.0)?,
        "us" => positive(text, number, 1e3)?,
        "ms" => positive(text, number, 1e6)?,
        "" => {
            return Err(QuantityError::NoUnit {
                text: text.to_owned(),
                example: "40us",
            });
        }
        _ => {
            return Err(QuantityError::UnknownUnit {
                text: text.to_owned(),
                unit: unit.to_owned(),
                known: "ns, us and ms",
            });
        }
    };
    if ns > CPU_NS_MAX {
        return Err(QuantityError::TooLarge(text.to_owned()));
    }
    Ok(ns)
}

/// Parses a factor from 1 to 100, such as `1.5`.
pub fn factor(text: &str) -> Result<f64, QuantityError> {
    match split(text)? {
        (number, "") if (1.0..=100.0).contains(&number) => Ok(number),
        _ => Err(QuantityError::OutOfRange {
            text: text.to_owned(),
            allowed: "a number from 1 to 100",
        }),
    }
}

impl Serialize for Rate {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A time such as `500ms`, `1.5h`, `7 days`, `1y` or `1h30m`; zero is allowed.
pub fn duration(text: &str) -> Result<Duration, QuantityError> {
    const KNOWN: &str = "ms, s, min, h, d, w, mo (30 days) and y (365 days)";
    let (mut seconds, mut rest) = (0.0, text);
    loop {
        let (number, after) = split(rest)?;
        let unit_end = after.find(|c: char| c.is_ascii_digit() || c == '.');
        let (unit, next) = after.split_at(unit_end.unwrap_or(after.len()));
        if unit.is_empty() {
            return Err(QuantityError::NoUnit {
                text: text.to_owned(),
                example: "20s, 500ms, 2m, 1h or 7d",
            });
        }
        let unit = unit.trim();
        seconds +=
            number * units::time(unit).map_err(|error| unit_error(error, text, unit, KNOWN))?;
        if next.is_empty() {
            return Duration::try_from_secs_f64(seconds)
                .map_err(|_| QuantityError::TooLarge(text.to_owned()));
        }
        rest = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_megabyte_is_ten_to_the_sixth_and_a_mebibyte_two_to_the_twentieth() {
        assert_eq!("1MB".parse(), Ok(Bytes(1_000_000)));
        assert_eq!("1MiB".parse(), Ok(Bytes(1 << 20)));
        assert_eq!("16KiB".parse(), Ok(Bytes(16_384)));
        assert_eq!("1.5kB".parse(), Ok(Bytes(1_500)));
        assert_eq!("1_024".parse(), Ok(Bytes(1_024)));
    }

    #[test]
    fn a_size_with_an_unknown_unit_or_no_number_is_refused() {
        assert!(matches!(
            "1MX".parse::<Bytes>(),
            Err(QuantityError::UnknownUnit { .. })
        ));
        assert!(matches!(
            "MB".parse::<Bytes>(),
            Err(QuantityError::NoNumber(_))
        ));
        assert!(matches!(
            "-1MB".parse::<Bytes>(),
            Err(QuantityError::NoNumber(_))
        ));
        assert!(matches!("0".parse::<Bytes>(), Err(QuantityError::Zero(_))));
        assert!(matches!(
            "9999999TB".parse::<Bytes>(),
            Err(QuantityError::TooLarge(_))
        ));
    }

    #[test]
    fn a_rate_needs_its_unit() {
        assert_eq!("max".parse(), Ok(Rate::Max));
        assert_eq!("200MB/s".parse(), Ok(Rate::Bytes(200_000_000)));
        assert_eq!("50kmsg/s".parse(), Ok(Rate::Records(50_000.0)));
        assert_eq!("20%".parse(), Ok(Rate::PercentOfMax(20.0)));
        assert!(matches!(
            "200".parse::<Rate>(),
            Err(QuantityError::NoUnit { .. })
        ));
        assert!(matches!(
            "200MB".parse::<Rate>(),
            Err(QuantityError::UnknownUnit { .. })
        ));
        assert!(matches!("0%".parse::<Rate>(), Err(QuantityError::Zero(_))));
    }

    #[test]
    fn a_time_needs_its_unit() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert!(matches!(duration("20"), Err(QuantityError::NoUnit { .. })));
    }
    #[test]
    fn a_byte_rate_a_share_and_a_cost_need_their_units() {
        assert_eq!(bytes_per_s("500MB/s"), Ok(500_000_000));
        assert_eq!(bytes_per_s("10Gbit/s"), Ok(1_250_000_000));
        assert_eq!(percent("70%"), Ok(Percent { hundredths: 7_000 }));
        assert_eq!(cpu_ns_per_gb("1.5s/GB"), Ok(1_500_000_000));
        assert_eq!(cpu_ns_per_gb("1.5 CPU-s/GB"), Ok(1_500_000_000));
        assert_eq!(bytes_with_unit("20TB"), Ok(Bytes(20_000_000_000_000)));
        assert_eq!(duration("7d"), Ok(Duration::from_secs(604_800)));
        assert_eq!(cpu_ns("1.5us"), Ok(1_500));
        let no_unit = |error| matches!(error, QuantityError::NoUnit { .. });
        assert!(no_unit(bytes_per_s("500").unwrap_err()));
        assert!(no_unit(percent("70").unwrap_err()));
        assert!(no_unit(cpu_ns_per_gb("1.5").unwrap_err()));
        assert!(no_unit(cpu_ns("40").unwrap_err()));
        assert_eq!(
            cpu_ns("1001ms"),
            Err(QuantityError::TooLarge("1001ms".to_owned()))
        );
        assert!(no_unit(bytes_with_unit("1000").unwrap_err()));
    }

    #[test]
    fn sizes_are_accepted_as_people_type_them() {
        for (text, bytes) in [
            ("20tb", 20_000_000_000_000),
            ("2 terabytes", 2_000_000_000_000),
            ("1.5 PB", 1_500_000_000_000_000),
            ("64Gi", 64 << 30),
            ("64 GIB", 64 << 30),
            ("16kib", 16 << 10),
            ("512 bytes", 512),
        ] {
            assert_eq!(bytes_with_unit(text), Ok(Bytes(bytes)), "{text}");
        }
    }

    #[test]
    fn data_rates_are_accepted_as_people_type_them() {
        for (texts, expected) in [
            (
                "10Gbps|10 gbps|10 Gbit/s|10GBit/s|10GbE|10 Gigabit|10000Mbps|10 gigabits per second",
                1_250_000_000,
            ),
            (
                "200MBps|200 MB/sec|200 MB / s|200MB/S|12GB/min|720GB/h",
                200_000_000,
            ),
            (
                "5TB/day|5 tb/d|5 TB per day|5 TB a day|35TB/week|150TB/month",
                57_870_370,
            ),
        ] {
            for text in texts.split('|') {
                assert_eq!(bytes_per_s(text), Ok(expected), "{text}");
                assert_eq!(text.parse(), Ok(Rate::Bytes(expected)), "{text}");
            }
        }
    }

    #[test]
    fn record_rates_are_accepted_as_people_type_them() {
        let texts =
            "1Mmsg/s|1M msgs/s|1000k records/sec|1000000 messages/s|86.4 billion events per day";
        for text in texts.split('|') {
            assert_eq!(text.parse(), Ok(Rate::Records(1e6)), "{text}");
        }
    }

    #[test]
    fn times_are_accepted_as_people_type_them() {
        for (texts, seconds) in [
            ("1w|7 days|7D|1 Week|168 hrs|6d 24h", 7 * 86_400),
            ("1y|1 year|365d", 365 * 86_400),
            ("3mo|3 months", 90 * 86_400),
            ("90m|90 mins|1h30m|1.5 hours", 5_400),
        ] {
            for text in texts.split('|') {
                assert_eq!(duration(text), Ok(Duration::from_secs(seconds)), "{text}");
            }
        }
        for text in ["", "1h30", "7 dys", "1h.", "1 2h"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_spelling_is_refused_with_a_suggestion() {
        for (error, advice) in [
            (bytes_per_s("200mb/s").unwrap_err(), "Mbit"),
            (bytes_per_s("10GBPS").unwrap_err(), "Gbit"),
            ("200Mb/s".parse::<Rate>().unwrap_err(), "Mbit"),
            (bytes_per_s("5TB/m").unwrap_err(), "months"),
            (bytes_with_unit("64Gb").unwrap_err(), "bytes"),
            (bytes_with_unit("64G").unwrap_err(), "GiB"),
            (bytes_with_unit("1,500GB").unwrap_err(), "without commas"),
            (duration("6M").unwrap_err(), "months"),
        ] {
            assert!(matches!(error, QuantityError::Ambiguous { .. }), "{error}");
            assert!(error.to_string().contains(advice), "{error}");
        }
    }

    #[test]
    fn a_percentage_is_above_0_and_at_most_100() {
        for text in ["0%", "100.01%", "150%"] {
            assert!(matches!(
                percent(text),
                Err(QuantityError::OutOfRange { .. })
            ));
        }
        assert!(percent("100%").is_ok());
    }

    #[test]
    fn a_factor_is_at_least_one() {
        assert_eq!(factor("1.5"), Ok(1.5));
        for text in ["0", "0.9", "101", "2x"] {
            assert!(matches!(
                factor(text),
                Err(QuantityError::OutOfRange { .. })
            ));
        }
        assert!(factor("-2").is_err());
    }
}
