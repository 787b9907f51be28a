//! Decides whether consumers use groups, and the group settings.

use std::time::Duration;

use super::check::within;
use super::{PlanError, named};
use crate::load::consumer::group::{Assignor, GroupProtocol, GroupSettings};
use crate::setup::driver::GroupConfig;
use crate::setup::run_flags::{GroupAssignmentArg, GroupProtocolArg, RunArgs};

/// The defaults of Kafka's consumers.
const SESSION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(45);
const HEARTBEAT_INTERVAL_DEFAULT: Duration = Duration::from_secs(3);
const COMMIT_INTERVAL_DEFAULT: Duration = Duration::from_secs(5);

/// The upper limit for the group timeouts and the heartbeat and rebalance intervals. It is the default of Kafka's `group.max.session.timeout.ms`.
const TIMEOUT_MAX: Duration = Duration::from_secs(1800);

impl RunArgs {
    /// Builds the consumer group settings. Returns None if the consumers use manual partition assignment instead of a group.
    pub(super) fn groups(
        &self,
        of_workload: bool,
        consumers: u32,
        driver: &GroupConfig,
    ) -> Result<Option<GroupSettings>, PlanError> {
        let protocol = match self.group_protocol {
            Some(GroupProtocolArg::Classic) => GroupProtocol::Classic,
            Some(GroupProtocolArg::Consumer) => GroupProtocol::Consumer,
            None if self.group_assignment == Some(GroupAssignmentArg::Uniform) => {
                driver.protocol.unwrap_or(GroupProtocol::Consumer)
            }
            None => driver.protocol.unwrap_or_default(),
        };
        let assignor = match self.group_assignment {
            Some(GroupAssignmentArg::None) => None,
            Some(GroupAssignmentArg::Range) => Some(Assignor::Range),
            Some(GroupAssignmentArg::RoundRobin) => Some(Assignor::RoundRobin),
            Some(GroupAssignmentArg::Uniform) => Some(Assignor::Uniform),
            None if protocol == GroupProtocol::Consumer => {
                Some(driver.remote_assignor.unwrap_or(Assignor::Uniform))
            }
            None if of_workload
                || driver.auto_commit == Some(true)
                || (driver.auto_commit == Some(false) && driver.commit_linger_ms.is_some())
                || self.group_protocol.is_some() =>
            {
                Some(driver.assignor.unwrap_or(Assignor::Range))
            }
            None => driver.assignor,
        };
        let Some(assignor) = assignor.filter(|_| consumers > 0) else {
            return self.refuse_what_only_groups_need();
        };
        refuse_settings_of_the_other_protocol(protocol, assignor, driver)?;
        let settings = GroupSettings {
            protocol,
            assignor,
            session_timeout: driver.session_timeout.unwrap_or(SESSION_TIMEOUT_DEFAULT),
            heartbeat_interval: driver
                .heartbeat_interval
                .unwrap_or(HEARTBEAT_INTERVAL_DEFAULT),
            // Clamp instead of failing, because config files set max.poll.interval.ms to the largest integer to mean no limit.
            rebalance_timeout: driver
                .rebalance_timeout
                .map(|timeout| timeout.min(TIMEOUT_MAX))
                .unwrap_or(self.client_defaults().rebalance_timeout),
            commit_interval: self.commit_interval.unwrap_or(match driver.auto_commit {
                Some(false) => {
                    Duration::from_millis(driver.commit_linger_ms.unwrap_or(0).max(0) as u64)
                }
                _ => driver
                    .auto_commit_interval
                    .unwrap_or(COMMIT_INTERVAL_DEFAULT),
            }),
            rebalance_every: self.rebalance_every,
        };
        for (name, time) in [
            ("session.timeout.ms", settings.session_timeout),
            ("heartbeat.interval.ms", settings.heartbeat_interval),
            ("max.poll.interval.ms", settings.rebalance_timeout),
            (
                "rebalance interval",
                settings.rebalance_every.unwrap_or(TIMEOUT_MAX),
            ),
        ] {
            if time.is_zero() {
                return Err(PlanError::Zero { name });
            }
            let milliseconds = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
            within(name, milliseconds, TIMEOUT_MAX.as_millis() as u64)?;
        }
        Ok(Some(settings))
    }

    fn refuse_what_only_groups_need(&self) -> Result<Option<GroupSettings>, PlanError> {
        let without_groups = "without consumer groups; set --group-assignment";
        let flags = [
            ("group-protocol", self.group_protocol.is_some()),
            ("commit-interval", self.commit_interval.is_some()),
            ("rebalance-every", self.rebalance_every.is_some()),
        ];
        match flags.into_iter().find(|(_, is_given)| *is_given) {
            Some((flag, _)) => Err(PlanError::WithoutEffect {
                flag,
                reason: without_groups,
            }),
            None => Ok(None),
        }
    }
}

/// Rejects configs that belong to the other group protocol (`classic` or `consumer`), as Kafka's Java client does.
fn refuse_settings_of_the_other_protocol(
    protocol: GroupProtocol,
    assignor: Assignor,
    driver: &GroupConfig,
) -> Result<(), PlanError> {
    let settings: &[_] = match protocol {
        GroupProtocol::Classic => &[
            ("the uniform assignor", assignor == Assignor::Uniform),
            ("group.remote.assignor", driver.remote_assignor.is_some()),
        ],
        GroupProtocol::Consumer => &[
            ("the roundrobin assignor", assignor == Assignor::RoundRobin),
            ("partition.assignment.strategy", driver.assignor.is_some()),
            ("session.timeout.ms", driver.session_timeout.is_some()),
            ("heartbeat.interval.ms", driver.heartbeat_interval.is_some()),
        ],
    };
    match settings.iter().find(|(_, is_set)| *is_set) {
        Some(&(setting, _)) => Err(PlanError::OtherGroupProtocol { setting, protocol }),
        None => Ok(()),
    }
}

/// The group settings under Kafka's config names.
pub(super) fn consumer_config(group: &GroupSettings) -> impl Iterator<Item = (String, String)> {
    let ms = |time: Duration| time.as_millis().to_string();
    let assignor = group.assignor.name().to_owned();
    let of_protocol = match group.protocol {
        GroupProtocol::Classic => Vec::from_iter(named([
            ("partition.assignment.strategy", assignor),
            ("session.timeout.ms", ms(group.session_timeout)),
            ("heartbeat.interval.ms", ms(group.heartbeat_interval)),
        ])),
        GroupProtocol::Consumer => Vec::from_iter(named([
            ("group.protocol", group.protocol.name().to_owned()),
            ("group.remote.assignor", assignor),
        ])),
    };
    let all = named([
        ("max.poll.interval.ms", ms(group.rebalance_timeout)),
        (
            "enable.auto.commit",
            (!group.commit_interval.is_zero()).to_string(),
        ),
        ("auto.commit.interval.ms", ms(group.commit_interval)),
    ]);
    let commits_by_time = !group.commit_interval.is_zero();
    of_protocol
        .into_iter()
        .chain(all)
        .filter(move |(name, _)| commits_by_time || name != "auto.commit.interval.ms")
}
