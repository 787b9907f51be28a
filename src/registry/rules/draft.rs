//! A draft: a request's schema in the form in which it would be stored. This file also decides which flaws (validation errors) are tolerated.

use std::sync::RwLockReadGuard;

use serde_json::Value;

use super::identity::{Matches, Search};
use super::request::{Request, invalid};
use super::settings::{Config, Mode};
use super::{Store, latest_schema, missing, resolve, resolve_stored};
use crate::error::ApiError;
use crate::state::definition::Definition;
use crate::state::{State, subject};
use corelog_schema::{Format, Identity, Normalization, Printed, Schema, SchemaError};

/// Caches the last `identify` call to the schema worker process: its input and its result.
pub(super) type LastIdentity = Option<(Schema, Normalization, Identity)>;

pub(super) struct Draft {
    pub definition: Definition,
    pub printed: Schema,
    identity: Identity,
    /// A validation error, for which the schema is refused unless the registry already has it.
    pub flaw: Option<String>,
    pub config: Config,
    pub normalize: bool,
}

impl Draft {
    pub(super) fn new(
        request: &Request,
        store: &Store,
        last: &mut LastIdentity,
    ) -> Result<Self, ApiError> {
        let state = store.read()?;
        let config = Config::effective(&state, &request.subject);
        let is_import = Mode::effective(&state, &request.subject) == Mode::Import;
        let mut definition = with_latest_versions(request, &state)?;
        let context = subject::context_of(&request.subject);
        let mut printed = resolve(
            &state,
            context,
            definition.format,
            &definition.text,
            &definition.references,
        )?;
        drop(state);
        if !request.has_text() {
            // The request has only metadata or rules. Reuse the stored text verbatim, so that its Protobuf message indexes stay the same.
            let identity = verbatim(&printed, None);
            return Ok(Self {
                definition,
                printed,
                identity,
                flaw: None,
                config,
                normalize: false,
            });
        }
        let normalization = match config.get("normalize") {
            _ if request.normalize => Normalization::ByClient,
            Some(Value::Bool(true)) => Normalization::ByRegistry,
            _ => Normalization::Off,
        };
        let normalize = normalization != Normalization::Off;
        if normalize {
            definition.references.sort();
            definition.references.dedup();
        }
        let identified = match last.take() {
            Some(last) if (&last.0, last.1) == (&printed, normalization) => Ok(last.2),
            _ if request.skips_map_entries => store
                .worker
                .identify_without_map_indexes(&printed, normalization),
            _ => store.worker.identify(&printed, normalization),
        };
        let validates = config.get("validateNewSchemas") != Some(&Value::Bool(false));
        let (identity, is_any_flaw_allowed, hint) = match identified {
            Ok(identity) => {
                *last = Some((printed.clone(), normalization, identity.clone()));
                (
                    identity,
                    is_import || !validates,
                    "; the config validateNewSchemas=false permits this",
                )
            }
            // Treat the parse error as a flaw instead of failing, because another registry may have accepted and stored this text.
            Err(SchemaError::Invalid(reason)) if request.is_servable() => (
                verbatim(&printed, Some(reason)),
                is_import && !validates,
                "",
            ),
            Err(error) => return Err(error.into()),
        };
        // A new version may keep a flaw that the latest version has. The exception is Avro with validation on, where Confluent's registry refuses it.
        let may_inherit = definition.format != Format::Avro || !validates;
        let flaw = match &identity.printed.flaw {
            Some(_) if is_any_flaw_allowed => None,
            Some(flaw)
                if may_inherit && is_flaw_of_latest(store, &request.subject, &printed, flaw)? =>
            {
                None
            }
            flaw => flaw.clone().map(|flaw| flaw + hint),
        };
        printed.text.clone_from(&identity.printed.text);
        definition.text.clone_from(&identity.printed.text);
        Ok(Self {
            definition,
            printed,
            identity,
            flaw,
            config,
            normalize,
        })
    }

    /// Finds the stored schemas that match this draft. Fails if the draft has a flaw and nothing matches, so a flawed schema that another registry
    /// has stored stays usable.
    pub(super) fn search<'s>(
        &self,
        request: &Request,
        store: &'s Store,
    ) -> Result<(RwLockReadGuard<'s, State>, Matches), ApiError> {
        let search = Search {
            subject: &request.subject,
            asked: request.id,
            printed: &self.printed,
            identity: &self.identity,
            references: &self.definition.references,
            normalize: self.normalize,
            counts_map_entries: request.is_descriptor() && !request.skips_map_entries,
        };
        let (state, matches) = search.run(store)?;
        match &self.flaw {
            Some(flaw) if matches.all().is_empty() => Err(invalid(flaw)),
            _ => Ok((state, matches)),
        }
    }
}

fn verbatim(schema: &Schema, flaw: Option<String>) -> Identity {
    let text = schema.text.clone();
    Printed { text, flaw }.into()
}

/// Returns the request's definition with the subject's latest schema if it has no text, and with references to version -1 resolved to the latest.
fn with_latest_versions(request: &Request, state: &State) -> Result<Definition, ApiError> {
    let mut definition = request.given.clone();
    if !request.has_text() {
        let latest = latest_schema(state, &request.subject)
            .ok_or_else(|| invalid("the first version of a subject needs the field `schema`"))?;
        return Ok(Definition {
            metadata: definition.metadata,
            rule_set: definition.rule_set,
            ..latest.definition()
        });
    }
    for reference in &mut definition.references {
        if reference.version == -1 {
            let latest = state
                .live_versions(&request.subject_of(reference))
                .next_back();
            reference.version = latest.ok_or_else(|| missing(reference))?.number;
        }
    }
    Ok(definition)
}

fn is_flaw_of_latest(
    store: &Store,
    subject: &str,
    given: &Schema,
    flaw: &str,
) -> Result<bool, ApiError> {
    let state = store.read()?;
    let latest = latest_schema(&state, subject);
    let Some(Ok(latest)) =
        latest.map(|stored| resolve_stored(&state, subject::context_of(subject), stored))
    else {
        return Ok(false);
    };
    drop(state);
    if latest == *given {
        return Ok(true);
    }
    let known = match store.worker.print(&latest, false) {
        Ok(printed) => printed.flaw,
        Err(error @ SchemaError::Unavailable(_)) => return Err(error.into()),
        Err(error) => Some(error.to_string()),
    };
    Ok(known.is_some_and(|known| without_line(&known) == without_line(flaw)))
}

fn without_line(flaw: &str) -> &str {
    let located = flaw
        .strip_prefix("line ")
        .and_then(|rest| rest.split_once(": "));
    located.map_or(flaw, |(_, reason)| reason)
}
