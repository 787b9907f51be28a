//! Deletes the oldest records of partitions (KIP-107).

use std::collections::BTreeMap;

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{ApiKey, DeleteRecordsRequest};

use super::cluster::Cluster;
use super::error::ClientError;
use super::metadata::{TopicPartition, by_topic, topic_name};
use corelog_base::model::Offset;

impl Cluster {
    /// Deletes each partition's records before its offset, and calls `deleted` with each new log start offset. After an error, some
    /// partitions may be done and others not. Repeating the call is safe.
    pub fn delete_records(
        &mut self,
        before: &BTreeMap<TopicPartition, Offset>,
        mut deleted: impl FnMut(&TopicPartition, Offset),
    ) -> Result<(), ClientError> {
        let mut pending = before.clone();
        self.until_ready(|cluster| {
            let partitions: Vec<_> = pending.keys().cloned().collect();
            for (leader, partitions) in cluster.by_leader(&partitions)? {
                let request =
                    request(&partitions, before).with_timeout_ms(cluster.change_timeout_ms());
                cluster.ask(&leader, |broker| {
                    let mut outcome = Ok(());
                    for topic in broker.call(&request)?.topics {
                        for result in topic.partitions {
                            let name = TopicPartition::new(&topic.name, result.partition_index);
                            let (about, code) = (format!("partition {name}"), result.error_code);
                            match broker.refuse_error(ApiKey::DeleteRecords, &about, code, None) {
                                Ok(()) if pending.remove(&name).is_some() => {
                                    deleted(&name, Offset(result.low_watermark));
                                }
                                other => outcome = outcome.and(other),
                            }
                        }
                    }
                    outcome
                })?;
            }
            match pending.keys().next() {
                None => Ok(()),
                Some(missing) => Err(ClientError::Protocol {
                    address: cluster.leader(missing)?,
                    reason: format!(
                        "a DeleteRecords response without the requested partition {missing}"
                    ),
                }),
            }
        })
    }
}

fn request(
    partitions: &[&TopicPartition],
    before: &BTreeMap<TopicPartition, Offset>,
) -> DeleteRecordsRequest {
    let partition = |(index, offset): (i32, Offset)| {
        DeleteRecordsPartition::default()
            .with_partition_index(index)
            .with_offset(offset.0)
    };
    let topics = by_topic(partitions.iter().map(|&name| (name, before[name])));
    let topics = topics.into_iter().map(|(topic, partitions)| {
        DeleteRecordsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.into_iter().map(partition).collect())
    });
    DeleteRecordsRequest::default().with_topics(topics.collect())
}
