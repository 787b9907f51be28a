//! The produce path of a mirror topic. Each copied batch is appended only at its own base offset, so
//! retries and a second mirror cannot duplicate or reorder records.

use std::rc::Rc;
use std::time::Duration;

use super::Intake;
use crate::call::ReplyTo;
use crate::command::{AppendDone, AppendReply, CopyItem};
use crate::hosted::parked::{BatchSource, UncheckedBatch};
use crate::hosted::partition::HostedPartition;
use crate::hosted::token::AppendToken;
use crate::partition_error::PartitionError;
use crate::reply_group::{Complete, ReplyGroup};
use crate::write::at_once::AtOnce;
use corelog_base::model::mirror::{MIRROR_CONFIG, MirrorState};
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_partition::leader::Acks;

/// How long a probe waits until the log is committed. It then gets REQUEST_TIMED_OUT.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

impl Intake {
    pub fn append_copies(
        self: &Rc<Self>,
        items: Vec<CopyItem>,
        timeout: Duration,
        reply: ReplyTo<Vec<AppendReply>>,
    ) {
        self.free_memory();
        let slots = match ReplyGroup::open(items.len(), reply) {
            Ok(slots) => slots,
            Err(Complete { reply, replies }) => {
                return self.context.router().answer(reply, replies);
            }
        };
        let deadline = self.context.clock().monotonic() + timeout;
        let mut at_once = AtOnce::begin(&self.context);
        for (item, slot) in items.into_iter().zip(slots) {
            let token = AppendToken::new(slot, Acks::All, deadline, &self.context);
            match item {
                CopyItem::Batch(id, base_offset, records) => match self.admit_copy(id) {
                    Ok(partition) => {
                        let cost = self.context.unanswered().add(false, records.len());
                        let token = token.of_copy(base_offset).with_cost(cost);
                        let batch = UncheckedBatch::new(records, BatchSource::Copy, token);
                        self.append_unchecked(&partition, batch, &mut at_once);
                    }
                    Err(why) => self.replies.refuse(token, why),
                },
                CopyItem::Probe(id, state) => match self.admit_probe(id, state) {
                    Ok(partition) => self.answer_with_log_end(&partition, token, state),
                    Err(why) => self.replies.refuse(token, why),
                },
            }
        }
    }

    fn admit_copy(&self, id: TopicPartition) -> Result<Rc<HostedPartition>, PartitionError> {
        let partition = self.table.led(id)?;
        self.check_writable(&partition, Acks::All)?;
        Ok(partition)
    }

    fn admit_probe(
        &self,
        id: TopicPartition,
        state: MirrorState,
    ) -> Result<Rc<HostedPartition>, PartitionError> {
        let partition = self.table.led(id)?;
        // A replica takes its new role after the shard has the new image.
        let has_role = partition.replica().leads_mirror() == (state != MirrorState::Promoted);
        let is_in_state = has_role && self.mirror_state(id) == Some(state);
        is_in_state
            .then_some(partition)
            .ok_or(PartitionError::MirrorMismatch)
    }

    fn mirror_state(&self, id: TopicPartition) -> Option<MirrorState> {
        let image = self.context.newest_image();
        MirrorState::of_config(image.topic_by_id(id.topic)?.overrides.get(MIRROR_CONFIG)?)
    }

    /// Checked just before each append, because a parked batch can be older than the fence.
    pub(super) fn accepts_copies(&self, partition: &HostedPartition) -> bool {
        self.mirror_state(partition.id()) == Some(MirrorState::Copying)
    }

    /// Answers with the present log end offset once it is committed. During a promotion it must
    /// also be synced, because nothing would copy a lost record again.
    pub(super) fn answer_with_log_end(
        self: &Rc<Self>,
        partition: &Rc<HostedPartition>,
        token: AppendToken,
        state: MirrorState,
    ) {
        let (context, partition) = (self.context.clone(), partition.clone());
        executor::spawn_local(async move {
            let committed = async {
                let epoch = partition.leader_epoch()?;
                partition.check_knows_end(&context).await?;
                let end = partition.replica().log().end().offset;
                if state != MirrorState::Copying && !Planted::PromotionWithoutSync.is_here() {
                    partition.writer().sync_up_to(end);
                    partition.until_synced(end).await?;
                }
                let leads = |partition: &HostedPartition| partition.leader_epoch() == Ok(epoch);
                partition
                    .until(|partition| !leads(partition) || is_final(partition, end, state))
                    .await?;
                leads(&partition)
                    .then_some(end)
                    .ok_or(PartitionError::NotLeader)
            };
            match executor::timeout(PROBE_TIMEOUT, committed)
                .await
                .unwrap_or(Err(PartitionError::TimedOut))
            {
                Ok(end) => {
                    let log_start = partition.replica().log().start();
                    let done = AppendDone {
                        base_offset: end,
                        log_append_time: None,
                        log_start,
                    };
                    token
                        .appended(Ok(done), end, context.clock().monotonic())
                        .answer(&context);
                }
                Err(why) => token.refuse(why, &context),
            }
        })
        .detach();
    }
}

/// A follower that has not subscribed in this leader epoch may still hold copies beyond `end`. Its
/// election would bring them back after the fence.
fn is_final(partition: &HostedPartition, end: Offset, state: MirrorState) -> bool {
    let replica = partition.replica();
    let have_all_subscribed = replica
        .leader()
        .is_ok_and(|leader| leader.followers().committed_up_to(end).is_some());
    replica.high_watermark() >= end && (have_all_subscribed || state != MirrorState::Fenced)
}
