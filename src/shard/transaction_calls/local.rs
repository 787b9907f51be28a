//! Executes a request on a shard of this broker.

use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Duration;

use crate::call::{Call, ReplyTo};
use crate::command::{
    AppendItem, AppendReply, AppendRequest, Command, GroupItem, GroupReply, ListOffsetsItem,
    ListOffsetsReply, MarkerItem, MarkerSender, Message, OffsetAt, TransactionItem,
};
use crate::context::ShardContext;
use crate::partition_error::PartitionError;
use crate::read_item::ReadClient;
use crate::share_command::ShareCommand;
use corelog_base::model::losses::ReplicaLosses;
use corelog_base::model::share_state::StateResponse;
use corelog_base::model::{
    CoordinatorEpoch, IsolationLevel, LeaderEpoch, Marker, ProducerEpoch, ProducerId, ShardId,
    TopicPartition, TransactionFlow, TransactionOutcome, TransactionalId,
};
use corelog_base::record::InvalidBatch;
use corelog_coordinator::group::{
    GroupAnswer, GroupError, GroupId, GroupRequest, ShareAnswer, ShareOffset, ShareRequest,
};
use corelog_coordinator::transaction::{
    Producer, TransactionError, TransactionReply, TransactionRequest,
};
use corelog_io::planted::Planted;
use corelog_metadata::ClusterLevel;
use corelog_partition::leader::Acks;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_peer::shard_call::{
    AppendOutcome, REFUSAL_BYTES_MAX, RepairPiece, Request, Response, SyncOutcome, Tracking,
};
use corelog_peer::transaction_message::{MarkerResult, Verification, Verify, WriteMarkers};

/// How long a batch of dead letters waits for followers.
const DEAD_LETTER_TIMEOUT: Duration = Duration::from_secs(5);

pub struct LocalShards {
    context: Rc<ShardContext>,
    /// Executes a command on this shard. It is set when all parts of the shard exist.
    execute: OnceCell<Box<dyn Fn(Command)>>,
}

/// A request that was dispatched to a shard of this broker.
pub enum LocalCall {
    Verify(Call<Vec<TransactionReply>>),
    WriteMarkers {
        call: Call<Vec<AppendReply>>,
        /// For each partition of the request, whether the command includes it.
        is_included: Vec<bool>,
    },
    ShareState(Call<Vec<GroupReply>>),
    HighWatermark(Call<Vec<ListOffsetsReply>>),
    Losses(Call<Vec<Option<ReplicaLosses>>>),
    ReplicaLosses(Call<Vec<Option<ReplicaLosses>>>),
    ForcedAbort(Call<Vec<Tracking>>),
    RepairRead(Call<Vec<RepairPiece>>),
    CommitSync(Call<Vec<SyncOutcome>>),
    DeadLetters(Call<Vec<AppendReply>>, ClusterLevel),
    ResumeDeadLetters(Call<()>),
}

impl LocalShards {
    pub fn new(context: &Rc<ShardContext>) -> Self {
        Self {
            context: context.clone(),
            execute: OnceCell::new(),
        }
    }

    pub fn set_executor(&self, execute: Box<dyn Fn(Command)>) {
        assert!(self.execute.set(execute).is_ok(), "a shard starts once");
    }

    pub fn is_started(&self) -> bool {
        self.execute.get().is_some()
    }

