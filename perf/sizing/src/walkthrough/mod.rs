//! The reference estimate of `docs/sizing.md`, line by line, followed by the effects of failures and headroom.
//! Identifiers and JSON fields call it "the walkthrough" or "the text".
//!
//! Only the inputs are constants here. Every result is computed.

mod in_the_text;
mod inputs;
mod left_out;
mod tiered;

use serde::Serialize;

pub use self::inputs::{DAY_S, demand, writes};
pub use self::tiered::LOCAL_RETENTION_S;

use self::inputs::{COPIES, MESSAGE_BYTES, MESSAGES_PER_S, ROUNDED_DAY_S};
use crate::constraint::BrokerCounts;
use crate::cpu::UnitCosts;
use crate::defaults::DISK_BYTES_PER_S;
use crate::line::Line;
use crate::measured::Measured;
use crate::source::{Source, Sourced};
use crate::spread::BROKERS_MAX;
use crate::tiering::Tiering;
use crate::warnings::extrapolated_rate;
use corelog_perf_engine::input::quantity::Percent;

pub const SCHEMA: &str = "corelog-perf-walkthrough";
pub const SCHEMA_VERSION: u32 = 1;

#[derive(Clone, Debug, Serialize)]
pub struct Walkthrough {
    pub schema: &'static str,
    pub schema_version: u32,
    pub headroom_percent: Percent,
    /// With the text's own figures.
    pub text: Part,
    /// The same with what reports measured.
    pub measured: Option<Part>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Part {
    /// What one broker stores: the disk's rate, or what a saturated broker reached.
    pub disk_bytes_per_s: Sourced<u64>,
    pub brokers: BrokerCounts,
    pub in_the_text: Vec<Line>,
    pub left_out: Vec<Line>,
    pub tiered: Vec<Line>,
    /// Only of measured costs: the text does not count CPU.
    pub cpu: Vec<Line>,
    pub warnings: Vec<String>,
    /// The warnings, followed by minor caveats.
    pub remarks: Vec<String>,
}

impl Walkthrough {
    pub fn of(
        headroom: Percent,
        tiering: &Tiering,
        measured: Option<(&Measured, &UnitCosts)>,
    ) -> Self {
        let assumed = Sourced::text(DISK_BYTES_PER_S);
        Self {
            schema: SCHEMA,
            schema_version: SCHEMA_VERSION,
            headroom_percent: headroom,
            measured: measured.map(|(measured, costs)| {
                let rate = measured
                    .stored_bytes_per_s_max
                    .as_ref()
                    .or(measured.disk_bytes_per_s.as_ref());
                let mut part = Part::of(rate.unwrap_or(&assumed).clone(), headroom, tiering);
                part.cpu = left_out::cpu(costs, part.brokers.at_full, measured.cores.as_ref());
                part.warnings = part.warnings_from(measured);
                part.remarks = [&part.warnings[..], &measured.remarks].concat();
                part
            }),
            text: Part::of(assumed, headroom, tiering),
        }
    }
}

impl Part {
    fn warnings_from(&self, measured: &Measured) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.brokers.at_headroom_one_lost > BROKERS_MAX && !measured.is_other_product {
            warnings.push(format!(
                "A cluster has at most {BROKERS_MAX} brokers. Use faster brokers, or split the load over several clusters."
            ));
        }
        if self.disk_bytes_per_s.source == Source::Text {
            warnings.push(
                "The reports have no write rate, so the count uses the assumed one.".to_owned(),
            );
        }
        warnings.extend(measured.warnings.iter().cloned());
        let stored = MESSAGES_PER_S * MESSAGE_BYTES * COPIES / self.brokers.at_full;
        warnings.extend(extrapolated_rate(measured, stored as f64));
        warnings
    }

    fn of(disk_bytes_per_s: Sourced<u64>, headroom: Percent, tiering: &Tiering) -> Self {
        let rounded = demand(ROUNDED_DAY_S);
        let exact = demand(DAY_S);
        let writes = writes(&rounded, disk_bytes_per_s.value);
        let brokers = BrokerCounts::even(&[writes], COPIES, headroom);
        Self {
            in_the_text: in_the_text::lines(&rounded, &exact, &writes, &brokers),
            left_out: left_out::lines(&rounded, &exact, &writes, &brokers, headroom),
            tiered: tiered::lines(tiering, &writes, brokers.at_full),
            cpu: Vec::new(),
            warnings: Vec::new(),
            remarks: Vec::new(),
            disk_bytes_per_s,
            brokers,
        }
    }
}
