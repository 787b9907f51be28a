//! A model of three nodes on one topic, with racing writers, lost answers, late appends, restarts and compaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::commit::{AppendError, Log, commit};
use crate::error::{ApiError, Code};
use crate::rules::registration::Submission;
use crate::rules::{Plan, Store, deletion};
use crate::state::State;
use crate::state::change::Change;
use crate::state::record::Record;
use corelog_base::model::Offset;
use corelog_io::random::test_seed;
use corelog_schema::Worker;

const NODE_COUNT: usize = 3;
const SUBJECTS: [&str; 3] = ["a", "b", ":.x:a"];

struct World {
    random: StdRng,
    /// Compaction leaves `None`.
    topic: Vec<Option<Record>>,
    /// Appends whose sender has stopped waiting.
    late: Vec<(Offset, Vec<Record>)>,
    stores: Vec<Arc<Store>>,
    /// The nodes that are in a request.
    busy: BTreeSet<usize>,
    /// The state of the topic without compaction.
    truth: State,
    /// The text of every id that the topic has ever had, by whether it is in the default context.
    texts: BTreeMap<(bool, i64), Value>,
    /// The subject, version and id of every version that the topic has ever had.
    written: BTreeSet<(String, i64, i64)>,
}

fn new_store() -> Arc<Store> {
    Arc::new(Store::new(Worker::in_process(), usize::MAX / 2))
}

fn apply(state: &mut State, record: &Record) {
    if let Some(change) = Change::parse(&record.key, record.value.as_deref()).unwrap() {
        state.apply(&record.key, change).unwrap();
    }
}

/// Everything that clients can see of the subjects, and the next ids.
fn outline(state: &State) -> Vec<String> {
    let versions = state.versions_under("").map(|(subject, version)| {
        let stored = state.schema(subject, version.id).unwrap();
        format!("{subject} {version:?} {}", stored.text())
    });
    let ids = (state.contexts()).map(|(name, context)| {
        format!(
            "{name} {:?} {}",
            context.highest_id(),
            context.schema_count()
        )
    });
    versions.chain(ids).collect()
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            topic: Vec::new(),
            late: Vec::new(),
            stores: (0..NODE_COUNT).map(|_| new_store()).collect(),
            busy: BTreeSet::new(),
            truth: State::default(),
            texts: BTreeMap::new(),
            written: BTreeSet::new(),
        };
        let record = |key: &str, value: Value| Record {
            key: key.into(),
            value: Some(value.to_string().into_bytes()),
        };
        // Records left by another registry: old spellings, and versions that were cleared without a tombstone.
        let foreign = [
            record(
                r#"{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}"#,
                json!({"subject": "a", "version": 1, "id": 4, "schema": "\"int\""}),
            ),
            record(
                r#"{"subject":"b","version":7,"magic":1,"keytype":"SCHEMA"}"#,
                json!({"subject": "b", "version": 7, "id": 9, "schema": "\"long\""}),
            ),
            record(
                r#"{"keytype":"DELETE_SUBJECT","subject":"b","magic":0}"#,
                json!({"subject": "b", "version": 7}),
            ),
            record(
                r#"{"keytype":"CLEAR_SUBJECT","subject":"b","magic":0}"#,
                json!({"subject": "b"}),
            ),
            record(
                r#"{"keytype":"CONFIG","subject":null,"magic":0}"#,
                json!({"compatibilityLevel": "NONE"}),
            ),
        ];
        assert!(world.append(Offset::ZERO, &foreign));
        world
    }

    fn append(&mut self, offset: Offset, records: &[Record]) -> bool {
        if offset.0 != self.topic.len() as i64 {
            return false;
        }
        for record in records {
            let value: Value =
                serde_json::from_slice(record.value.as_deref().unwrap_or(b"null")).unwrap();
            let subject = value["subject"].as_str().unwrap_or_default();
            if let (Some(id), Some(version)) = (value["id"].as_i64(), value["version"].as_i64()) {
                let text = self
                    .texts
                    .entry((!subject.starts_with(':'), id))
                    .or_insert_with(|| value["schema"].clone());
                assert_eq!(*text, value["schema"], "id {id} was given twice");
                let taken = self.truth.version(subject, version as i32);
                assert!(
                    taken.is_none() || value["deleted"] == true,
                    "{value} replaces {taken:?}"
                );
                self.written.insert((subject.into(), version, id));
            }
            apply(&mut self.truth, record);
            self.topic.push(Some(record.clone()));
        }
        true
    }

    /// Keeps the last record of each key in the closed part of the log, and drops tombstones at random.
    fn compact(&mut self) {
        let end = self.random.random_range(0..=self.topic.len());
        let mut seen = BTreeSet::new();
        for slot in self.topic[..end].iter_mut().rev() {
            slot.take_if(|record| {
                !seen.insert(record.key.clone())
                    || (record.value.is_none() && self.random.random_bool(0.7))
            });
        }
    }

    /// As the follower does: it reads everything again if a record that it has not seen is gone.
    fn catch_up(&self, store: &Store) {
        let mut state = store.write();
        let continued = (state.position.map(|position| position.0 as usize))
            .filter(|from| self.topic[*from..].iter().all(Option::is_some));
        if continued.is_none() {
            state.clear();
        }
        for record in self.topic[continued.unwrap_or(0)..].iter().flatten() {
            apply(&mut state, record);
        }
        state.position = Some(Offset(self.topic.len() as i64));
    }

    /// Injects a random event that may happen between any two steps of a request.
    fn interfere(&mut self) {
        let node = self.random.random_range(0..NODE_COUNT);
        match self.random.random_range(0..12) {
            0 | 1 if !self.busy.contains(&node) => self.request(node),
            2 if !self.busy.contains(&node) => self.stores[node] = new_store(),
            3 => self.catch_up(&self.stores[node]),
            4 => self.compact(),
            5 | 6 if !self.late.is_empty() => {
                let index = self.random.random_range(0..self.late.len());
                let (offset, records) = self.late.swap_remove(index);
                self.append(offset, &records);
            }
            _ => {}
        }
    }

    fn commit(
        &mut self,
        node: usize,
        plan: impl FnMut(&Store) -> Result<Plan, ApiError>,
    ) -> Result<Value, ApiError> {
        let store = self.stores[node].clone();
        self.busy.insert(node);
        let outcome = commit(
            &mut Node {
                world: self,
                store: &store,
            },
            &store,
            plan,
        );
        self.busy.remove(&node);
        outcome
    }

    fn request(&mut self, node: usize) {
        let subject = SUBJECTS[self.random.random_range(0..SUBJECTS.len())];
        let is_permanent = self.random.random_bool(0.5);
        match self.random.random_range(0..4) {
            0 => drop(self.commit(node, |store| {
                deletion::delete_subject(&*store.read()?, subject, is_permanent)
            })),
            1 => {
                let number = Some(self.random.random_range(1..4));
                drop(self.commit(node, |store| {
                    deletion::delete_version(&*store.read()?, subject, number, is_permanent)
                }));
            }
            _ => {
                let text = format!(
                    r#"{{"type":"fixed","name":"F","size":{}}}"#,
                    self.random.random_range(1..9)
                );
                let mut submission = Submission::parse(
                    subject,
                    json!({"schema": text}).to_string().as_bytes(),
                    false,
                )
                .unwrap();
                match self.commit(node, |store| submission.register(store)) {
                    Ok(answer) => {
                        let (version, id) = (
                            answer["version"].as_i64().unwrap(),
                            answer["id"].as_i64().unwrap(),
                        );
                        assert!(
                            self.written.contains(&(subject.into(), version, id)),
                            "{answer} is not in the topic"
                        );
                        let stored = self.texts[&(!subject.starts_with(':'), id)]
                            .as_str()
                            .unwrap();
                        assert_eq!(
                            serde_json::from_str::<Value>(stored).unwrap(),
                            text.parse::<Value>().unwrap()
                        );
                    }
                    Err(error) => assert!(error.is(Code::Unavailable), "{error}"),
                }
            }
        }
    }
}

