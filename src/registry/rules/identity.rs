//! Finds the stored schemas that equal a given one, however their texts are formatted. To compare a text that another registry may have stored,
//! the schema worker process reprints it: it parses the text and prints it in Corelog's form.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::RwLockReadGuard;
use std::sync::atomic::Ordering::Relaxed;

use rustc_hash::FxBuildHasher;

use super::annotations::Contract;
use super::{Store, resolve_stored};
use crate::error::ApiError;
use crate::state::definition::{Guid, SchemaId, sketch};
use crate::state::{State, subject};
use corelog_schema::{Format, Identity, Normalization, Reference, Schema, SchemaError};

/// The most stored schemas that one request may reprint. The results are cached, so later requests continue with the remaining ones.
const REPRINTS_MAX: usize = 200;

/// Hashes a printed text. The hash is never 0, which marks a stored schema that has not been reprinted yet.
fn print_hash(text: &str) -> u32 {
    FxBuildHasher.hash_one(text) as u32 | 1
}

fn as_set(references: &[Reference]) -> BTreeSet<&Reference> {
    references.iter().collect()
}

/// A search for the schemas in the context of `subject` that have the same content as `printed`. Metadata and rules are not compared.
///
/// The only candidates are the id `asked`, the schemas with the same sketch (a hash of the text's words), and the subject's own versions.
pub(super) struct Search<'a> {
    pub subject: &'a str,
    /// The id that the request names.
    pub asked: Option<SchemaId>,
    pub printed: &'a Schema,
    pub identity: &'a Identity,
    pub references: &'a [Reference],
    pub normalize: bool,
    /// True if the client counts map entry messages in its Protobuf message indexes, as a descriptor does.
    pub counts_map_entries: bool,
}

#[derive(Default)]
pub(super) struct Matches {
    /// The schemas with the same printed text and references. Any subject can reuse their ids.
    pub equal: Vec<SchemaId>,
    /// The schemas that decode every record in the same way as the request's schema. This includes `equal`.
    pub equivalent: Vec<SchemaId>,
    /// The Protobuf schemas with the same content whose descriptor has the request's message indexes, although their text does not.
    pub substitutes: Vec<SchemaId>,
    /// The Protobuf schemas with the same content, but other message indexes.
    pub renumbered: Vec<SchemaId>,
}

impl Matches {
    pub(super) fn all(&self) -> Vec<SchemaId> {
        [&self.equivalent[..], &self.substitutes, &self.renumbered].concat()
    }
}

/// The narrowest list of [`Matches`] that a candidate belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Equal,
    Equivalent,
    Substitute,
    Renumbered,
    Different,
}

/// The verdicts on the candidates that have been reprinted.
type Verdicts = BTreeMap<(SchemaId, Guid), Verdict>;

