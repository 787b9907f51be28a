//! Measures how fast producers write to each partition. Retention hides that in the sizes of the
//! replicas, so the rate is the growth of the end offset times the mean size of a stored record.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use corelog_client::cluster::Cluster;
use corelog_client::metadata::{Broker, TopicPartition};
use corelog_client::offsets::OffsetAt;

const PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ingest {
    pub bytes_per_second: f64,
    /// Whether retention has begun to delete records, so that the log's size stays about the same.
    pub is_size_steady: bool,
}

/// A broker, and the size of each partition that it leads.
pub(super) type Led<'a> = (Broker, BTreeMap<&'a TopicPartition, u64>);

/// Leaves out the partitions whose leader returns an error, because a plan is valid without them.
pub(super) fn measure(
    cluster: &mut Cluster,
    leaders: &[Led<'_>],
) -> BTreeMap<TopicPartition, Ingest> {
    let ends_on = |cluster: &mut Cluster, (broker, sizes): &Led<'_>| {
        let names: Vec<_> = sizes.keys().copied().collect();
        let ends = cluster.offsets_on(broker, &names, OffsetAt::Latest);
        (
            BTreeMap::from_iter(ends.unwrap_or_default()),
            Instant::now(),
        )
    };
    let firsts: Vec<_> = leaders.iter().map(|led| ends_on(cluster, led)).collect();
    let mut all = BTreeMap::new();
    for (led, (firsts, since)) in leaders.iter().zip(firsts) {
        thread::sleep(PERIOD.saturating_sub(since.elapsed()));
        let ((broker, sizes), (ends, until)) = (led, ends_on(cluster, led));
        let names: Vec<_> = ends.keys().collect();
        for (name, tiers) in cluster.tier_offsets_on(broker, &names).unwrap_or_default() {
            let (Some(first), Some(end), Some(size_bytes)) = (
                firsts.get(&name),
                ends.get(&name),
                sizes.get(&name).copied(),
            ) else {
                continue;
            };
            let record_bytes = size_bytes as f64 / first.since(tiers.local_start).max(1) as f64;
            let added_bytes = end.since(*first).max(0) as f64 * record_bytes;
            // Without stored records, their size is unknown.
            if *first > tiers.local_start {
                let ingest = Ingest {
                    bytes_per_second: added_bytes / (until - since).as_secs_f64(),
                    is_size_steady: tiers.local_start.0 > 0,
                };
                all.insert(name, ingest);
            }
        }
    }
    all
}
