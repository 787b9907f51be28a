//! How the report writes its values.

use crate::model::run::AuditOutcome;
use crate::notation::number;

/// Formats a value with about three significant digits and without trailing zeros.
pub fn amount(value: f64) -> String {
    let text = number(value);
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    } else {
        text
    }
}

pub fn bytes(value: f64) -> String {
    let mut units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB")].into_iter();
    let (size, unit) = units
        .find(|(size, _)| value >= *size)
        .unwrap_or((1e3, "kB"));
    format!("{} {unit}", amount(value / size))
}

pub fn rate(bytes_per_s: f64) -> String {
    format!("{}/s", bytes(bytes_per_s))
}

/// Formats a fraction as a percentage. It adds a decimal place below 1 % and just below 100 %, where rounding would mislead.
pub fn percent(share: f64) -> String {
    let decimals = usize::from(share < 0.01 || (0.98..0.9995).contains(&share));
    format!("{:.decimals$} %", 100.0 * share)
}

pub fn audit_outcome(outcome: AuditOutcome) -> &'static str {
    match outcome {
        AuditOutcome::Passed => "passed",
        AuditOutcome::Failed => "failed",
        AuditOutcome::NotRun | AuditOutcome::Incomplete => "incomplete",
    }
}
