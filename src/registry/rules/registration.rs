//! Look-up, compatibility check and registration of a schema that a client has sent.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::annotations::{self, Contract};
use super::draft::{Draft, LastIdentity};
use super::identity::Matches;
use super::renewal;
use super::request::{Placement, Request, invalid};
use super::settings::{Mode, check_writable};
use super::{Plan, Store, latest_schema, missing, resolve_stored};
use crate::error::{ApiError, Code};
use crate::reader::Described;
use crate::state::definition::{Definition, Guid, SchemaId};
use crate::state::record::{Record, SchemaValue};
use crate::state::{State, Version, subject};
use corelog_schema::SchemaError;
use corelog_schema::framing::SchemaName;

/// A transitive compatibility check skips the remaining versions once it has this many error messages.
const MESSAGES_MAX: usize = 100;

const OTHER_INDEXES: &str = ". The subject has it with other message indexes, because a map precedes a nested message. \
    Register the producer's form too: run it once with auto.register.schemas=true. Or declare nested messages before maps.";

/// A request's schema. It caches the results of the schema worker process, so that planning again is quick if another change is committed first.
pub(crate) struct Submission {
    request: Request,
    last_identity: LastIdentity,
    /// The compatibility checks that have passed: the stored schema's GUID, the compatibility level, and whether the policy was lenient.
    compatible: BTreeSet<(Guid, &'static str, bool)>,
}

/// Converts the error of a compatibility check. If a schema cannot be parsed, such as one that another registry stored, it suggests the level NONE.
fn with_remedy(error: SchemaError) -> ApiError {
    match error {
        SchemaError::Invalid(reason) => invalid(format!(
            "{reason}; the compatibility level NONE skips this comparison"
        )),
        other => other.into(),
    }
}

fn not_permitted(reason: String) -> ApiError {
    Code::NotPermitted.with(reason)
}

impl Submission {
    pub(crate) fn parse(subject: &str, body: &[u8], normalize: bool) -> Result<Self, ApiError> {
        Ok(Self {
            request: Request::parse(subject, body, normalize)?,
            last_identity: None,
            compatible: BTreeSet::new(),
        })
    }

    /// Notes that the client does not count map entry messages in its Protobuf message indexes. This matters only if it has sent a descriptor.
    pub(crate) fn skip_map_entries(&mut self) {
        self.request.skips_map_entries = self.request.is_descriptor();
    }

    pub(crate) fn referenced_subjects(&self) -> impl Iterator<Item = String> {
        let references = self.request.given.references.iter();
        references.map(|reference| self.request.subject_of(reference))
    }

    fn draft(&mut self, store: &Store) -> Result<Draft, ApiError> {
        Draft::new(&self.request, store, &mut self.last_identity)
    }

    /// Returns the draft with the metadata and rules that a new version would have. It inherits them from `origin`, or else from the latest version.
    fn completed(&self, state: &State, draft: &Draft, origin: Option<Version>) -> Definition {
        let parent = match origin {
            Some(origin) => state.schema(&self.request.subject, origin.id).ok(),
            None => latest_schema(state, &self.request.subject),
        };
        let mut completed = draft.definition.clone();
        annotations::complete(
            &mut completed,
            parent
                .map(|stored| stored.without_text())
                .unwrap_or_default(),
            &draft.config,
        );
        completed
    }

    /// Finds an allowed version that has one of `ids` and the request's metadata and rules, preferring live and newer versions. A schema that is
    /// sent without metadata and rules matches any, because serializers send none.
    fn version_among(
        &self,
        state: &State,
        draft: &Draft,
        ids: &[SchemaId],
        is_allowed: impl Fn(Version, Definition) -> bool,
    ) -> Option<Version> {
        let given = Contract::of(&draft.definition);
        let has_text = self.request.has_text();
        let matches_all = has_text && given == Contract::default();
        let completed = (!matches_all).then(|| Contract::of(&self.completed(state, draft, None)));
        let is_requested = |stored: Contract, version: Version| {
            let is_given = has_text && stored == given;
            // Also match a renewed version (see `renewal`), which inherited from the version that it repeats instead of from the latest one.
            let is_renewed = || {
                has_text
                    && !annotations::follows(draft.definition.clone(), &draft.config, true)
                    && stored == Contract::of(&self.completed(state, draft, Some(version)))
            };
            is_given || Some(&stored) == completed.as_ref() || is_renewed()
        };
        let matches = state.versions(&self.request.subject).filter(|version| {
            ids.contains(&version.id)
                && state
                    .schema(&self.request.subject, version.id)
                    .is_ok_and(|stored| {
                        let stored = stored.without_text();
                        (matches_all || is_requested(Contract::of(&stored), *version))
                            && is_allowed(*version, stored)
                    })
        });
        let named = annotations::version_property(&draft.definition);
        matches.max_by_key(|version| {
            (
                !version.is_deleted,
                Some(version.number) == named,
                version.number,
            )
        })
    }

