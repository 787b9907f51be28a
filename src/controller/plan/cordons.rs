//! Checks a new dynamic value of a broker's `cordoned.log.dirs`.

use std::path::{Path, PathBuf};

use corelog_base::config::healing::check_cordoned_dirs;
use corelog_base::config::{BrokerConfig, CORDONED_LOG_DIRS, ConfigError, Overrides};
use corelog_base::model::NodeId;
use corelog_metadata::Nodes;

/// Validates `cordoned.log.dirs` in `overrides`, the new dynamic configs of `node`. `config` is the local broker's config, and `node` may be
/// another broker.
pub(super) fn check(
    nodes: &Nodes,
    config: &BrokerConfig,
    node: NodeId,
    overrides: &Overrides,
) -> Result<(), ConfigError> {
    let report = nodes.log_dirs(node);
    let log_dirs = if node == config.node_id {
        config.log_dirs()
    } else {
        let reported = report.iter().flat_map(|report| &report.directories);
        reported.map(|dir| PathBuf::from(&dir.path)).collect()
    };
    let value = overrides.get(CORDONED_LOG_DIRS).unwrap_or_default();
    let invalid = |reason| ConfigError::Invalid {
        name: CORDONED_LOG_DIRS.into(),
        value: value.into(),
        reason,
    };
    let is_relative = |entry: &&str| !matches!(*entry, "" | "*") && Path::new(entry).is_relative();
    if (report.is_some() || log_dirs.len() > 1)
        && let Some(entry) = value.split(',').map(str::trim).find(is_relative)
    {
        return Err(invalid(format!("{entry} is not an absolute path")));
    }
    check_cordoned_dirs(overrides, &log_dirs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::{
        ClusterId, LogDirReport, MetadataImage, NodeRecord, Registration, ReportedLogDir,
    };

    /// Returns the error for setting `value` on `node`. Broker 1 runs the check and has `/a` and `/b`. Broker 2 has reported `/c`, and broker 3
    /// nothing.
    fn refusal(node: i32, value: &str) -> Option<String> {
        let settings = [("node.id", "1"), ("log.dirs", "/a,/b")];
        let config = BrokerConfig::from_file_settings(settings.into_iter().collect()).unwrap();
        let report = LogDirReport {
            directories: vec![ReportedLogDir {
                path: "/c".into(),
                is_offline: false,
                is_cordoned_in_file: false,
            }],
            ..LogDirReport::empty(NodeId(2))
        };
        let records = [
            NodeRecord::BrokerRegistered(Registration::example(NodeId(2), None)),
            NodeRecord::LogDirsReported(Box::new(report)),
        ];
        let image = MetadataImage::new(ClusterId::from_bits(1));
        let image = image.apply(&records.map(Into::into)).unwrap();
        let overrides = [(CORDONED_LOG_DIRS, value)].into_iter().collect();
        let checked = check(image.nodes(), &config, NodeId(node), &overrides);
        checked.err().map(|error| error.to_string())
    }

    #[test]
    fn a_cordon_names_absolute_paths_of_its_brokers_directories() {
        for (node, value) in [(1, ""), (1, "/b/"), (1, "/a, /b"), (2, "/c"), (3, "*")] {
            assert_eq!(refusal(node, value), None);
        }
        for (node, value, words) in [
            (1, "/a,/c", "/c is not one of"),
            (1, "/a,b", "b is not an absolute path"),
            (2, "/a", "the broker's log directory, /c"),
            (3, "/a", "unless the request is sent to that broker"),
        ] {
            let refusal = refusal(node, value).unwrap();
            assert!(refusal.contains(words), "{refusal}");
        }
    }
}
