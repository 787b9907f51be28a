//! Estimates how long moves take beside their partitions' ingest, and finds those that cannot end.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use indicatif::{DecimalBytes, HumanDuration};

use super::ingest::Ingest;
use super::some_of;
use corelog_client::metadata::TopicPartition;

/// Without a throttle, the estimate assumes that a broker copies this much more than the ingest.
const ASSUMED_BYTES_PER_SECOND: u64 = 100_000_000;

/// One replica to copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer<'a> {
    pub name: &'a TopicPartition,
    pub size_bytes: u64,
    pub ingest: Ingest,
}

/// How many bytes a plan copies, and how fast.
#[derive(Debug, Default)]
pub(super) struct Cost {
    pub copy_bytes: u64,
    throttle: Option<u64>,
    /// The time of the busiest broker. A move that cannot end counts without its ingest.
    seconds: f64,
    /// All moves end if the throttle exceeds this rate.
    needed_bytes_per_second: f64,
    endless: BTreeSet<TopicPartition>,
}

impl Cost {
    pub fn new(copy_bytes: u64, throttle: Option<u64>) -> Self {
        Self {
            copy_bytes,
            throttle,
            ..Self::default()
        }
    }

    /// Adds the transfers that use one throttle of one broker, which serves the smallest first.
    pub fn add(&mut self, mut transfers: Vec<Transfer<'_>>) {
        let ingests = transfers
            .iter()
            .map(|transfer| transfer.ingest.bytes_per_second);
        self.needed_bytes_per_second = ingests.fold(self.needed_bytes_per_second, f64::max);
        transfers.sort_by_key(|transfer| transfer.size_bytes);
        let rate = self.bytes_per_second() as f64;
        let mut seconds = 0.0;
        for Transfer {
            name,
            size_bytes,
            ingest,
        } in transfers
        {
            let gain = rate - ingest.bytes_per_second;
            let size_bytes = size_bytes as f64;
            seconds += if self.throttle.is_none() {
                size_bytes / rate
            } else if gain <= 0.0 {
                self.endless.insert(name.clone());
                size_bytes / rate
            } else if ingest.is_size_steady {
                size_bytes / gain
            } else {
                // The log has grown during the earlier transfers.
                (size_bytes + ingest.bytes_per_second * seconds) / gain
            };
        }
        self.seconds = self.seconds.max(seconds);
    }

    pub fn estimated_seconds(&self) -> u64 {
        u64::from(self.seconds.ceil() as u32)
    }

    /// The rate that the throttle must exceed. `None` if it does.
    pub fn needed_throttle(&self) -> Option<u64> {
        (!self.endless.is_empty()).then_some(self.needed_bytes_per_second.ceil() as u64)
    }

    /// Names the moves that cannot end, if there are any.
    pub fn warning(&self) -> Option<String> {
        let needed = DecimalBytes(self.needed_throttle()?);
        Some(format!(
            "the move of {} cannot end at the current ingest: it needs a throttle above {needed}/s",
            some_of(&self.endless)
        ))
    }

    fn bytes_per_second(&self) -> u64 {
        self.throttle.unwrap_or(ASSUMED_BYTES_PER_SECOND)
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to copy, ", DecimalBytes(self.copy_bytes))?;
        if self.endless.is_empty() {
            let time = Duration::from_secs(self.estimated_seconds().max(1));
            write!(f, "about {}", HumanDuration(time))?;
        } else {
            f.write_str("no end")?;
        }
        write!(
            f,
            " at {}/s per broker ({})",
            DecimalBytes(self.bytes_per_second()),
            self.throttle
                .map_or("assumed; no throttle", |_| "throttled")
        )?;
        self.warning()
            .map_or(Ok(()), |warning| write!(f, "\n{warning}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two replicas of 7 MB that each receive 0.3 MB/s.
    fn cost(throttle: Option<u64>, is_size_steady: bool) -> Cost {
        let names = [0, 1].map(|index| TopicPartition::new("t", index));
        let ingest = Ingest {
            bytes_per_second: 300_000.0,
            is_size_steady,
        };
        let transfers = names.iter().map(|name| Transfer {
            name,
            size_bytes: 7_000_000,
            ingest,
        });
        let mut cost = Cost::new(14_000_000, throttle);
        cost.add(transfers.collect());
        cost
    }

    #[test]
    fn the_estimate_counts_the_ingest_and_the_growth_of_waiting_logs() {
        assert_eq!(cost(Some(1_000_000), true).estimated_seconds(), 20);
        assert_eq!(cost(Some(1_000_000), false).estimated_seconds(), 25);
    }

    #[test]
    fn a_move_that_cannot_end_is_named_with_the_throttle_that_it_needs() {
        let expected = "\
14.00 MB to copy, no end at 200.00 kB/s per broker (throttled)
the move of t-0, t-1 cannot end at the current ingest: it needs a throttle above 300.00 kB/s";
        assert_eq!(cost(Some(200_000), true).to_string(), expected);
        assert_eq!(cost(Some(500_000), true).needed_throttle(), None);
        assert_eq!(cost(None, true).needed_throttle(), None);
    }
}
