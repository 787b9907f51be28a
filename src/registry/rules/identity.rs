//! Finds the stored schemas that equal a given one, however their texts were printed.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::atomic::Ordering::Relaxed;

use rustc_hash::FxBuildHasher;

use super::Store;
use crate::error::ApiError;
use crate::state::definition::{SchemaId, sketch};
use crate::state::subject;
use corelog_schema::{Reference, Schema, SchemaError};

/// How many stored texts one request may have printed again. Later requests continue with the others, because the results are kept.
const REPRINTS_MAX: usize = 200;

/// Never 0, which stands for a text that has not been printed.
fn print_hash(text: &str) -> u32 {
    FxBuildHasher.hash_one(text) as u32 | 1
}

fn as_set(references: &[Reference]) -> BTreeSet<&Reference> {
    references.iter().collect()
}

impl Store {
    /// The ids in the subject's context whose schema has these references and prints as `printed`. Metadata and rules are not compared.
    ///
    /// Only the subject's own versions and the schemas with the same sketch are candidates.
    pub(super) fn equal_ids(
        &self,
        subject: &str,
        printed: &Schema,
        references: &[Reference],
        normalize: bool,
    ) -> Result<Vec<SchemaId>, ApiError> {
        let (wanted_hash, slot) = (print_hash(&printed.text), usize::from(normalize));
        let (mut equal, mut unsure) = (Vec::new(), Vec::new());
        {
            let state = self.read()?;
            let Some(context) = state.context(subject::context_of(subject)) else {
                return Ok(equal);
            };
            let own = state.versions(subject).rev().map(|version| version.id);
            for id in context
                .with_sketch(sketch(printed.format, &printed.text))
                .chain(own)
            {
                let stored = state.schema(subject, id)?;
                let known_hash = stored.print_hashes[slot].load(Relaxed);
                let list = if stored.text() == printed.text {
                    &mut equal
                } else if known_hash == wanted_hash
                    || (known_hash == 0 && unsure.len() < REPRINTS_MAX)
                {
                    &mut unsure
                } else {
                    continue;
                };
                if stored.format == printed.format
                    && !list.contains(&id)
                    && as_set(&stored.without_text().references) == as_set(references)
                {
                    list.push(id);
                }
            }
            if state
                .live_versions(subject)
                .any(|version| equal.contains(&version.id))
            {
                return Ok(equal);
            }
        }
        let mut candidate = printed.clone();
        for id in unsure {
            let Ok(text) = self
                .read()?
                .schema(subject, id)
                .map(|stored| stored.text().to_owned())
            else {
                continue;
            };
            candidate.text = text;
            let reprinted = match self.worker.stored_text(&candidate, normalize) {
                Err(error @ SchemaError::Unavailable(_)) => return Err(error.into()),
                // A text that Corelog cannot parse equals no text that it has printed.
                reprinted => reprinted.unwrap_or_default(),
            };
            if let Ok(stored) = self.read()?.schema(subject, id)
                && stored.text() == candidate.text
            {
                stored.print_hashes[slot].store(print_hash(&reprinted), Relaxed);
                equal.extend((reprinted == printed.text).then_some(id));
            }
        }
        Ok(equal)
    }
}
