//! The limits on connections: per address, per listener, and on the rate of their creation.

use super::check::parse_list;
use super::error::ConfigError;
use super::values::Values;

const CREATION_RATE: &str = "max.connection.creation.rate";

/// The limits that a listener has in addition to the broker's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerLimits {
    pub connections_max: Option<u32>,
    /// New connections per second.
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

/// The largest value means no limit. The table has checked the text.
fn limit(text: Option<String>) -> Option<u32> {
    text?.parse().ok().filter(|limit| *limit < i32::MAX as u32)
}

/// `host:count,host:count`. The count follows the last colon, so an IPv6 address needs no brackets.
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

/// Refuses a limit that would lock out every client, as Kafka does.
pub(super) fn check_some_client_is_admitted(
    per_ip_max: u32,
    overrides: &[(String, u32)],
) -> Result<(), ConfigError> {
    if per_ip_max == 0 && overrides.is_empty() {
        let reason = "no client could connect: 0 requires max.connections.per.ip.overrides";
        return Err(ConfigError::invalid(
            "max.connections.per.ip",
            "0",
            reason.into(),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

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
