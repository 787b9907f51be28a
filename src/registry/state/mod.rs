//! The registry's state. It changes only by applying the records of `_schemas` in order, and a compacted topic gives the same state.

pub(crate) mod change;
pub(crate) mod context;
pub(crate) mod definition;
pub(crate) mod record;
mod spellings;
pub(crate) mod subject;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use serde_json::{Map, Value};

use crate::error::ApiError;
use change::{Change, Effect};
use context::{Context, Stored};
use corelog_base::model::Offset;
use definition::SchemaId;
use record::{IdValue, Key, Record};
use spellings::Spellings;

/// The memory that each item uses in addition to its strings, including the slack of maps and of the allocator.
const SCHEMA_BYTES: usize = 160;
const VERSION_BYTES: usize = 96;
const REFERENCE_BYTES: usize = 128;
const SETTING_BYTES: usize = 128;
const CONTEXT_BYTES: usize = 1536;

/// The most deleted keys for which one batch adds missing tombstones (see `Spellings`). The other keys get theirs in later batches.
const LEFTOVERS_PER_BATCH_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub number: i32,
    pub id: SchemaId,
    /// Whether the version is soft-deleted.
    pub is_deleted: bool,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// Maps a subject and version number to the schema id and whether the version is soft-deleted. The subject's `Context` has that schema, and
    /// lists this version among its uses.
    versions: BTreeMap<(Arc<str>, i32), (SchemaId, bool)>,
    contexts: BTreeMap<Arc<str>, Context>,
    /// One entry for each reference: the referenced subject and version, and then the context and id of the referring schema.
    referrers: BTreeSet<(String, i32, String, SchemaId)>,
    /// The JSON objects of the CONFIG and MODE keys.
    settings: BTreeMap<Key, Box<str>>,
    spellings: Spellings,
    size_bytes: usize,
    /// The next offset to apply. `None` until the topic has been read to its end once.
    pub position: Option<Offset>,
}

impl State {
    pub(crate) fn size_bytes(&self) -> usize {
        self.size_bytes + self.spellings.size_bytes() + self.contexts.len() * CONTEXT_BYTES
    }

    pub(crate) fn version_count(&self) -> usize {
        self.versions.len()
    }

    pub(crate) fn context(&self, name: &str) -> Option<&Context> {
        self.contexts.get(name)
    }

    pub(crate) fn contexts(&self) -> impl Iterator<Item = (&str, &Context)> {
        self.contexts
            .iter()
            .map(|(name, context)| (&**name, context))
    }

    /// The schema with this id in the context of `subject`.
    pub(crate) fn schema(&self, subject: &str, id: SchemaId) -> Result<&Stored, ApiError> {
        let context = self.context(subject::context_of(subject));
        context
            .and_then(|context| context.get(id))
            .ok_or_else(ApiError::no_schema)
    }