    /// Finds the best version in `matches.equivalent`. An equal version wins over a later equivalent one, unless their metadata or rules differ.
    fn equivalent_version(
        &self,
        state: &State,
        draft: &Draft,
        matches: &Matches,
        is_allowed: impl Fn(Version, Definition) -> bool,
    ) -> Option<Version> {
        let best = self.version_among(state, draft, &matches.equivalent, &is_allowed)?;
        if matches.equal.contains(&best.id) {
            return Some(best);
        }
        let contract =
            |version: &Version| Contract::of_stored(state, &self.request.subject, version.id);
        self.version_among(state, draft, &matches.equal, is_allowed)
            .filter(|equal| !equal.is_deleted && contract(equal) == contract(&best))
            .or(Some(best))
    }

    pub(crate) fn look_up(
        &mut self,
        store: &Store,
        with_deleted: bool,
    ) -> Result<Version, ApiError> {
        self.request.check_text()?;
        store
            .read()?
            .find(&self.request.subject, None, with_deleted)?;
        let draft = self.draft(store)?;
        let (state, matches) = draft.search(&self.request, store)?;
        let is_allowed = |version: Version, _| with_deleted || !version.is_deleted;
        let found = self
            .equivalent_version(&state, &draft, &matches, is_allowed)
            .or_else(|| self.version_among(&state, &draft, &matches.substitutes, is_allowed));
        found.ok_or_else(|| {
            let mut error = ApiError::no_schema();
            if state
                .live_versions(&self.request.subject)
                .any(|version| matches.renumbered.contains(&version.id))
            {
                error.message += OTHER_INDEXES;
            }
            error
        })
    }

    /// Checks the schema's compatibility with the version `only`, or else with the versions that the subject's compatibility level requires.
    /// Returns the incompatibilities.
    pub(crate) fn check(
        &mut self,
        store: &Store,
        only: Option<Version>,
    ) -> Result<Vec<String>, ApiError> {
        let draft = self.draft(store)?;
        annotations::check(&draft.definition).map_err(invalid)?;
        if draft.flaw.is_some() {
            drop(draft.search(&self.request, store)?);
        }
        let versions = match only {
            Some(version) => vec![version],
            None => self.predecessors(&*store.read()?, &draft),
        };
        self.incompatibilities(store, &draft, versions)
    }

    fn incompatibilities(
        &mut self,
        store: &Store,
        draft: &Draft,
        versions: Vec<Version>,
    ) -> Result<Vec<String>, ApiError> {
        let (level, policy) = (draft.config.level(), draft.config.policy());
        let mut messages = Vec::new();
        let Some(direction) = level.direction else {
            return Ok(messages);
        };
        for Version { number, id, .. } in versions {
            let state = store.read()?;
            let Ok(stored) = state.schema(&self.request.subject, id) else {
                continue;
            };
            let checked = (
                stored.guid,
                level.name,
                policy == corelog_schema::Policy::Lenient,
            );
            if self.compatible.contains(&checked) {
                continue;
            }
            let old = resolve_stored(&state, subject::context_of(&self.request.subject), stored)?;
            drop(state);
            let reasons = store
                .worker
                .incompatibilities(&draft.printed, &old, direction, policy)
                .map_err(with_remedy)?;
            if reasons.is_empty() {
                self.compatible.insert(checked);
            }
            let reasons = reasons.iter();
            messages.extend(
                reasons.map(|reason| {
                    format!("{reason} ({} check against version {number})", level.name)
                }),
            );
            if messages.len() >= MESSAGES_MAX {
                break;
            }
        }
        Ok(messages)
    }

    /// The versions that a new version must be compatible with, newest first. With `compatibilityGroup`, only the versions that have the draft's
    /// value of that metadata property count.
    fn predecessors(&self, state: &State, draft: &Draft) -> Vec<Version> {
        let group = draft
            .config
            .get("compatibilityGroup")
            .and_then(Value::as_str);
        let own = group.and_then(|name| Some((name, draft.definition.property(name)?)));
        let versions = state
            .live_versions(&self.request.subject)
            .rev()
            .filter(|version| {
                own.as_ref().is_none_or(|(name, value)| {
                    let stored = state.schema(&self.request.subject, version.id);
                    stored.is_ok_and(|stored| {
                        stored.without_text().property(name).as_ref() == Some(value)
                    })
                })
            });
        versions
            .take(if draft.config.level().is_transitive {
                usize::MAX
            } else {
                1
            })
            .collect()
    }

