//! A registry as a restore sees it: its state, and the schemas that its permanently deleted ids once had.

use std::collections::BTreeMap;

use crate::state::State;
use crate::state::change::Change;
use crate::state::definition::{Guid, SchemaId};
use crate::state::record::Record;

#[derive(Default)]
pub(super) struct Contents {
    state: State,
    /// The GUID of the last schema that each id in each context has had, even if that schema was then deleted permanently.
    meanings: BTreeMap<(String, SchemaId), Guid>,
}

impl Contents {
    pub(super) fn state(&self) -> &State {
        &self.state
    }

    /// Applies a record of `_schemas`. Skips an unreadable record, as the registry does.
    pub(super) fn apply(&mut self, record: &Record) {
        let Ok(Some(change)) = Change::parse(&record.key, record.value.as_deref()) else {
            return;
        };
        if let Some((context, id, guid)) = change.schema() {
            self.meanings.insert((context.to_owned(), id), guid);
        }
        drop(self.state.apply(&record.key, change));
    }

    pub(super) fn apply_all(&mut self, records: &[Record]) {
        records.iter().for_each(|record| self.apply(record));
    }

    /// Each context and id that both registries have used at some time, and whether the id has the same GUID in both.
    pub(super) fn common_ids<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a str, SchemaId, bool)> {
        (self.meanings.iter())
            .filter_map(|(key, guid)| Some((&*key.0, key.1, other.meanings.get(key)? == guid)))
    }
}