    /// The subject's versions in ascending order, including the soft-deleted ones.
    pub(crate) fn versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = Version> + use<'a> {
        let subject = Arc::<str>::from(subject);
        let entries = self
            .versions
            .range((subject.clone(), 0)..=(subject, i32::MAX));
        entries.map(|(&(_, number), &(id, is_deleted))| Version {
            number,
            id,
            is_deleted,
        })
    }

    pub(crate) fn live_versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = Version> + use<'a> {
        self.versions(subject).filter(|version| !version.is_deleted)
    }

    /// The versions of all subjects that start with `prefix`, by subject and number.
    pub(crate) fn versions_under<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, Version)> {
        (self.versions.range((Arc::<str>::from(prefix), 0)..))
            .map(|((subject, number), &(id, is_deleted))| {
                (
                    &**subject,
                    Version {
                        number: *number,
                        id,
                        is_deleted,
                    },
                )
            })
            .take_while(move |(subject, _)| subject.starts_with(prefix))
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<Version> {
        let &(id, is_deleted) = self.versions.get(&(Arc::from(subject), number))?;
        Some(Version {
            number,
            id,
            is_deleted,
        })
    }

    /// Finds a version of `subject`, or its latest version if `number` is `None`.
    pub(crate) fn find(
        &self,
        subject: &str,
        number: Option<i32>,
        with_deleted: bool,
    ) -> Result<Version, ApiError> {
        let is_visible = |version: &Version| with_deleted || !version.is_deleted;
        let latest = self.versions(subject).rfind(is_visible);
        let latest = latest.ok_or_else(|| ApiError::no_subject(subject))?;
        let found = number.map_or(Some(latest), |number| self.version(subject, number));
        found
            .filter(is_visible)
            .ok_or_else(|| ApiError::no_version(number))
    }

    /// The subjects and versions whose schemas reference version `number` of `subject`.
    pub(crate) fn referrers(&self, subject: &str, number: i32) -> Vec<(&str, Version)> {
        let first = (
            subject.to_owned(),
            number,
            String::new(),
            SchemaId(i32::MIN),
        );
        (self.referrers.range(first..))
            .take_while(|(other, other_number, ..)| other == subject && *other_number == number)
            .flat_map(|(_, _, context, id)| self.contexts[context.as_str()].uses(*id))
            .filter_map(|(subject, number)| Some((&**subject, self.version(subject, number)?)))
            .collect()
    }

    /// The value of a CONFIG or MODE key.
    pub(crate) fn setting(&self, key: &Key) -> Option<Map<String, Value>> {
        let text = self.settings.get(key)?;
        Some(serde_json::from_str(text).expect("`set` wrote this JSON"))
    }

    pub(crate) fn setting_keys(&self) -> impl Iterator<Item = &Key> {
        self.settings.keys()
    }

    pub(crate) fn tombstones(&self, key: &Key) -> Vec<Record> {
        self.spellings.tombstones(key)
    }

    /// The NOOP record that preserves the context's highest id even if compaction removes that id's schema. `None` if the id is already saved.
    pub(crate) fn highest_id_record(&self, name: &str) -> Option<Record> {
        let context = self
            .context(name)
            .filter(|context| context.is_highest_id_unsaved())?;
        let key = Key::HighestId {
            context: name.to_owned(),
        };
        Some(key.with_value(&IdValue {
            id: context.highest_id(),
        }))
    }

    /// The records to append so that compaction cannot change the state: missing tombstones and highest ids. Only the writes of other registries make
    /// them necessary.
    pub(crate) fn repairs(&self) -> Vec<Record> {
        let unused = self
            .contexts()
            .filter(|(_, context)| context.get(context.highest_id()).is_none());
        let leftovers = self.spellings.leftovers().take(LEFTOVERS_PER_BATCH_MAX);
        (unused.filter_map(|(name, _)| self.highest_id_record(name)))
            .chain(leftovers.flat_map(|key| self.tombstones(key)))
            .collect()
    }

    /// Prepares for reading the topic from its start. The highest ids stay, in case the topic has lost records.
    pub(crate) fn clear(&mut self) {
        self.contexts = mem::take(self).contexts;
        self.contexts.values_mut().for_each(Context::clear);
    }

    /// Applies a change. `spelling` is the bytes of its record's key. An unreadable schema changes nothing, except that its id is never issued again.
    pub(crate) fn apply(
        &mut self,
        spelling: &[u8],
        change: Change,
    ) -> Result<(), serde_json::Error> {
        let Change { key, effect } = change;
        match effect {
            Effect::Tombstone => {
                let had_value = self.remove(&key);
                self.spellings.on_tombstone(&key, spelling, had_value);
                return Ok(());
            }
            Effect::Unreadable { context, id, error } => {
                self.context_mut(&context).reserve(id);
                return Err(error);
            }
            Effect::Version {
                id,
                is_deleted,
                schema,
            } => self.put_version(id, is_deleted, schema),
            Effect::Setting(fields) => self.set(&key, fields),
            Effect::SoftDelete {
                subject,
                last_version,
            } => {
                let covered = self
                    .versions
                    .range_mut((subject.clone(), 0)..=(subject, last_version));
                covered.for_each(|(_, (_, is_deleted))| *is_deleted = true);
            }
            Effect::ForgetDeleted { scope } => self.forget_deleted(&scope),
            Effect::HighestId { context, id } => self.context_mut(&context).note_saved(id),
        }
        self.spellings.on_value(&key, spelling);
        Ok(())
    }

    /// Applies a tombstone. Returns whether the state had a value for the key.
    fn remove(&mut self, key: &Key) -> bool {
        match key {
            Key::Schema { subject, version } => self.remove_version(subject, *version),
            Key::Config { .. } | Key::Mode { .. } => self.unset(key),
            Key::HighestId { context } => {
                self.context_mut(context).note_saved(SchemaId(0));
                false
            }
            Key::DeleteSubject { .. } | Key::ClearSubject { .. } => false,
        }
    }

    fn context_mut(&mut self, name: &str) -> &mut Context {
        if !self.contexts.contains_key(name) {
            self.contexts.insert(name.into(), Context::default());
        }
        self.contexts.get_mut(name).expect("it was inserted above")
    }

    fn put_version(&mut self, id: SchemaId, is_deleted: bool, mut new: Stored) {
        let (subject, number) = (new.subject.clone(), new.version);
        self.remove_version(&subject, number);
        let sibling = self
            .versions
            .range((subject.clone(), 0)..=(subject.clone(), i32::MAX))
            .next();
        if let Some(((shared, _), _)) = sibling {
            new.subject = shared.clone();
        }
        self.versions
            .insert((new.subject.clone(), number), (id, is_deleted));
        self.size_bytes += VERSION_BYTES + subject.len();

        let context_name = subject::context_of(&subject);
        let context = self.context_mut(context_name);
        if context
            .get(id)
            .is_some_and(|old| old.has_same_definition(&new))
        {
            return context.add_use(id, new.subject, number);
        }
        let (size_bytes, referred) = footprint(context_name, id, &new);
        // Another registry may have given one id to two schemas. As in Confluent's, the later record wins.
        if let Some(old) = context.insert(id, new) {
            self.release(context_name, id, &old);
        }
        self.size_bytes += size_bytes;
        self.referrers.extend(referred);
    }

    /// Returns whether the version existed.
    fn remove_version(&mut self, subject: &str, number: i32) -> bool {
        let Some(((shared, _), (id, _))) =
            self.versions.remove_entry(&(Arc::from(subject), number))
        else {
            return false;
        };
        self.size_bytes -= VERSION_BYTES + subject.len();
        let context = subject::context_of(subject);
        if let Some(unused) = self.context_mut(context).remove_use(id, shared, number) {
            self.release(context, id, &unused);
        }
        true
    }

    fn release(&mut self, context: &str, id: SchemaId, stored: &Stored) {
        let (size_bytes, referred) = footprint(context, id, stored);
        self.size_bytes -= size_bytes;
        for entry in referred {
            self.referrers.remove(&entry);
        }
    }

    fn forget_deleted(&mut self, scope: &str) {
        let deleted: Vec<_> = (self.versions_under(scope))
            .filter(|(subject, version)| version.is_deleted && subject::is_within(subject, scope))
            .map(|(subject, version)| (subject.to_owned(), version.number))
            .collect();
        for (subject, version) in deleted {
            self.remove_version(&subject, version);
            self.spellings
                .on_forgotten(Key::Schema { subject, version });
        }
    }

    fn set(&mut self, key: &Key, mut fields: Map<String, Value>) {
        self.unset(key);
        fields.retain(|name, value| {
            !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str())
        });
        let text = Value::Object(fields).to_string();
        self.size_bytes += SETTING_BYTES + key.spelling().len() + text.len();
        self.settings.insert(key.clone(), text.into());
    }

    fn unset(&mut self, key: &Key) -> bool {
        let Some(text) = self.settings.remove(key) else {
            return false;
        };
        self.size_bytes -= SETTING_BYTES + key.spelling().len() + text.len();
        true
    }
}

/// A schema's memory, and its entries in `State::referrers`.
fn footprint(
    context: &str,
    id: SchemaId,
    stored: &Stored,
) -> (usize, Vec<(String, i32, String, SchemaId)>) {
    let references = stored.without_text().references.into_iter();
    let referred: Vec<_> = references
        .map(|reference| {
            (
                subject::qualified(context, &reference.subject),
                reference.version,
                context.to_owned(),
                id,
            )
        })
        .collect();
    let reference_bytes: usize = (referred.iter())
        .map(|(subject, ..)| REFERENCE_BYTES + subject.len() + context.len())
        .sum();
    (
        SCHEMA_BYTES + stored.size_bytes() + reference_bytes,
        referred,
    )
}
