//! The invariant that acknowledged records never vanish while health says `healthy`.
//!
//! The other checks excuse a replica whose disk the scenario has harmed. This one excuses no replica: if every node's health check passes, some
//! in-sync replica must have each record. It reads the disks and sends no request, so it changes nothing in a seed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use corelog_base::model::{NodeId, TopicPartition};
use corelog_base::record::RecordBatchHeader;
use corelog_controller::ClusterView;
use corelog_io::simulation::{Files, NodeId as Host, World};
use corelog_metadata::health::{
    self, ClusterState, NodeFault, PartitionState, TopicState, Verdict,
};
use corelog_metadata::{MetadataImage, Topic};
use corelog_storage::high_watermarks::{self, ENTRY_BYTES, HIGH_WATERMARKS_FILE};

use super::machine::Machine;
use crate::copies::{Journals, batch_at};
use crate::disk_set;

/// How a violation begins.
pub const VANISHED: &str = "a confirmed record is lost while health says healthy";

/// How often the nodes are asked for their health. A scenario's step also ends with that question.
const ASK_INTERVAL: Duration = Duration::from_millis(100);

/// How often the disks are read while no node starts and no partition changes.
const READ_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the acknowledged records that are missing. It knows which losses the scenario's faults allow.
type Check = dyn FnMut(&World, &MetadataImage) -> Result<(), String>;

#[derive(Default)]
pub struct HealthAudit {
    check: Option<Box<Check>>,
    ask_at: Duration,
    read_at: Duration,
    /// The number of starts and the sum of the partition epochs at the last check.
    checked: (u64, i64),
}

impl HealthAudit {
    pub fn of(check: impl FnMut(&World, &MetadataImage) -> Result<(), String> + 'static) -> Self {
        Self {
            check: Some(Box::new(check)),
            ..Self::default()
        }
    }

    pub fn is_due(&self, now: Duration) -> bool {
        now >= self.ask_at
    }

    /// All nodes must be running, because the metadata may not show yet that one has exited.
    pub fn run(&mut self, world: &World, machines: &[Machine], start_count: u64) {
        self.ask_at = world.now() + ASK_INTERVAL;
        let (Some(check), Some(image)) = (&mut self.check, healthy_image(world, machines)) else {
            return;
        };
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        let epoch_sum = partitions
            .map(|state| i64::from(state.partition_epoch))
            .sum();
        if (start_count, epoch_sum) == self.checked && world.now() < self.read_at {
            return;
        }
        (self.checked, self.read_at) = ((start_count, epoch_sum), world.now() + READ_INTERVAL);
        if let Err(missing) = check(world, &image) {
            world.fail(format!("{VANISHED}: {missing}"));
        }
    }
}

/// The newest image, if all nodes serve and each one's health check passes.
fn healthy_image(world: &World, machines: &[Machine]) -> Option<Arc<MetadataImage>> {
    let healthy_view = |machine: &Machine| {
        let is_serving = world.is_alive(machine.host) && machine.broker.serves();
        let view = machine.broker.view().filter(|_| is_serving)?;
        (verdict(&view, &machine.broker.disk_faults()) == Verdict::Healthy).then_some(view)
    };
    let views: Vec<_> = machines.iter().map(healthy_view).collect::<Option<_>>()?;
    let newest = views.iter().max_by_key(|view| view.image.version())?;
    Some(newest.image.clone())
}

/// The console's verdict. It assumes that all voters are up, and needs no `min.insync.replicas`, because only a full ISR is healthy.
fn verdict(view: &ClusterView, faults: &[NodeFault]) -> Verdict {
    let nodes = view.image.nodes();
    let topic_state = |topic: &Topic| {
        let partitions = (0..).zip(&topic.partitions);
        let partitions = partitions.map(|(index, state)| PartitionState {
            index,
            leader: state
                .leader
                .filter(|leader| nodes.keeps_single_replicas(*leader)),
            replicas: state.original_replicas().to_vec(),
            isr: state.isr.clone(),
            min_isr: 1,
            awaited: state.awaited_replicas(),
        });
        TopicState {
            name: topic.name.to_string(),
            partitions: partitions.collect(),
        }
    };
    let brokers = nodes.brokers();
    let cluster = ClusterState {
        controller: view.leader,
        brokers: brokers
            .map(|broker| (broker.node, !broker.is_fenced))
            .collect(),
        voters: nodes.voters().map(|voter| (voter.node, true)).collect(),
        topics: view
            .image
            .topics()
            .map(|topic| topic_state(topic))
            .collect(),
    };
    health::assess(&cluster, faults).verdict
}

