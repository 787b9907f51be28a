//! The stored state of one transactional id, and the rules by which requests change it.

use std::collections::BTreeSet;

use super::answer::{DescribedTransaction, TransactionAnswer, TransactionError, TransactionReply};
use super::request::{InitRequest, Producer};
use super::state::TransactionState::{self, Complete, Empty, Ongoing, Prepare};
use corelog_base::model::TransactionOutcome::{self, Abort, Commit};
use corelog_base::model::{
    ImageVersion, ProducerEpoch, ProducerId, TimestampMs, TopicPartition, TransactionFlow,
};

/// No producer gets this epoch, so that the coordinator can always bump the epoch to fence a producer.
const FENCING_ONLY_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);

/// The stored state of one transactional id. Its invariants, which `is_valid` checks:
/// - The producer id and epoch are not negative, and the timeout is positive.
/// - Only an open transaction has partitions.
/// - Only a prepared transaction has a `next_id`.
/// - An ongoing transaction has an epoch that can still be bumped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerTransaction {
    /// The producer id and epoch. In state `Prepare`, the transaction markers are written with this epoch.
    pub producer: Producer,
    /// The producer id and epoch before the last epoch bump, kept while the producer that had them may still retry or continue. `None` if another
    /// producer has taken over, or once a transaction has begun with the new epoch.
    pub previous: Option<Producer>,
    /// The new producer id, if the current one has run out of epochs. It takes effect once the transaction markers are written.
    pub next_id: Option<ProducerId>,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub flow: TransactionFlow,
    pub partitions: BTreeSet<TopicPartition>,
    pub started: TimestampMs,
    /// The coordinator's version of the metadata when the transaction began, which orders it against crashes without a clock. `None` unless
    /// the transaction is ongoing, and in the records of earlier releases.
    pub started_in: Option<ImageVersion>,
    /// This producer's latest transaction may have lost batches, so a request to commit it counts as an abort.
    pub refused_commit: Option<Producer>,
    pub updated: TimestampMs,
}

/// The result of applying a request to the state.
#[derive(Debug)]
pub enum Step {
    Unchanged(TransactionReply),
    Changed(TransactionAnswer),
    /// The request has to be repeated when the prepared transaction is complete.
    Blocked,
    /// The request has started to abort the open transaction, and must be repeated when the abort is complete.
    Aborted,
}

impl From<TransactionError> for Step {
    fn from(error: TransactionError) -> Self {
        Self::Unchanged(Err(error))
    }
}

impl Producer {
    pub(super) fn first_of(id: ProducerId) -> Self {
        Self {
            id,
            epoch: ProducerEpoch(0),
        }
    }

    fn bumped(self) -> Self {
        assert!(self.epoch < FENCING_ONLY_EPOCH, "the epoch can be bumped");
        Self {
            id: self.id,
            epoch: ProducerEpoch(self.epoch.0 + 1),
        }
    }

    /// The next producer id and epoch. Returns `None` if the epochs are exhausted and `unused_id` is `None`.
    fn successor(self, unused_id: Option<ProducerId>) -> Option<Self> {
        if self.epoch.0 < FENCING_ONLY_EPOCH.0 - 1 {
            Some(self.bumped())
        } else {
            unused_id.map(Self::first_of)
        }
    }
}

const NEEDS_PRODUCER_ID: Step = Step::Unchanged(Ok(TransactionAnswer::NeedsProducerId));

impl ProducerTransaction {
    /// The state after a successful InitProducerId.
    pub fn initialized(producer: Producer, request: &InitRequest, wall: TimestampMs) -> Self {
        Self {
            producer,
            previous: request.present,
            next_id: None,
            timeout_ms: request.timeout_ms,
            state: Empty,
            flow: TransactionFlow::Classic,
            partitions: BTreeSet::new(),
            started: TimestampMs::NONE,
            started_in: None,
            refused_commit: None,
            updated: wall,
        }
    }