    /// Plans a registration. The plan has no records if the subject already has the schema. The whole plan is based on one view of the state, so a
    /// request cannot conflict with an identical one that is committed meanwhile.
    pub(crate) fn register(&mut self, store: &Store) -> Result<Plan, ApiError> {
        let mut draft = self.draft(store)?;
        let (state, matches) = draft.search(&self.request, store)?;
        let is_import = Mode::effective(&state, &self.request.subject) == Mode::Import;
        if let Some(version) = self.registered(&state, &draft, &matches, is_import) {
            return Ok(self.plan(
                Vec::new(),
                Described::of(&state, &self.request.subject, version)?,
            ));
        }
        check_writable(&state, &self.request.subject)?;
        annotations::check(&draft.definition).map_err(invalid)?;
        let mut origin = None;
        if !is_import {
            origin = self.repeated(&state, &draft, &matches);
            if origin.is_some() && renewal::migrates(&state, &self.request.subject) {
                origin = None;
                renewal::inherit_no_migration(&state, &self.request.subject, &mut draft.definition);
            }
            draft.definition = self.completed(&state, &draft, origin);
        }
        let mut known = self.with_annotations(&state, &matches.equal, &draft.definition);
        let is_repeated = state
            .live_versions(&self.request.subject)
            .any(|version| known.contains(&version.id));
        let is_moved_up = is_repeated && self.request.placement == Placement::Latest;
        if !is_import && (is_moved_up || annotations::version_property(&draft.definition).is_some())
        {
            annotations::set_version_property(&mut draft.definition, self.next_version(&state)?);
            known = self.with_annotations(&state, &matches.equal, &draft.definition);
        }
        let (id, number) = if is_import {
            self.place_import(&state, &known)?
        } else {
            self.place(&state, &draft, known.first().copied())?
        };
        let (definition, guid) = match state.schema(&self.request.subject, id) {
            Ok(stored) => (stored.definition(), stored.guid),
            Err(_) => {
                let mut definition = draft.definition.clone();
                // Store an imported text as it was sent, so that its GUID does not change.
                if is_import && !draft.normalize && self.request.is_servable() {
                    definition.text.clone_from(&self.request.given.text);
                }
                let guid = definition.guid();
                (definition, guid)
            }
        };
        let record = SchemaValue::record(
            (&self.request.subject, number),
            (id, guid),
            definition.clone(),
            false,
        );
        let mut records = vec![record];
        if let Some(origin) = origin {
            let subject = &self.request.subject;
            let mut last = number;
            for id in renewal::ids_to_repeat(&state, subject, &draft, &matches, origin)? {
                let stored = state.schema(subject, id)?;
                last = self.version_after(last)?;
                records.push(SchemaValue::record(
                    (subject, last),
                    (id, stored.guid),
                    stored.definition(),
                    false,
                ));
            }
        }
        records
            .iter()
            .try_for_each(|record| store.check_room(&state, record))?;
        let predecessors = if is_import || origin.is_some() {
            Vec::new()
        } else {
            self.predecessors(&state, &draft)
        };
        drop(state);
        let messages = self.incompatibilities(store, &draft, predecessors)?;
        if !messages.is_empty() {
            return Err(Code::Incompatible.with(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{}\", details: [{}]",
                self.request.subject,
                messages.join("; ")
            )));
        }
        let described = Described {
            subject: self.request.subject.clone(),
            version: number,
            id: id.0,
            guid: SchemaName::Guid(guid).to_string(),
            definition,
            is_deleted: false,
        };
        Ok(self.plan(records, described))
    }

    /// The newest live version with the request's schema, which a registration would renew. It may lack the request's Protobuf message indexes, or
    /// the config's metadata and rules.
    fn repeated(&self, state: &State, draft: &Draft, matches: &Matches) -> Option<Version> {
        if self.request.placement != Placement::Any
            || annotations::version_property(&draft.definition).is_some()
        {
            return None;
        }
        self.version_among(state, draft, &matches.all(), |version, _| {
            !version.is_deleted
        })
    }

    /// Builds the plan with its response. The response has the whole version, because a Java serializer runs the rules that it finds there.
    fn plan(&self, records: Vec<Record>, mut described: Described) -> Plan {
        annotations::repair(&mut described.definition);
        // Echo a Protobuf descriptor: the Python client caches the response for its deserializers, which cannot parse `.proto` text.
        if self.request.is_descriptor() {
            described
                .definition
                .text
                .clone_from(&self.request.given.text);
        }
        Plan {
            records,
            answer: json!(described),
        }
    }

