//! Formats values for display: 2,100 TB, 500 MB/s, 8.1 days.

const DAY_S: f64 = 86_400.0;

/// Uses at most two decimals below 10 and one below 1,000, and separates thousands with commas.
pub fn number(value: f64) -> String {
    let decimals = decimals(value);
    let text = format!("{value:.decimals$}");
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let fraction = fraction.trim_end_matches('0');
    let grouped = grouped(whole);
    if fraction.is_empty() {
        grouped
    } else {
        format!("{grouped}.{fraction}")
    }
}

fn decimals(value: f64) -> usize {
    match value.abs() {
        v if v < 10.0 => 2,
        v if v < 1_000.0 => 1,
        _ => 0,
    }
}

fn grouped(digits: &str) -> String {
    let mut out = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Rounds up to a whole number with at most two significant digits.
pub fn rounded_up(value: f64) -> f64 {
    rounded_up_to(2, value)
}

pub(crate) fn rounded_up_to(digits: u8, value: f64) -> f64 {
    let step = 10f64.powf((value.log10().floor() + 1.0 - f64::from(digits)).max(0.0));
    (value / step).ceil() * step
}

pub fn count(value: u64) -> String {
    grouped(&value.to_string())
}

pub fn bytes(value: f64) -> String {
    let (unit_bytes, unit) = match value {
        v if v >= 1e12 => (1e12, "TB"),
        v if v >= 1e9 => (1e9, "GB"),
        v if v >= 1e6 => (1e6, "MB"),
        v if v >= 1e3 => (1e3, "KB"),
        _ => (1.0, "bytes"),
    };
    format!("{} {unit}", number(value / unit_bytes))
}

pub fn bytes_per_s(value: f64) -> String {
    let (unit_bytes, unit) = match value {
        v if v >= 1e9 => (1e9, "GB/s"),
        v if v >= 1e6 => (1e6, "MB/s"),
        v if v >= 1e3 => (1e3, "KB/s"),
        _ => (1.0, "bytes/s"),
    };
    format!("{} {unit}", number(value / unit_bytes))
}

pub fn seconds(value: f64) -> String {
    let (unit_s, unit) = time_unit(value);
    format!("{} {unit}", number(value / unit_s))
}

fn time_unit(value: f64) -> (f64, &'static str) {
    match value {
        v if v >= 2.0 * DAY_S => (DAY_S, "days"),
        v if v >= 7_200.0 => (3_600.0, "hours"),
        v if v >= 300.0 => (60.0, "minutes"),
        _ => (1.0, "s"),
    }
}

/// Rounds down to the precision of [`seconds`], so that a longest time still fits as it is printed.
pub fn rounded_down_s(time_s: u64) -> u64 {
    let (unit_s, _) = time_unit(time_s as f64);
    let scale = 10u64.pow(decimals(time_s as f64 / unit_s) as u32);
    time_s * scale / unit_s as u64 * unit_s as u64 / scale
}

/// Formats a time as a flag's value, in the largest unit that leaves two digits.
pub(crate) fn time_flag(time_s: f64, round: fn(f64) -> f64) -> String {
    let mut units = [(DAY_S, "d"), (3_600.0, "h"), (60.0, "m")].into_iter();
    let (unit_s, unit) = units
        .find(|(unit_s, _)| time_s >= 10.0 * unit_s)
        .unwrap_or((1.0, "s"));
    format!("{}{unit}", round(time_s / unit_s))
}

pub fn share(value: f64) -> String {
    format!("{} %", number(value * 100.0))
}

pub fn cost(ns_per_gb: u64) -> String {
    format!("{} CPU-s/GB", number(ns_per_gb as f64 / 1e9))
}

/// Formats a CPU time in microseconds.
pub fn cpu_us(ns: u64) -> String {
    format!("{} us", number(ns as f64 / 1e3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_formatted_as_in_the_reference_estimate() {
        assert_eq!(bytes(2_100e12), "2,100 TB");
        assert_eq!(bytes(86.4e12), "86.4 TB");
        assert_eq!(bytes_per_s(500e6), "500 MB/s");
        assert_eq!(bytes_per_s(3e9), "3 GB/s");
        assert_eq!(seconds(700_000.0), "8.1 days");
        assert_eq!(count(1_000_000), "1,000,000");
        assert_eq!(share(0.5), "50 %");
        assert_eq!(number(999.96), "1,000");
        assert_eq!([3.2, 41.1e6].map(rounded_up), [4.0, 42e6]);
    }
}
