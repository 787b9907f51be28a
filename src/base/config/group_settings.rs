//! The configs of the consumer group protocol (KIP-848): those of the broker, and those that a single group can override.

use std::time::Duration;

use super::bounded::{Bounded, BoundedNames, check_heartbeat_fits_session, number_in};
use super::check::{Check, parse_list};
use super::error::ConfigError;
use super::overrides::Overrides;
use super::setting::{Setting, Synonym};
use super::share_settings as share;
use super::values::Values;

pub(super) const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";

const ASSIGNMENT_INTERVAL: BoundedNames = BoundedNames {
    of_group: "consumer.assignment.interval.ms",
    default: "group.consumer.assignment.interval.ms",
    min: "group.consumer.min.assignment.interval.ms",
    max: "group.consumer.max.assignment.interval.ms",
};

const HEARTBEAT_INTERVAL: BoundedNames = BoundedNames {
    of_group: "consumer.heartbeat.interval.ms",
    default: "group.consumer.heartbeat.interval.ms",
    min: "group.consumer.min.heartbeat.interval.ms",
    max: "group.consumer.max.heartbeat.interval.ms",
};

const SESSION_TIMEOUT: BoundedNames = BoundedNames {
    of_group: "consumer.session.timeout.ms",
    default: "group.consumer.session.timeout.ms",
    min: "group.consumer.min.session.timeout.ms",
    max: "group.consumer.max.session.timeout.ms",
};

pub(super) const CONSUMER_GROUP_SETTINGS: &[Setting] = &[
    Setting::int(ASSIGNMENT_INTERVAL.default, "1000").at_least(0).ms().online().doc(
        "Minimum time between two computations of a consumer group's target assignment.",
    ),
    Setting::list("group.consumer.assignors", "uniform,range")
        .check(Check::Form(|raw| parse_assignors(raw).map(drop)))
        .doc("The assignors that members may name in group.remote.assignor: uniform, range or both. The first is the default."),
    Setting::int(HEARTBEAT_INTERVAL.default, "5000").at_least(1).ms().doc(
        "Heartbeat interval of consumer group members. Members that wait for partitions get a shorter interval.",
    ),
    Setting::int(ASSIGNMENT_INTERVAL.max, "15000")
        .at_least(0)
        .ms()
        .doc("Maximum assignment interval of the broker and of a group."),
    Setting::int(HEARTBEAT_INTERVAL.max, "15000")
        .at_least(1)
        .ms()
        .doc("Maximum heartbeat interval of the broker and of a group."),
    Setting::int(SESSION_TIMEOUT.max, "60000")
        .at_least(1)
        .ms()
        .doc("Maximum session timeout of the broker and of a group."),
    Setting::int("group.consumer.max.size", "2147483647")
        .at_least(1)
        .doc("Maximum number of members in a consumer group. Classic groups use group.max.size."),
    Setting::string("group.consumer.migration.policy", "bidirectional")
        .check(Check::Form(|raw| MigrationPolicy::parse(raw).map(drop)))
        .doc(
            "Whether a group with members may change from the classic to the consumer protocol (upgrade), back (downgrade), both \
             (bidirectional) or neither (disabled).",
        ),
    Setting::int(ASSIGNMENT_INTERVAL.min, "0")
        .at_least(0)
        .ms()
        .doc("Minimum assignment interval of the broker and of a group."),
    Setting::int(HEARTBEAT_INTERVAL.min, "5000")
        .at_least(1)
        .ms()
        .doc("Minimum heartbeat interval of the broker and of a group."),
    Setting::int(SESSION_TIMEOUT.min, "45000")
        .at_least(1)
        .ms()
        .doc("Minimum session timeout of the broker and of a group."),
    Setting::int("group.consumer.regex.refresh.interval.ms", "600000")
        .at_least(10_000)
        .ms()
        .low()
        .doc("Maximum time after which a regex subscription is matched against the topics and ACLs again."),
    Setting::int(SESSION_TIMEOUT.default, "45000")
        .at_least(1)
        .ms()
        .doc("Time without a heartbeat after which a member is removed from its consumer group."),
    Setting::list(PROTOCOLS, "classic,consumer")
        .check(Check::Form(check_protocols))
        .doc("The enabled group protocols: classic, and optionally consumer. share has no effect, because share groups are always enabled. streams is ignored with a warning."),
];

