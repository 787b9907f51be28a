//! Rejects configs that the cluster level does not allow yet. A node of an earlier release cannot start while the metadata has such a config.

use crate::config::{ConfigError, Overrides};
use crate::metadata::{ClusterLevel, Nodes};

/// The level that introduced the configs in `GATED`.
const NEEDED: ClusterLevel = ClusterLevel::Reassignment;

/// The gated configs, each with the only value that lower levels support. `None`: they reject the name itself.
const GATED: &[(&str, Option<&str>)] = &[
    ("compression.gzip.level", Some("-1")),
    ("compression.lz4.level", Some("9")),
    ("compression.type", Some("producer")),
    ("compression.zstd.level", Some("3")),
    ("cordoned.log.dirs", Some("")),
    (
        "follower.replication.throttled.rate",
        Some("9223372036854775807"),
    ),
    ("follower.replication.throttled.replicas", Some("")),
    ("hot.keys.visible", None),
    (
        "leader.replication.throttled.rate",
        Some("9223372036854775807"),
    ),
    ("leader.replication.throttled.replicas", Some("")),
    ("log.roll.jitter.ms", Some("0")),
    ("segment.jitter.ms", Some("0")),
    ("self.healing.enable", Some("false")),
    ("write.caching", None),
];

/// Checks that the cluster level allows these topic or broker configs.
pub(super) fn check(nodes: &Nodes, overrides: &Overrides) -> Result<(), ConfigError> {
    let level = nodes.level();
    if level.allows(NEEDED) {
        return Ok(());
    }
    for &(name, supported) in GATED {
        if let Some(value) = overrides
            .get(name)
            .filter(|value| Some(value.trim()) != supported)
        {
            return Err(ConfigError::Invalid {
                name: name.into(),
                value: value.into(),
                reason: format!(
                    "needs cluster level {NEEDED}, but the cluster is at level {level}; upgrade all nodes first, \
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
    use crate::metadata::{ClusterId, MetadataImage, NodeRecord};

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
