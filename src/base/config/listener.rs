//! Parses and validates listeners and their advertised addresses.

use std::fmt;
use std::net::IpAddr;

use super::check::parse_list;
use super::error::ConfigError;
use crate::model::SecurityProtocol;

/// A host, as a name or an address, and a port.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct HostPort {
    pub host: String,
    pub port: u16,
}

impl HostPort {
    /// Parses `host:port`, or `[address]:port` for IPv6. An empty host means every interface.
    pub fn parse(raw: &str) -> Result<Self, String> {
        let (host, port) = raw
            .rsplit_once(':')
            .ok_or_else(|| format!("{raw:?} is not host:port"))?;
        let host = match host.strip_prefix('[') {
            Some(rest) => rest
                .strip_suffix(']')
                .ok_or_else(|| format!("{raw:?} has no closing ]"))?,
            None if host.contains(':') => {
                return Err(format!(
                    "{raw:?}: an IPv6 address must be in square brackets"
                ));
            }
            None => host,
        };
        if host.contains(|c: char| c.is_whitespace() || c == '/') {
            return Err(format!("{host:?} is not a valid host"));
        }
        let port = port
            .parse()
            .map_err(|_| format!("{port:?} is not a valid port"))?;
        Ok(Self {
            host: host.into(),
            port,
        })
    }

    /// Whether the host is reachable only from its own machine.
    pub fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self
                .host
                .parse()
                .is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
    }

    /// Whether the host stands for every interface. Clients cannot connect to such an address.
    pub fn is_wildcard(&self) -> bool {
        self.host.is_empty()
            || self
                .host
                .parse()
                .is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    pub(super) fn on_host(&self, host: &str) -> Self {
        Self {
            host: host.into(),
            port: self.port,
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A listener for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    pub name: String,
    pub protocol: SecurityProtocol,
    pub bind: HostPort,
    /// The address advertised to this listener's clients. Port 0 (any free port) is replaced with the actual port after binding.
    pub advertised: HostPort,
}

/// Picks the inter-broker listener: the one called `name`; else the one named PLAINTEXT, as in Kafka; else the first one.
pub(super) fn inter_broker_listener<'a>(
    listeners: &'a [Listener],
    name: &str,
) -> Option<&'a Listener> {
    let named = |name: &str| {
        listeners
            .iter()
            .find(|listener| listener.name.eq_ignore_ascii_case(name))
    };
    named(name).or(named("PLAINTEXT")).or(listeners.first())
}

/// Looks up this machine's host name, which replaces an empty host in an advertised address. The lookup runs only if it is needed.
#[derive(Clone, Copy, Debug)]
pub struct HostName(pub fn() -> String);

impl Default for HostName {
    fn default() -> Self {
        Self(|| "localhost".to_owned())
    }
}

impl PartialEq for HostName {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::fn_addr_eq(self.0, other.0)
    }
}

impl Eq for HostName {}

/// The values of the listener configs. An unset config is empty. Names and protocols are case-insensitive, as in Kafka.
#[derive(Default)]
pub(super) struct ListenerConfigs {
    pub listeners: String,
    pub advertised: String,
    pub protocol_map: String,
    pub controller_names: String,
    pub inter_broker_name: String,
    pub host_name: HostName,
}

/// The entries in `listeners` and `advertised.listeners` for the first name in `controller.listener.names`.
pub(super) struct ControllerListener {
    pub bind: HostPort,
    pub advertised: Option<HostPort>,
}

type Endpoint = (String, HostPort);

