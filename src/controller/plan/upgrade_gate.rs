//! Rejects configs that the cluster level (metadata version) does not allow yet. A node of an earlier release cannot start while the metadata
//! has such a config.

use corelog_base::config::{ConfigError, Overrides, listener_override, no_effect_setting};
use corelog_base::model::mirror::MIRROR_CONFIG;
use corelog_metadata::{ClusterLevel, Nodes};

/// The configs that need a minimum cluster level (metadata version). Each has its name, that level, and the only value that lower levels accept.
/// `None` means that lower levels reject the config with any value.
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
    (MIRROR_CONFIG, ClusterLevel::Mirroring, None),
    ("flush.only.replica", ClusterLevel::SafeDefaults, None),
    ("log.flush.only.replica", ClusterLevel::SafeDefaults, None),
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
    (
        "group.consumer.assignment.interval.ms",
        ClusterLevel::DiskFaults,
        None,
    ),
    ("remote.storage.takeover", ClusterLevel::StoreIdentity, None),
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
    (
        "errors.deadletterqueue.group.enable",
        ClusterLevel::DiskFaults,
        Some("false"),
    ),
    (
        "local.retention.bytes",
        ClusterLevel::DiskFaults,
        Some("-2"),
    ),
    ("local.retention.ms", ClusterLevel::DiskFaults, Some("-2")),
    ("log.preallocate", ClusterLevel::DiskFaults, Some("false")),
    (
        "max.connections.per.ip.overrides",
        ClusterLevel::DiskFaults,
        None,
    ),
    (
        "max.decompressed.message.bytes",
        ClusterLevel::DiskFaults,
        Some("67108864"),
    ),
    ("preallocate", ClusterLevel::DiskFaults, Some("false")),
    (
        "remote.copy.lag.bytes",
        ClusterLevel::DiskFaults,
        Some("-1"),
    ),
    ("remote.copy.lag.ms", ClusterLevel::DiskFaults, Some("0")),
    (
        "remote.log.copy.disable",
        ClusterLevel::DiskFaults,
        Some("false"),
    ),
    (
        "remote.log.delete.on.disable",
        ClusterLevel::DiskFaults,
        Some("false"),
    ),
    (
        "remote.storage.enable",
        ClusterLevel::DiskFaults,
        Some("false"),
    ),
];

/// Checks that the cluster level allows these topic or broker configs.
pub(super) fn check(nodes: &Nodes, overrides: &Overrides) -> Result<(), ConfigError> {
    let level = nodes.level();
    for (name, value) in overrides.iter() {
        if let Some(needed) =
            needed_level(name, value.trim()).filter(|needed| !level.allows(*needed))
        {
            return Err(ConfigError::Invalid {
                name: name.into(),
                value: value.into(),
                reason: needs_level(needed, level),
            });
        }
    }
    Ok(())
}

pub(super) fn needs_level(needed: ClusterLevel, level: ClusterLevel) -> String {
    format!(
        "needs cluster level {needed}, but the cluster is at level {level}; upgrade all nodes first, \
         and remove any cluster.level.pin"
    )
}

/// Returns the lowest cluster level that allows this config value, or `None` if every level does. The value must already be validated.
fn needed_level(name: &str, value: &str) -> Option<ClusterLevel> {
    if name == "remote.storage.enable" && value.eq_ignore_ascii_case("true") {
        return Some(ClusterLevel::Tiering);
    }
    let of_listener = listener_override(name).map(|(_, setting)| setting.name);
    let needs_level_4 = match name {
        "retention.bytes" | "log.retention.bytes" => {
            value.parse().is_ok_and(|bytes: i64| bytes < -1)
        }
        "cleanup.policy" | "log.cleanup.policy" => ["compact", "delete"]
            .iter()
            .any(|policy| value.matches(policy).count() > 1),
        "errors.deadletterqueue.auto.create.topics.enable"
        | "errors.deadletterqueue.topic.name.prefix"
        | "log.local.retention.bytes"
        | "log.local.retention.ms"
        | "log.remote.copy.lag.bytes"
        | "log.remote.copy.lag.ms"
        | "remote.fetch.max.wait.ms"
        | "remote.list.offsets.request.timeout.ms"
        | "remote.log.manager.copy.max.bytes.per.second"
        | "remote.log.manager.fetch.max.bytes.per.second" => true,
        _ => no_effect_setting(of_listener.unwrap_or(name)).is_some(),
    };
    if needs_level_4 {
        return Some(ClusterLevel::DiskFaults);
    }
    if of_listener.is_some() {
        return Some(ClusterLevel::Security);
    }
    let (_, needed, supported) = GATED.iter().find(|(gated, ..)| *gated == name)?;
    (Some(value) != *supported).then_some(*needed)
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
        for (name, value) in [
            ("preallocate", "true"),
            ("local.retention.ms", "3600000"),
            ("remote.storage.enable", "FALSE"),
            ("retention.bytes", "-2"),
            ("cleanup.policy", "delete,delete"),
            ("num.io.threads", "8"),
            ("errors.deadletterqueue.topic.name.prefix", ""),
            ("log.local.retention.ms", "-2"),
            ("listener.name.a.num.network.threads", "8"),
            ("max.connections.per.ip.overrides", ""),
        ] {
            assert!(!allows(3, name, value), "{name}");
            assert!(allows(4, name, value), "{name}");
        }
        assert!(
            !allows(4, "remote.storage.enable", "TRUE")
                && allows(5, "remote.storage.enable", "true")
        );
        assert!(allows(1, "preallocate", "false") && allows(1, "retention.bytes", "-1"));
        assert!(allows(1, "cleanup.policy", "compact,delete"));
    }
}