/// The configs of resource type GROUP, in the order of their names.
pub const GROUP_SETTINGS: &[Setting] = &[
    Setting::int(ASSIGNMENT_INTERVAL.of_group, "1000")
        .at_least(0)
        .ms()
        .online()
        .synonyms(&[Synonym::of(ASSIGNMENT_INTERVAL.default)])
        .doc("Minimum time between two computations of the group's target assignment."),
    Setting::boolean("consumer.assignor.offload.enable", "true")
        .online()
        .doc("Has no effect, because Corelog does not have Kafka's thread pools."),
    Setting::int(HEARTBEAT_INTERVAL.of_group, "5000")
        .at_least(1)
        .ms()
        .online()
        .synonyms(&[Synonym::of(HEARTBEAT_INTERVAL.default)])
        .doc("Heartbeat interval of the group's members."),
    Setting::int(SESSION_TIMEOUT.of_group, "45000")
        .at_least(1)
        .ms()
        .online()
        .synonyms(&[Synonym::of(SESSION_TIMEOUT.default)])
        .doc("Time without a heartbeat after which a member is removed from the group."),
    share::GROUP_DEAD_LETTER_COPY,
    share::GROUP_DEAD_LETTER_TOPIC,
    share::GROUP_ASSIGNMENT_INTERVAL,
    share::GROUP_ASSIGNOR_OFFLOAD,
    share::GROUP_OFFSET_RESET,
    share::GROUP_DELIVERY_LIMIT,
    share::GROUP_HEARTBEAT_INTERVAL,
    share::GROUP_ISOLATION_LEVEL,
    share::GROUP_RECORD_LOCKS,
    share::GROUP_LOCK_DURATION,
    share::GROUP_RENEWAL,
    share::GROUP_SESSION_TIMEOUT,
];

pub(super) fn group_setting(name: &str) -> Option<&'static Setting> {
    GROUP_SETTINGS.iter().find(|setting| setting.name == name)
}

/// A server-side assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    Uniform,
    Range,
}

impl Assignor {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

/// Parses `group.consumer.assignors`. As in Kafka, an assignor may be given by its short name or by its Java class name.
fn parse_assignors(raw: &str) -> Result<Vec<Assignor>, String> {
    let parse = |name| match name {
        "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => {
            Ok(Assignor::Uniform)
        }
        "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => {
            Ok(Assignor::Range)
        }
        _ => Err("the assignors are uniform and range; Java classes cannot be loaded"),
    };
    let assignors = parse_list(raw).map(parse).collect::<Result<Vec<_>, _>>()?;
    if assignors.is_empty() {
        return Err("must name at least one assignor".into());
    }
    Ok(assignors)
}

fn check_protocols(raw: &str) -> Result<(), String> {
    if let Some(other) =
        parse_list(raw).find(|name| !matches!(*name, "classic" | "consumer" | "share" | "streams"))
    {
        return Err(format!("the protocol {other} is not supported"));
    }
    if !parse_list(raw).any(|name| name == "classic") {
        return Err("the classic protocol cannot be disabled".into());
    }
    Ok(())
}

/// `group.consumer.migration.policy`: in which directions a group with members may switch between the classic and the consumer (KIP-848)
/// protocol. An empty group may always switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    Bidirectional,
    Upgrade,
    Downgrade,
    Disabled,
}

