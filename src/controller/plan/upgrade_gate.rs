//! Rejects configs that must wait for the end of a rolling upgrade. A broker of an earlier release cannot open a topic that has such a
//! config, and does not start while such a topic exists.

use crate::config::{ConfigError, Overrides};
use crate::metadata::Nodes;

/// The gated configs, each with the only value that earlier releases support.
const GATED: [(&str, &str); 11] = [
    ("compression.gzip.level", "-1"),
    ("compression.lz4.level", "9"),
    ("compression.type", "producer"),
    ("compression.zstd.level", "3"),
    ("follower.replication.throttled.rate", "9223372036854775807"),
    ("follower.replication.throttled.replicas", ""),
    ("leader.replication.throttled.rate", "9223372036854775807"),
    ("leader.replication.throttled.replicas", ""),
    ("log.roll.jitter.ms", "0"),
    ("segment.jitter.ms", "0"),
    ("write.caching", "false"),
];

/// Checks that every registered broker supports these topic or broker configs. Fenced brokers count, since they may return.
pub(super) fn check(nodes: &Nodes, overrides: &Overrides) -> Result<(), ConfigError> {
    let Some(old) = nodes
        .brokers()
        .find(|broker| broker.predates_recompression())
    else {
        return Ok(());
    };
    for (name, supported) in GATED {
        if let Some(value) = overrides
            .get(name)
            .filter(|value| value.trim() != supported)
        {
            return Err(ConfigError::Invalid {
                name: name.into(),
                value: value.into(),
                reason: format!(
                    "broker {} runs a release that supports only {supported:?}; upgrade all brokers first",
                    old.node
                ),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{ClusterId, MetadataImage, NodeRecord, Registration};
    use crate::model::NodeId;

    #[test]
    fn new_configs_are_refused_while_a_broker_of_an_earlier_release_is_registered() {
        let version_4 = 0x1234_5678_9abc_4def_8123_4567_89ab_cdef;
        let allows = |incarnation, name, value| {
            let broker = Registration {
                incarnation,
                ..Registration::example(NodeId(2), None)
            };
            let registered = [NodeRecord::BrokerRegistered(broker).into()];
            let image = MetadataImage::new(ClusterId::from_bits(1))
                .apply(&registered)
                .unwrap();
            check(image.nodes(), &[(name, value)].into_iter().collect()).is_ok()
        };
        assert!(allows(version_4, "compression.type", "producer"));
        assert!(allows(version_4, "retention.ms", "1"));
        for (name, value) in [
            ("compression.type", "zstd"),
            ("segment.jitter.ms", "1"),
            ("leader.replication.throttled.replicas", "*"),
            ("follower.replication.throttled.rate", "1000000"),
            ("write.caching", "true"),
        ] {
            assert!(!allows(version_4, name, value));
            assert!(allows(
                Registration::new_incarnation(version_4),
                name,
                value
            ));
        }
    }
}