impl ListenerConfigs {
    /// Returns the client listeners, which are all listeners except the controller's. There must be at least one.
    pub fn for_clients(&self) -> Result<Vec<Listener>, ConfigError> {
        let (mut bound, mut stated) = (self.bound()?, self.stated()?);
        bound.retain(|(name, _)| !self.is_controller(name));
        stated.retain(|(name, _)| !self.is_controller(name));
        if bound.is_empty() {
            let reason = "a broker needs a listener that is not in controller.listener.names";
            return Err(self.wrong_listeners(reason.into()));
        }
        if let Some((name, _)) = stated.iter().find(|(name, _)| find(&bound, name).is_none()) {
            return Err(self.wrong_advertised(format!("{name} is not in listeners")));
        }
        let listener = |(name, bind): Endpoint| {
            let own = find(&stated, &name);
            let mut advertised = own.unwrap_or(&bind).clone();
            // As in Kafka, `advertised.listeners` may omit a listener that is bound to 0.0.0.0. That listener advertises the machine's host name.
            let is_left_out = own.is_none() && !stated.is_empty() && bind.is_wildcard();
            if advertised.host.is_empty() || is_left_out {
                advertised.host = self.host_name.0();
            }
            if advertised.is_wildcard() {
                let what = format!(
                    "{name}://{advertised} is a wildcard address, which clients cannot connect to"
                );
                return Err(match own {
                    Some(_) => self.wrong_advertised(format!(
                        "{what}: specify the address that clients should use"
                    )),
                    None => self.wrong_listeners(format!(
                        "{what}: set advertised.listeners to the address that clients should use"
                    )),
                });
            }
            let protocol = self.protocol_of(&name).and_then(|protocol| {
                protocol.ok_or_else(|| {
                    format!("listener.security.protocol.map has no entry for {name}")
                })
            });
            let protocol = protocol.map_err(|reason| self.wrong_listeners(reason))?;
            Ok(Listener {
                name,
                protocol,
                bind,
                advertised,
            })
        };
        bound.into_iter().map(listener).collect()
    }

    /// Returns the controller listener, if any. If it appears only in `advertised.listeners`, it is bound to its advertised address.
    pub fn for_controller(&self) -> Result<Option<ControllerListener>, ConfigError> {
        let (bound, stated) = (self.bound()?, self.stated()?);
        Ok(parse_list(&self.controller_names).find_map(|name| {
            let advertised = find(&stated, name);
            Some(ControllerListener {
                bind: find(&bound, name).or(advertised)?.clone(),
                advertised: advertised.cloned(),
            })
        }))
    }

    fn bound(&self) -> Result<Vec<Endpoint>, ConfigError> {
        parse_endpoints(&self.listeners).map_err(|reason| self.wrong_listeners(reason))
    }

    fn stated(&self) -> Result<Vec<Endpoint>, ConfigError> {
        if self.advertised.is_empty() {
            return Ok(Vec::new());
        }
        parse_endpoints(&self.advertised).map_err(|reason| self.wrong_advertised(reason))
    }

    fn is_controller(&self, name: &str) -> bool {
        parse_list(&self.controller_names).any(|other| other.eq_ignore_ascii_case(name))
    }

    /// A listener that is missing from `listener.security.protocol.map` but is named after a protocol uses that protocol.
    pub fn protocol_of(&self, listener: &str) -> Result<Option<SecurityProtocol>, String> {
        let mapped = parse_list(&self.protocol_map)
            .filter_map(|entry| entry.split_once(':'))
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
        let Some((_, protocol)) = mapped else {
            return Ok(SecurityProtocol::parse(listener));
        };
        SecurityProtocol::parse(protocol).map(Some).ok_or_else(|| {
            format!(
                "{listener} has the unknown protocol {protocol} in listener.security.protocol.map"
            )
        })
    }

    fn wrong_listeners(&self, reason: String) -> ConfigError {
        ConfigError::invalid("listeners", &self.listeners, reason)
    }

    fn wrong_advertised(&self, reason: String) -> ConfigError {
        ConfigError::invalid("advertised.listeners", &self.advertised, reason)
    }
}

fn find<'a>(endpoints: &'a [Endpoint], name: &str) -> Option<&'a HostPort> {
    endpoints
        .iter()
        .find(|(other, _)| other.eq_ignore_ascii_case(name))
        .map(|(_, address)| address)
}

pub(super) fn parse_endpoints(raw: &str) -> Result<Vec<Endpoint>, String> {
    let mut endpoints: Vec<Endpoint> = Vec::new();
    for element in parse_list(raw) {
        let (name, address) = element
            .split_once("://")
            .ok_or_else(|| format!("{element:?} is not NAME://host:port"))?;
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        if name.is_empty() || !name.bytes().all(legal) {
            return Err(format!("{name:?} is not a valid listener name"));
        }
        let address = HostPort::parse(address)?;
        if find(&endpoints, name).is_some() {
            return Err(format!("the listener name {name} appears twice"));
        }
        endpoints.push((name.into(), address));
    }
    if endpoints.is_empty() {
        Err("expected at least one NAME://host:port".into())
    } else {
        Ok(endpoints)
    }
}