    /// Dispatches `request` to `shard`. Requests for one shard start in the order of these calls. For another shard, `Router::is_ready` must hold.
    pub fn start(&self, shard: ShardId, request: Request) -> LocalCall {
        match request {
            Request::Verify(verify) => {
                let items = vec![transaction_item(verify)];
                LocalCall::Verify(self.call(shard, |reply| Command::Transactions(items, reply)))
            }
            Request::WriteMarkers(markers) => self.write_markers(shard, markers),
            Request::ShareState(state) => {
                let request = GroupRequest::Share(
                    GroupId::new(&state.group),
                    Box::new(ShareRequest::State(state.request)),
                );
                let items = vec![GroupItem {
                    partition: state.coordinator,
                    request,
                }];
                LocalCall::ShareState(self.call(shard, |reply| Command::Groups(items, reply)))
            }
            Request::Losses(partition) => {
                LocalCall::Losses(self.call(shard, |reply| Command::Losses(vec![partition], reply)))
            }
            Request::ReplicaLosses(partition) => LocalCall::ReplicaLosses(
                self.call(shard, |reply| Command::Losses(vec![partition], reply)),
            ),
            Request::RepairRead(read) => LocalCall::RepairRead(
                self.call(shard, |reply| Command::RepairReads(vec![*read], reply)),
            ),
            Request::CommitSync(sync) => LocalCall::CommitSync(
                self.call(shard, |reply| Command::CommitSyncs(vec![*sync], reply)),
            ),
            Request::ForcedAbort(abort) => {
                let items = vec![*abort];
                LocalCall::ForcedAbort(
                    self.call(shard, |reply| Command::ForcedAborts(items, reply)),
                )
            }
            Request::DeadLetters(batch) => {
                let request = AppendRequest {
                    items: vec![AppendItem {
                        partition: batch.partition,
                        records: batch.bytes.into(),
                        expected_end: None,
                    }],
                    transaction: None,
                    acks: Acks::All,
                    timeout: DEAD_LETTER_TIMEOUT,
                    sent_at: self.context.clock().monotonic(),
                };
                let call = self.call(shard, |reply| Command::Append(request, reply));
                LocalCall::DeadLetters(call, self.context.newest_image().level())
            }
            Request::ResumeDeadLetters(id) => {
                let group = GroupId::new(&id.group);
                LocalCall::ResumeDeadLetters(self.call(shard, |reply| {
                    Command::Share(Box::new(ShareCommand::Load(group, id.partition, reply)))
                }))
            }
            Request::HighWatermark(partition) => {
                let items = vec![ListOffsetsItem {
                    partition,
                    current_epoch: LeaderEpoch::UNKNOWN,
                    at: OffsetAt::Latest,
                    client: ReadClient::LeaderOnly,
                    isolation: IsolationLevel::ReadUncommitted,
                }];
                LocalCall::HighWatermark(
                    self.call(shard, |reply| Command::ListOffsets(items, None, reply)),
                )
            }
        }
    }

    pub async fn share_offsets(
        &self,
        coordinator: TopicPartition,
        group: &GroupId,
    ) -> Vec<ShareOffset> {
        if !self.is_started() {
            return Vec::new();
        }
        let items = vec![GroupItem {
            partition: coordinator,
            request: GroupRequest::Share(group.clone(), Box::new(ShareRequest::Offsets)),
        }];
        let shard = self.context.router().me();
        let call = self.call(shard, |reply| Command::Groups(items, reply));
        match call.await.remove(0) {
            Ok(GroupAnswer::Share(Ok(ShareAnswer::Offsets(offsets)))) => offsets,
            Ok(_) | Err(_) => Vec::new(),
        }
    }

    /// Writes the markers, except to partitions whose leader has changed since the request was sent. The coordinator may have resent the marker
    /// since, and without transactions V2 (KIP-890) the late duplicate would end the producer's next transaction.
    fn write_markers(&self, shard: ShardId, request: WriteMarkers) -> LocalCall {
        let marker = Marker {
            producer_id: ProducerId(request.producer_id),
            producer_epoch: ProducerEpoch(request.producer_epoch),
            coordinator_epoch: CoordinatorEpoch(request.coordinator_epoch),
            outcome: if request.is_commit {
                TransactionOutcome::Commit
            } else {
                TransactionOutcome::Abort
            },
        };
        let (flow, image) = (flow_of(request.is_v2), self.context.newest_image());
        let (mut items, mut is_included) = (Vec::new(), Vec::new());
        for (partition, leader_epoch) in request.partitions {
            let is_current = image
                .partition(partition)
                .is_some_and(|state| state.leader_epoch <= leader_epoch);
            is_included.push(is_current);
            if is_current {
                items.push(MarkerItem {
                    partition,
                    marker,
                    flow,
                    sender: MarkerSender::Coordinator,
                });
            }
        }
        LocalCall::WriteMarkers {
            call: self.call(shard, |reply| Command::WriteMarkers(items, reply)),
            is_included,
        }
    }