/// The offsets below which partitions are known to be committed. This covers the logs whose batches no client knows, or that are compacted.
#[derive(Default)]
pub struct CommittedEnds(BTreeMap<TopicPartition, i64>);

impl CommittedEnds {
    /// Checks that some in-sync replica of each partition of the covered topics reaches its committed end, and then raises that end.
    pub fn check(
        &mut self,
        world: &World,
        image: &MetadataImage,
        is_covered: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        let mut reader = LogReader::new(world);
        for topic in image
            .topics()
            .filter(|topic| is_covered(topic.name.as_str()))
        {
            for (id, state) in topic.partitions_from(0) {
                let logs = state.isr.iter().map(|node| reader.read(*node, topic, id));
                let logs: Vec<_> = logs.collect();
                let committed = self.0.entry(id).or_default();
                if logs.iter().all(|log| log.end < *committed) {
                    let name = &topic.name;
                    return Err(format!("{name} ends below {committed}, {state:?}"));
                }
                let ends = logs.iter().map(|log| log.end.min(log.high_watermark));
                *committed = ends.min().unwrap_or(0).max(*committed);
            }
        }
        Ok(())
    }
}

/// A replica's log in its segments, its journal and its ack buffer.
pub struct StoredLog {
    pub batches: Vec<RecordBatchHeader>,
    end: i64,
    high_watermark: i64,
}

pub struct LogReader<'a> {
    world: &'a World,
    journals: Journals,
}

impl<'a> LogReader<'a> {
    pub fn new(world: &'a World) -> Self {
        let journals = Journals::default();
        Self { world, journals }
    }

    pub fn read(&mut self, node: NodeId, topic: &Topic, id: TopicPartition) -> StoredLog {
        let host = Host(node.0 as u16);
        let boot = (host.0, self.world.boot_count(host));
        self.world.with_files(host, |files| {
            let replica =
                disk_set::replica_path(&files, &format!("{}-{}", topic.name, id.partition));
            let log_dir = replica.parent().expect("it is in a log directory");
            let journaled = self.journals.entries(&files, log_dir, boot, id);
            let paths = files.list(&replica);
            let names = paths.iter().filter_map(|path| path.file_name()?.to_str());
            let segments = names.filter_map(|name| name.strip_suffix(".log")?.parse().ok());
            let mut segments: Vec<i64> = segments.collect();
            segments.sort_unstable();
            let mut batches = Vec::new();
            for &segment in &segments {
                let (path, mut position) = (replica.join(format!("{segment:020}.log")), 0);
                while let Some(header) = batch_at(&files, &journaled, (&path, segment), position) {
                    position += header.size_bytes() as u64;
                    batches.push(header);
                }
            }
            let batches_end = batches.last().map(|header| header.next_offset().0);
            StoredLog {
                end: batches_end.max(segments.last().copied()).unwrap_or(0),
                high_watermark: stored_high_watermark(&files, log_dir, id),
                batches,
            }
        })
    }
}

pub fn stored_high_watermark(files: &Files<'_>, log_dir: &Path, partition: TopicPartition) -> i64 {
    let path = log_dir.join(HIGH_WATERMARKS_FILE);
    let positions = (0..).step_by(ENTRY_BYTES);
    let entries = positions.map_while(|position| files.read(&path, position, ENTRY_BYTES));
    let (all, _) = high_watermarks::decode(&entries.flatten().collect::<Vec<u8>>());
    all.get(&partition).map_or(0, |entry| entry.mark.offset.0)
}
