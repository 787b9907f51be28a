//! Formats numbers with their units.

pub const UNKNOWN: &str = "–";

/// Formats a value that may be unknown.
pub fn known<T>(value: Option<T>, format: impl FnOnce(T) -> String) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), format)
}

/// Formats an integer with commas as thousands separators.
pub fn count(number: impl Into<i128>) -> String {
    let number = number.into();
    let mut digits = number.to_string();
    let (first, mut position) = (usize::from(number < 0), digits.len());
    while position > first + 3 {
        position -= 3;
        digits.insert(position, ',');
    }
    digits
}

pub fn length(number: usize) -> String {
    count(number as u64)
}

pub fn bytes(count: f64) -> String {
    const STEPS: [(f64, &str); 4] = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match STEPS.iter().find(|(size, _)| count >= *size) {
        Some((size, unit)) => format!("{:.1} {unit}", count / size),
        None => format!("{count:.0} B"),
    }
}

pub fn size(count: u64) -> String {
    bytes(count as f64)
}

pub fn byte_rate(per_second: f64) -> String {
    bytes(per_second) + "/s"
}

pub fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 10.0 {
        format!("{per_second:.1}/s")
    } else {
        count(per_second.round() as i64) + "/s"
    }
}

pub fn percent(ratio: f64) -> String {
    format!("{:.1} %", ratio * 100.0)
}

pub fn latency(seconds: f64) -> String {
    if seconds < 1e-3 {
        format!("{:.0} µs", seconds * 1e6)
    } else if seconds < 1.0 {
        format!("{:.1} ms", seconds * 1e3)
    } else {
        format!("{seconds:.1} s")
    }
}

pub fn duration(seconds: f64) -> String {
    let whole = seconds as u64;
    let (days, hours, minutes) = (whole / 86_400, whole / 3600 % 24, whole / 60 % 60);
    match (days, hours, minutes) {
        (0, 0, 0) if whole == 0 && seconds > 0.0 => "< 1 s".to_owned(),
        (0, 0, 0) => format!("{whole} s"),
        (0, 0, _) => format!("{minutes} min"),
        (0, _, _) => format!("{hours} h {minutes} min"),
        _ => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_carry_the_unit_that_fits() {
        assert_eq!(
            [999.0, 1e3, 2.5e9].map(bytes),
            ["999 B", "1.0 kB", "2.5 GB"]
        );
        assert_eq!(
            [9e-7, 1.5e-3, 2.0].map(latency),
            ["1 µs", "1.5 ms", "2.0 s"]
        );
        assert_eq!(
            [0.2, 59.0, 3599.0, 3600.0, 90_000.0].map(duration),
            ["< 1 s", "59 s", "59 min", "1 h 0 min", "1 d 1 h"]
        );
        assert_eq!(
            [0, -999, -1_000, 1_234_567].map(count),
            ["0", "-999", "-1,000", "1,234,567"]
        );
    }
}
