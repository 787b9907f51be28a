//! Parses bootstrap servers as `corelog` does: a comma-separated list of `HOST:PORT`, with 9092 as the default port.

use corelog_client::bootstrap::without_login;

/// The default bootstrap server.
const DEFAULT: &str = "127.0.0.1:9092";

/// The environment variable that overrides the default, as it does for `corelog`.
const VARIABLE: &str = "CORELOG_BOOTSTRAP";

const PORT: &str = "9092";

/// The bootstrap servers to use if no flag or file names any.
pub fn unnamed() -> String {
    of_environment().unwrap_or_else(|| DEFAULT.to_owned())
}

pub fn of_environment() -> Option<String> {
    std::env::var(VARIABLE)
        .ok()
        .filter(|named| !named.is_empty())
}

/// Parses a flag's list of bootstrap servers, and adds the default port where it is missing.
pub fn parse(addresses: &str) -> Result<String, &'static str> {
    Ok(with_ports(&without_login(addresses)?))
}

/// Adds the default port to each address that has no port.
pub fn with_ports(addresses: &str) -> String {
    let with_port = |address: &str| match address.trim() {
        // In an IPv6 address, only a colon after the closing bracket starts a port.
        address
            if address.is_empty()
                || address
                    .rsplit(']')
                    .next()
                    .is_some_and(|it| it.contains(':')) =>
        {
            address.to_owned()
        }
        address => format!("{address}:{PORT}"),
    };
    addresses
        .split(',')
        .map(with_port)
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_without_a_port_gets_port_9092() {
        assert_eq!(with_ports("a"), "a:9092");
        assert_eq!(with_ports("a:1, b"), "a:1,b:9092");
        assert_eq!(with_ports("[::1],[::1]:7"), "[::1]:9092,[::1]:7");
        assert_eq!(with_ports(""), "");
    }
}