pub(super) fn check_listeners(raw: &str) -> Result<(), String> {
    parse_endpoints(raw).map(drop)
}

pub(super) fn check_host_port(raw: &str) -> Result<(), String> {
    HostPort::parse(raw).map(drop)
}

pub(super) fn check_protocol_map(raw: &str) -> Result<(), String> {
    let mut protocols: Vec<(&str, &str)> = Vec::new();
    for entry in parse_list(raw) {
        let (name, protocol) = entry
            .split_once(':')
            .map(|(name, protocol)| (name.trim(), protocol.trim()))
            .filter(|(name, protocol)| !name.is_empty() && !protocol.is_empty())
            .ok_or_else(|| format!("{entry:?} is not NAME:PROTOCOL"))?;
        if protocols.iter().any(|(other, its)| {
            other.eq_ignore_ascii_case(name) && !its.eq_ignore_ascii_case(protocol)
        }) {
            return Err(format!("{name} has two protocols"));
        }
        protocols.push((name, protocol));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(listeners: &str, advertised: &str) -> ListenerConfigs {
        ListenerConfigs {
            listeners: listeners.into(),
            advertised: advertised.into(),
            protocol_map: "INSIDE:PLAINTEXT, Secure : sasl_ssl".into(),
            host_name: HostName(|| "this.example".into()),
            ..ListenerConfigs::default()
        }
    }

    fn advertised(listeners: &str, advertised: &str) -> Result<Vec<String>, String> {
        let configs = configs(listeners, advertised);
        let listeners = configs.for_clients().map_err(|error| error.to_string())?;
        Ok(listeners
            .iter()
            .map(|listener| listener.advertised.to_string())
            .collect())
    }

    #[test]
    fn a_listener_advertises_its_bind_address_by_default() {
        assert_eq!(
            advertised(
                "PLAINTEXT://[::1]:9092, INSIDE://0.0.0.0:0",
                "INSIDE://broker-1:19092"
            )
            .unwrap(),
            ["[::1]:9092", "broker-1:19092"]
        );
    }

    #[test]
    fn an_empty_host_is_advertised_as_the_host_name() {
        for (listeners, stated) in [
            ("PLAINTEXT://:9092", ""),
            ("PLAINTEXT://0.0.0.0:1", "PLAINTEXT://:9092"),
        ] {
            assert_eq!(
                advertised(listeners, stated).unwrap(),
                ["this.example:9092"]
            );
        }
        assert_eq!(
            advertised("PLAINTEXT://:1,INSIDE://0.0.0.0:2", "PLAINTEXT://a:1").unwrap(),
            ["a:1", "this.example:2"]
        );
    }

    #[test]
    fn a_wildcard_address_is_never_advertised() {
        for wildcard in ["PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://[::]:9092"] {
            let error = advertised(wildcard, "").unwrap_err();
            assert!(
                error.starts_with("listeners=") && error.contains("advertised.listeners"),
                "{error}"
            );
            let error = advertised(wildcard, wildcard).unwrap_err();
            assert!(error.starts_with("advertised.listeners="), "{error}");
        }
    }

    #[test]
    fn names_and_protocols_match_in_any_case() {
        assert_eq!(
            advertised("plaintext://a:1,inside://a:2", "Inside://b:2").unwrap(),
            ["a:1", "b:2"]
        );
    }

    #[test]
    fn listeners_that_cannot_be_served_are_refused() {
        for (listeners, stated, reason) in [
            ("", "", "at least one"),
            ("localhost:9092", "", "is not NAME://host:port"),
            ("PLAINTEXT://localhost", "", "is not host:port"),
            ("PLAINTEXT://::1:9092", "", "IPv6"),
            ("PLAINTEXT://a:70000", "", "not a valid port"),
            ("P L://a:1", "", "not a valid listener name"),
            ("PLAINTEXT://a:1,plaintext://b:2", "", "twice"),
            ("OTHER://a:1", "", "no entry for OTHER"),
            ("PLAINTEXT://a:1", "OTHER://b:1", "OTHER"),
        ] {
            let error = advertised(listeners, stated).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
        assert!(check_protocol_map("SSL:SSL,PLAINTEXT:PLAINTEXT").is_ok());
        for bad in ["SSL", ":SSL", "A:PLAINTEXT,a:SSL"] {
            assert!(check_protocol_map(bad).is_err(), "{bad}");
        }
    }
}
