//! The reference estimate, line by line, followed by the effects of failures and headroom. It is the example calculation in `docs/sizing.md`:
//! 1 GB/s for 7 days at replication factor 3. Identifiers and JSON fields call it "the walkthrough" or "the text".
//!
//! Only the inputs are constants here. Every result is computed.

mod in_the_text;
mod inputs;
mod left_out;
mod tiered;

use serde::Serialize;

pub use self::inputs::{DAY_S, demand};
pub use self::tiered::LOCAL_RETENTION_S;

use self::inputs::{REPLICATION_FACTOR, ROUNDED_DAY_S, writes};
use crate::constraint::BrokerCounts;
use crate::defaults::DISK_BYTES_PER_S;
use crate::estimate::Estimate;
use crate::line::Line;
use crate::measured::Measured;
use crate::source::Sourced;
use crate::tiering::Tiering;
use corelog_perf_engine::input::quantity::Percent;

pub const SCHEMA: &str = "corelog-perf-walkthrough";
pub const SCHEMA_VERSION: u32 = 1;

#[derive(Clone, Debug, Serialize)]
pub struct Walkthrough {
    pub schema: &'static str,
    pub schema_version: u32,
    pub headroom_percent: Percent,
    /// The calculation with the fixed inputs of the example in `docs/sizing.md`.
    pub text: Part,
    /// The calculation with measured inputs.
    pub measured: Option<Part>,
    /// The count of the full model for the same load, with its defaults.
    pub brokers_of_size: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Part {
    /// The rate at which one broker can store data: the disk's rate, or the rate that a saturated broker reached.
    pub disk_bytes_per_s: Sourced<u64>,
    pub brokers: BrokerCounts,
    /// The result of the full sizing model, from which `brokers` comes. Present only with measured inputs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimate: Option<Estimate>,
    pub in_the_text: Vec<Line>,
    pub left_out: Vec<Line>,
    pub tiered: Vec<Line>,
    /// Present only with measured CPU costs, because the example in `docs/sizing.md` ignores CPU.
    pub cpu: Vec<Line>,
    pub warnings: Vec<String>,
    /// The warnings, followed by minor caveats.
    pub remarks: Vec<String>,
}

impl Walkthrough {
    /// Builds the calculation. `measured`, if given, has benchmark results and the full model's estimate for the example load on those brokers.
    pub fn of(
        headroom: Percent,
        tiering: &Tiering,
        measured: Option<(&Measured, Estimate)>,
        brokers_of_size: u64,
    ) -> Self {
        let brokers = assumed_counts(demand(DAY_S).ingest_bytes_per_s.value, headroom);
        Self {
            schema: SCHEMA,
            schema_version: SCHEMA_VERSION,
            headroom_percent: headroom,
            brokers_of_size,
            text: Part::of(Sourced::text(DISK_BYTES_PER_S), brokers, headroom, tiering),
            measured: measured
                .map(|(measured, estimate)| Part::measured(measured, estimate, tiering)),
        }
    }
}

/// The broker counts for another ingest rate, by the simple arithmetic and the assumed hardware of the example in `docs/sizing.md`.
pub fn assumed_counts(ingest_bytes_per_s: u64, headroom: Percent) -> BrokerCounts {
    let load = demand(DAY_S).at_ingest(ingest_bytes_per_s);
    BrokerCounts::even(
        &[writes(&load, DISK_BYTES_PER_S)],
        REPLICATION_FACTOR,
        headroom,
    )
}

impl Part {
    fn measured(measured: &Measured, estimate: Estimate, tiering: &Tiering) -> Self {
        let rate = measured
            .stored_bytes_per_s_max
            .as_ref()
            .or(measured.disk_bytes_per_s.as_ref());
        let known_rate = rate.cloned().unwrap_or(Sourced::text(DISK_BYTES_PER_S));
        let mut part = Self::of(
            known_rate,
            estimate.brokers,
            estimate.headroom_percent,
            tiering,
        );
        let lines = part
            .in_the_text
            .iter_mut()
            .chain(&mut part.left_out)
            .chain(&mut part.tiered);
        for line in lines.filter(|line| line.unit == "brokers") {
            line.formula =
                "the count of `size`, with racks and all resources but disk space".to_owned();
            line.remark = None;
        }
        part.cpu = left_out::cpu(&estimate, measured.cores.as_ref());
        part.warnings.extend(estimate.answer.problem.clone());
        if rate.is_none() {
            let warning = "The reports have no write rate, so the count uses the assumed one.";
            part.warnings.push(warning.to_owned());
        }
        // The reference estimate has its own line for a rebuild, and takes no deadline.
        let of_rebuild = estimate.rebuild_warning();
        let others = |all: &[String]| {
            Vec::from_iter(
                all.iter()
                    .filter(|text| Some(*text) != of_rebuild.as_ref())
                    .cloned(),
            )
        };
        part.remarks = [part.warnings.clone(), others(&estimate.remarks)].concat();
        part.warnings.extend(others(&estimate.answer.warnings));
        part.estimate = Some(estimate);
        part
    }

    fn of(
        disk_bytes_per_s: Sourced<u64>,
        brokers: BrokerCounts,
        headroom: Percent,
        tiering: &Tiering,
    ) -> Self {
        let rounded = demand(ROUNDED_DAY_S);
        let exact = demand(DAY_S);
        let writes = writes(&rounded, disk_bytes_per_s.value);
        Self {
            in_the_text: in_the_text::lines(&rounded, &exact, &writes, &brokers),
            left_out: left_out::lines(&rounded, &exact, &writes, &brokers, headroom),
            tiered: tiered::lines(tiering, &writes, brokers.at_full),
            cpu: Vec::new(),
            warnings: Vec::new(),
            remarks: Vec::new(),
            estimate: None,
            disk_bytes_per_s,
            brokers,
        }
    }
}
