//! Requests the sizes of a broker's replicas and the usage of its disks.

use std::collections::BTreeMap;

use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest};

use super::cluster::Cluster;
use super::error::ClientError;
use super::metadata::{Broker, TopicPartition};
use corelog_base::protocol::own_tags::RESERVED_BYTES;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogDirs {
    /// The size of each replica in bytes.
    pub replica_sizes: BTreeMap<TopicPartition, u64>,
    /// `None` if the broker does not report it.
    pub space: Option<DiskSpace>,
}

/// The sums over a broker's log directories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

impl Cluster {
    /// A directory that has failed counts as having no usable space.
    pub fn describe_log_dirs(&mut self, broker: &Broker) -> Result<LogDirs, ClientError> {
        self.log_dirs(broker, &DescribeLogDirsRequest::default().with_topics(None))
    }

    /// Like `describe_log_dirs`, without the replicas, which makes the response small.
    pub fn disk_space(&mut self, broker: &Broker) -> Result<Option<DiskSpace>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        Ok(self.log_dirs(broker, &request)?.space)
    }

    /// Like `describe_log_dirs`, but the total leaves out the blocks that the file system reserves, if the broker reports them. The used
    /// share then equals that of `df`.
    #[doc(hidden)]
    pub fn unreserved_log_dirs(&mut self, broker: &Broker) -> Result<LogDirs, ClientError> {
        self.log_dirs(broker, &asking_for_reserve().with_topics(None))
    }

    /// Like `unreserved_log_dirs`, without the replicas.
    #[doc(hidden)]
    pub fn unreserved_disk_space(
        &mut self,
        broker: &Broker,
    ) -> Result<Option<DiskSpace>, ClientError> {
        let request = asking_for_reserve().with_topics(Some(Vec::new()));
        Ok(self.log_dirs(broker, &request)?.space)
    }

    fn log_dirs(
        &mut self,
        broker: &Broker,
        request: &DescribeLogDirsRequest,
    ) -> Result<LogDirs, ClientError> {
        let response = self.ask(&broker.address, |connection| {
            let response = connection.call(request)?;
            let about = format!("broker {}", broker.node);
            connection.refuse_error(ApiKey::DescribeLogDirs, &about, response.error_code, None)?;
            Ok(response)
        })?;
        let mut dirs = LogDirs::default();
        for dir in &response.results {
            let (total_bytes, usable_bytes) = match dir.error_code {
                0 => (dir.total_bytes, dir.usable_bytes),
                _ => (dir.total_bytes.max(0), 0),
            };
            if let (Ok(total_bytes), Ok(usable_bytes)) =
                (u64::try_from(total_bytes), u64::try_from(usable_bytes))
            {
                let reserved = dir.unknown_tagged_fields.get(&RESERVED_BYTES);
                let reserved_bytes = reserved
                    .and_then(|value| value.first_chunk())
                    .map_or(0, |value| u64::from_be_bytes(*value));
                let total_bytes = total_bytes.saturating_sub(reserved_bytes);
                let space = dirs.space.get_or_insert_default();
                space.total_bytes = space.total_bytes.saturating_add(total_bytes);
                space.usable_bytes = space.usable_bytes.saturating_add(usable_bytes);
            }
            for topic in &dir.topics {
                for replica in topic.partitions.iter().filter(|log| !log.is_future_key) {
                    let name = TopicPartition::new(&topic.name, replica.partition_index);
                    let size_bytes = replica.partition_size.max(0) as u64;
                    dirs.replica_sizes.insert(name, size_bytes);
                }
            }
        }
        Ok(dirs)
    }
}

fn asking_for_reserve() -> DescribeLogDirsRequest {
    DescribeLogDirsRequest::default().with_unknown_tagged_field(RESERVED_BYTES, Default::default())
}