impl MigrationPolicy {
    fn parse(raw: &str) -> Result<Self, String> {
        match raw.to_ascii_lowercase().as_str() {
            "bidirectional" => Ok(Self::Bidirectional),
            "upgrade" => Ok(Self::Upgrade),
            "downgrade" => Ok(Self::Downgrade),
            "disabled" => Ok(Self::Disabled),
            _ => Err("must be one of bidirectional, upgrade, downgrade, disabled".into()),
        }
    }

    pub fn allows_upgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    pub fn allows_downgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

/// The effective intervals and session timeout of one consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupTiming {
    pub assignment_interval: Duration,
    pub heartbeat_interval: Duration,
    pub session_timeout: Duration,
}

impl GroupTiming {
    fn check_heartbeat_fits_session(self, name: &str) -> Result<(), ConfigError> {
        check_heartbeat_fits_session(name, self.heartbeat_interval, self.session_timeout)
    }
}

/// The broker's `group.consumer.*` configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupConfig {
    /// Whether `group.coordinator.rebalance.protocols` includes `consumer`.
    pub is_enabled: bool,
    /// `group.consumer.assignors`. Never empty. The first assignor is the default.
    pub assignors: Vec<Assignor>,
    pub max_size: usize,
    pub migration_policy: MigrationPolicy,
    pub regex_refresh_interval: Duration,
    assignment_interval: Bounded,
    heartbeat_interval: Bounded,
    session_timeout: Bounded,
}

impl ConsumerGroupConfig {
    pub(super) fn read(values: &Values<'_>) -> Result<Self, ConfigError> {
        let config = Self {
            is_enabled: values.parsed(PROTOCOLS, |raw| {
                Ok(parse_list(raw).any(|name| name == "consumer"))
            })?,
            assignors: values.parsed("group.consumer.assignors", parse_assignors)?,
            max_size: values.number("group.consumer.max.size")?,
            migration_policy: values
                .parsed("group.consumer.migration.policy", MigrationPolicy::parse)?,
            regex_refresh_interval: Duration::from_millis(
                values.number("group.consumer.regex.refresh.interval.ms")?,
            ),
            assignment_interval: Bounded::read(values, &ASSIGNMENT_INTERVAL)?,
            heartbeat_interval: Bounded::read(values, &HEARTBEAT_INTERVAL)?,
            session_timeout: Bounded::read(values, &SESSION_TIMEOUT)?,
        };
        config
            .timing(None)
            .check_heartbeat_fits_session(HEARTBEAT_INTERVAL.default)?;
        Ok(config)
    }

    /// The effective intervals and session timeout of a group with the overrides `group`. As in Kafka, a value outside this broker's minimum
    /// and maximum is clamped.
    pub fn timing(&self, group: Option<&Overrides>) -> GroupTiming {
        let own = |names: BoundedNames| number_in(group?, names.of_group);
        GroupTiming {
            assignment_interval: self.assignment_interval.duration(own(ASSIGNMENT_INTERVAL)),
            heartbeat_interval: self.heartbeat_interval.duration(own(HEARTBEAT_INTERVAL)),
            session_timeout: self.session_timeout.duration(own(SESSION_TIMEOUT)),
        }
    }

    /// Checks a group's configs against the broker's bounds and against each other.
    pub(super) fn check_group(&self, group: &Overrides) -> Result<(), ConfigError> {
        for (bounded, names) in [
            (self.assignment_interval, ASSIGNMENT_INTERVAL),
            (self.heartbeat_interval, HEARTBEAT_INTERVAL),
            (self.session_timeout, SESSION_TIMEOUT),
        ] {
            if let Some(value_ms) = number_in(group, names.of_group) {
                bounded.check(&names, names.of_group, value_ms)?;
            }
        }
        self.timing(Some(group))
            .check_heartbeat_fits_session(HEARTBEAT_INTERVAL.of_group)
    }

