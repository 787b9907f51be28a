//! Adds the default port to a bootstrap server address that has none.

/// Kafka's default port.
const DEFAULT_PORT: u16 = 9092;

/// Normalizes `HOST`, `HOST:PORT`, an IPv6 address or `[address]:port` to `host:port`. The default port is 9092.
pub fn with_default_port(address: &str) -> String {
    let address = address.trim();
    let has_port = match address.rsplit_once(':') {
        None => false,
        Some((host, _)) if host.starts_with('[') => host.ends_with(']'),
        // More than one colon outside brackets is an IPv6 address.
        Some((host, _)) => !host.contains(':'),
    };
    match has_port {
        true => address.to_owned(),
        false if address.contains(':') && !address.starts_with('[') => {
            format!("[{address}]:{DEFAULT_PORT}")
        }
        false => format!("{address}:{DEFAULT_PORT}"),
    }
}

/// Refuses `USER:PASSWORD@HOST`, because errors and reports quote the addresses.
pub fn without_login(addresses: &str) -> Result<String, &'static str> {
    if addresses.contains('@') {
        return Err("a broker's address takes no login; pass --sasl-username or --command-config");
    }
    Ok(addresses.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_without_a_port_gets_kafkas_default_port() {
        for (given, meant) in [
            ("broker-1", "broker-1:9092"),
            ("10.0.0.7", "10.0.0.7:9092"),
            ("broker-1:19092", "broker-1:19092"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:19092", "[::1]:19092"),
            ("::1", "[::1]:9092"),
            (" h ", "h:9092"),
        ] {
            assert_eq!(with_default_port(given), meant, "{given}");
        }
    }
}
