//! What a copy costs at one size of batches, and what follows for the sizes between.

use serde::{Deserialize, Serialize};

/// All of it for each byte of payload, the cost of its requests included.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct CopyCost {
    pub batch_bytes: u64,
    /// c_send: of the leader, for each follower.
    pub send_cpu_s_per_gb: f64,
    /// c_follow: of each follower.
    pub follow_cpu_s_per_gb: f64,
    /// By each copy: with the framing of records, indexes, and blocks that are written twice.
    pub written_per_byte: f64,
    /// Between the leader and each follower, both ways. Includes TCP's headers, unless it comes from metrics pages.
    pub wire_per_byte: f64,
    /// From the producer. A log keeps it as it is.
    pub framed_per_byte: f64,
}

impl CopyCost {
    /// On the line through the two nearest of `measured`, which go from large batches to small ones: so much for a byte and so much for a
    /// batch. Batches larger than any that were measured are taken to cost no less.
    pub fn at(measured: &[Self], batch_bytes: u64) -> Option<Self> {
        let pairs = || measured.iter().zip(measured.iter().skip(1));
        let (large, small) = pairs()
            .find(|(_, small)| batch_bytes >= small.batch_bytes)
            .or(pairs().next_back())?;
        let more_batches = |bytes: u64| 1.0 / bytes as f64 - 1.0 / large.batch_bytes as f64;
        let way = more_batches(batch_bytes).max(0.0) / more_batches(small.batch_bytes);
        let of = |figure: fn(&Self) -> f64| {
            let (from, to) = (figure(large), figure(small));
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
    fn a_cost_grows_with_the_number_of_batches_and_noise_is_not_carried_below_what_was_seen() {
        let measured =
            [(4096, 1.0), (1024, 4.0), (256, 10.0)].map(|(batch_bytes, cost)| CopyCost {
                batch_bytes,
                send_cpu_s_per_gb: cost,
                follow_cpu_s_per_gb: 11.0 - cost,
                written_per_byte: 1.0,
                wire_per_byte: 1.0,
                framed_per_byte: 1.0,
            });
        let at = |bytes| CopyCost::at(&measured, bytes).unwrap();
        assert_eq!(
            [9999, 2048, 1024, 512, 128].map(|it| at(it).send_cpu_s_per_gb),
            [1.0, 2.0, 4.0, 6.0, 18.0]
        );
        assert_eq!(at(16).follow_cpu_s_per_gb, 1.0);
        assert_eq!(CopyCost::at(&[], 1), None);
    }
}
