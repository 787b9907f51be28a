//! One row of the sizing output: a value and how it was calculated.

use serde::Serialize;

use crate::notation::{bytes, bytes_per_s, number, seconds};

/// One value of the estimate, with its formula and explanation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Line {
    /// The line's key in JSON. Programs look lines up by it, so it never changes.
    pub what: &'static str,
    /// The name shown to the user.
    pub label: &'static str,
    pub formula: String,
    pub value: f64,
    pub unit: &'static str,
    /// The value, formatted for display.
    pub shown: String,
    /// The value computed with real days of 86,400 s. Set only if `value` rounds a day to 100,000 s, as the example calculation of
    /// `size --reference` does.
    pub exact: Option<f64>,
    pub remark: Option<String>,
}

impl Line {
    pub fn new(what: &'static str, formula: String, value: f64, unit: &'static str) -> Self {
        let shown = match unit {
            "bytes" => bytes(value),
            "bytes_per_s" => bytes_per_s(value),
            "s" => seconds(value),
            _ => format!("{} {unit}", number(value)),
        };
        Self {
            what,
            label: label(what),
            formula,
            value,
            unit,
            shown,
            exact: None,
            remark: None,
        }
    }

    pub fn exactly(mut self, value: f64) -> Self {
        self.exact = Some(value);
        self
    }

    pub fn remark(mut self, remark: impl Into<String>) -> Self {
        self.remark = Some(remark.into());
        self
    }
}

fn label(what: &'static str) -> &'static str {
    match what {
        "messages in a segment" => "messages per segment",
        "in" => "ingest",
        "storage a day" => "storage per day",
        "kept, one copy" => "retained, one replica",
        "kept, all copies" => "retained, all replicas",
        "without the copies" => "without replication",
        "for one day only" => "with one day of retention",
        "counted as a database" => "if sized like a database",
        "network in, each broker" => "network in per broker",
        "disk space, each broker" => "disk space per broker",
        "into each partition" => "ingest per partition",
        "a segment fills in" => "time to fill a segment",
        "kept in each partition" => "retained per partition",
        "messages written, each broker" => "messages written per broker",
        "with one broker lost" => "writes per broker, one lost",
        "brokers to survive that" => "brokers to survive one loss",
        "brokers at the headroom" => "brokers with headroom",
        "refilling a lost broker" => "time to rebuild a broker",
        "network out, each broker" => "network out per broker",
        "cores of each broker" => "cores per broker",
        "cores of all brokers" => "cores in total",
        "c_partition, each second" => "c_partition, per second",
        other => other,
    }
}