struct Node<'a> {
    world: &'a mut World,
    store: &'a Store,
}

impl Log for Node<'_> {
    fn catch_up(&mut self) -> Result<(), ApiError> {
        self.world.interfere();
        self.world.catch_up(self.store);
        self.world.interfere();
        Ok(())
    }

    fn append(&mut self, offset: Offset, records: &[Record]) -> Result<(), AppendError> {
        self.world.interfere();
        let timed_out = Err(AppendError::Unknown(Code::Unavailable.with("timed out")));
        if self.world.random.random_bool(0.2) {
            self.world.late.push((offset, records.to_vec()));
            return timed_out;
        }
        match (
            self.world.append(offset, records),
            self.world.random.random_bool(0.2),
        ) {
            (_, true) => timed_out,
            (true, false) => Ok(()),
            (false, false) => Err(AppendError::Conflict),
        }
    }

    fn holds(&mut self, offset: Offset, records: &[Record]) -> Result<bool, ApiError> {
        let found = self.world.topic[offset.0 as usize..]
            .iter()
            .take(records.len());
        Ok(found.map(Option::as_ref).eq(records.iter().map(Some)))
    }

    fn back_off(&mut self) -> bool {
        self.world.random.random_bool(0.9)
    }
}

#[test]
fn no_id_is_given_twice_and_compaction_changes_nothing() {
    for seed in (0..25).map(|round| test_seed().wrapping_add(round)) {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..40 {
            let node = world.random.random_range(0..NODE_COUNT);
            world.request(node);
            let restarted = new_store();
            world.catch_up(&restarted);
            assert_eq!(outline(&restarted.read_partial()), outline(&world.truth));
            world.catch_up(&world.stores[node]);
            assert_eq!(
                outline(&world.stores[node].read_partial()),
                outline(&world.truth)
            );
        }
        assert!(world.written.len() > 4);
    }
}

/// Commits every append and loses its answer.
struct LosingAnswers<'a>(Node<'a>);

impl Log for LosingAnswers<'_> {
    fn catch_up(&mut self) -> Result<(), ApiError> {
        self.0.world.catch_up(self.0.store);
        Ok(())
    }

    fn append(&mut self, offset: Offset, records: &[Record]) -> Result<(), AppendError> {
        assert!(self.0.world.append(offset, records));
        Err(AppendError::Unknown(Code::Unavailable.with("timed out")))
    }

    fn holds(&mut self, offset: Offset, records: &[Record]) -> Result<bool, ApiError> {
        self.0.holds(offset, records)
    }

    fn back_off(&mut self) -> bool {
        true
    }
}

#[test]
fn a_deletion_whose_answer_was_lost_is_reported_as_done() {
    let (mut world, store) = (World::new(0), new_store());
    let mut log = LosingAnswers(Node {
        world: &mut world,
        store: &store,
    });
    for is_permanent in [false, true] {
        let deleted = commit(&mut log, &store, |store| {
            deletion::delete_subject(&*store.read()?, "a", is_permanent)
        });
        assert_eq!(deleted, Ok(json!([1])));
    }
}
