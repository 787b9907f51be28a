//! A randomized test: two producers compete for one transactional id, while writes fail, time passes and coordinators are replaced. It checks
//! that each transaction has the acknowledged outcome in all its (simulated) partitions, and that no transaction stays open.

use std::collections::BTreeMap;

use super::stage::*;
use crate::transaction::{Producer, TransactionAnswer, TransactionRequest};
use crate::{WriteOutcome, WriteRefused};
use corelog_base::model::TransactionFlow::{self, Classic, V2};
use corelog_base::model::TransactionOutcome::{self, Abort, Commit};
use corelog_base::model::{ProducerId, TopicPartition};

type TransactionNumber = u64;

struct Client {
    flow: TransactionFlow,
    producer: Option<Producer>,
    transaction: TransactionNumber,
    /// The request that is repeated until it has a final answer.
    request: Option<TransactionRequest>,
    token: Option<Token>,
}

struct World {
    stage: Stage,
    random: u64,
    clients: Vec<Client>,
    open: BTreeMap<(TopicPartition, ProducerId), TransactionNumber>,
    /// The outcome of each transaction, from its EndTxn response or its first marker.
    outcomes: BTreeMap<TransactionNumber, TransactionOutcome>,
    transaction_count: u64,
}

impl World {
    /// Returns a random number below `bound`, from the SplitMix64 generator.
    fn below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    fn send(&mut self, index: usize) {
        let (choice, partition) = (self.below(20), self.below(3) as i32);
        let client = &mut self.clients[index];
        if client.token.is_some() {
            return;
        }
        let request = client
            .request
            .get_or_insert(match (client.producer, choice) {
                (None, _) | (_, 0) => init(client.producer),
                (Some(producer), 1..=2) => end(producer, Abort, client.flow),
                (Some(producer), 3..=7) => end(producer, Commit, client.flow),
                (Some(producer), _) => add(producer, partition, client.flow),
            });
        client.token = Some(self.stage.send(request.clone()));
    }

    fn decide(&mut self, transaction: TransactionNumber, outcome: TransactionOutcome) {
        let decided = *self.outcomes.entry(transaction).or_insert(outcome);
        assert_eq!(
            decided, outcome,
            "transaction {transaction} has two outcomes"
        );
    }

    fn receive(&mut self, index: usize) {
        let is_lost = self.below(10) == 0;
        let client = &mut self.clients[index];
        let Some(reply) = client
            .token
            .and_then(|token| self.stage.answers.remove(&token))
        else {
            return;
        };
        client.token = None;
        if is_lost || reply.as_ref().is_err_and(|error| error.is_retriable()) {
            return;
        }
        let transaction = client.transaction;
        match (client.request.take().unwrap(), reply) {
            (
                TransactionRequest::Add {
                    producer,
                    partitions,
                    ..
                },
                Ok(_),
            ) => {
                let open = self.open.entry((partitions[0], producer.id));
                assert_eq!(
                    *open.or_insert(transaction),
                    transaction,
                    "transactions merge"
                );
                assert!(
                    !self.outcomes.contains_key(&transaction),
                    "data follows a marker"
                );
            }
            (request, Ok(TransactionAnswer::Producer(next))) => {
                self.transaction_count += 1;
                (client.producer, client.transaction) = (Some(next), self.transaction_count);
                if let TransactionRequest::End { outcome, .. } = request {
                    self.decide(transaction, outcome);
                }
            }
            (TransactionRequest::Init(_), _) => client.producer = None,
            _ => client.request = Some(init(client.producer)),
        }
    }

    /// Writes the first `count` markers of the prepared transaction.
    fn write_markers(&mut self, count: usize) {
        let Some(prepared) = self.stage.prepared.first().cloned() else {
            return;
        };
        for &partition in prepared.partitions.iter().take(count) {
            if let Some(transaction) = self.open.remove(&(partition, prepared.producer.id)) {
                self.decide(transaction, prepared.outcome);
            }
        }
        if count >= prepared.partitions.len() {
            self.stage.report_markers();
        }
    }

    fn step(&mut self) {
        let amount = self.below(4) as usize;
        match self.below(200) {
            0..=49 => self.send(0),
            50..=51 => self.send(1),
            52..=99 => self.stage.append(),
            100..=149 => self.stage.report(WriteOutcome::Committed),
            150..=153 => self
                .stage
                .report(WriteOutcome::Refused(WriteRefused::Unavailable)),
            154..=157 => self
                .stage
                .report(WriteOutcome::TimedOut(WriteRefused::Unavailable)),
            158..=186 => self.write_markers(amount),
            187..=196 => self.stage.pass_ms(300),
            197 => self.stage.pass_ms(TIMEOUT_MS as u64),
            _ => {
                // The next leader of `__transaction_state` may have some records that were above the high watermark.
                let survivors = self.stage.appended.drain(..).take(amount);
                self.stage.log.extend(survivors);
                self.stage.reload();
            }
        }
        (0..self.clients.len()).for_each(|index| self.receive(index));
    }
}

/// Runs one random schedule, and returns the number of committed transactions.
fn run(seed: u64) -> usize {
    let client = |flow| Client {
        flow,
        producer: None,
        transaction: 0,
        request: None,
        token: None,
    };
    let first_epoch = [0, i16::MAX - 8][(seed / 2 % 2) as usize];
    let mut flows = [Classic, V2];
    flows.rotate_left((seed % 2) as usize);
    let mut world = World {
        stage: Stage::at_epoch(first_epoch, &[]).0,
        random: seed,
        clients: flows.map(client).into(),
        open: BTreeMap::new(),
        outcomes: BTreeMap::new(),
        transaction_count: 0,
    };
    (0..2_000).for_each(|_| world.step());
    for _ in 0..4 {
        world.stage.pass_ms(2 * TIMEOUT_MS as u64);
        world.stage.commit_all();
        (0..2).for_each(|index| world.receive(index));
        world.write_markers(usize::MAX);
    }
    assert_eq!(world.open, BTreeMap::new(), "a transaction hangs");
    assert_eq!(world.stage.coordinator.open_count(), 0);
    assert!(world.clients.iter().all(|client| client.token.is_none()));
    world
        .outcomes
        .values()
        .filter(|outcome| **outcome == Commit)
        .count()
}

#[test]
fn every_transaction_ends_everywhere_with_its_acknowledged_outcome() {
    let first = corelog_io::random::test_seed();
    let commit_count: usize = (first..first + 100).map(run).sum();
    assert!(commit_count > 500, "only {commit_count} commits");
}
