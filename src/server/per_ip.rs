//! Enforces `max.connections.per.ip` by counting the open client connections of each address, across all shards and listeners.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_io::net;

#[derive(Debug, thiserror::Error)]
#[error("max.connections.per.ip.overrides: cannot resolve {host}: {source}")]
pub struct UnresolvedOverride {
    host: String,
    source: std::io::Error,
}

/// The number of open connections per address. Clones share the counts. The lock is taken only when a connection opens or closes.
#[derive(Clone)]
pub struct ConnectionsPerIp(Arc<Shared>);

struct Shared {
    /// The resolved addresses of the hosts that `max.connections.per.ip.overrides` listed at the broker's start.
    resolved: BTreeMap<String, Vec<IpAddr>>,
    /// Contains only addresses with an open connection, so `max.connections` bounds its size.
    open_counts: Mutex<BTreeMap<IpAddr, u32>>,
}

/// One open connection, counted until this is dropped.
pub struct CountedConnection {
    counts: ConnectionsPerIp,
    address: IpAddr,
}

impl ConnectionsPerIp {
    /// Resolves the hosts of `max.connections.per.ip.overrides`, which blocks. An override applies to each address of its host.
    pub fn new(overrides: &[(String, u32)]) -> Result<Self, UnresolvedOverride> {
        let mut resolved = BTreeMap::new();
        for (host, _) in overrides {
            let addresses = net::resolve(host, 0).map_err(|source| UnresolvedOverride {
                host: host.clone(),
                source,
            })?;
            let addresses = addresses.iter().map(|address| address.ip().to_canonical());
            resolved.insert(host.clone(), addresses.collect());
        }
        Ok(Self(Arc::new(Shared {
            resolved,
            open_counts: Mutex::default(),
        })))
    }

    /// Counts a new connection from `address`. `None` if the address is at its limit, which is
    /// `default_max` unless it has an override. A host that was not listed at start must be an IP
    /// address.
    pub(crate) fn admit(
        &self,
        address: IpAddr,
        default_max: u32,
        overrides: &[(String, u32)],
    ) -> Option<CountedConnection> {
        let address = address.to_canonical();
        let own = overrides
            .iter()
            .rfind(|(host, _)| match self.0.resolved.get(host) {
                Some(addresses) => addresses.contains(&address),
                None => host
                    .parse()
                    .is_ok_and(|listed: IpAddr| listed.to_canonical() == address),
            });
        let count_max = own.map_or(default_max, |(_, count_max)| *count_max);
        let mut counts = self.open_counts();
        let count = counts.get(&address).copied().unwrap_or(0);
        if count >= count_max {
            return None;
        }
        counts.insert(address, count + 1);
        Some(CountedConnection {
            counts: self.clone(),
            address,
        })
    }

    fn open_counts(&self) -> MutexGuard<'_, BTreeMap<IpAddr, u32>> {
        self.0
            .open_counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.counts.open_counts().entry(self.address) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_limit_and_a_closed_connection_frees_a_place() {
        // The second override is added at run time.
        let overrides = [("10.0.0.2".into(), 3), ("10.0.0.3".into(), 0)];
        let counts = ConnectionsPerIp::new(&overrides[..1]).unwrap();
        let open = |address: &str| {
            let attempts =
                (0..5).filter_map(|_| counts.admit(address.parse().unwrap(), 2, &overrides));
            attempts.collect::<Vec<_>>()
        };
        let mut opened = ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "10.0.0.3"].map(open);
        assert_eq!(opened.each_ref().map(Vec::len), [2, 0, 3, 0]);
        opened[0].pop();
        assert_eq!(open("10.0.0.1").len(), 1);
        drop(opened);
        assert!(counts.open_counts().is_empty());
    }
}
