//! Repairs damaged segments in place. The replica keeps its role and its place in the ISR meanwhile.
//!
//! ```text
//! the damage is stored in `damaged-segments`
//!   -> the log rolls if the segment is active, and a checkpoint moves the recovery point past the segment
//!     -> the segment is written again under a temporary name
//!       -> that file replaces the segment, by the steps of a compaction
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::rebuild::{NotRebuilt, Rebuild, may_lose};
use super::recheck::Rechecks;
use super::sources::{Sources, Unsupplied};
use super::stored_batches::StoredBatches;
use super::supplier::may_be_compacted;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::partition::damaged_segments::{DamagedRange, RepairState};
use crate::hosted::table::PartitionTable;
use crate::remote::objects::RemoteObjects;
use crate::transaction_calls::calls::TransactionCalls;
use crate::upkeep::swapper::{Rewrite, Swapper};
use corelog_base::metrics::Counter;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{FilePosition, Offset};
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;
use corelog_storage::cleaner::cleaned_file::{CleanedFile, CleanedSegment};
use corelog_storage::cleaner::error::CleaningError;
use corelog_storage::cleaner::segment_group::SegmentGroup;
use corelog_storage::scrub_files;
use corelog_storage::segment::segment_key::LogId;
use corelog_storage::set_aside::SetAside;
use corelog_writer::Background;

/// The pause before the next attempt. It doubles up to `RETRY_PAUSE_MAX`.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// After this many rounds in a row with a local failure, which take about a minute, the replica copies its log instead.
const FAILED_ROUNDS_MAX: u32 = 30;

const SET_ASIDE_REASON: &str =
    "the segment is damaged, and no replica has the records that it lacks";

pub struct Repairer {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    swapper: Rc<Swapper>,
    calls: TransactionCalls,
    remote: Rc<RemoteObjects>,
    /// The logs that have a repair task.
    running: RefCell<BTreeMap<LogId, Rc<HostedPartition>>>,
    /// The shard writes one segment at a time in each log directory.
    turns: Vec<FifoLock>,
}

