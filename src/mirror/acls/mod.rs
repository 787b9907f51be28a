//! Gives each copy the ACLs of its original, before the copy exists and until its promotion.
//!
//! Owns: the ACLs that the mirror has added to the target, and their record. It removes no other.
//! Must never know: how records and commits are copied. The caller holds back what is unprotected.
//! Runs on: the calling thread.
//! After a crash: an ACL is recorded before it is created, and forgotten after it is deleted.

mod policy;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use corelog_client::acls::{Acl, Operation, PatternType, Permission, ResourceType};
use corelog_client::error::ErrorCode;

use crate::error::listing;
use crate::inventory::MirrorTopics;
use crate::state::{self, Entry, Key, Problem, ProblemKind, STATE_TOPIC, Store};
use crate::wire::acls::{self, Fallback};
use crate::wire::{Failure, Layout, Link};
pub(crate) use policy::{Policy, Stage};

const SCHEMAS_TOPIC: &str = "_schemas";
const SKIP: &str = "`mirror run --skip-acls` copies without ACLs";

/// The resources that must not be copied now, each with the reason.
pub(crate) type Unprotected = BTreeMap<String, Failure>;

/// An ACL that the mirror has added for the resource in the record's key, with Kafka's codes.
#[derive(Serialize, Deserialize)]
struct AddedAcl {
    principal: String,
    host: String,
    operation: i8,
    permission: i8,
}

/// Both clusters' ACLs at one moment.
pub(crate) enum AclCopy {
    /// The source has no authorizer, or the operator has said `--skip-acls`.
    Needless,
    /// The source's ACLs are unknown, but the target admits only those whom its own ACLs name.
    Unread(Failure),
    Impossible(Failure),
    /// The target has no authorizer.
    Unenforced(Policy),
    Possible {
        source: Policy,
        target: Policy,
    },
}

impl AclCopy {
    pub(crate) fn read(source: &mut Link, target: &mut Link, store: &mut Store) -> Self {
        let original = match Policy::read(source).map_err(|failure| failure.about("source")) {
            Ok(None) => return Self::Needless,
            Ok(Some(original)) => Ok(original),
            Err(failure) if failure.is_retriable => return Self::Impossible(failure),
            Err(failure) => Err(failure),
        };
        // The record is read last, so it has every listed ACL that a second mirror has added.
        let own = Policy::read(target).and_then(|own| store.refresh(target).map(|()| own));
        match (original, own) {
            (_, Err(failure)) => Self::Impossible(failure.about("target")),
            (Ok(source), Ok(Some(target))) => Self::Possible { source, target },
            (Ok(source), Ok(None)) => Self::Unenforced(source),
            (Err(failure), Ok(Some(own))) if own.fallback == Fallback::SuperUsers => {
                Self::Unread(failure)
            }
            (Err(failure), Ok(_)) => Self::Impossible(failure.advising(format!(
                "grant the source's user Describe on the cluster, or {SKIP}"
            ))),
        }
    }

    pub(crate) fn warning(&self) -> Option<String> {
        let Self::Unread(failure) = self else {
            return None;
        };
        Some(format!(
            "no ACLs are copied, so only the target's own apply: {failure}"
        ))
    }

