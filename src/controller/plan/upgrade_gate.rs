//! Rejects configs that the cluster level does not allow yet. A node of an earlier release cannot start while the metadata has such a config.

use corelog_base::config::{ConfigError, Overrides, listener_override};
use corelog_metadata::{ClusterLevel, Nodes};

/// The gated configs, each with the level that introduced it and the only value that lower levels support. `None`: they reject the
/// name itself.
const GATED: &[(&str, ClusterLevel, Option<&str>)] = &[
    (
        "compression.gzip.level",
        ClusterLevel::Reassignment,
        Some("-1"),
    ),
    (
        "compression.lz4.level",
        ClusterLevel::Reassignment,
        Some("9"),
    ),
    (
        "compression.type",
        ClusterLevel::Reassignment,
        Some("producer"),
    ),
    (
        "compression.zstd.level",
        ClusterLevel::Reassignment,
        Some("3"),
    ),
    ("cordoned.log.dirs", ClusterLevel::Reassignment, Some("")),
    (
        "follower.replication.throttled.rate",
        ClusterLevel::Reassignment,
        Some("9223372036854775807"),
    ),
    (
        "follower.replication.throttled.replicas",
        ClusterLevel::Reassignment,
        Some(""),
    ),
    ("hot.keys.visible", ClusterLevel::Reassignment, None),
    (
        "leader.replication.throttled.rate",
        ClusterLevel::Reassignment,
        Some("9223372036854775807"),
    ),
    (
        "leader.replication.throttled.replicas",
        ClusterLevel::Reassignment,
        Some(""),
    ),
    ("log.roll.jitter.ms", ClusterLevel::Reassignment, Some("0")),
    ("max.connection.creation.rate", ClusterLevel::Security, None),
    ("segment.jitter.ms", ClusterLevel::Reassignment, Some("0")),
    (
        "self.healing.enable",
        ClusterLevel::Reassignment,
        Some("false"),
    ),
    (
        "unclean.recovery.timeout.ms",
        ClusterLevel::DiskFaults,
        None,
    ),
    ("write.caching", ClusterLevel::Reassignment, None),
];

/// Checks that the cluster level allows these topic or broker configs.
pub(super) fn check(nodes: &Nodes, overrides: &Overrides) -> Result<(), ConfigError> {
    let level = nodes.level();
    let names = overrides.iter().map(|(name, _)| name);
    let of_listeners = names.filter(|name| listener_override(name).is_some());
    let of_listeners = of_listeners.map(|name| (name, ClusterLevel::Security, None));
    for (name, needed, supported) in GATED.iter().copied().chain(of_listeners) {
        if level.allows(needed) {
            continue;
        }
        if let Some(value) = overrides
            .get(name)
            .filter(|value| Some(value.trim()) != supported)
        {
            return Err(ConfigError::Invalid {
                name: name.into(),
                value: value.into(),
                reason: format!(
                    "needs cluster level {needed}, but the cluster is at level {level}; upgrade all nodes first, \
                     and remove any cluster.level.pin"
                ),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::{ClusterId, MetadataImage, NodeRecord};

    #[test]
    fn new_configs_are_refused_below_their_level() {
        let allows = |level, name, value| {
            let image = MetadataImage::new(ClusterId::from_bits(1))
                .apply(&[NodeRecord::FeatureLevelFinalized(level).into()])
                .unwrap();
            check(image.nodes(), &[(name, value)].into_iter().collect()).is_ok()
        };
        assert!(allows(1, "compression.type", "producer"));
        assert!(allows(1, "retention.ms", "1"));
        for (name, value) in [
            ("compression.type", "zstd"),
            ("segment.jitter.ms", "1"),
            ("leader.replication.throttled.replicas", "*"),
            ("follower.replication.throttled.rate", "1000000"),
            ("write.caching", "true"),
            ("write.caching", "false"),
        ] {
            assert!(!allows(1, name, value));
            assert!(allows(2, name, value));
        }
    }
}
