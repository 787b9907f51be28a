//! Workloads, built in or from a file, with the OpenMessaging Benchmark's names and terms.
//! `perf/WORKLOADS.md` documents what a file may say.
//!
//! This module defines and finds workloads, and knows nothing about the cluster.

mod built_in;
mod class;
mod file;
mod keys;
mod merged_topics;
mod of_load_file;
mod replay;
mod size_distribution;

pub use built_in::{BUILT_IN, DEFAULT};
pub use class::Class;
pub use replay::Replay;

use std::path::Path;
use std::time::Duration;

use crate::input::quantity::Rate;
use crate::input::settings_file::FileError;
use crate::input::spelling::{did_you_mean, nearest};
use crate::load::keys::KeyDistributor;
use crate::load::payload::Payload;
use crate::load::size_mix::SizeMix;

/// A backlog that builds up while the consumers pause.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Backlog {
    /// The payload bytes, summed over all subscriptions.
    pub bytes: u64,
    /// The fraction of the backlog that must be read before it counts as drained.
    pub drain_ratio: f64,
}

impl Backlog {
    pub const DRAIN_RATIO_DEFAULT: f64 = 1.0;
}

/// A load, independent of any cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    pub name: String,
    pub topics: u32,
    pub partitions_per_topic: u32,
    /// The record size in bytes. With a `size_mix`, this is the mix's rounded mean.
    pub message_size: u64,
    pub size_mix: Option<SizeMix>,
    pub payload: Payload,
    /// Whether the workload leaves the payload open. A compressed load then gets text.
    pub is_payload_default: bool,
    /// If there are classes, only the name, the rate and the durations of this workload count.
    pub classes: Vec<(Workload, Class)>,
    pub key_distributor: KeyDistributor,
    pub producers_per_topic: u32,
    pub subscriptions_per_topic: u32,
    pub consumer_per_subscription: u32,
    /// Whether each subscription is a consumer group. Built-in workloads use fixed assignments, so that they run on any broker.
    pub in_groups: bool,
    /// The rate over all topics. None if the file asks for a rate search.
    pub producer_rate: Option<Rate>,
    pub warmup: Option<Duration>,
    pub test_duration: Option<Duration>,
    /// The backlog to build and drain, if any.
    pub backlog: Option<Backlog>,
    /// The default batch size of a built-in workload. None for a workload file: in the OpenMessaging Benchmark, the driver file sets `batch.size`.
    pub batch_bytes: Option<u64>,
    /// Keys of the file that the load does not follow.
    pub not_applied: Vec<String>,
    /// Keys of the file that cannot change what is measured.
    pub without_effect: Vec<String>,
    /// How the run differs from its load file.
    pub warnings: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum WorkloadError {
    #[error(
        "unknown workload '{name}'{}; `corelog-perf workloads` lists the built-in ones, and a file path must end in .yaml or contain a '/'",
        did_you_mean(*.suggestion)
    )]
    Unknown {
        name: String,
        suggestion: Option<&'static str>,
    },
    #[error(
        "'{0}' builds a backlog of hundreds of gigabytes; use the plain workload and set a size, as in {shown} --backlog 2GB",
        shown = built_in::without_backlog(.0)
    )]
    Backlog(String),
    #[error(transparent)]
    File(#[from] FileError),
}

/// Finds a built-in workload by name, or reads a workload file by path.
pub fn find(name_or_path: &str) -> Result<Workload, WorkloadError> {
    if name_or_path.contains('/')
        || [".yaml", ".yml"]
            .iter()
            .any(|end| name_or_path.ends_with(end))
    {
        return Ok(Workload::read(Path::new(name_or_path))?);
    }
    if built_in::is_backlog(name_or_path) {
        return Err(WorkloadError::Backlog(name_or_path.to_owned()));
    }
    let by_name = BUILT_IN.iter().find(|known| known.name == name_or_path);
    by_name
        .map(built_in::BuiltIn::workload)
        .ok_or_else(|| WorkloadError::Unknown {
            name: name_or_path.to_owned(),
            suggestion: nearest(name_or_path, BUILT_IN.iter().map(|known| known.name)),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_workload_is_built_in() {
        assert_eq!(find(DEFAULT).unwrap().partitions_per_topic, 1);
    }

    #[test]
    fn a_misspelt_name_gets_a_suggestion() {
        let message = |name| find(name).unwrap_err().to_string();
        assert!(
            message("1-topic-16-partitons-1kb")
                .contains("did you mean '1-topic-16-partitions-1kb'?")
        );
        assert!(!message("nonsense").contains("did you mean"));
    }

    #[test]
    fn a_backlog_workload_is_refused_and_not_run_as_something_else() {
        let name = "1-topic-100-partitions-1kb-4p-4c-200k-backlog";
        let message = find(name).unwrap_err().to_string();
        let instead = "as in 1-topic-100-partitions-1kb-4p-4c-200k --backlog 2GB";
        assert!(message.ends_with(instead), "{message}");
    }

    #[test]
    fn a_path_is_a_file_and_a_name_is_not() {
        for path in ["no/such", "no-such.yaml", "no-such.yml"] {
            assert!(
                matches!(find(path), Err(WorkloadError::File(FileError::Read { .. }))),
                "{path}"
            );
        }
    }
}
