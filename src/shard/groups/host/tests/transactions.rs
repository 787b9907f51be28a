//! Tests of transactional offsets on a shard with a real log.

use std::cell::Cell;
use std::pin::Pin;

use super::*;
use crate::command::MarkerSender;
use crate::verification::{TransactionVerifier, VerifyRefusal, VerifyRequest};
use corelog_base::model::TransactionOutcome::{self, Abort, Commit};
use corelog_base::model::{
    CoordinatorEpoch, Marker, ProducerEpoch, ProducerId, TransactionFlow, TransactionalId,
};
use corelog_coordinator::group::OffsetTransaction;

/// A transaction coordinator that gives this answer after a second.
struct Answering(Cell<Result<(), VerifyRefusal>>);

impl TransactionVerifier for Answering {
    fn verify(&self, _: VerifyRequest) -> Pin<Box<dyn Future<Output = Result<(), VerifyRefusal>>>> {
        let answer = self.0.get();
        Box::pin(async move {
            executor::sleep(Duration::from_secs(1)).await;
            answer
        })
    }
}

fn agreeing(shard: &TestShard) -> Rc<Answering> {
    let verifier = Rc::new(Answering(Cell::new(Ok(()))));
    shard.parts.intake.set_verifier(verifier.clone());
    verifier
}

fn commit_in_transaction(
    shard: &TestShard,
    offsets: &HostedPartition,
    offset: i64,
) -> impl Future<Output = Result<(), GroupError>> + use<> {
    let transaction = Some(OffsetTransaction {
        id: TransactionalId::new("id"),
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        flow: TransactionFlow::Classic,
    });
    let request = CommitRequest {
        transaction,
        ..commit_request(shard, offset)
    };
    let reply = ask(shard, offsets, GroupRequest::Commit(request));
    async {
        match reply.await? {
            GroupAnswer::Commit(results) => results[0],
            other => panic!("{other:?}"),
        }
    }
}

fn mark(
    shard: &TestShard,
    offsets: &HostedPartition,
    epoch: i16,
    outcome: TransactionOutcome,
) -> impl Future<Output = AppendReply> + use<> {
    let marker = Marker {
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(epoch),
        coordinator_epoch: CoordinatorEpoch(0),
        outcome,
    };
    let item = MarkerItem {
        partition: offsets.id(),
        marker,
        flow: TransactionFlow::Classic,
        sender: MarkerSender::Coordinator,
    };
    let (reply, replies) = ReplyTo::outside();
    shard.parts.groups.write_markers(vec![item], reply);
    async { replies.await.unwrap().remove(0) }
}

#[test]
fn the_next_coordinator_loads_committed_aborted_and_pending_offsets() {
    TestShard::run(async |shard| {
        agreeing(&shard);
        let offsets = create_topics(&shard).await;
        for (offset, outcome) in [(1, Commit), (2, Abort)] {
            assert_eq!(
                commit_in_transaction(&shard, &offsets, offset).await,
                Ok(())
            );
            mark(&shard, &offsets, 0, outcome).await.unwrap();
        }
        assert_eq!(commit_in_transaction(&shard, &offsets, 3).await, Ok(()));
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(1)));
        shard.elect(&offsets, None).await;
        shard.elect(&offsets, Some(TestShard::NODE)).await;
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(1)));
        mark(&shard, &offsets, 0, Commit).await.unwrap();
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(3)));
    });
}

#[test]
fn a_commit_that_its_marker_overtakes_is_not_written() {
    TestShard::run(async |shard| {
        let verifier = agreeing(&shard);
        let offsets = create_topics(&shard).await;
        let verifying = commit_in_transaction(&shard, &offsets, 1);
        mark(&shard, &offsets, 0, Abort).await.unwrap();
        assert!(verifying.await.is_err());
        verifier.0.set(Err(VerifyRefusal::NotInTransaction));
        assert_eq!(
            commit_in_transaction(&shard, &offsets, 1).await,
            Err(GroupError::NotInTransaction)
        );
        mark(&shard, &offsets, 1, Commit).await.unwrap();
        assert_eq!(
            commit_in_transaction(&shard, &offsets, 1).await,
            Err(GroupError::ProducerFenced)
        );
        assert_eq!(committed(&shard, &offsets).await, Ok(None));
        assert_eq!(offsets.replica().log().end().offset, Offset(2));
    });
}

#[test]
fn a_commit_whose_coordinator_resigns_during_the_verification_is_answered() {
    TestShard::run(async |shard| {
        agreeing(&shard);
        let offsets = create_topics(&shard).await;
        let verifying = commit_in_transaction(&shard, &offsets, 1);
        shard.elect(&offsets, None).await;
        assert_eq!(verifying.await, Err(GroupError::NotCoordinator));
    });
}