    pub fn is_valid(&self) -> bool {
        self.producer.id.is_some()
            && self.producer.epoch.0 >= 0
            && self.timeout_ms > 0
            && (self.state.is_open() || self.partitions.is_empty())
            && (matches!(self.state, Prepare(_)) || self.next_id.is_none())
            && (self.state != Ongoing || self.producer.epoch < FENCING_ONLY_EPOCH)
    }

    /// The producer id and epoch that the next transaction must use.
    fn current(&self) -> Producer {
        self.next_id.map_or(self.producer, Producer::first_of)
    }

    fn check_current(&self, producer: Producer) -> Result<(), TransactionError> {
        let known = [Some(self.current()), Some(self.producer), self.previous];
        if producer == self.current() && producer.epoch < FENCING_ONLY_EPOCH {
            Ok(())
        } else if known.iter().flatten().any(|known| known.id == producer.id) {
            Err(TransactionError::Fenced)
        } else {
            Err(TransactionError::WrongProducerId)
        }
    }

    pub fn init(&mut self, request: &InitRequest, wall: TimestampMs) -> Step {
        let is_previous = request.present.is_some() && request.present == self.previous;
        // This check comes first, so that a fenced producer cannot abort the transaction of its successor.
        if let Some(present) = request.present
            && !is_previous
            && self.check_current(present).is_err()
        {
            return TransactionError::Fenced.into();
        }
        match self.state {
            Prepare(_) => Step::Blocked,
            Ongoing => {
                self.abort(request.present, wall);
                Step::Aborted
            }
            Empty if is_previous => Step::Unchanged(Ok(TransactionAnswer::Producer(self.producer))),
            // Always bump the epoch, so that no producer gets the epoch of an abort's markers. Without KIP-890, a duplicate of such a marker
            // could end a later transaction with that epoch.
            Empty | Complete(_) => match self.producer.successor(request.unused_id) {
                Some(producer) => {
                    *self = Self::initialized(producer, request, wall);
                    Step::Changed(TransactionAnswer::Producer(producer))
                }
                None => NEEDS_PRODUCER_ID,
            },
        }
    }

    /// Adds partitions to the transaction, and opens one if necessary. `admit` checks the limits, given the partitions that are new.
    pub fn add(
        &mut self,
        producer: Producer,
        partitions: &[TopicPartition],
        flow: TransactionFlow,
        wall: TimestampMs,
        admit: impl FnOnce(&Self, &BTreeSet<TopicPartition>) -> Result<(), TransactionError>,
    ) -> Step {
        if let Err(error) = self.check_current(producer) {
            return error.into();
        }
        if let Prepare(_) = self.state {
            return Step::Blocked;
        }
        let is_new = |partition: &TopicPartition| !self.partitions.contains(partition);
        let added: BTreeSet<_> = partitions.iter().copied().filter(is_new).collect();
        if self.state == Ongoing && added.is_empty() {
            return Step::Unchanged(Ok(TransactionAnswer::Done));
        }
        if let Err(error) = admit(self, &added) {
            return error.into();
        }
        if self.state != Ongoing {
            (self.state, self.started, self.previous) = (Ongoing, wall, None);
        }
        self.partitions.extend(added);
        (self.flow, self.updated) = (flow, wall);
        Step::Changed(TransactionAnswer::Done)
    }

    pub fn verify(&self, producer: Producer, partition: TopicPartition) -> TransactionReply {
        self.check_current(producer)?;
        (self.state == Ongoing && self.partitions.contains(&partition))
            .then_some(TransactionAnswer::Done)
            .ok_or(TransactionError::NotInTransaction)
    }