    /// Protects the topics `names`, which are copies or are missing from `layout`, the target's.
    pub(crate) fn protect_topics(
        &self,
        link: &mut Link,
        store: &Store,
        layout: &Layout,
        names: &[&String],
        stage: Stage,
    ) -> Unprotected {
        let Self::Possible { source, target } = self else {
            return self.protect(link, store, ResourceType::Topic, names, stage);
        };
        let mut wanted = BTreeSet::from_iter(names.iter().map(|&name| name.clone()));
        let has_schemas = wanted.contains(SCHEMAS_TOPIC);
        let mut subjects = BTreeSet::new();
        if has_schemas {
            let prefix = Key::Acls(ResourceType::Topic, "").to_string();
            let recorded = store.under::<Vec<AddedAcl>>(&prefix).into_iter();
            subjects.extend(recorded.map(|(name, _)| name.to_owned()));
            subjects.extend(source.named_topics().cloned());
            subjects.retain(|name| !layout.topics.contains_key(name) && !wanted.contains(name));
            wanted.extend(subjects.iter().cloned());
        }
        // A topic that an ACL hides from the mirror is the target's own, and keeps its rights.
        let absent = wanted
            .iter()
            .filter(|name| !layout.topics.contains_key(*name));
        let mut unprotected = match link.layout_of(&Vec::from_iter(absent.map(String::as_str))) {
            Ok(asked) => asked.failures,
            Err(failure) => return each(names, &failure.about("target")),
        };
        unprotected.retain(|_, failure| !failure.is(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        wanted.retain(|name| !unprotected.contains_key(name));
        unprotected.retain(|name, _| !subjects.contains(name));
        for failure in unprotected.values_mut() {
            *failure = failure.clone().about("target");
        }
        let wanted = Vec::from_iter(&wanted);
        for (name, failure) in self.protect(link, store, ResourceType::Topic, &wanted, stage) {
            let is_subject = subjects.contains(&name);
            unprotected.insert(
                if is_subject {
                    SCHEMAS_TOPIC.to_owned()
                } else {
                    name
                },
                failure,
            );
        }
        if has_schemas && source.hides_more_subjects_than(target) {
            let message = format!(
                "the target's registry would serve subjects that the source hides; run the output \
                 of `corelog migrate script` and give both clusters the same \
                 allow.everyone.if.no.acl.found, or {SKIP}"
            );
            unprotected.insert(SCHEMAS_TOPIC.to_owned(), Failure::lasting(message));
        }
        unprotected
    }

    pub(crate) fn protect(
        &self,
        link: &mut Link,
        store: &Store,
        kind: ResourceType,
        names: &[&String],
        stage: Stage,
    ) -> Unprotected {
        match self {
            Self::Needless | Self::Unread(_) => Unprotected::new(),
            Self::Impossible(failure) => each(names, failure),
            Self::Unenforced(source) => {
                let failure = Failure::lasting(format!(
                    "the source has ACLs, and the target would let everyone read the copy; set \
                     authorizer.class.name there, or {SKIP}"
                ));
                let mut unprotected = each(names, &failure);
                unprotected.retain(|name, _| source.may_restrict(kind, name));
                unprotected
            }
            Self::Possible { source, target } => {
                // A mirror keeps running beside a promotion, and must not lock these groups again.
                // `read` refreshes the store last, so a removed lock implies a recorded promotion.
                let switched = match kind {
                    ResourceType::Group => store.groups_of_promoted_topics(),
                    _ => BTreeSet::new(),
                };
                let changes = names.iter().filter_map(|&name| {
                    let is_switched = switched.contains(name.as_str());
                    let stage = if is_switched { Stage::Promotion } else { stage };
                    let added = added(store, kind, name);
                    let wanted = source.wanted(target, (kind, name), !added.is_empty(), stage);
                    Change::new(Key::Acls(kind, name), added, wanted, target)
                });
                let changes = Vec::from_iter(changes);
                let about = |failure: Failure| failure.about("target: copying the ACLs");
                match apply(link, &changes) {
                    Ok(refused) => refused
                        .into_iter()
                        .map(|(name, failure)| (name, about(failure)))
                        .collect(),
                    Err(failure) => {
                        let changed = changes
                            .iter()
                            .flat_map(|change| change.missing.iter().chain(&change.obsolete));
                        each(
                            &Vec::from_iter(changed.map(|acl| &acl.name)),
                            &about(failure),
                        )
                    }
                }
            }
        }
    }

    /// Whether the state topic, which has the groups' commits, could be open to every client.
    pub(crate) fn needs_state_lock(&self) -> bool {
        matches!(self, Self::Possible { target, .. } if target.fallback != Fallback::SuperUsers)
    }
}

/// Closes the state topic to clients without an ACL. Returns a warning if the mirror's user is one.
pub(crate) fn lock_state_topic(link: &mut Link) -> Result<Option<String>, Failure> {
    let lock = policy::lock(ResourceType::Topic, STATE_TOPIC);
    if let Some((_, failure)) = acls::create(link, &[&lock])?.pop() {
        return Err(failure);
    }
    let failures = link.layout_of(&[STATE_TOPIC])?.failures;
    if !failures.values().any(Failure::is_denied) {
        return Ok(None);
    }
    acls::delete(link, &[&lock])?;
    Ok(Some(format!(
        "every client may use '{STATE_TOPIC}'; grant the target's user All on that topic"
    )))
}

/// Names the locks that remain on the promoted `topics` and their groups.
pub(crate) fn lock_warning(store: &Store, topics: &MirrorTopics) -> Option<String> {
    let is_locked = |kind, name| added(store, kind, name).contains(&policy::lock(kind, name));
    let groups = topics.values().flat_map(|topic| {
        let commits = store.under::<IgnoredAny>(&Key::Group(topic.id, "").to_string());
        commits.into_iter().map(|(id, _)| id)
    });
    let groups = BTreeSet::from_iter(groups.filter(|id| is_locked(ResourceType::Group, id)));
    let names = topics.keys().map(String::as_str);
    let flags = names
        .filter(|name| is_locked(ResourceType::Topic, name))
        .map(|name| format!("--topic {name}"))
        .chain(groups.iter().map(|id| format!("--group {id}")));
    let what = format!(
        "these stay closed to clients without an ACL, as the source's may be; to open one, pass it \
         to `corelog acl remove --principal {} --yes`",
        policy::NOBODY
    );
    listing(&what, &Vec::from_iter(flags))
}

pub(crate) fn problem(failure: &Failure) -> Problem {
    Problem::new(ProblemKind::of(failure), failure)
}

fn each(names: &[&String], failure: &Failure) -> Unprotected {
    let failures = names.iter().map(|&name| (name.clone(), failure.clone()));
    failures.collect()
}

fn added(store: &Store, kind: ResourceType, name: &str) -> BTreeSet<Acl> {
    let stored: Vec<AddedAcl> = store.get(&Key::Acls(kind, name)).unwrap_or_default();
    let acls = stored.into_iter().filter_map(|acl| {
        Some(Acl {
            resource_type: kind,
            pattern_type: PatternType::Literal,
            name: name.to_owned(),
            principal: acl.principal,
            host: acl.host,
            operation: Operation::from_code(acl.operation)?,
            permission: Permission::from_code(acl.permission)?,
        })
    });
    acls.collect()
}

/// What one resource needs.
struct Change<'a> {
    key: Key<'a>,
    missing: Vec<Acl>,
    obsolete: Vec<Acl>,
    /// The mirror's ACLs, with `missing` and `obsolete`.
    added: BTreeSet<Acl>,
    is_recorded: bool,
}

impl<'a> Change<'a> {
    fn new(
        key: Key<'a>,
        mut added: BTreeSet<Acl>,
        wanted: BTreeSet<Acl>,
        target: &Policy,
    ) -> Option<Self> {
        let obsolete = Vec::from_iter(added.difference(&wanted).cloned());
        let missing = Vec::from_iter(wanted.into_iter().filter(|acl| !target.contains(acl)));
        let is_recorded = missing.iter().all(|acl| added.contains(acl));
        added.extend(missing.iter().cloned());
        (!missing.is_empty() || !obsolete.is_empty()).then_some(Self {
            key,
            missing,
            obsolete,
            added,
            is_recorded,
        })
    }

