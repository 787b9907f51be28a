//! The cost of a replica at one batch size, and its interpolation for other sizes.

use serde::{Deserialize, Serialize};

/// The cost of replication at one batch size. All values are per byte or GB of payload, and include the per-request costs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReplicaCost {
    pub batch_bytes: u64,
    /// c_send: the leader's cost per follower.
    pub send_cpu_s_per_gb: f64,
    /// c_follow: each follower's cost.
    pub follow_cpu_s_per_gb: f64,
    /// The bytes that each replica writes, including record framing, indexes, and blocks that are written twice.
    pub written_per_byte: f64,
    /// The network bytes between the leader and each follower, both ways. Includes TCP headers, unless it was read from the brokers' metrics.
    pub wire_per_byte: f64,
    /// The bytes of the producer's batches, including record framing. The log stores them unchanged.
    pub framed_per_byte: f64,
}

impl ReplicaCost {
    /// Interpolates between the two nearest sizes in `measured`, as a cost per byte plus a cost per batch. `measured` is sorted from large to
    /// small batches. Larger batches get the cost of the largest measured size.
    pub fn at(measured: &[Self], batch_bytes: u64) -> Option<Self> {
        let pairs = || measured.iter().zip(measured.iter().skip(1));
        let (large, small) = pairs()
            .find(|(_, small)| batch_bytes >= small.batch_bytes)
            .or(pairs().next_back())?;
        let more_batches = |bytes: u64| 1.0 / bytes as f64 - 1.0 / large.batch_bytes as f64;
        let way = more_batches(batch_bytes).max(0.0) / more_batches(small.batch_bytes);
        let of = |value_of: fn(&Self) -> f64| {
            let (from, to) = (value_of(large), value_of(small));
            (from + way * (to - from)).max(from.min(to))
        };
        Some(Self {
            batch_bytes,
            send_cpu_s_per_gb: of(|it| it.send_cpu_s_per_gb),
            follow_cpu_s_per_gb: of(|it| it.follow_cpu_s_per_gb),
            written_per_byte: of(|it| it.written_per_byte),
            wire_per_byte: of(|it| it.wire_per_byte),
            framed_per_byte: of(|it| it.framed_per_byte),
        })
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_cost_grows_with_the_batch_count_and_is_never_extrapolated_below_the_measured_values() {
        let measured =
            [(4096, 1.0), (1024, 4.0), (256, 10.0)].map(|(batch_bytes, cost)| ReplicaCost {
                batch_bytes,
                send_cpu_s_per_gb: cost,
                follow_cpu_s_per_gb: 11.0 - cost,
                written_per_byte: 1.0,
                wire_per_byte: 1.0,
                framed_per_byte: 1.0,
            });
        let at = |bytes| ReplicaCost::at(&measured, bytes).unwrap();
        assert_eq!(
            [9999, 2048, 1024, 512, 128].map(|it| at(it).send_cpu_s_per_gb),
            [1.0, 2.0, 4.0, 6.0, 18.0]
        );
        assert_eq!(at(16).follow_cpu_s_per_gb, 1.0);
        assert_eq!(ReplicaCost::at(&[], 1), None);
    }
}