    /// Handles EndTxn without KIP-890. The epoch is not bumped, so a request counts as a retry if it asks for the outcome (commit or abort) that
    /// was already decided.
    pub fn end_classic(
        &mut self,
        producer: Producer,
        outcome: TransactionOutcome,
        is_add_refused: bool,
        wall: TimestampMs,
    ) -> Step {
        if let Err(error) = self.check_current(producer) {
            return error.into();
        }
        let answer = TransactionAnswer::Producer(producer);
        match self.state {
            Ongoing => {
                (self.state, self.flow) = (Prepare(outcome), TransactionFlow::Classic);
                self.updated = wall;
                Step::Changed(answer)
            }
            Prepare(decided) | Complete(decided) if decided == outcome => {
                Step::Unchanged(Ok(answer))
            }
            // Accept the abort of a transaction that never opened because its first `Add` hit a limit. An error would be fatal for librdkafka.
            Empty | Complete(_) if is_add_refused && outcome == Abort => {
                Step::Unchanged(Ok(answer))
            }
            Empty | Prepare(_) | Complete(_) => TransactionError::InvalidState.into(),
        }
    }

    /// Handles EndTxn under `transaction.version` 2 (KIP-890). Every EndTxn bumps the epoch, so a retried request carries the previous epoch.
    pub fn end_v2(
        &mut self,
        producer: Producer,
        outcome: TransactionOutcome,
        unused_id: Option<ProducerId>,
        wall: TimestampMs,
    ) -> Step {
        if Some(producer) == self.previous {
            match (self.state, outcome) {
                // A commit can arrive after a timeout aborted the transaction. Report it as fenced: clients recover from that, but not from
                // INVALID_TXN_STATE.
                (Empty | Ongoing, _) | (Prepare(Abort) | Complete(Abort), Commit) => {
                    return TransactionError::Fenced.into();
                }
                (Prepare(Commit) | Complete(Commit), Abort) => {
                    return TransactionError::InvalidState.into();
                }
                _ if self.current().epoch < FENCING_ONLY_EPOCH => {
                    return Step::Unchanged(Ok(TransactionAnswer::Producer(self.current())));
                }
                // The coordinator's own abort after a timeout used up the last producer epoch. Continue below, so that the client's abort is
                // answered with a new producer id.
                _ => {}
            }
        } else if let Err(error) = self.check_current(producer) {
            return error.into();
        }
        match (self.state, outcome) {
            (Prepare(_), _) => return Step::Blocked,
            (Empty | Complete(_), Commit) => return TransactionError::InvalidState.into(),
            (Ongoing, _) | (_, Abort) => {}
        }
        let Some(next) = self.producer.successor(unused_id) else {
            return NEEDS_PRODUCER_ID;
        };
        if self.state == Ongoing {
            self.next_id = (next.id != self.producer.id).then_some(next.id);
            (self.producer, self.state) = (self.producer.bumped(), Prepare(outcome));
        } else {
            // An abort without partitions needs no markers, so it completes at once. The epoch bump fences the requests that are still in flight.
            (self.producer, self.state, self.started) = (next, Complete(Abort), wall);
        }
        (self.previous, self.flow, self.updated) = (Some(producer), TransactionFlow::V2, wall);
        Step::Changed(TransactionAnswer::Producer(next))
    }

    /// Aborts the ongoing transaction and bumps the epoch. Every producer is fenced except `survivor`, which may ask for a new epoch and continue.
    pub fn abort(&mut self, survivor: Option<Producer>, wall: TimestampMs) {
        assert_eq!(
            self.state, Ongoing,
            "only an ongoing transaction is aborted"
        );
        (self.producer, self.previous) = (self.producer.bumped(), survivor);
        (self.state, self.updated) = (Prepare(Abort), wall);
    }

    /// Completes the prepared transaction after every partition has its marker.
    pub fn complete(&mut self, wall: TimestampMs) {
        let Prepare(outcome) = self.state else {
            panic!("markers were written in state {:?}", self.state);
        };
        (self.producer, self.next_id) = (self.current(), None);
        (self.state, self.updated) = (Complete(outcome), wall);
        self.partitions.clear();
    }

    pub fn describe(&self) -> DescribedTransaction {
        DescribedTransaction {
            producer: self.producer,
            state: self.state,
            timeout_ms: self.timeout_ms,
            started: self.started,
            partitions: self.partitions.iter().copied().collect(),
        }
    }
}
