//! The reference estimate of `docs/sizing.md`, line by line, followed by the effects of failures and headroom.
//! Identifiers and JSON fields call it "the walkthrough" or "the text".
//!
//! Only the inputs are constants here. Every result is computed.

mod in_the_text;
mod left_out;
mod line;
mod tiered;

use serde::Serialize;

pub use self::line::Line;

use super::broker_capacity::UnitCosts;
use super::constraint::{BrokerCounts, Constraint, Resource};
use super::demand::Demand;
use super::flags::{DISK_BYTES_PER_S, NIC_BYTES_PER_S, REQUEST_BYTES, SizeError};
use super::measured::Measured;
use super::notation::bytes_per_s;
use super::source::{Source, Sourced};
use super::spread::BROKERS_MAX;
use super::tiering::{Tiering, TieringArgs};
use super::warnings::extrapolated_rate;
use crate::input::quantity::Percent;

pub const SCHEMA: &str = "corelog-perf-walkthrough";
pub const SCHEMA_VERSION: u32 = 1;

/// What the text is given.
const MESSAGES_PER_S: u64 = 1_000_000;
const MESSAGE_BYTES: u64 = 1_000;
const RETENTION_DAYS: u64 = 7;
const COPIES: u64 = 3;
const SEGMENT_BYTES: u64 = 1_000_000_000;
/// Its busiest topic, and what one consumer server processes.
const TOPIC_BYTES_PER_S: u64 = 500_000_000;
const CONSUMER_BYTES_PER_S: u64 = 50_000_000;
/// A day for a quick estimate, and a day.
const ROUNDED_DAY_S: u64 = 100_000;
const DAY_S: u64 = 86_400;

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

/// The text's load, with days of this length.
pub fn demand(day_s: u64) -> Demand {
    Demand {
        ingest_bytes_per_s: Sourced::text(MESSAGES_PER_S * MESSAGE_BYTES),
        message_bytes: Sourced::text(MESSAGE_BYTES),
        peak_factor: Sourced::text(1.0),
        compression_ratio: Sourced::text(1.0),
        copies: Sourced::text(COPIES),
        racks: Sourced::new(COPIES, Source::Default),
        retention_s: Sourced::text(RETENTION_DAYS * day_s),
        reader_groups: Sourced::text(1),
        cold_reader_groups: Sourced::text(0),
        request_bytes: Sourced::new(REQUEST_BYTES, Source::Default),
        batch_bytes: None,
        topic_ingest_bytes_per_s: Sourced::text(TOPIC_BYTES_PER_S),
        consumer_bytes_per_s: Sourced::text(CONSUMER_BYTES_PER_S),
        partitions: Sourced::text(TOPIC_BYTES_PER_S.div_ceil(CONSUMER_BYTES_PER_S)),
        segment_bytes: Sourced::text(SEGMENT_BYTES),
        cached_s: Sourced::text(1),
        tiering: None,
    }
}

/// The flags' tiered storage for the text's load.
pub fn tiering(flags: &TieringArgs) -> Result<Tiering, SizeError> {
    let tiering = flags.tiering(&demand(DAY_S), Some(tiered::LOCAL_RETENTION_S))?;
    Ok(tiering.expect("the local retention has a default"))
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

/// What a broker writes comes in over its network first: the slower of the two limits it.
pub fn writes(demand: &Demand, disk_bytes_per_s: u64) -> Constraint {
    if disk_bytes_per_s <= NIC_BYTES_PER_S {
        Constraint::of_all_replicas(Resource::DiskBandwidth, demand, disk_bytes_per_s)
    } else {
        Constraint::of_all_replicas(Resource::NetworkIn, demand, NIC_BYTES_PER_S)
    }
}

/// How much of it one broker takes in.
fn limit(writes: &Constraint) -> String {
    let rate = bytes_per_s(writes.broker_has as f64);
    match writes.resource {
        Resource::NetworkIn => format!("{rate} (the network, which is slower than the disk)"),
        _ => rate,
    }
}