impl Repairer {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        swapper: &Rc<Swapper>,
        calls: &TransactionCalls,
        remote: &Rc<RemoteObjects>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            swapper: swapper.clone(),
            calls: calls.clone(),
            remote: remote.clone(),
            running: RefCell::default(),
            turns: context
                .log_dirs()
                .all()
                .iter()
                .map(|_| FifoLock::default())
                .collect(),
        })
    }

    pub fn damaged_count(&self) -> usize {
        self.running
            .borrow()
            .values()
            .map(|partition| partition.damaged_ranges().len())
            .sum()
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        loop {
            let Some(partition) = self.table.get(self.context.repairs().next().await) else {
                continue;
            };
            let before = self
                .running
                .borrow_mut()
                .insert(partition.log_id(), partition.clone());
            if before.is_none() {
                executor::spawn_background(self.clone().repair_all(partition)).detach();
            }
        }
    }

    async fn repair_all(self: Rc<Self>, partition: Rc<HostedPartition>) {
        let (mut stored, mut pause, mut failed_count) = (None, Duration::ZERO, 0);
        let mut rechecks = Rechecks::default();
        while self.swapper.check_may(Rewrite::Repair, &partition).is_ok() {
            let ranges = partition.damaged_ranges();
            let mut offsets = Vec::from_iter(ranges.iter().map(|range| range.offsets.start));
            // A restart before the copy has begun must not forget why it was needed.
            offsets.extend(partition.health().damage().map(|damage| damage.from));
            if stored.as_ref() != Some(&offsets) {
                (stored, pause) = (Some(offsets.clone()), Duration::ZERO);
                store_damage(&partition, offsets).await;
                continue;
            }
            if ranges.is_empty() {
                break;
            }
            executor::sleep(pause).await;
            pause = (2 * pause).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            let mut failed = None;
            for range in ranges {
                let from = range.offsets.start;
                if partition.is_only_replica(&self.context) {
                    rechecks.check(&self.context, &partition, from).await;
                } else {
                    self.attempt(&partition, &range).await;
                }
                failed = failed.or(
                    (partition.repair_state(from) == Some(RepairState::Repairing)).then_some(from),
                );
            }
            failed_count = failed.map_or(0, |_| failed_count + 1);
            if let Some(from) = failed.filter(|_| failed_count >= FAILED_ROUNDS_MAX) {
                self.copy_instead(&partition, from, "the repair keeps failing");
            }
        }
        self.running.borrow_mut().remove(&partition.log_id());
    }

    async fn attempt(&self, partition: &Rc<HostedPartition>, range: &DamagedRange) {
        let (topic, index, from) = (
            partition.topic(),
            partition.id().partition,
            range.offsets.start,
        );
        if !partition.may_repair_in_place(&self.context) {
            return self.copy_instead(partition, from, "no other replica can be asked");
        }
        let Ok(is_compacted) = may_be_compacted(partition, &self.context).await else {
            return;
        };
        let repaired = self.repair(partition, range, is_compacted).await;
        let start = partition.replica().log().start();
        match repaired {
            Ok(()) => {
                partition.set_repair_state(from, None);
                partition
                    .uploads()
                    .on_repaired(&partition.segment_around(from));
                self.context.metrics().count(Counter::RepairedSegments, 1);
                tracing::info!(%topic, partition = %index, %from, "repaired a segment");
            }
            Err(_) if partition.is_gone() || from < partition.replica().log().local_start() => {}
            Err(NotRebuilt::Unsupplied(offset, why)) => {
                // The last eligible replica lets a coordinator, or with unclean elections its followers, skip the batch. It must then
                // give up its leadership and take their log.
                let is_skipped = (is_internal(topic.as_str())
                    || partition.config().unclean_leader_election)
                    && range.state != RepairState::Repairing
                    && !partition.has_eligible_peer(&self.context);
                if is_skipped || offset < start {
                    return self.copy_instead(partition, from, "no running replica has the batch");
                }
                let state = match why {
                    Unsupplied::Unavailable => RepairState::AwaitsReplica,
                    Unsupplied::Lacking if !is_compacted => RepairState::Lost,
                    Unsupplied::Lacking | Unsupplied::Different => {
                        return self.copy_instead(partition, from, "no replica has the same batch");
                    }
                };
                if state != range.state {
                    tracing::warn!(%topic, partition = %index, %offset, ?state, "replica is damaged, and no running replica has the records; their consumers wait");
                }
                partition.set_repair_state(offset, Some(state));
            }
            Err(NotRebuilt::Failed(CleaningError::Ended)) => {}
            Err(NotRebuilt::Unfit(why)) => self.copy_instead(partition, from, why),
            Err(NotRebuilt::Failed(CleaningError::TooLarge { .. })) => {
                self.copy_instead(
                    partition,
                    from,
                    "the missing records do not fit into one segment",
                );
            }
            Err(NotRebuilt::Failed(error)) if error.is_device_failure() => {
                partition.writer().log_dir().fail(&error)
            }
            Err(NotRebuilt::Failed(error)) => {
                tracing::warn!(%topic, partition = %index, %error, "cannot repair a segment yet")
            }
        }
    }

    fn copy_instead(&self, partition: &HostedPartition, from: Offset, reason: &str) {
        tracing::warn!(topic = %partition.topic(), partition = %partition.id().partition, %from, reason, "cannot repair a segment in place");
        partition.set_repair_state(from, None);
        partition.report_damage(from, &self.context);
    }

    async fn repair(
        &self,
        partition: &Rc<HostedPartition>,
        range: &DamagedRange,
        is_compacted: bool,
    ) -> Result<(), NotRebuilt> {
        let from = range.offsets.start;
        let mut sources = Sources::new(&self.context, partition, &self.calls, &self.remote);
        // Give records up only at the second attempt, because a failed read may succeed later.
        let may_give_up = range.state == RepairState::Lost && !is_compacted && may_lose(partition);
        if range.state != RepairState::Repairing && !may_give_up {
            // Asking is much cheaper than writing the segment up to the damage.
            let found = sources.batch_at(from, async |_| true).await;
            found.map_err(|why| NotRebuilt::Unsupplied(from, why))?;
        }
        let is_active = || from >= partition.replica().log().active().base_offset();
        partition.writer().roll_if(is_active).await;
        let _turn = self.turns[partition.log_dir_index().position()]
            .take()
            .await;
        let _lock = partition.sealed_files().rewrites().take().await;
        let segment = partition.replica().log().sealed().find(from).cloned();
        let segment = segment
            .filter(|segment| segment.base_offset() <= from)
            .ok_or(CleaningError::Ended)?;
        if segment.size().0 > partition.writer().log_dir().guard().headroom_bytes() {
            return Err(NotRebuilt::Unfit(
                "the disk has no room for a second copy of the segment",
            ));
        }
        partition
            .checkpoint()
            .await
            .map_err(|_| CleaningError::Ended)?;
        let group = SegmentGroup::divide(&[segment], 0).remove(0);
        match self
            .rebuild(partition, &group, sources, is_compacted, may_give_up)
            .await
        {
            Ok(rebuilt) => Ok(self
                .swapper
                .replace(Rewrite::Repair, partition, &group, rebuilt)
                .await?),
            Err(error) => {
                self.swapper.discard(partition, &group).await;
                Err(error)
            }
        }
    }

    async fn rebuild(
        &self,
        partition: &HostedPartition,
        group: &SegmentGroup,
        sources: Sources<'_>,
        is_compacted: bool,
        may_give_up: bool,
    ) -> Result<CleanedSegment, NotRebuilt> {
        let (context, log, segment) = (&self.context, partition.log_id(), &group.segments()[0]);
        let (directory, interval_bytes) = (
            partition.directory().path(),
            partition.config().index_interval_bytes,
        );
        let mut rebuild = Rebuild {
            partition,
            stored: StoredBatches::open(
                context,
                partition,
                segment.key(log),
                FilePosition::ZERO..segment.size(),
            )
            .await?,
            sources,
            file: CleanedFile::create(
                group.cleaned_key(log),
                directory,
                interval_bytes,
                context.files(),
                context.pool(),
            )
            .await?,
            end: segment.next_offset(),
            is_compacted,
            may_give_up,
            given_up_count: 0,
            is_past_damage: false,
        };
        while rebuild.step().await? {
            context
                .disk()
                .pace(Background::CatchUp, rebuild.file.take_written_bytes())
                .await;
            self.swapper.check_may(Rewrite::Repair, partition)?;
        }
        let rebuilt = rebuild.file.finish().await?;
        // The high watermark and each open transaction hold a position in their segment, which must stay valid.
        let has_moved_batches = rebuild.given_up_count > 0 || rebuilt.size < segment.size();
        if has_moved_batches && partition.replica().last_stable_offset() < segment.next_offset() {
            return Err(NotRebuilt::Unfit(
                "the segment also has uncommitted records",
            ));
        }
        if rebuild.given_up_count > 0 {
            let lock = partition
                .directory()
                .lock()
                .await
                .ok_or(CleaningError::Ended)?;
            let path = segment.path().to_owned();
            match lock
                .change(move |dir| SetAside::of_partition(dir).link_file(&path, SET_ASIDE_REASON))
                .await
            {
                Err(error) if error.source.kind() != std::io::ErrorKind::NotFound => {
                    return Err(error.into());
                }
                _ => {
                    tracing::error!(path = %segment.path().display(), offsets = rebuild.given_up_count, "giving up records that are damaged on every replica; consumers skip their offsets")
                }
            }
        }
        Ok(rebuilt)
    }
}

async fn store_damage(partition: &HostedPartition, offsets: Vec<Offset>) {
    let Some(lock) = partition.directory().lock().await else {
        return;
    };
    match lock
        .change(move |dir| scrub_files::write_damage(dir, &offsets))
        .await
    {
        Ok(()) => {}
        Err(error) if error.is_disk_failure() && !partition.is_gone() => {
            partition.writer().log_dir().fail(&error)
        }
        Err(error) => tracing::warn!(%error, "cannot store the list of damaged segments"),
    }
}