impl Search<'_> {
    /// Runs the search, and returns the matches with a lock on the state for which they hold. A reprint releases the lock and the state may change,
    /// so the search repeats until a pass reprints nothing.
    pub(super) fn run<'s>(
        &self,
        store: &'s Store,
    ) -> Result<(RwLockReadGuard<'s, State>, Matches), ApiError> {
        let mut verdicts = Verdicts::new();
        let mut reprints_left = REPRINTS_MAX;
        loop {
            let state = store.read()?;
            let (matches, mut unsure) = self.classify(&state, &verdicts);
            self.keep_relevant(&state, &matches, &mut unsure);
            unsure.truncate(reprints_left);
            if unsure.is_empty() {
                return Ok((state, matches));
            }
            drop(state);
            reprints_left -= unsure.len();
            for id in unsure {
                self.reprint(store, id, &mut verdicts)?;
            }
        }
    }

    /// Drops the candidates in `unsure` that are not worth a reprint. If a live version is equal, only the id `asked` and later versions matter, and
    /// later versions only if one of them has other metadata or rules.
    fn keep_relevant(&self, state: &State, matches: &Matches, unsure: &mut Vec<SchemaId>) {
        let newest_first = || {
            state
                .live_versions(self.subject)
                .rev()
                .map(|version| version.id)
        };
        let Some(equal) = newest_first().find(|id| matches.equal.contains(id)) else {
            return;
        };
        let contract = |id| Contract::of_stored(state, self.subject, id);
        let is_later = |id| newest_first().find(|other| [id, equal].contains(other)) == Some(id);
        let has_changed = (unsure.iter().chain(&matches.all()))
            .any(|&id| id != equal && contract(id) != contract(equal) && is_later(id));
        unsure.retain(|&id| Some(id) == self.asked || (has_changed && is_later(id)));
    }

    /// Sorts the candidates into `Matches`. Also returns those that cannot be judged without a reprint.
    fn classify(&self, state: &State, verdicts: &Verdicts) -> (Matches, Vec<SchemaId>) {
        let (mut matches, mut unsure) = (Matches::default(), Vec::new());
        let Some(context) = state.context(subject::context_of(self.subject)) else {
            return (matches, unsure);
        };
        let Schema { format, text, .. } = self.printed;
        let (wanted_hash, wanted_references) =
            (print_hash(self.identity.content()), as_set(self.references));
        let similar = context.with_sketch(sketch(*format, text));
        let foreign = self.asked.into_iter().chain(similar).map(|id| (id, false));
        let own = state
            .versions(self.subject)
            .rev()
            .map(|version| (version.id, true));
        for (id, is_own) in foreign.chain(own) {
            let Some(stored) = context.get(id).filter(|stored| stored.format == *format) else {
                continue;
            };
            let known_hash = stored.print_hashes[usize::from(self.normalize)].load(Relaxed);
            let has_same_text = self.identity.is_printed_as(stored.text());
            let verdict = verdicts.get(&(id, stored.guid)).copied();
            if !has_same_text
                && known_hash != wanted_hash
                && (known_hash != 0 || unsure.len() >= REPRINTS_MAX)
            {
                continue;
            }
            let references = stored.without_text().references;
            let references = as_set(&references);
            let has_same_references = references == wanted_references;
            let may_be_written_out = is_own
                && *format == Format::Avro
                && (references.is_subset(&wanted_references)
                    || references.is_superset(&wanted_references));
            let add_to = |list: &mut Vec<SchemaId>| {
                if !list.contains(&id) {
                    list.push(id);
                }
            };
            match (has_same_text && has_same_references)
                .then_some(Verdict::Equal)
                .or(verdict)
            {
                Some(Verdict::Equal) => {
                    add_to(&mut matches.equal);
                    add_to(&mut matches.equivalent);
                }
                Some(Verdict::Equivalent) => add_to(&mut matches.equivalent),
                Some(Verdict::Substitute) => add_to(&mut matches.substitutes),
                Some(Verdict::Renumbered) => add_to(&mut matches.renumbered),
                None if has_same_references || may_be_written_out => add_to(&mut unsure),
                Some(Verdict::Different) | None => {}
            }
        }
        (matches, unsure)
    }

    fn reprint(
        &self,
        store: &Store,
        id: SchemaId,
        verdicts: &mut Verdicts,
    ) -> Result<(), ApiError> {
        let state = store.read()?;
        let Ok(stored) = state.schema(self.subject, id) else {
            return Ok(());
        };
        let (guid, references) = (stored.guid, stored.without_text().references);
        let verdict = verdicts.entry((id, guid)).or_insert(Verdict::Different);
        let candidate = if as_set(&references) == as_set(self.references) {
            // Reuse the request's references, because normalization may have sorted the stored ones into an order that does not parse.
            Ok(Schema {
                text: stored.text().to_owned(),
                ..self.printed.clone()
            })
        } else {
            resolve_stored(&state, subject::context_of(self.subject), stored)
        };
        drop(state);
        // A reference is missing. Do not cache a hash, because a mirroring tool may still add that reference.
        let Ok(candidate) = candidate else {
            return Ok(());
        };
        let normalization = if self.normalize {
            Normalization::ByRegistry
        } else {
            Normalization::Off
        };
        let identity = match store.worker.identify(&candidate, normalization) {
            Err(error @ SchemaError::Unavailable(_)) => return Err(error.into()),
            // A text that Corelog cannot parse equals only itself.
            identity => identity.ok(),
        };
        if let Ok(stored) = store.read()?.schema(self.subject, id)
            && (stored.guid, stored.text()) == (guid, &candidate.text)
        {
            let content = identity.as_ref().map_or("", Identity::content);
            stored.print_hashes[usize::from(self.normalize)].store(print_hash(content), Relaxed);
            *verdict = identity.map_or(Verdict::Different, |identity| {
                self.judge(&identity, &references)
            });
        }
        Ok(())
    }

    fn judge(&self, candidate: &Identity, references: &[Reference]) -> Verdict {
        let (references, wanted_references) = (as_set(references), as_set(self.references));
        let fits_text = candidate.message_indexes == self.identity.message_indexes;
        let fits_descriptor = candidate.descriptor_indexes() == self.identity.message_indexes;
        if candidate.content() != self.identity.content() {
            Verdict::Different
        } else if candidate.printed.text == self.printed.text && references == wanted_references {
            Verdict::Equal
        } else if fits_text && (fits_descriptor || !self.counts_map_entries) {
            Verdict::Equivalent
        } else if fits_descriptor && (self.counts_map_entries || !candidate.can_confuse_messages())
        {
            Verdict::Substitute
        } else {
            Verdict::Renumbered
        }
    }
}
