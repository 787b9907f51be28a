//! The limits on connections: per address, per listener, and on the rate of their creation.

use std::net::IpAddr;

use super::broker::BrokerConfig;
use super::check::parse_list;
use super::error::ConfigError;
use super::layers::Layers;
use super::overrides::Overrides;
use super::values::Values;

const CREATION_RATE: &str = "max.connection.creation.rate";
const PER_IP: &str = "max.connections.per.ip";
const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The limits that a listener has in addition to the broker's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerLimits {
    pub connections_max: Option<u32>,
    /// The listener's `max.connection.creation.rate`, in new connections per second.
    pub rate_max: Option<u32>,
}

impl ListenerLimits {
    pub(super) fn read(listener: &Values<'_>) -> Self {
        Self {
            connections_max: limit(listener.own_text("max.connections")),
            rate_max: limit(listener.own_text(CREATION_RATE)),
        }
    }
}

pub(super) fn broker_rate_max(values: &Values<'_>) -> Option<u32> {
    limit(values.text(CREATION_RATE))
}

/// Parses a connection limit. Returns `None`, for no limit, if it is unset or `i32::MAX`. The text was already validated when it was set.
fn limit(text: Option<String>) -> Option<u32> {
    text?.parse().ok().filter(|limit| *limit < i32::MAX as u32)
}

/// Parses `max.connections.per.ip.overrides`: `host:count,host:count`. The count follows the last colon, so an IPv6 address needs no brackets.
pub(super) fn parse_overrides(raw: &str) -> Result<Vec<(String, u32)>, String> {
    let entry = |element: &str| {
        let (host, count) = element.rsplit_once(':')?;
        let host = host.trim().trim_start_matches('[').trim_end_matches(']');
        let count = count.trim().parse().ok()?;
        (!host.is_empty()).then(|| (host.to_owned(), count))
    };
    parse_list(raw)
        .map(|element| entry(element).ok_or_else(|| format!("{element:?} is not host:count")))
        .collect()
}

/// Rejects `max.connections.per.ip=0` without any override, as Kafka does, because no client could connect.
pub(super) fn check_some_client_is_admitted(
    per_ip_max: u32,
    overrides: &[(String, u32)],
) -> Result<(), ConfigError> {
    if per_ip_max == 0 && overrides.is_empty() {
        let reason = "no client could connect: 0 requires max.connections.per.ip.overrides";
        return Err(ConfigError::invalid(PER_IP, "0", reason.into()));
    }
    Ok(())
}

impl BrokerConfig {
    /// Fails if `max.connections.per.ip` would lock out every client, given these dynamic configs on top of this broker's static configs.
    pub fn check_admits_some_client(
        &self,
        cluster: &Overrides,
        node: &Overrides,
    ) -> Result<(), ConfigError> {
        let layers = [node, cluster, &self.layers().file];
        let value = |name| {
            layers
                .iter()
                .find_map(|layer| layer.get(name))
                .unwrap_or_default()
        };
        let per_ip_max = value(PER_IP).trim().parse().unwrap_or(u32::MAX);
        let overrides = parse_overrides(value(PER_IP_OVERRIDES)).unwrap_or_default();
        check_some_client_is_admitted(per_ip_max, &overrides)
    }
}

/// Checks a change of the dynamic `max.connections.per.ip` and its overrides from `before` to `after`: changed overrides must name IP
/// addresses, and some client must still be able to connect. `layers` holds this broker's configs from before the change.
pub(super) fn check_per_ip_change(
    before: &Overrides,
    after: &Overrides,
    layers: &Layers,
) -> Result<(), ConfigError> {
    let is_changed = |name| before.get(name) != after.get(name);
    if !is_changed(PER_IP) && !is_changed(PER_IP_OVERRIDES) {
        return Ok(());
    }
    let value = |name| {
        let mut inherited = layers.explicit(name).map(|(_, value)| value).peekable();
        inherited.next_if(|value| Some(*value) == before.get(name));
        after.get(name).or(inherited.next()).unwrap_or_default()
    };
    let invalid = |reason| ConfigError::invalid(PER_IP_OVERRIDES, value(PER_IP_OVERRIDES), reason);
    let overrides = parse_overrides(value(PER_IP_OVERRIDES)).map_err(invalid)?;
    if is_changed(PER_IP_OVERRIDES)
        && after.get(PER_IP_OVERRIDES).is_some()
        && let Some((host, _)) = overrides
            .iter()
            .find(|(host, _)| host.parse::<IpAddr>().is_err())
    {
        return Err(invalid(format!(
            "{host:?} is not an IP address; host names are resolved only at start"
        )));
    }
    let per_ip_max = value(PER_IP).trim().parse().unwrap_or(u32::MAX);
    check_some_client_is_admitted(per_ip_max, &overrides)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dynamic_change_names_addresses_and_admits_some_client() {
        let allows = |before: &[(&str, &str)], after: &[(&str, &str)]| {
            let layers = Layers {
                cluster: before.iter().copied().collect(),
                ..Layers::default()
            };
            check_per_ip_change(&layers.cluster, &after.iter().copied().collect(), &layers).is_ok()
        };
        let (zero_limit, one_address) = ((PER_IP, "0"), (PER_IP_OVERRIDES, "10.0.0.1:5"));
        assert!(allows(&[], &[zero_limit, one_address]));
        assert!(allows(&[zero_limit, one_address], &[]));
        assert!(!allows(&[], &[zero_limit]));
        assert!(!allows(&[zero_limit, one_address], &[zero_limit]));
        assert!(!allows(&[], &[(PER_IP_OVERRIDES, "host:5")]));
    }

    #[test]
    fn an_override_is_a_host_and_a_count() {
        let parsed = parse_overrides("host:100, 127.0.0.1 : 0,::1:7,[::2]:8").unwrap();
        let expected = [("host", 100), ("127.0.0.1", 0), ("::1", 7), ("::2", 8)];
        assert_eq!(
            parsed,
            expected.map(|(host, count)| (host.to_owned(), count))
        );
        for bad in ["host", "host:", ":1", "host:-1", "host=1"] {
            assert!(parse_overrides(bad).is_err(), "{bad}");
        }
    }
}
