//! Tests of what the transaction coordinator does at each of its limits.

use super::stage::*;
use crate::transaction::TransactionError::{self, InvalidId, InvalidState, InvalidTimeout};
use crate::transaction::{InitRequest, Limit, Memory, TransactionRequest};
use corelog_base::model::TransactionFlow::Classic;
use corelog_base::model::TransactionOutcome::{Abort, Commit};
use corelog_base::model::{TopicId, TopicPartition, TransactionalId};

fn init_of(id: &str) -> TransactionRequest {
    TransactionRequest::Init(init_request(TransactionalId::new(id), None))
}

#[test]
fn an_invalid_id_or_timeout_is_refused() {
    let mut stage = Stage::new(&[]);
    for id in [String::new(), "x".repeat(32_768)] {
        assert_eq!(stage.ask(init_of(&id)), Err(InvalidId));
    }
    for timeout_ms in [-1, 0, 900_001] {
        let request = InitRequest {
            timeout_ms,
            ..init_request(id(), None)
        };
        let reply = stage.ask(TransactionRequest::Init(request));
        assert_eq!(reply, Err(InvalidTimeout));
    }
    assert!(stage.log.is_empty());
    stage.ask(init_of(&"x".repeat(32_767))).unwrap();
}

#[test]
fn a_transaction_at_its_limit_of_partitions_or_topics_can_still_commit() {
    let (mut stage, first) = Stage::at_epoch(0, &[("transaction.max.partitions", "2")]);
    let too_many = Err(TransactionError::Limit(Limit::Partitions));
    for index in [0, 1, 1] {
        stage.ask(add(first, index, Classic)).unwrap();
    }
    assert_eq!(stage.ask(add(first, 2, Classic)), too_many);
    stage.ask(end(first, Commit, Classic)).unwrap();
    assert_eq!(stage.complete().partitions.len(), 2);

    let (mut stage, producer) = Stage::at_epoch(0, &[]);
    let of_topic = |number| TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(number)),
        ..partition(0)
    };
    let add_topics = |count| TransactionRequest::Add {
        id: id(),
        producer,
        partitions: (0..count).map(of_topic).collect(),
        flow: Classic,
    };
    stage.ask(add_topics(2_000)).unwrap();
    assert_eq!(stage.ask(add_topics(2_001)), too_many);
}

#[test]
fn at_the_limit_of_open_transactions_another_begins_only_when_one_has_ended() {
    let (mut stage, first) = Stage::at_epoch(0, &[("transaction.max.open.per.coordinator", "1")]);
    stage.ask(init_of("other")).unwrap();
    let other = TransactionRequest::Add {
        id: TransactionalId::new("other"),
        producer: producer(1, 0),
        partitions: vec![partition(0)],
        flow: Classic,
    };
    stage.ask(add(first, 0, Classic)).unwrap();
    let refused = stage.ask(other.clone());
    assert_eq!(refused, Err(TransactionError::Limit(Limit::Open)));
    stage.ask(add(first, 1, Classic)).unwrap();
    stage.ask(end(first, Commit, Classic)).unwrap();
    stage.complete();
    stage.ask(other).unwrap();
}

#[test]
fn when_new_ids_have_filled_their_memory_the_existing_ones_continue() {
    let (mut stage, first) = Stage::at_epoch(0, &[]);
    stage.coordinator.set_memory(Memory {
        used_by_others_bytes: 5_000,
        bytes_max: 20_000,
    });
    let refused = (0..100).find_map(|number| stage.ask(init_of(&number.to_string())).err());
    assert_eq!(refused, Some(TransactionError::Limit(Limit::Ids)));
    assert!((9_000..=10_000).contains(&stage.coordinator.bytes()));
    stage.ask(init_of("0")).unwrap();
    stage.ask(add(first, 0, Classic)).unwrap();
}

#[test]
fn without_free_memory_transactions_can_still_use_the_reserved_partitions() {
    let (mut stage, producer) = Stage::at_epoch(0, &[]);
    stage.coordinator.set_memory(Memory {
        used_by_others_bytes: 0,
        bytes_max: 0,
    });
    let add_reserved = TransactionRequest::Add {
        id: id(),
        producer,
        partitions: (0..2_048).map(partition).collect(),
        flow: Classic,
    };
    stage.ask(add_reserved.clone()).unwrap();
    let refused = stage.ask(add(producer, 2_048, Classic));
    assert_eq!(refused, Err(TransactionError::Limit(Limit::Open)));
    stage.ask(end(producer, Commit, Classic)).unwrap();
    stage.complete();
    stage.ask(add_reserved).unwrap();
}

