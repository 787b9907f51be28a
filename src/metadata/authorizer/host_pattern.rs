//! The host of an ACL: `*`, an IP address, or a CIDR range (KIP-1276).

use std::net::IpAddr;
use std::str::FromStr;

use crate::Acl;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostPattern {
    Any,
    Address(IpAddr),
    Range { network: IpAddr, prefix_bits: u32 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidHost {
    #[error("expected an IP address, a CIDR range or *; host names are not resolved")]
    Address,
    #[error("expected a CIDR range such as 10.0.0.0/8 or 2001:db8::/32")]
    Range,
}

impl FromStr for HostPattern {
    type Err = InvalidHost;

    fn from_str(text: &str) -> Result<Self, InvalidHost> {
        if text == Acl::WILDCARD {
            return Ok(Self::Any);
        }
        let Some((network, prefix_bits)) = text.split_once('/') else {
            let address: IpAddr = text.parse().map_err(|_| InvalidHost::Address)?;
            return Ok(Self::Address(address.to_canonical()));
        };
        let network: IpAddr = network.parse().map_err(|_| InvalidHost::Range)?;
        let prefix_bits = prefix_bits.parse().map_err(|_| InvalidHost::Range)?;
        // Also reject an IPv4-mapped IPv6 range. It would match nothing, because such client addresses are converted to plain IPv4.
        if prefix_bits > bits_of(network).1 || network != network.to_canonical() {
            return Err(InvalidHost::Range);
        }
        Ok(Self::Range {
            network,
            prefix_bits,
        })
    }
}

impl HostPattern {
    pub fn matches(self, client: IpAddr) -> bool {
        let client = client.to_canonical();
        match self {
            Self::Any => true,
            Self::Address(address) => address == client,
            Self::Range {
                network,
                prefix_bits,
            } => {
                let ((network, width), (client, client_width)) =
                    (bits_of(network), bits_of(client));
                let difference = (network ^ client).checked_shr(width - prefix_bits);
                width == client_width && difference.unwrap_or(0) == 0
            }
        }
    }
}

/// The address as a number, and its width in bits.
fn bits_of(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (address.to_bits().into(), u32::BITS),
        IpAddr::V6(address) => (address.to_bits(), u128::BITS),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_addresses_of_its_own_family() {
        for (pattern, client, expected) in [
            ("*", "::1", true),
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("10.1.0.0/16", "10.1.255.255", true),
            ("10.1.0.0/16", "10.2.0.0", false),
            ("10.0.0.1/32", "10.0.0.0", false),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "2001:db8::1", true),
            ("::/0", "10.0.0.1", false),
            ("2001:db8::/32", "2001:db9::1", false),
        ] {
            let parsed: HostPattern = pattern.parse().unwrap();
            assert_eq!(
                parsed.matches(client.parse().unwrap()),
                expected,
                "{pattern} {client}"
            );
        }
        for range in [
            "10.0.0.0/33",
            "10.0.0.0/",
            "/8",
            "host/8",
            "::/129",
            "::ffff:10.0.0.0/104",
        ] {
            assert_eq!(range.parse::<HostPattern>(), Err(InvalidHost::Range));
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_panics(text in "([0-9]{1,3}\\.){3}[0-9]{1,3}/[0-9]{1,3}|[0-9a-f:]{2,9}/[0-9]{1,3}|.*", client: IpAddr) {
            let _either = text.parse::<HostPattern>().map(|pattern| pattern.matches(client));
        }
    }
}
