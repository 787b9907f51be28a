//! Feeds responses to a transactional producer and checks the audit's verdict.

use std::collections::BTreeMap;

use super::{RUN, plan};
use crate::kafka::client::batches::whole_batches;
use crate::kafka::client::error::ErrorCode;
use crate::kafka::client::failure::Failure;
use crate::load::audit::{Anomaly, AuditFindings, PartitionAudit};
use crate::load::live::Live;
use crate::load::producer::ProducerPlan;
use crate::load::producer::batch::BatchTemplate;
use crate::load::producer::frame::PartitionAck;
use crate::load::producer::link::Answer;
use crate::load::producer::outcome::{Fate, Outcomes};
use crate::load::producer::span::BatchSpan;
use crate::load::producer::transactions::{TRANSACTION_TIMEOUT_DEFAULT, TransactionPlan};
use crate::probe::clock::Clock;

const RECORDS_PER_BATCH: u32 = 3;

struct Session {
    plan: ProducerPlan,
    outcomes: Outcomes,
    live: Live,
    sent: Vec<BatchSpan>,
}

impl Session {
    fn new() -> Self {
        let mut plan = plan("unused");
        plan.transactions = Some(TransactionPlan {
            records_max: Some(100),
            duration_max: None,
            abort_every: None,
            timeout: TRANSACTION_TIMEOUT_DEFAULT,
        });
        Self {
            outcomes: Outcomes::new(&plan, Clock::start()),
            plan,
            live: Live::default(),
            sent: Vec::new(),
        }
    }

    /// Sends one batch, which the leader answers with `error`.
    fn send(&mut self, partition: usize, error: ErrorCode) {
        let span = BatchSpan {
            partition,
            first_sequence: self.outcomes.ledger.send(partition, RECORDS_PER_BATCH),
            record_count: RECORDS_PER_BATCH,
            first_record: 0,
            built_ns: 0,
            due_ns: None,
            keyed: None,
        };
        self.sent.push(span.clone());
        let ack = PartitionAck {
            partition: partition as i32,
            error,
            base_offset: None,
        };
        Live::add(&self.live.requests_in_flight, 1);
        self.outcomes.answered(
            Answer {
                spans: vec![span],
                acks: vec![ack],
                throttle_ms: 0,
            },
            &self.live,
        );
    }

    /// Audits a log in which the n-th sent batch is visible to consumers if bit n of `visible` is set.
    fn audit(&self, visible: u32) -> AuditFindings {
        let (plan, clock) = (&self.plan, Clock::start());
        let template = BatchTemplate::new(
            RUN,
            plan.number,
            plan.identity,
            64,
            1000,
            None,
            &plan.payloads,
        );
        let ledgers = [self.outcomes.ledger.clone()];
        let mut audits =
            [0, 1].map(|partition| PartitionAudit::new(RUN, "t", partition, &ledgers, 0));
        for (_, span) in (0..)
            .zip(&self.sent)
            .filter(|(bit, _)| visible & (1 << bit) != 0)
        {
            let mut slot = template.slot();
            let size_bytes = template.encode(&mut slot, span, &plan.schedule, &clock);
            slot[..8].copy_from_slice(&span.first_sequence.to_be_bytes());
            let audit = &mut audits[span.partition];
            audit.skip_to(span.first_sequence as i64);
            whole_batches(&slot[..size_bytes]).for_each(|batch| audit.batch(&batch));
        }
        let mut findings = AuditFindings::default();
        for audit in audits {
            findings.merge(audit.finish());
        }
        findings
    }
}

#[test]
fn a_transaction_whose_commit_failed_is_visible_wholly_or_not_at_all() {
    let mut session = Session::new();
    for partitions in [[0, 1, 0], [1, 1, 1], [0, 1, 1]] {
        for partition in partitions {
            session.send(partition, ErrorCode::NONE);
        }
        session
            .outcomes
            .settle(Fate::Unknown(Failure::ConnectionLost), &session.live);
    }
    for visible in 0..1u32 << 9 {
        let seen = [0, 3, 6].map(|first| ((visible >> first) & 0b111).count_ones());
        let torn_batches: u32 = seen
            .iter()
            .filter(|count| **count > 0)
            .map(|count| 3 - count)
            .sum();
        let expected = (torn_batches > 0).then_some((
            Anomaly::TornTransaction,
            u64::from(torn_batches * RECORDS_PER_BATCH),
        ));
        assert_eq!(
            session.audit(visible).anomalies,
            BTreeMap::from_iter(expected),
            "{visible:09b}"
        );
    }
    let report = serde_json::to_value(session.audit(1)).unwrap();
    assert_eq!(report["transactions_in_doubt"], 3);
    assert_eq!(report["first_findings"][0]["anomaly"], "torn_transaction");
}

#[test]
fn a_batch_is_sent_again_while_the_previous_transaction_completes() {
    let mut session = Session::new();
    session.send(0, ErrorCode::CONCURRENT_TRANSACTIONS);
    assert!(session.outcomes.has_resends() && !session.outcomes.has_failed_transaction());
}

#[test]
fn nothing_of_a_failed_transaction_is_sent_again_or_may_be_visible() {
    let mut session = Session::new();
    session.send(0, ErrorCode::NONE);
    session.send(0, ErrorCode::REQUEST_TIMED_OUT);
    session.send(1, ErrorCode::UNKNOWN_SERVER_ERROR);
    session.send(1, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert!(!session.outcomes.has_resends());
    let failure = session.outcomes.take_transaction_failure().unwrap();
    session
        .outcomes
        .settle(Fate::Failed(failure), &session.live);
    assert_eq!(session.audit(0).anomalies, BTreeMap::new());
    assert_eq!(
        session.audit(0b1111).anomalies,
        BTreeMap::from([(Anomaly::RefusedButPresent, 12)])
    );
}
