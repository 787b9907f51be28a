//! The load file: a list of topics, as a person or `capture` writes it. `perf/WORKLOADS.md` has its
//! keys.
//!
//! This module reads and checks the file, and describes its topics as a capture would. `workload`
//! turns it into a run, and `size` into a demand.

mod captured;
mod topic;
mod values;

use std::collections::BTreeSet;

use serde::Deserialize;

pub use self::topic::LoadTopic;
pub use self::values::CleanupPolicy;
use self::values::Time;
use crate::input::settings_file::{self, FileError, Number};
use crate::input::yaml::Node;

/// The name of the load file in a capture's directory.
pub const NAME_IN_CAPTURE: &str = "workload.yaml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct LoadFile {
    pub name: Option<String>,
    /// For a run.
    pub warmup: Option<Time>,
    pub duration: Option<Time>,
    /// For `size`.
    #[serde(alias = "peak_factor")]
    pub peak_factor: Option<Number<1, 100>>,
    pub topics: Vec<LoadTopic>,
}

impl LoadFile {
    /// None if the text does not list topics. In an OpenMessaging Benchmark file, `topics` is a count.
    pub fn parse(file: &str, text: &str) -> Result<Option<Self>, FileError> {
        #[derive(Deserialize)]
        struct AnyFile {
            topics: Option<Node>,
        }
        let refused = |reason: &str| FileError::NotSupported {
            file: file.to_owned(),
            key: "topics".to_owned(),
            reason: reason.to_owned(),
        };
        match settings_file::parse::<AnyFile>(file, text)?.topics {
            Some(Node::List(topics)) if topics.is_empty() => return Err(refused("is empty")),
            Some(Node::List(_)) => {}
            Some(Node::Mapping(_)) => {
                return Err(refused(
                    "must be a list; start each topic with '- name: NAME'",
                ));
            }
            _ => return Ok(None),
        }
        let load: Self = settings_file::parse(file, text)?;
        let mut names = BTreeSet::new();
        for (number, topic) in (1..).zip(&load.topics) {
            let name = &topic.name;
            if name.is_empty() {
                return Err(refused(&format!("has no name in entry {number}")));
            }
            if !names.insert(name) {
                return Err(refused(&format!("has '{name}' twice")));
            }
            topic.check(&format!("{file}: topic '{name}'"))?;
        }
        Ok(Some(load))
    }
}