    fn record(&self, without: &[Acl]) -> Entry {
        let kept = self.added.iter().filter(|acl| !without.contains(acl));
        let stored = kept.map(|acl| AddedAcl {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code(),
            permission: acl.permission.code(),
        });
        Entry::new(&self.key, &Vec::from_iter(stored))
    }
}

/// Denials come first and removals last, so no client gains a right that neither state gives it.
fn apply(link: &mut Link, changes: &[Change<'_>]) -> Result<Unprotected, Failure> {
    let unrecorded = changes.iter().filter(|change| !change.is_recorded);
    state::write(
        link,
        &Vec::from_iter(unrecorded.map(|change| change.record(&[]))),
    )?;
    let mut refused = Unprotected::new();
    for permission in [Permission::Deny, Permission::Allow] {
        let missing = changes.iter().flat_map(|change| &change.missing);
        let missing =
            missing.filter(|acl| acl.permission == permission && !refused.contains_key(&acl.name));
        for (acl, failure) in acls::create(link, &Vec::from_iter(missing))? {
            refused.insert(acl.name.clone(), failure);
        }
    }
    let shrinking = Vec::from_iter(changes.iter().filter(|change| {
        change
            .obsolete
            .first()
            .is_some_and(|acl| !refused.contains_key(&acl.name))
    }));
    for permission in [Permission::Allow, Permission::Deny] {
        let obsolete = shrinking.iter().flat_map(|change| &change.obsolete);
        acls::delete(
            link,
            &Vec::from_iter(obsolete.filter(|acl| acl.permission == permission)),
        )?;
    }
    let records = shrinking
        .iter()
        .map(|change| change.record(&change.obsolete));
    state::write(link, &Vec::from_iter(records))?;
    Ok(refused)
}
