//! `classes`: the parts of a workload whose topics differ. A load file becomes classes too.

use std::collections::BTreeMap;

use super::keys::Keys;
use crate::input::settings_file::{Count, FileError, Number, PropertyBlock};

#[derive(Clone, Debug, PartialEq)]
pub struct Class {
    /// The rate of all topics of the class. 0 for idle partitions.
    pub records_per_s: f64,
    pub replication_factor: Option<u16>,
    pub producer_config: BTreeMap<String, String>,
    pub topic_config: BTreeMap<String, String>,
    /// None: batches follow from `linger.ms` and the keys.
    pub records_per_batch: Option<f64>,
    pub batches_per_burst: f64,
    pub records_per_transaction: Option<f64>,
    /// Empty for an even spread.
    pub partition_weights: Vec<f64>,
}

impl Class {
    pub(super) fn of(file: &str, keys: &Keys) -> Result<Self, FileError> {
        let missing = |key| FileError::Missing {
            file: file.to_owned(),
            key,
        };
        let has_weights = keys.partition_weights.is_some();
        if keys.records_per_batch.is_none() && (keys.batches_per_burst.is_some() || has_weights) {
            return Err(missing("recordsPerBatch"));
        }
        let weights = keys.partition_weights.iter().flatten();
        let partition_weights: Vec<f64> = weights.map(|weight| weight.0).collect();
        let fits = keys
            .partitions_per_topic
            .is_some_and(|Count(count)| count as usize == partition_weights.len());
        if has_weights && !(fits && partition_weights.iter().sum::<f64>().is_normal()) {
            return Err(FileError::NotSupported {
                file: file.to_owned(),
                key: "partitionWeights".to_owned(),
                reason: "needs one weight for each partition, with a sum above 0".to_owned(),
            });
        }
        let records_per_s = match (keys.producers_per_topic, keys.producer_rate) {
            (Some(Count(0)), _) => 0.0,
            (_, None) => return Err(missing("producerRate")),
            (_, Some(Number(rate))) => rate,
        };
        let properties =
            |block: &Option<PropertyBlock>| block.as_ref().map_or_default(|block| block.0.clone());
        Ok(Self {
            records_per_s,
            replication_factor: keys
                .replication_factor
                .map(|Count(count)| count.try_into().unwrap_or(u16::MAX)),
            producer_config: properties(&keys.producer_config),
            topic_config: properties(&keys.topic_config),
            records_per_batch: keys.records_per_batch.map(|mean| mean.0),
            batches_per_burst: keys.batches_per_burst.map_or(1.0, |mean| mean.0),
            records_per_transaction: keys.records_per_transaction.map(|mean| mean.0),
            partition_weights,
        })
    }
}
