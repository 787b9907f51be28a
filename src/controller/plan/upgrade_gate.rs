//! Rejects configs that the cluster level (metadata version) does not allow yet. A node of the
//! previous release cannot start while the metadata has such a config.

use corelog_base::config::{ConfigError, Overrides};
use corelog_metadata::{ClusterLevel, Nodes};

/// The configs that need a level above [`ClusterLevel::OLDEST`].
const GATED: &[(&str, ClusterLevel)] = &[
    ("flush.only.replica", ClusterLevel::SafeDefaults),
    ("log.flush.only.replica", ClusterLevel::SafeDefaults),
];

/// Checks that the cluster level allows these topic or broker configs.
pub(super) fn check(nodes: &Nodes, overrides: &Overrides) -> Result<(), ConfigError> {
    let level = nodes.level();
    for &(name, needed) in GATED {
        if let Some(value) = overrides.get(name)
            && !level.allows(needed)
        {
            return Err(ConfigError::Invalid {
                name: name.into(),
                value: value.into(),
                reason: format!(
                    "needs cluster level {needed}, but the cluster is at level {level}; upgrade \
                     all nodes first, and remove any cluster.level.pin"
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
        let allows = |level, name| {
            let image = MetadataImage::new(ClusterId::from_bits(1))
                .apply(&[NodeRecord::FeatureLevelFinalized(level).into()])
                .unwrap();
            check(image.nodes(), &[(name, "false")].into_iter().collect()).is_ok()
        };
        assert!(allows(9, "write.caching"));
        for name in ["flush.only.replica", "log.flush.only.replica"] {
            assert!(!allows(9, name) && allows(10, name), "{name}");
        }
    }
}
