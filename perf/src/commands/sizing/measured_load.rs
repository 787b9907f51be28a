//! The load of the measured runs or of a capture. Sizing assumes the same for the planned load, unless flags override them.

use std::rc::Rc;

use corelog_report::analysis::sizing::reported::{Reported, median};
use corelog_report::analysis::sizing::run::MeasuredRun;
use corelog_sizing::demand::{Demand, WritePath};
use corelog_sizing::groups::Groups;
use corelog_sizing::measured::Measured;
use corelog_sizing::notation::number;
use corelog_sizing::source::{Source, Sourced};
use corelog_sizing::topic_mix::TopicMix;

use super::error::SizeError;

/// Larger batches compress hardly better: lz4 and snappy look back this far, and gzip half as far.
const CODEC_WINDOW_BYTES: f64 = 65_536.0;
/// Batches of this share of the measured size compress about as well.
const SIMILAR_BATCH_SHARE_MIN: f64 = 0.5;

#[derive(Default)]
pub struct MeasuredLoad {
    pub message_bytes: Option<Sourced<u64>>,
    /// None if the runs had no compression. If set, the ratio already accounts for record framing, so `framing_factor` is 1.
    pub compression_ratio: Option<Sourced<f64>>,
    pub framing_factor: Option<Sourced<f64>>,
    /// How batches reached the disk. None for the default path, in which they wait in the ack buffer (a page-cache file) and are written once.
    /// Configs can force another path.
    pub write_path: Option<Sourced<WritePath>>,
    /// The path of a run with one replica, which also depends on its `acks`.
    pub only_replica_write_path: Option<WritePath>,
    pub batch_bytes: Option<Sourced<u64>>,
    pub request_bytes: Option<Sourced<u64>>,
    pub consumers_per_group: Option<Sourced<u64>>,
    pub commit_interval_ms: Option<Sourced<u64>>,
    /// Whether the runs replayed a capture.
    pub is_replay: bool,
    /// This and the following fields come only from a capture.
    pub topics: Option<Rc<TopicMix>>,
    pub ingest_bytes_per_s: Option<Sourced<u64>>,
    pub peak_factor: Option<Sourced<f64>>,
    pub readers: Option<Sourced<Groups>>,
    pub replication_factor: Option<Sourced<u64>>,
    pub retention_s: Option<Sourced<u64>>,
}

impl MeasuredLoad {
    pub fn of(reports: &Reported) -> Self {
        let runs = &reports.runs;
        let factor = |what, of: fn(&MeasuredRun) -> Option<f64>| {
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
                MeasuredRun::message_bytes,
            ),
            compression_ratio: factor(
                "payload per byte of the run's requests",
                MeasuredRun::compression_ratio,
            ),
            framing_factor: factor("the requests of the run", MeasuredRun::framing_factor),
            write_path: write_path
                .zip(configs)
                .map(|(path, configs)| Sourced::new(path, configs.source)),
            only_replica_write_path: (runs.first())
                .filter(|(_, run)| !run.is_replicated())
                .and_then(|(_, run)| run.write_path()),
            batch_bytes: median(runs, "the batches of the run", 1.0, |run| {
                Some(run.batches()?.stored_bytes)
            }),
            request_bytes: median(
                runs,
                "the requests of the run",
                1.0,
                MeasuredRun::request_bytes,
            ),
            consumers_per_group: median(runs, "the consumers of the run", 1.0, |run| {
                Some(run.consumers_per_group()? as f64)
            }),
            commit_interval_ms: median(
                runs,
                "the commits of the run",
                1e3,
                MeasuredRun::commit_interval_s,
            ),
            is_replay: runs.iter().any(|(_, run)| run.is_replay()),
            ..Self::default()
        }
    }

    /// A ratio holds only for batches like those that it was measured with: a codec finds
    /// repetitions only within a batch.
    pub fn check_compression(&self, demand: &Demand) -> Result<(), SizeError> {
        let ratio = &demand.compression_ratio;
        let Some(measured) = self
            .batch_bytes
            .as_ref()
            .filter(|_| ratio.source != Source::Flag && ratio.value > 1.0)
        else {
            return Ok(());
        };
        let [measured_bytes, planned_bytes] =
            [measured.value, demand.stored_batch_bytes()].map(|bytes| bytes as f64 * ratio.value);
        if planned_bytes >= SIMILAR_BATCH_SHARE_MIN * measured_bytes.min(CODEC_WINDOW_BYTES) {
            return Ok(());
        }
        Err(SizeError::CompressionOfLargerBatches {
            ratio: ratio.value,
            measured_bytes,
            planned_bytes,
        })
    }

    pub fn busiest_topic_share(&self) -> f64 {
        self.topics.as_ref().map_or(1.0, |mix| {
            let busiest = mix.highest(|topic| topic.payload_bytes_per_s);
            busiest.payload_bytes_per_s / mix.sum(|topic| topic.payload_bytes_per_s).max(1.0)
        })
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
        let warning = match (self.compression_ratio.is_some(), planned.value > 1.0) {
            (true, false) => {
                "CPU was measured with compression. The plan assumes that a leader spends as much per uncompressed GB without it."
            }
            (false, true) => {
                "CPU was measured without compression. The plan adds an assumed cost of decompression."
            }
            _ => return None,
        };
        measured.lead_ns_per_gb.as_ref().map(|_| warning.to_owned())
    }
}