#[test]
fn expiry_reaches_more_ids_than_one_tick_checks() {
    let mut stage = Stage::new(&[("transactional.id.expiration.ms", "1")]);
    for number in 0..2_500 {
        stage.send(init_of(&number.to_string()));
    }
    stage.commit_all();
    stage.pass_ms(3_600_000);
    assert_eq!(stage.coordinator.id_count(), 0);
    assert_eq!(stage.coordinator.next_deadline(), None);
}

#[test]
fn a_transaction_that_a_limit_kept_from_opening_can_be_aborted_but_a_committed_one_cannot() {
    let (mut stage, producer) = Stage::at_epoch(0, &[("transaction.max.partitions", "1")]);
    // The first iteration starts in state `Empty`, the second after a committed transaction.
    for _ in 0..2 {
        assert_eq!(stage.ask(end(producer, Abort, Classic)), Err(InvalidState));
        let too_many = TransactionRequest::Add {
            id: id(),
            producer,
            partitions: vec![partition(0), partition(1)],
            flow: Classic,
        };
        stage.ask(too_many).unwrap_err();
        for _attempt in 0..2 {
            assert_eq!(stage.ask(end(producer, Abort, Classic)), granted(0, 0));
        }
        stage.ask(add(producer, 0, Classic)).unwrap();
        stage.ask(add(producer, 1, Classic)).unwrap_err();
        stage.ask(end(producer, Commit, Classic)).unwrap();
        stage.complete();
    }
}

const TIMEOUT_CHECK_INTERVAL: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";

const SMALL_MEMORY: Memory = Memory {
    used_by_others_bytes: 0,
    bytes_max: 20_000,
};

fn is_known(stage: &mut Stage, id: &str) -> bool {
    let request = TransactionRequest::Describe(TransactionalId::new(id));
    stage.ask(request).is_ok()
}

#[test]
fn at_the_limit_new_ids_evict_the_longest_idle_ones_for_good_and_never_an_open_one() {
    let (mut stage, open) = Stage::at_epoch(0, &[(TIMEOUT_CHECK_INTERVAL, "100000000")]);
    stage.ask(add(open, 0, Classic)).unwrap();
    stage.coordinator.set_memory(SMALL_MEMORY);
    // Create the ids in descending order, so that the test can distinguish eviction by age from eviction by name.
    for number in (0..200).rev() {
        stage.ask(init_of(&format!("{number:03}"))).unwrap();
        stage.pass_ms(10_000);
        assert!(stage.coordinator.bytes() <= 15_000);
    }
    let kept_count = stage.coordinator.id_count() - 1;
    assert!(kept_count >= 40, "{kept_count}");
    let evicted_count = stage.coordinator.take_evicted_count();
    assert_eq!(evicted_count, 200 - kept_count as u64);
    stage.reload();
    for number in 0..200 {
        let is_known = is_known(&mut stage, &format!("{number:03}"));
        assert_eq!(is_known, number < kept_count, "{number}");
    }
    stage.ask(end(open, Commit, Classic)).unwrap();
}

#[test]
fn a_commit_can_be_repeated_for_its_transaction_timeout_although_new_ids_need_the_memory() {
    let (mut stage, producer) = Stage::ongoing(Classic);
    stage.pass_ms(30_000);
    stage.ask(end(producer, Commit, Classic)).unwrap();
    stage.complete();
    stage.reload();
    stage.coordinator.set_memory(SMALL_MEMORY);
    stage.pass_ms(TIMEOUT_MS as u64 - 1);
    let refused = (0..100).find_map(|number| stage.ask(init_of(&number.to_string())).err());
    assert_eq!(refused, Some(TransactionError::Limit(Limit::Ids)));
    stage.ask(end(producer, Commit, Classic)).unwrap();
    stage.pass_ms(1);
    assert_eq!(stage.coordinator.take_evicted_count(), 0);
    stage.ask(init_of("n")).unwrap();
    assert!(!is_known(&mut stage, id().as_str()));
}

#[test]
fn ids_shrink_to_a_limit_that_has_fallen_without_refusing_new_ones() {
    let mut stage = Stage::new(&[]);
    for number in 0..300 {
        if number == 100 {
            stage.coordinator.set_memory(SMALL_MEMORY);
        }
        stage.ask(init_of(&number.to_string())).unwrap();
        stage.pass_ms(10_000);
    }
    assert!(stage.coordinator.bytes() <= 15_000);
}