    /// Checks that a changed dynamic `group.consumer.assignment.interval.ms` is within this broker's minimum and maximum for it.
    pub(super) fn check_broker_change(
        &self,
        before: &Overrides,
        after: &Overrides,
    ) -> Result<(), ConfigError> {
        let name = ASSIGNMENT_INTERVAL.default;
        match number_in(after, name) {
            Some(value_ms) if number_in(before, name) != Some(value_ms) => self
                .assignment_interval
                .check(&ASSIGNMENT_INTERVAL, name, value_ms),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    fn overrides(entries: &[(&str, &str)]) -> Overrides {
        entries.iter().copied().collect()
    }

    fn read(entries: &[(&str, &str)]) -> Result<ConsumerGroupConfig, ConfigError> {
        BrokerConfig::from_file_settings(overrides(entries)).map(|config| config.consumer_groups)
    }

    #[test]
    fn the_defaults_are_kafkas() {
        let config = read(&[]).unwrap();
        let timing = GroupTiming {
            assignment_interval: Duration::from_secs(1),
            heartbeat_interval: Duration::from_secs(5),
            session_timeout: Duration::from_secs(45),
        };
        assert_eq!(config.timing(None), timing);
        assert_eq!(config.assignors, [Assignor::Uniform, Assignor::Range]);
        assert_eq!(config.migration_policy, MigrationPolicy::Bidirectional);
        assert!(config.is_enabled);
        assert!(!read(&[(PROTOCOLS, "classic")]).unwrap().is_enabled);
    }

    #[test]
    fn a_broker_refuses_configs_that_contradict_each_other() {
        for (entries, blamed) in [
            (
                &[(HEARTBEAT_INTERVAL.default, "500")][..],
                HEARTBEAT_INTERVAL.min,
            ),
            (&[(SESSION_TIMEOUT.default, "60001")], SESSION_TIMEOUT.max),
            (&[(SESSION_TIMEOUT.min, "50000")], SESSION_TIMEOUT.default),
            (
                &[(ASSIGNMENT_INTERVAL.min, "20000")],
                ASSIGNMENT_INTERVAL.max,
            ),
            (
                &[
                    (SESSION_TIMEOUT.min, "1"),
                    (SESSION_TIMEOUT.default, "5000"),
                ],
                "less than the session timeout",
            ),
            (&[(PROTOCOLS, "consumer")], "classic"),
            (&[("group.consumer.assignors", "")], "at least one"),
            (&[("group.consumer.assignors", "com.example.Mine")], "Java"),
            (&[("group.consumer.migration.policy", "both")], "upgrade"),
        ] {
            let error = read(entries).unwrap_err().to_string();
            assert!(error.contains(blamed), "{error}");
        }
    }

    #[test]
    fn a_groups_value_is_refused_outside_the_bounds_and_clamped_if_it_is_already_stored() {
        let config = read(&[]).unwrap();
        let within = overrides(&[(SESSION_TIMEOUT.of_group, "50000")]);
        assert_eq!(config.check_group(&within), Ok(()));
        assert_eq!(config.timing(Some(&within)).session_timeout.as_secs(), 50);
        let outside = overrides(&[(SESSION_TIMEOUT.of_group, "1000")]);
        assert!(config.check_group(&outside).is_err());
        assert_eq!(config.timing(Some(&outside)).session_timeout.as_secs(), 45);
    }

    #[test]
    fn a_stored_dynamic_value_outside_the_bounds_does_not_stop_the_broker() {
        let (none, stored) = (
            Overrides::default(),
            overrides(&[(ASSIGNMENT_INTERVAL.default, "99000")]),
        );
        let broker = BrokerConfig::default().with_online(&stored, &none).unwrap();
        let config = broker.consumer_groups;
        assert_eq!(config.timing(None).assignment_interval.as_secs(), 15);
        assert!(config.check_broker_change(&none, &stored).is_err());
        assert_eq!(config.check_broker_change(&stored, &stored), Ok(()));
    }
}
