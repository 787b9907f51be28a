//! Fetched records of `_schemas` that wait to be applied. Several threads parse them, and the calling thread applies them in offset order.

use std::num::NonZero;
use std::thread;

use crate::state::State;
use crate::state::change::Change;
use crate::state::record::Record;
use corelog_base::model::Offset;

/// The caller must apply a backlog of this size before it adds more. This bounds the memory, because one compressed fetch can be far larger.
const BACKLOG_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The memory that a record and its parsed change use in addition to the key and the value.
const RECORD_BYTES: usize = 256;

/// The fewest bytes of records for which starting another parser thread pays off.
const BYTES_PER_THREAD_MIN: usize = 128 * 1024;

/// The most parser threads. More would not help, because applying the records on one thread would be the bottleneck.
const THREADS_MAX: usize = 4;

type Parsed = Result<Option<Change>, serde_json::Error>;

pub(super) struct Backlog {
    records: Vec<(Offset, Record)>,
    size_bytes: usize,
    threads_max: usize,
}

impl Backlog {
    pub(super) fn new(cores: NonZero<usize>) -> Self {
        Self {
            records: Vec::new(),
            size_bytes: 0,
            threads_max: cores.get().min(THREADS_MAX),
        }
    }

    pub(super) fn push(&mut self, offset: Offset, record: Record) {
        assert!(!self.is_full());
        self.size_bytes +=
            RECORD_BYTES + record.key.len() + record.value.as_ref().map_or(0, Vec::len);
        self.records.push((offset, record));
    }

    pub(super) fn is_full(&self) -> bool {
        self.size_bytes >= BACKLOG_BYTES_MAX
    }

    /// Parses all records and applies them to `state`, which empties the backlog. An unreadable record is skipped and reported to `on_unreadable`.
    pub(super) fn apply_to(
        &mut self,
        state: &mut State,
        mut on_unreadable: impl FnMut(Offset, serde_json::Error),
    ) {
        let changes = self.parse_all();
        assert_eq!(changes.len(), self.records.len());
        for ((offset, record), parsed) in self.records.drain(..).zip(changes) {
            let applied = parsed.and_then(|change| {
                change.map_or(Ok(()), |change| state.apply(&record.key, change))
            });
            if let Err(error) = applied {
                on_unreadable(offset, error);
            }
        }
        self.size_bytes = 0;
    }

    fn parse_all(&self) -> Vec<Parsed> {
        let thread_count = (self.size_bytes / BYTES_PER_THREAD_MIN).clamp(1, self.threads_max);
        let mut parts = self
            .records
            .chunks(self.records.len().div_ceil(thread_count).max(1));
        let own = parts.next().unwrap_or_default();
        thread::scope(|scope| {
            let start = |part| {
                let builder = thread::Builder::new().name("registry-parse".to_owned());
                builder
                    .spawn_scoped(scope, move || parse(part))
                    .map_err(|_| part)
            };
            let others: Vec<_> = parts.map(start).collect();
            let mut changes = parse(own);
            for other in others {
                changes.extend(match other {
                    Ok(thread) => thread.join().expect("parsing does not panic"),
                    // The thread could not start because the process is at its thread limit, so parse its part here.
                    Err(part) => parse(part),
                });
            }
            changes
        })
    }
}

fn parse(records: &[(Offset, Record)]) -> Vec<Parsed> {
    let parse_one =
        |(_, record): &(Offset, Record)| Change::parse(&record.key, record.value.as_deref());
    records.iter().map(parse_one).collect()
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};
    use serde_json::json;

    use super::*;
    use crate::state::record::Key;

    /// Few keys, so that the order of the records decides the state.
    fn random_record(random: &mut StdRng) -> Record {
        let subject = format!("s{}", random.random_range(0..40));
        let (version, id) = (random.random_range(1..4), random.random_range(1..200));
        let key = Key::Schema {
            subject: subject.clone(),
            version,
        };
        match random.random_range(0..10) {
            0 => Record {
                key: key.spelling(),
                value: None,
            },
            1 => key.with_value(&json!({"id": id + 1000})),
            2 => Key::DeleteSubject { subject }.with_value(&json!({"version": version})),
            3 => Record {
                key: b"{".to_vec(),
                value: None,
            },
            _ => key
                .with_value(&json!({"id": id, "schema": "x".repeat(random.random_range(1..2000))})),
        }
    }

    #[test]
    fn the_state_and_the_skipped_offsets_do_not_depend_on_the_threads() {
        let mut random = StdRng::seed_from_u64(corelog_io::random::test_seed());
        let records: Vec<_> = (0..5000).map(|_| random_record(&mut random)).collect();
        let load = |cores, is_one_by_one| {
            let mut backlog = Backlog::new(NonZero::new(cores).unwrap());
            let (mut state, mut skipped) = (State::default(), Vec::new());
            for (offset, record) in (0..).zip(&records) {
                backlog.push(Offset(offset), record.clone());
                if is_one_by_one || backlog.is_full() {
                    backlog.apply_to(&mut state, |offset, _| skipped.push(offset));
                }
            }
            backlog.apply_to(&mut state, |offset, _| skipped.push(offset));
            assert!(state.version_count() > 0 && !skipped.is_empty());
            (format!("{state:?}"), skipped)
        };
        let expected = load(1, true);
        for cores in [1, 2, 3, 64] {
            assert!(load(cores, false) == expected, "{cores} cores");
        }
    }
}