    fn call<T>(&self, shard: ShardId, command: impl FnOnce(ReplyTo<T>) -> Command) -> Call<T> {
        let router = self.context.router();
        let (reply, call) = router.open_call();
        if shard == router.me() {
            self.execute.get().expect("the shard has started")(command(reply));
        } else {
            router.send(shard, Message::Command(command(reply)));
        }
        call
    }
}

impl LocalCall {
    pub async fn response(self) -> Response {
        match self {
            Self::Verify(call) => Response::Verify(verification_of(call.await.remove(0))),
            Self::WriteMarkers { call, is_included } => {
                let mut replies = call.await.into_iter();
                let results = is_included.into_iter().map(|is_included| {
                    let reply = is_included.then(|| replies.next()).flatten();
                    reply.map_or(MarkerResult::Retry, marker_result_of)
                });
                Response::WriteMarkers(results.collect())
            }
            Self::ShareState(call) => {
                Response::ShareState(Box::new(state_response_of(call.await.remove(0))))
            }
            Self::Losses(call) => {
                Response::Losses(call.await.remove(0).map(|losses| Box::new(losses.of_log)))
            }
            Self::ReplicaLosses(call) => {
                Response::ReplicaLosses(call.await.remove(0).map(Box::new))
            }
            Self::RepairRead(call) => Response::RepairRead(Box::new(call.await.remove(0))),
            Self::CommitSync(call) => Response::CommitSync(call.await.remove(0)),
            Self::ForcedAbort(call) => Response::ForcedAbort(call.await.remove(0)),
            Self::DeadLetters(call, level) => {
                Response::DeadLetters(Box::new(append_outcome_of(call.await.remove(0), level)))
            }
            Self::ResumeDeadLetters(call) => {
                call.await;
                Response::ResumeDeadLetters
            }
            Self::HighWatermark(call) => {
                let listed = call.await.remove(0).ok().flatten();
                Response::HighWatermark(listed.map(|listed| Box::new(listed.offset)))
            }
        }
    }
}

fn state_response_of(reply: GroupReply) -> StateResponse {
    match reply {
        Ok(GroupAnswer::Share(Ok(ShareAnswer::State(response)))) => response,
        Ok(GroupAnswer::Share(Err(
            GroupError::GroupNotFound | GroupError::NotShareGroup | GroupError::InvalidGroupId,
        ))) => StateResponse::UnknownGroup,
        Ok(_) | Err(_) => StateResponse::Unavailable,
    }
}

fn flow_of(is_v2: bool) -> TransactionFlow {
    if is_v2 {
        TransactionFlow::V2
    } else {
        TransactionFlow::Classic
    }
}

fn transaction_item(verify: Verify) -> TransactionItem {
    let id = TransactionalId::new(&verify.transactional_id);
    let producer = Producer {
        id: ProducerId(verify.producer_id),
        epoch: ProducerEpoch(verify.producer_epoch),
    };
    let request = match flow_of(verify.is_v2) {
        TransactionFlow::Classic => TransactionRequest::Verify {
            id,
            producer,
            partition: verify.partition,
        },
        flow @ TransactionFlow::V2 => TransactionRequest::Add {
            id,
            producer,
            partitions: vec![verify.partition],
            flow,
        },
    };
    TransactionItem {
        partition: verify.coordinator,
        request,
    }
}

fn verification_of(reply: TransactionReply) -> Verification {
    match reply {
        Ok(_) => Verification::InTransaction,
        Err(TransactionError::NotInTransaction) if Planted::VerificationIgnored.is_here() => {
            Verification::InTransaction
        }
        Err(
            TransactionError::NotCoordinator
            | TransactionError::Loading
            | TransactionError::Unavailable
            | TransactionError::UnknownTopic,
        ) => Verification::CoordinatorUnavailable,
        Err(TransactionError::Concurrent) => Verification::Concurrent,
        Err(TransactionError::Fenced) => Verification::Fenced,
        Err(
            TransactionError::WrongProducerId
            | TransactionError::InvalidId
            | TransactionError::NotFound,
        ) => Verification::WrongProducerId,
        Err(
            TransactionError::NotInTransaction
            | TransactionError::InvalidState
            | TransactionError::InvalidTimeout,
        ) => Verification::NotInTransaction,
        Err(TransactionError::Limit(_)) => Verification::LimitReached,
    }
}