    /// The live version that already satisfies the registration, if there is one.
    fn registered(
        &self,
        state: &State,
        draft: &Draft,
        matches: &Matches,
        is_import: bool,
    ) -> Option<Version> {
        let named = annotations::version_property(&draft.definition);
        if !is_import && named.is_some() && named == self.next_version(state).ok() {
            return None;
        }
        let latest = state.live_versions(&self.request.subject).next_back()?;
        let can_renew = Mode::effective(state, &self.request.subject) == Mode::ReadWrite;
        let is_pinned =
            |version: Version| version != latest && renewal::migrates(state, &self.request.subject);
        let follows_config = |version: Version, stored: Definition| {
            annotations::follows(stored.clone(), &draft.config, version == latest)
                || (annotations::has_overrides(stored, &draft.config) && is_pinned(version))
        };
        // Do not return an earlier version if a later one has the same schema with other metadata or rules. That later version must be renewed.
        let is_outdated = |found: Version| {
            let contract = |id| Contract::of_stored(state, &self.request.subject, id);
            found != latest
                && self.repeated(state, draft, matches).is_some_and(|newest| {
                    newest.number > found.number
                        && contract(newest.id) != contract(found.id)
                        && !is_pinned(newest)
                })
        };
        let is_allowed = |version: Version, stored: Definition| {
            let is_in_place = match self.request.placement {
                Placement::Any => true,
                Placement::Latest => is_import || version == latest,
                Placement::Number(number) => version.number == number,
            };
            is_in_place
                && !version.is_deleted
                && self.request.id.is_none_or(|asked| asked == version.id)
                && (!can_renew || follows_config(version, stored))
        };
        match self.equivalent_version(state, draft, matches, is_allowed) {
            None if !can_renew || self.request.placement.number().is_some() => {
                self.version_among(state, draft, &matches.substitutes, is_allowed)
            }
            Some(found) if can_renew && self.request.id.is_none() && is_outdated(found) => None,
            found => found,
        }
    }

    /// Returns the `ids` whose schemas have the same metadata and rules as `wanted`, including the version property.
    fn with_annotations(
        &self,
        state: &State,
        ids: &[SchemaId],
        wanted: &Definition,
    ) -> Vec<SchemaId> {
        let key = |of: &Definition| (Contract::of(of), annotations::version_property(of));
        let wanted = key(wanted);
        let has_them = |id: &SchemaId| {
            state
                .schema(&self.request.subject, *id)
                .is_ok_and(|stored| key(&stored.without_text()) == wanted)
        };
        ids.iter().copied().filter(has_them).collect()
    }

    fn next_version(&self, state: &State) -> Result<i32, ApiError> {
        let highest = state
            .versions(&self.request.subject)
            .next_back()
            .map_or(0, |version| version.number);
        self.version_after(highest)
    }

    fn version_after(&self, number: i32) -> Result<i32, ApiError> {
        number.checked_add(1).ok_or_else(|| {
            not_permitted(format!(
                "Subject {} has no version number left",
                self.request.subject
            ))
        })
    }

    /// Chooses the id and the version number of a new version, outside IMPORT mode. `known` is the id of an equal schema, which is reused.
    fn place(
        &self,
        state: &State,
        draft: &Draft,
        known: Option<SchemaId>,
    ) -> Result<(SchemaId, i32), ApiError> {
        if self.request.id.is_some() {
            return Err(not_permitted(format!(
                "Subject {} is not in import mode",
                self.request.subject
            )));
        }
        let number = self.next_version(state)?;
        if self
            .request
            .placement
            .number()
            .is_some_and(|asked| asked != number)
        {
            return Err(invalid(format!(
                "the next version of the subject is {number}"
            )));
        }
        for reference in &draft.definition.references {
            let version = state.version(&self.request.subject_of(reference), reference.version);
            version
                .filter(|version| !version.is_deleted)
                .ok_or_else(|| missing(reference))?;
        }
        let context = state.context(subject::context_of(&self.request.subject));
        let highest = context.map_or(0, |context| context.highest_id().0);
        let id = known.or(highest.checked_add(1).map(SchemaId));
        Ok((
            id.ok_or_else(|| not_permitted("No schema id is left".into()))?,
            number,
        ))
    }

    fn place_import(&self, state: &State, known: &[SchemaId]) -> Result<(SchemaId, i32), ApiError> {
        let subject = &self.request.subject;
        let id = self.request.id.ok_or_else(|| {
            not_permitted(format!(
                "Subject {subject} is in import mode, so the request needs an id"
            ))
        })?;
        if state.schema(subject, id).is_ok() && !known.contains(&id) {
            return Err(not_permitted(format!(
                "Overwrite new schema with id {} is not permitted",
                id.0
            )));
        }
        let number = self
            .request
            .placement
            .number()
            .map_or_else(|| self.next_version(state), Ok)?;
        if state
            .version(subject, number)
            .is_some_and(|taken| taken.id != id)
        {
            return Err(not_permitted(format!(
                "Version {number} of subject {subject} has another schema"
            )));
        }
        Ok((id, number))
    }
}
