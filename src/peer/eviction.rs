//! Chooses which connection the peer listener closes at its connection limit, so that unknown peers are closed before nodes of the cluster.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A connection that may be closed, because it has not sent the cluster id yet.
pub(super) struct Candidate {
    /// Connections are numbered in the order of their arrival.
    pub number: u64,
    pub source: IpAddr,
    /// Whether a node of the cluster has connected from `source` before.
    pub is_from_known_source: bool,
    pub has_sent_bytes: bool,
}

/// Returns the number of the connection to close. Prefers, in this order: an address from which no node has connected before, the address
/// with the most candidates, a connection that has sent nothing, the oldest connection.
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

    /// Runs `choose` on connections given as (host, has sent bytes), oldest first. Only host 1 is a known source.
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
