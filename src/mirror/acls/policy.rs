//! One cluster's ACLs, and the decisions that compare two clusters. Nothing here changes either.

use std::collections::{BTreeMap, BTreeSet};

use corelog_client::acls::{Acl, Operation, PatternType, Permission, ResourceType};

use crate::wire::acls::{self, Fallback};
use crate::wire::{Failure, Link};

/// The principal of the lock: an ACL that matches no client, and exists so that
/// `allow.everyone.if.no.acl.found` does not apply to its resource.
pub(super) const NOBODY: &str = "User:corelog-mirror-nobody";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Copying,
    /// The topics are fenced, so this is the last change.
    Promotion,
}

pub(crate) struct Policy {
    literal: BTreeMap<ResourceType, BTreeMap<String, BTreeSet<Acl>>>,
    /// Prefixes and wildcards.
    wide: BTreeSet<Acl>,
    pub(super) fallback: Fallback,
}

fn is_wide(acl: &Acl) -> bool {
    acl.pattern_type == PatternType::Prefixed || acl.name == Acl::WILDCARD
}

pub(super) fn lock(kind: ResourceType, name: &str) -> Acl {
    Acl {
        resource_type: kind,
        pattern_type: PatternType::Literal,
        name: name.to_owned(),
        principal: NOBODY.to_owned(),
        host: Acl::WILDCARD.to_owned(),
        operation: Operation::All,
        permission: Permission::Deny,
    }
}

fn concerns_reading(acl: &Acl, permission: Permission) -> bool {
    acl.permission == permission
        && [Operation::Read, Operation::All].contains(&acl.operation)
        && acl.principal != NOBODY
}

/// Whether `outer` names every client that `inner` names.
fn covers(outer: &Acl, inner: &Acl) -> bool {
    [Acl::EVERY_USER, &inner.principal].contains(&outer.principal.as_str())
        && [Acl::WILDCARD, &inner.host].contains(&outer.host.as_str())
}

impl Policy {
    /// `None` if the cluster has no authorizer.
    pub(crate) fn read(link: &mut Link) -> Result<Option<Self>, Failure> {
        let Some(listed) = acls::list(link).map_err(|failure| failure.about("listing the ACLs"))?
        else {
            return Ok(None);
        };
        let mut policy = Self {
            literal: BTreeMap::new(),
            wide: BTreeSet::new(),
            fallback: acls::fallback(link)?,
        };
        for acl in listed {
            if is_wide(&acl) {
                policy.wide.insert(acl);
            } else {
                let names = policy.literal.entry(acl.resource_type).or_default();
                names.entry(acl.name.clone()).or_default().insert(acl);
            }
        }
        Ok(Some(policy))
    }

    fn naming(&self, kind: ResourceType, name: &str) -> Option<&BTreeSet<Acl>> {
        self.literal.get(&kind)?.get(name)
    }

    pub(super) fn contains(&self, acl: &Acl) -> bool {
        let named = self.naming(acl.resource_type, &acl.name);
        self.wide.contains(acl) || named.is_some_and(|acls| acls.contains(acl))
    }

    pub(super) fn named_topics(&self) -> impl Iterator<Item = &String> {
        let names = self.literal.get(&ResourceType::Topic);
        names.into_iter().flat_map(BTreeMap::keys)
    }

    fn applying(&self, kind: ResourceType, name: &str) -> impl Iterator<Item = &Acl> {
        let wide = self.wide.iter().filter(move |acl| {
            acl.resource_type == kind
                && (acl.pattern_type == PatternType::Literal || name.starts_with(&acl.name))
        });
        self.naming(kind, name).into_iter().flatten().chain(wide)
    }

    pub(super) fn may_restrict(&self, kind: ResourceType, name: &str) -> bool {
        self.fallback != Fallback::Everyone || self.applying(kind, name).next().is_some()
    }

    /// The ACLs with which `target` protects its copy as this cluster protects the original. They
    /// name only that resource, so the target's own topics and groups keep their rights.
    pub(super) fn wanted(
        &self,
        target: &Self,
        (kind, name): (ResourceType, &str),
        had_acls: bool,
        stage: Stage,
    ) -> BTreeSet<Acl> {
        let mut originals = self.applying(kind, name).peekable();
        if originals.peek().is_none() {
            let is_closed = match stage {
                // An operator who deletes a topic may delete its ACLs first. The copy stays.
                Stage::Copying => had_acls || self.fallback != Fallback::Everyone,
                Stage::Promotion => self.fallback == Fallback::SuperUsers,
            };
            let needs_lock = is_closed && target.fallback != Fallback::SuperUsers;
            return BTreeSet::from_iter(needs_lock.then(|| lock(kind, name)));
        }
        let narrowed = |acl: &Acl| Acl {
            pattern_type: PatternType::Literal,
            name: name.to_owned(),
            ..acl.clone()
        };
        let missing = originals.filter(|acl| !target.wide.contains(acl));
        missing.map(narrowed).collect()
    }

    /// Whether `target` may serve a schema that this cluster hides. A subject follows the topic
    /// ACLs of its name and needs no topic, so no list of names can replace a prefix or a wildcard.
    pub(super) fn hides_more_subjects_than(&self, target: &Self) -> bool {
        let of_topics = |acl: &&Acl| acl.resource_type == ResourceType::Topic;
        let mut patterns = target.wide.iter().filter(of_topics);
        let is_open = target.fallback != Fallback::SuperUsers
            && !patterns.any(|acl| acl.pattern_type == PatternType::Literal);
        let mut missing = self.wide.difference(&target.wide).filter(of_topics);
        is_open && self.fallback == Fallback::SuperUsers
            || missing.any(|acl| is_open || acl.permission == Permission::Deny)
    }

    /// A client that may not read `topic` here, but could in `other`. `None` has no authorizer.
    pub(crate) fn further_reader(&self, other: Option<&Self>, topic: &str) -> Option<String> {
        let of =
            |policy: &Self| Vec::from_iter(policy.applying(ResourceType::Topic, topic).cloned());
        let (own, theirs) = (of(self), other.map(of).unwrap_or_default());
        if own.is_empty() && self.fallback != Fallback::SuperUsers {
            return None;
        }
        let reading = |acls: &[Acl], permission| {
            let found = acls.iter().filter(|acl| concerns_reading(acl, permission));
            Vec::from_iter(found.cloned())
        };
        let mut granted = reading(&theirs, Permission::Allow);
        if theirs.is_empty() && other.is_none_or(|other| other.fallback == Fallback::Everyone) {
            granted.push(Acl {
                principal: Acl::EVERY_USER.to_owned(),
                ..lock(ResourceType::Topic, topic)
            });
        }
        let is_named = |acls: &[Acl], client: &Acl| acls.iter().any(|acl| covers(acl, client));
        let (allowed, refused) = (
            reading(&own, Permission::Allow),
            reading(&theirs, Permission::Deny),
        );
        let denied = reading(&own, Permission::Deny);
        let unlisted = granted.iter().filter(|grant| !is_named(&allowed, grant));
        let excluded = denied.iter().filter(|denial| {
            let mut principals = granted.iter().map(|grant| grant.principal.as_str());
            principals.any(|principal| {
                principal == denial.principal
                    || [principal, &denial.principal].contains(&Acl::EVERY_USER)
            })
        });
        let mut readers = unlisted
            .chain(excluded)
            .filter(|client| !is_named(&refused, client));
        readers.next().map(|client| client.principal.clone())
    }
}
