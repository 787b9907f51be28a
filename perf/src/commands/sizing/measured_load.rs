//! The message size, compression and write path of the measured runs. Sizing assumes the same for the planned load, unless flags override them.

use corelog_sizing::demand::{Demand, WritePath};
use corelog_sizing::measured::Measured;
use corelog_sizing::notation::number;
use corelog_sizing::source::{Source, Sourced};

use super::reported::{Reported, median};
use super::run_report::RunReport;

pub struct MeasuredLoad {
    pub message_bytes: Option<Sourced<u64>>,
    /// None if the runs had no compression. If set, the ratio already accounts for record framing, so `framing_factor` is 1.
    pub compression_ratio: Option<Sourced<f64>>,
    pub framing_factor: Option<Sourced<f64>>,
    /// How batches reached the disk. None for the default path, in which they wait in the ack buffer (a page-cache file) and are written once.
    /// Configs or transactions can force another path.
    pub write_path: Option<Sourced<WritePath>>,
}

impl MeasuredLoad {
    pub fn of(reports: &Reported) -> Self {
        let runs = &reports.runs;
        let factor = |what, of: fn(&RunReport) -> Option<f64>| {
            let found = median(runs, what, 1e9, of)?;
            Some(Sourced::new(found.value as f64 / 1e9, found.source))
        };
        let write_path = runs.first().and_then(|(_, run)| run.chosen_write_path());
        let configs = median(runs, "the configs of the run", 1.0, |_| Some(1.0));
        Self {
            message_bytes: median(
                runs,
                "the messages of the run",
                1.0,
                RunReport::message_bytes,
            ),
            compression_ratio: factor(
                "payload per byte of the run's requests",
                RunReport::compression_ratio,
            ),
            framing_factor: factor("the requests of the run", RunReport::framing_factor),
            write_path: write_path
                .zip(configs)
                .map(|(path, configs)| Sourced::new(path, configs.source)),
        }
    }

    /// Returns a warning if the plan takes its compression ratio from a run, or if only one of the plan and the runs has compression.
    pub fn compression_warning(&self, demand: &Demand, measured: &Measured) -> Option<String> {
        let planned = &demand.compression_ratio;
        if matches!(planned.source, Source::Report(_)) {
            return Some(format!(
                "The plan has the run's compression ratio, {}. Set --compression-ratio if your records compress differently.",
                number(planned.value)
            ));
        }
        let (with, without) = match (self.compression_ratio.is_some(), planned.value > 1.0) {
            (true, false) => ("with", "without"),
            (false, true) => ("without", "with"),
            _ => return None,
        };
        measured.lead_ns_per_gb.as_ref().map(|_| {
            format!("CPU was measured {with} compression. The plan assumes that a leader spends as much per uncompressed GB {without} it.")
        })
    }
}