fn marker_result_of(reply: AppendReply) -> MarkerResult {
    match reply {
        Ok(_) => MarkerResult::Replicated,
        Err(PartitionError::Producer(ProducerRefusal::Fenced { .. })) => {
            MarkerResult::ProducerFenced
        }
        Err(PartitionError::Producer(ProducerRefusal::CoordinatorFenced { .. })) => {
            MarkerResult::CoordinatorFenced
        }
        Err(_) => MarkerResult::Retry,
    }
}

fn append_outcome_of(reply: AppendReply, level: ClusterLevel) -> AppendOutcome {
    match reply {
        Ok(_) => AppendOutcome::Replicated,
        Err(PartitionError::InvalidBatch(
            InvalidBatch::TooLarge {
                batch_bytes_max, ..
            }
            | InvalidBatch::TooLargeRecompressed { batch_bytes_max },
        )) => AppendOutcome::TooLarge {
            batch_bytes_max: batch_bytes_max as u64,
        },
        Err(why) => {
            let text = why.to_string();
            let char_count_max = REFUSAL_BYTES_MAX / size_of::<char>();
            let text = text.chars().take(char_count_max).collect();
            if is_lasting(&why) && level >= ClusterLevel::SafeDefaults {
                AppendOutcome::Refused(text)
            } else {
                AppendOutcome::Failed(text)
            }
        }
    }
}

/// Whether only a change of the topic can end this refusal of dead letters.
fn is_lasting(refusal: &PartitionError) -> bool {
    let invalid = match refusal {
        PartitionError::InvalidBatch(invalid) => invalid,
        PartitionError::InvalidTimestamps { first, .. } => first,
        other => return matches!(other, PartitionError::MirrorReadOnly),
    };
    // A broker stamps the letters with its own time, so only a wrong clock puts them in the future.
    !matches!(invalid, InvalidBatch::Timestamp { timestamp, now, .. } if timestamp > now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_base::model::{LeaderEpoch, Offset, TimestampMs};

    #[test]
    fn a_clock_that_is_ahead_does_not_refuse_dead_letters_for_good() {
        for (stamp_ms, is_for_good) in [(9, false), (1, true)] {
            let invalid = || InvalidBatch::Timestamp {
                index: Some(0),
                timestamp: TimestampMs(stamp_ms),
                now: TimestampMs(5),
                before_max_ms: 0,
                after_max_ms: 0,
            };
            let of_several = PartitionError::InvalidTimestamps {
                first: Box::new(invalid()),
                indexes: vec![0, 1],
            };
            for refusal in [PartitionError::InvalidBatch(invalid()), of_several] {
                let outcome = append_outcome_of(Err(refusal), ClusterLevel::SafeDefaults);
                assert_eq!(matches!(outcome, AppendOutcome::Refused(_)), is_for_good);
            }
        }
    }

    #[test]
    fn a_marker_that_was_sent_before_a_leader_change_is_not_written() {
        TestShard::run(async |shard| {
            let (moved, calm) = (shard.create("a", &[]).await, shard.create("b", &[]).await);
            shard.elect(&moved, Some(TestShard::NODE)).await;
            let (local, groups) = (
                LocalShards::new(&shard.parts.context),
                shard.parts.groups.clone(),
            );
            local.set_executor(Box::new(move |command| match command {
                Command::WriteMarkers(items, reply) => groups.write_markers(items, reply),
                other => panic!("{other:?}"),
            }));
            let partitions = [&moved, &calm].map(|hosted| (hosted.id(), LeaderEpoch::FIRST));
            let request = Request::WriteMarkers(WriteMarkers {
                producer_id: 1,
                producer_epoch: 0,
                coordinator_epoch: 0,
                is_commit: true,
                is_v2: false,
                partitions: partitions.into(),
            });
            assert_eq!(
                local.start(ShardId(0), request).response().await,
                Response::WriteMarkers(vec![MarkerResult::Retry, MarkerResult::Replicated])
            );
            let ends = [&moved, &calm].map(|hosted| hosted.replica().log().end().offset);
            assert_eq!(ends, [Offset(0), Offset(1)]);
        });
    }
}
