//! Chooses the connection that a full peer listener closes, so that strangers displace each other before they displace a node.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A connection that has not named the cluster yet.
pub(super) struct Candidate {
    /// Connections are numbered in the order of their arrival.
    pub number: u64,
    pub source: IpAddr,
    /// Whether a node of the cluster has connected from `source` before.
    pub is_from_known_source: bool,
    pub has_sent_bytes: bool,
}

/// Prefers, in this order: an unknown source, the source with the most candidates, a silent connection, the oldest connection.
pub(super) fn choose(candidates: &[Candidate]) -> Option<u64> {
    let mut count_by_source = BTreeMap::<IpAddr, usize>::new();
    for candidate in candidates {
        *count_by_source.entry(candidate.source).or_default() += 1;
    }
    let chosen = candidates.iter().min_by_key(|candidate| {
        (
            candidate.is_from_known_source,
            Reverse(count_by_source[&candidate.source]),
            candidate.has_sent_bytes,
            candidate.number,
        )
    });
    chosen.map(|candidate| candidate.number)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each connection is a host and whether it has sent bytes, oldest first. Host 1 is known.
    fn chosen(connections: &[(u8, bool)]) -> Option<u64> {
        let candidates = (0..)
            .zip(connections)
            .map(|(number, &(host, has_sent_bytes))| Candidate {
                number,
                source: [10, 0, 0, host].into(),
                is_from_known_source: host == 1,
                has_sent_bytes,
            });
        choose(&candidates.collect::<Vec<_>>())
    }

    #[test]
    fn a_handshake_of_a_node_outlasts_newer_connections_of_strangers() {
        assert_eq!(chosen(&[]), None);
        assert_eq!(chosen(&[(2, true), (3, true)]), Some(0));
        assert_eq!(chosen(&[(1, true), (1, false), (1, false)]), Some(1));
        assert_eq!(chosen(&[(2, false), (3, true), (3, true)]), Some(1));
        assert_eq!(chosen(&[(1, false), (1, false), (3, true)]), Some(2));
    }
}
