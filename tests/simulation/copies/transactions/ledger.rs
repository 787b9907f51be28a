//! Tracks each transaction's records, the outcome that its producer got, and the records that consumers saw. A violation panics.

use std::collections::{BTreeMap, BTreeSet};

use crate::copies::load::Topic;

/// The partitions that transactions write to. The first three are the topics that the scenario's faults aim at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Log {
    Kept,
    Deleting,
    Compacted,
    Output,
}

impl Log {
    pub const ALL: [Self; 4] = [Self::Kept, Self::Deleting, Self::Compacted, Self::Output];

    pub fn topic(self) -> Option<Topic> {
        Topic::ALL.get(self as usize).copied()
    }

    pub fn name(self) -> &'static str {
        self.topic().map_or("output", Topic::name)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionNumber(usize);

/// A record's value: `| transaction (8) | input offset or -1 (8) | padding |`.
#[derive(Clone, Copy, Debug)]
pub struct Value {
    pub transaction: TransactionNumber,
    /// The offset of the record in `Kept` that this record was made from.
    pub input: Option<i64>,
}

impl Value {
    pub fn encode(self, padding_bytes: usize) -> Vec<u8> {
        let fields = [self.transaction.0 as i64, self.input.unwrap_or(-1)];
        let mut bytes = fields.map(i64::to_be_bytes).concat();
        bytes.resize(bytes.len() + padding_bytes, 0);
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Self {
        let field = |at: usize| i64::from_be_bytes(bytes[at..at + 8].try_into().expect("8 bytes"));
        Self {
            transaction: TransactionNumber(field(0) as usize),
            input: Some(field(8)).filter(|offset| *offset >= 0),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Fate {
    /// No commit was sent, or the only commit was refused for good.
    #[default]
    Uncommitted,
    /// The producer does not know the outcome.
    CommitSent,
    Committed,
}

#[derive(Debug, Default)]
struct Transaction {
    fate: Fate,
    /// The acknowledged records, with their keys. A producer commits only if all its records were acknowledged.
    records: BTreeMap<(Log, i64), u8>,
    /// The first record that a consumer read, and the first record that a consumer skipped as aborted.
    read_at: Option<(Log, i64)>,
    skipped_at: Option<(Log, i64)>,
}

#[derive(Default)]
pub struct Ledger {
    transactions: Vec<Transaction>,
    /// The highest input offset in an acknowledged commit.
    pub committed_input: i64,
    /// How many EndTxn requests have been sent, and the broker that the last one went to.
    pub end_count: u64,
    pub last_coordinator: Option<i32>,
    /// How many EndTxn requests each broker has acknowledged.
    pub ended_counts: BTreeMap<i32, u64>,
}

impl Ledger {
    pub fn begin(&mut self) -> TransactionNumber {
        self.transactions.push(Transaction::default());
        TransactionNumber(self.transactions.len() - 1)
    }

    pub fn on_acknowledged(&mut self, number: TransactionNumber, log: Log, offset: i64, key: u8) {
        self.change(number, |transaction| {
            transaction.records.insert((log, offset), key);
        });
    }

    pub fn on_commit_sent(&mut self, number: TransactionNumber) {
        self.change(number, |transaction| transaction.fate = Fate::CommitSent);
    }

    pub fn on_commit_refused(&mut self, number: TransactionNumber) {
        self.change(number, |transaction| transaction.fate = Fate::Uncommitted);
    }

    pub fn on_committed(&mut self, number: TransactionNumber) {
        self.change(number, |transaction| transaction.fate = Fate::Committed);
    }

    pub fn on_read(&mut self, number: TransactionNumber, log: Log, offset: i64) {
        self.change(number, |transaction| {
            transaction.read_at.get_or_insert((log, offset));
        });
        // A partition that has deleted a batch may accept a retry of it.
        let transaction = &self.transactions[number.0];
        assert!(
            log == Log::Deleting || transaction.records.contains_key(&(log, offset)),
            "a transaction's record is duplicated at {offset} of {log:?}: {number:?}, {transaction:?}"
        );
    }

    pub fn on_skipped(&mut self, number: TransactionNumber, log: Log, offset: i64) {
        self.change(number, |transaction| {
            transaction.skipped_at.get_or_insert((log, offset));
        });
    }

    fn change(&mut self, number: TransactionNumber, change: impl FnOnce(&mut Transaction)) {
        let transaction = &mut self.transactions[number.0];
        change(transaction);
        let (is_read, is_skipped) = (
            transaction.read_at.is_some(),
            transaction.skipped_at.is_some(),
        );
        let violation = match transaction.fate {
            Fate::Uncommitted if is_read => "an aborted record is read",
            _ if is_read && is_skipped => "a transaction is visible in part",
            Fate::Committed if is_skipped => "an acknowledged commit is lost",
            _ => return,
        };
        panic!("{violation}: {number:?}, {transaction:?}");
    }

    /// Checks that no committed record is missing. `read` holds the offsets that a consumer got from the whole log, which starts at `start`. A
    /// compacted log must hold only the last record of each key.
    pub fn check_complete(&self, log: Log, start: i64, read: &BTreeSet<i64>) {
        let mut due = BTreeMap::new();
        for (number, transaction) in self.transactions.iter().enumerate() {
            if transaction.fate != Fate::Committed && transaction.read_at.is_none() {
                continue;
            }
            for (&(_, offset), &key) in transaction.records.range((log, start)..(log, i64::MAX)) {
                let slot = if log == Log::Compacted {
                    key.into()
                } else {
                    offset
                };
                let last = due.entry(slot).or_insert((offset, number));
                *last = (offset, number).max(*last);
            }
        }
        if let Some((offset, number)) = due.values().find(|(offset, _)| !read.contains(offset)) {
            let transaction = &self.transactions[*number];
            let violation = match transaction.read_at {
                Some(_) => "a transaction is visible in part",
                None => "an acknowledged commit is lost",
            };
            panic!("{violation}: {log:?} lacks offset {offset} of {number}, {transaction:?}");
        }
    }
}
