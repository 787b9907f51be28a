//! `corelog topic list`.

use std::time::Duration;

use indicatif::DecimalBytes;
use serde::Serialize;

use corelog_client::cluster::{Cluster, Topics};
use corelog_client::metadata::{Broker, TopicMetadata};
use corelog_client::sizes::{ReplicaSizes, TopicSize};

use super::super::exit::{CliError, Outcome};
use super::super::table::{Align, Table};
use super::super::{print, print_notice, to_json};
use super::ListArguments;

/// A topic, as `corelog topic list --json` prints it.
#[derive(Debug, Serialize)]
struct Listed {
    name: String,
    id: String,
    internal: bool,
    partitions: usize,
    /// The replication factor.
    replication: usize,
    /// The topic's size, counting one replica of each partition. `null` if some partition was reported by no broker.
    size_bytes: Option<u64>,
    /// The total size of all replicas on the brokers that responded.
    replicated_bytes: Option<u64>,
}

impl Listed {
    fn of(topic: &TopicMetadata, size: Option<TopicSize>) -> Self {
        Self {
            name: topic.name.clone(),
            id: topic.id.to_string(),
            internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replication: topic.replication(),
            size_bytes: size.map(|size| size.size_bytes),
            replicated_bytes: size.map(|size| size.replicated_bytes),
        }
    }
}

pub(super) fn run(arguments: &ListArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let metadata = cluster.metadata(Topics::All)?;
    let sizes = replica_sizes(&mut cluster, &metadata.brokers, arguments.cluster.timeout());
    let listed: Vec<Listed> = metadata
        .topics
        .iter()
        .filter(|topic| arguments.internal || !topic.is_internal)
        .map(|topic| Listed::of(topic, sizes.of(topic.partition_indexes())))
        .collect();
    print(&if arguments.json {
        to_json(&listed)
    } else {
        table(&listed).to_string()
    })?;
    Ok(Outcome::Done)
}

/// Collects the replica sizes from all `brokers`. A broker that does not answer within `timeout` is reported on stderr and left out.
fn replica_sizes(cluster: &mut Cluster, brokers: &[Broker], timeout: Duration) -> ReplicaSizes {
    let mut sizes = ReplicaSizes::default();
    for broker in brokers {
        cluster.wait().restart(timeout, Duration::ZERO);
        match cluster.describe_log_dirs(broker) {
            Ok(dirs) => sizes.add(broker.node, dirs),
            Err(error) => print_notice(&format!(
                "the sizes leave out broker {}: {error}",
                broker.node
            )),
        }
    }
    sizes
}

fn table(listed: &[Listed]) -> Table {
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("PARTITIONS", Align::Right),
        ("REPLICATION", Align::Right),
        ("SIZE", Align::Right),
        ("ALL-REPLICAS", Align::Right),
    ]);
    let size =
        |bytes: Option<u64>| bytes.map_or("-".to_owned(), |bytes| DecimalBytes(bytes).to_string());
    for topic in listed {
        table.push([
            topic.name.clone(),
            topic.partitions.to_string(),
            topic.replication.to_string(),
            size(topic.size_bytes),
            size(topic.replicated_bytes),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_listed_one_a_line_under_aligned_titles() {
        let listed = |name: &str, partitions, size_bytes| Listed {
            name: name.to_owned(),
            id: String::new(),
            internal: false,
            partitions,
            replication: 1,
            size_bytes,
            replicated_bytes: size_bytes,
        };
        let expected = "\
TOPIC             PARTITIONS  REPLICATION     SIZE  ALL-REPLICAS
a                          3            1  1.50 kB       1.50 kB
orders.customers        1000            1        -             -";
        let table = table(&[
            listed("a", 3, Some(1500)),
            listed("orders.customers", 1000, None),
        ]);
        assert_eq!(table.to_string(), expected);
    }
}
