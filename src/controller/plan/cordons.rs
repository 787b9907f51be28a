//! Checks a new dynamic value of a broker's `cordoned.log.dirs`.

use std::path::{Path, PathBuf};

use super::upgrade_gate::needs_level;
use corelog_base::config::healing::{check_cordoned_dirs, cordons};
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::config::{BrokerConfig, CORDONED_LOG_DIRS, ConfigError, Overrides, is_cordoned};
use corelog_base::model::NodeId;
use corelog_metadata::{ClusterLevel, Nodes};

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
    check_cordoned_dirs(overrides, &log_dirs)?;
    // Below cluster level (metadata version) 6, reject cordoning only some directories. At those levels brokers do not report their log
    // directories, so the controller would treat the whole broker as cordoned.
    let is_partial = log_dirs.len() > 1
        && is_cordoned(overrides)
        && !(log_dirs.iter()).all(|dir| cordons(value, &absolute_path(dir)));
    if is_partial && nodes.level() < ClusterLevel::StoreIdentity {
        let reason = needs_level(ClusterLevel::StoreIdentity, nodes.level());
        return Err(invalid(format!("a cordon of some directories {reason}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::{
        ClusterId, LogDirReport, MetadataImage, NodeRecord, Registration, ReportedLogDir,
    };

    /// Returns the error for setting `value` on `node`. Broker 1 runs the check and has `/a` and `/b`. Broker 2 has reported `/c`, and broker 3
    /// nothing.
    fn refusal(level: ClusterLevel, node: i32, value: &str) -> Option<String> {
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
            NodeRecord::FeatureLevelFinalized(level.number()),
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
            assert_eq!(refusal(ClusterLevel::NEWEST, node, value), None);
        }
        for (node, value, words) in [
            (1, "/a,/c", "/c is not one of"),
            (1, "/a,b", "b is not an absolute path"),
            (2, "/a", "the broker's log directory, /c"),
            (3, "/a", "unless the request is sent to that broker"),
        ] {
            let refusal = refusal(ClusterLevel::NEWEST, node, value).unwrap();
            assert!(refusal.contains(words), "{refusal}");
        }
    }

    #[test]
    fn a_cordon_of_some_directories_needs_the_level_that_has_reports() {
        let refusal = |value| refusal(ClusterLevel::Tiering, 1, value);
        assert_eq!(["", "*", "/a,/b"].map(refusal), [None, None, None]);
        assert!(refusal("/a").unwrap().contains("needs cluster level 6"));
    }
}
