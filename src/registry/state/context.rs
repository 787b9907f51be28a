//! The schemas of one context, by id. The layout is compact, because a typical schema has only a few hundred bytes.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use rustc_hash::FxHashMap;

use super::definition::{Definition, Guid, SchemaId, sketch};
use corelog_schema::Format;

#[derive(Debug, Default)]
pub(crate) struct Context {
    schemas: FxHashMap<SchemaId, Stored>,
    /// The id, subject and version of each use of a schema, except for the one use that [`Stored`] holds itself.
    further_uses: BTreeSet<(SchemaId, Arc<str>, i32)>,
    by_guid_prefix: BTreeSet<(u32, SchemaId)>,
    by_sketch: BTreeSet<(u32, SchemaId)>,
    highest_id: SchemaId,
    /// The highest id as saved in `_schemas`, in the context's NOOP record.
    saved_highest_id: SchemaId,
}

#[derive(Debug)]
pub(crate) struct Stored {
    /// The text, and after it the JSON of the references, the metadata and the rules, if there are any.
    packed: Box<str>,
    text_bytes: u32,
    pub format: Format,
    pub guid: Guid,
    sketch: u32,
    pub(super) subject: Arc<str>,
    pub(super) version: i32,
    /// Hashes of the schema's [content](corelog_schema::Identity::content), without and with normalization. 0 until a search has computed them.
    pub print_hashes: [AtomicU32; 2],
}

impl Stored {
    pub(super) fn new(definition: Definition, guid: Guid, subject: Arc<str>, version: i32) -> Self {
        let Definition {
            format,
            references,
            metadata,
            rule_set,
            mut text,
        } = definition;
        let text_bytes = u32::try_from(text.len()).expect("a record has less than 2 GiB");
        let sketch = sketch(format, &text);
        if !references.is_empty() || metadata.is_some() || rule_set.is_some() {
            let rest = serde_json::to_string(&(references, metadata, rule_set));
            text.push_str(&rest.expect("all keys of maps are strings"));
        }
        Self {
            packed: text.into_boxed_str(),
            text_bytes,
            format,
            guid,
            sketch,
            subject,
            version,
            print_hashes: Default::default(),
        }
    }

    pub(crate) fn text(&self) -> &str {
        &self.packed[..self.text_bytes as usize]
    }

    pub(crate) fn definition(&self) -> Definition {
        Definition {
            text: self.text().to_owned(),
            ..self.without_text()
        }
    }

    pub(crate) fn without_text(&self) -> Definition {
        let (references, metadata, rule_set) = match &self.packed[self.text_bytes as usize..] {
            "" => Default::default(),
            rest => serde_json::from_str(rest).expect("`new` wrote this JSON"),
        };
        Definition {
            format: self.format,
            references,
            metadata,
            rule_set,
            text: String::new(),
        }
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.packed.len()
    }

    pub(super) fn has_same_definition(&self, other: &Self) -> bool {
        (self.format, self.guid, &self.packed) == (other.format, other.guid, &other.packed)
    }
}

fn prefix_of(guid: &Guid) -> u32 {
    u32::from_be_bytes([guid[0], guid[1], guid[2], guid[3]])
}

fn ids_under(index: &BTreeSet<(u32, SchemaId)>, hash: u32) -> impl Iterator<Item = SchemaId> {
    let entries = index.range((hash, SchemaId(i32::MIN))..=(hash, SchemaId(i32::MAX)));
    entries.map(|(_, id)| *id)
}

impl Context {
    pub(crate) fn get(&self, id: SchemaId) -> Option<&Stored> {
        self.schemas.get(&id)
    }

    pub(crate) fn schema_count(&self) -> usize {
        self.schemas.len()
    }

    pub(crate) fn with_guid(&self, guid: Guid) -> impl Iterator<Item = SchemaId> {
        ids_under(&self.by_guid_prefix, prefix_of(&guid))
            .filter(move |id| self.schemas[id].guid == guid)
    }

    pub(crate) fn with_sketch(&self, sketch: u32) -> impl Iterator<Item = SchemaId> {
        ids_under(&self.by_sketch, sketch)
    }

    /// The subjects and versions that have this id, including the soft-deleted ones.
    pub(crate) fn uses(&self, id: SchemaId) -> impl Iterator<Item = (&Arc<str>, i32)> {
        let first = self.get(id).map(|stored| (&stored.subject, stored.version));
        first.into_iter().chain(self.further_uses_of(id))
    }

    fn further_uses_of(&self, id: SchemaId) -> impl Iterator<Item = (&Arc<str>, i32)> {
        let later = self.further_uses.range((id, Arc::<str>::default(), 0)..);
        let own = later.take_while(move |(used, ..)| *used == id);
        own.map(|(_, subject, version)| (subject, *version))
    }

    pub(crate) fn highest_id(&self) -> SchemaId {
        self.highest_id
    }

    /// Whether the highest id is not in the NOOP record yet, so that it would be forgotten if compaction removed its schema.
    pub(crate) fn is_highest_id_unsaved(&self) -> bool {
        self.highest_id > self.saved_highest_id
    }

    pub(super) fn reserve(&mut self, id: SchemaId) {
        self.highest_id = self.highest_id.max(id);
    }

    pub(super) fn note_saved(&mut self, id: SchemaId) {
        self.reserve(id);
        self.saved_highest_id = id;
    }

    /// Makes `new` the schema of `id`, and records that the subject and version in `new` use it. Returns the schema that the id had before.
    pub(super) fn insert(&mut self, id: SchemaId, new: Stored) -> Option<Stored> {
        self.reserve(id);
        let replaced = self.take(id);
        if let Some(old) = &replaced {
            self.further_uses
                .insert((id, old.subject.clone(), old.version));
        }
        self.by_guid_prefix.insert((prefix_of(&new.guid), id));
        self.by_sketch.insert((new.sketch, id));
        self.schemas.insert(id, new);
        replaced
    }

    /// Records that another version uses `id`, which must already have a schema.
    pub(super) fn add_use(&mut self, id: SchemaId, subject: Arc<str>, version: i32) {
        assert!(self.schemas.contains_key(&id));
        self.further_uses.insert((id, subject, version));
    }

    /// Records that a version no longer uses `id`. If that was the last use, removes the schema and returns it.
    pub(super) fn remove_use(
        &mut self,
        id: SchemaId,
        subject: Arc<str>,
        version: i32,
    ) -> Option<Stored> {
        if self.further_uses.remove(&(id, subject, version)) {
            return None;
        }
        let next = self.further_uses_of(id).next();
        let Some((subject, version)) = next.map(|(subject, version)| (subject.clone(), version))
        else {
            return self.take(id);
        };
        self.further_uses.remove(&(id, subject.clone(), version));
        let stored = self.schemas.get_mut(&id).expect("a used id has a schema");
        (stored.subject, stored.version) = (subject, version);
        None
    }

    fn take(&mut self, id: SchemaId) -> Option<Stored> {
        let stored = self.schemas.remove(&id)?;
        self.by_guid_prefix.remove(&(prefix_of(&stored.guid), id));
        self.by_sketch.remove(&(stored.sketch, id));
        Some(stored)
    }

    /// Removes all schemas, but keeps the highest id.
    pub(super) fn clear(&mut self) {
        self.highest_id = mem::take(self).highest_id;
    }
}
