//! The unit of a price: its currency, its period and the amount of data that it buys.

use corelog_perf_engine::input::quantity;

use super::number::{self, DecimalMark};
use crate::defaults::HOURS_PER_MONTH;

/// The highest accepted price. A higher one must be a typing error, and could overflow a sum.
pub const PRICE_MAX: f64 = 1e12;

const CURRENCY_SIGNS: [(&str, &[&str]); 5] = [
    ("$", &["usd", "us", "dollar", "dollars"]),
    ("€", &["eur", "euro", "euros"]),
    ("£", &["gbp"]),
    ("¥", &["jpy", "cny"]),
    ("₹", &["inr"]),
];
const CURRENCY_CODES: [&str; 10] = [
    "AUD", "BRL", "CAD", "CHF", "CZK", "DKK", "NOK", "PLN", "SEK", "SGD",
];

/// Splits a header or unit into lower-case words. A currency sign counts as a word, and `pricePerGB` splits into three words.
pub fn words(text: &str) -> Vec<String> {
    let chars: Vec<char> = text.chars().collect();
    let mut spaced = String::new();
    for (at, c) in chars.iter().enumerate() {
        let starts_word = at > 0
            && chars[at - 1].is_lowercase()
            && c.is_uppercase()
            && chars.get(at + 1).is_some_and(|next| next.is_alphabetic());
        if CURRENCY_SIGNS.iter().any(|(sign, _)| sign.starts_with(*c)) {
            spaced.extend([' ', *c, ' ']);
        } else if !c.is_alphanumeric() {
            spaced.push(' ');
        } else {
            spaced.extend(
                starts_word
                    .then_some(' ')
                    .into_iter()
                    .chain(c.to_lowercase()),
            );
        }
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PriceUnit {
    pub currency: Option<&'static str>,
    pub periods_per_month: Option<f64>,
    pub bytes: Option<u64>,
}

impl PriceUnit {
    /// Parses a price's unit, such as `USD per hour`. Also returns the words that it did not recognize.
    pub fn parse(text: &str) -> (Self, Vec<String>) {
        let (mut unit, mut others) = (Self::default(), Vec::new());
        for word in words(text) {
            if let Some(currency) = currency(&word) {
                unit.currency = Some(currency);
            } else if let Some(count) = periods_per_month(&word) {
                unit.periods_per_month = Some(count);
            } else if ["mb", "gb", "tb", "mib", "gib", "tib"].contains(&word.as_str()) {
                unit.bytes = quantity::bytes_with_unit(&format!("1{word}"))
                    .ok()
                    .map(|size| size.0);
            } else if !["per", "a", "an", "1"].contains(&word.as_str()) {
                others.push(word);
            }
        }
        (unit, others)
    }

    /// Converts a price of provisioned throughput to that of a MB/s for a month. None if the unit
    /// has `others` words that do not belong to a throughput.
    pub fn of_throughput(&self, value: f64, others: &[String]) -> Option<f64> {
        let per_mb = self.bytes.map_or(1.0, |bytes| 1e6 / bytes as f64);
        self.monthly(value * per_mb, others, &["s", "sec", "second", "mbps"])
    }

    /// Like `of_throughput`, for one IOPS.
    pub fn of_iops(&self, value: f64, others: &[String]) -> Option<f64> {
        let monthly = self.monthly(value, others, &["iops"]);
        monthly.filter(|_| self.bytes.is_none())
    }

    fn monthly(&self, value: f64, others: &[String], known: &[&str]) -> Option<f64> {
        let is_known = others.iter().all(|word| known.contains(&word.as_str()));
        is_known.then(|| value * self.periods_per_month.unwrap_or(1.0))
    }

    /// Completes a cell's price unit: if it lacks a currency, period or data size, takes that from `header`, the unit in the column's header.
    pub fn or(self, header: &Self) -> Self {
        Self {
            currency: self.currency.or(header.currency),
            periods_per_month: self.periods_per_month.or(header.periods_per_month),
            bytes: self.bytes.or(header.bytes),
        }
    }
}

fn currency(word: &str) -> Option<&'static str> {
    let sign = CURRENCY_SIGNS
        .into_iter()
        .find(|(sign, names)| *sign == word || names.contains(&word));
    let code = CURRENCY_CODES
        .into_iter()
        .find(|code| code.eq_ignore_ascii_case(word));
    sign.map(|(sign, _)| sign).or(code)
}

fn periods_per_month(word: &str) -> Option<f64> {
    match word {
        "h" | "hr" | "hour" | "hourly" => Some(HOURS_PER_MONTH),
        "d" | "day" | "daily" => Some(HOURS_PER_MONTH / 24.0),
        "mo" | "mon" | "month" | "monthly" => Some(1.0),
        "y" | "yr" | "year" | "yearly" | "annual" => Some(1.0 / 12.0),
        _ => None,
    }
}

/// A price of traffic, or of storage for a month.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PricePerGb {
    pub per_gb: f64,
    pub currency: Option<&'static str>,
}

/// The monthly price of a provisioned MB/s, or of a provisioned IOPS.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ProvisionedPrice {
    pub per_month: f64,
    pub currency: Option<&'static str>,
}

/// Splits a flag's price into its number, its unit and the unit's unknown words.
fn split_flag(text: &str) -> Option<(f64, PriceUnit, Vec<String>)> {
    let number = number::split(text).filter(|number| !number.before.contains('-'))?;
    let (unit, others) = PriceUnit::parse(&format!("{} {}", number.before, number.after));
    let value = DecimalMark::of(std::iter::empty(), true)
        .read(number.digits)
        .ok()?;
    (value <= PRICE_MAX).then_some((value, unit, others))
}

/// Parses a flag such as `0.02/GB`.
pub fn price_per_gb(text: &str) -> Result<PricePerGb, String> {
    let parsed = || {
        let (value, unit, others) = split_flag(text)?;
        let is_monthly = unit.periods_per_month.is_none_or(|count| count == 1.0);
        (others.is_empty() && is_monthly).then_some(PricePerGb {
            per_gb: value * 1e9 / unit.bytes? as f64,
            currency: unit.currency,
        })
    };
    parsed().ok_or_else(|| format!("'{text}' is not a price per GB; use a value such as 0.02/GB"))
}

pub fn throughput_price(text: &str) -> Result<ProvisionedPrice, String> {
    provisioned_price(PriceUnit::of_throughput, text).ok_or_else(|| {
        format!("'{text}' is not a monthly price per MB/s; use a value such as 0.04")
    })
}

pub fn iops_price(text: &str) -> Result<ProvisionedPrice, String> {
    provisioned_price(PriceUnit::of_iops, text).ok_or_else(|| {
        format!("'{text}' is not a monthly price per IOPS; use a value such as 0.005")
    })
}

fn provisioned_price(
    monthly: fn(&PriceUnit, f64, &[String]) -> Option<f64>,
    text: &str,
) -> Option<ProvisionedPrice> {
    let (value, unit, others) = split_flag(text)?;
    Some(ProvisionedPrice {
        per_month: monthly(&unit, value, &others)?,
        currency: unit.currency,
    })
}
