//! The start position of `corelog consume`.

use std::collections::BTreeMap;
use std::str::FromStr;

use crate::cli::print_notice;
use corelog_base::model::{Offset, TimestampMs};
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::metadata::TopicPartition;
use corelog_client::offsets::OffsetAt;

/// The position at which consuming starts in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Earliest,
    Latest,
    Offset(Offset),
    /// This many offsets before the end of the partition.
    Last(i64),
    Time(TimestampMs),
}

impl FromStr for Start {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "earliest" => Ok(Self::Earliest),
            "latest" => Ok(Self::Latest),
            _ => match text.parse::<i64>() {
                Ok(last) if text.starts_with('-') => last
                    .checked_neg()
                    .map(Self::Last)
                    .ok_or_else(|| "the record count is too large".to_owned()),
                Ok(offset) => Ok(Self::Offset(Offset(offset))),
                Err(_) => Err("expected earliest, latest, an offset, or -N".to_owned()),
            },
        }
    }
}

impl Start {
    pub(super) fn positions(
        self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let ends = match self {
            // Check an explicit offset against the high watermark, not the last stable offset. An offset within an open transaction is valid, even if
            // it cannot be read yet.
            Self::Offset(_) => cluster.high_watermarks(partitions)?,
            _ => cluster.offsets(partitions, OffsetAt::Latest)?,
        };
        let found = match self {
            Self::Latest => ends.clone(),
            Self::Time(time) => cluster.offsets(partitions, OffsetAt::Time(time))?,
            Self::Earliest | Self::Offset(_) | Self::Last(_) => {
                cluster.offsets(partitions, OffsetAt::Earliest)?
            }
        };
        let position = |at: &TopicPartition| {
            let end = ends[at].unwrap_or(Offset::ZERO);
            let found = found[at].unwrap_or(end);
            match self {
                Self::Earliest | Self::Latest | Self::Time(_) => found,
                Self::Offset(offset) if offset > end => {
                    print_notice(&format!(
                        "{at} ends at offset {end}, before {offset}; starting at {end}"
                    ));
                    end
                }
                Self::Offset(offset) => offset.max(found),
                Self::Last(count) => Offset(end.0.saturating_sub(count)).max(found),
            }
        };
        Ok(partitions
            .iter()
            .map(|at| (at.clone(), position(at)))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_a_keyword_an_offset_or_a_distance_from_the_end() {
        assert_eq!("latest".parse(), Ok(Start::Latest));
        assert_eq!("17".parse(), Ok(Start::Offset(Offset(17))));
        assert_eq!("-5".parse(), Ok(Start::Last(5)));
        for wrong in ["", "beginning", "1.5", "-9223372036854775808"] {
            assert!(wrong.parse::<Start>().is_err(), "{wrong}");
        }
    }
}
