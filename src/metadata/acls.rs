//! The cluster's ACLs, indexed by resource pattern and principal.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::ops::Bound;
use std::sync::Arc;

use super::acl::{Acl, AclFilter, PatternFilter, PatternType, ResourceType};
use super::acl_policy::AclPolicy;
use corelog_base::config::AuthorizerConfig;

/// The patterns of one resource type and pattern type, by name.
type Patterns = BTreeMap<Arc<str>, Arc<PatternAcls>>;

/// A set of ACLs. A clone shares the ACLs of each resource pattern with the original until that pattern changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    patterns: BTreeMap<(ResourceType, PatternType), Arc<Patterns>>,
    count: usize,
    text_bytes: usize,
    /// Kept here, so that a change of the policy also invalidates the decisions that readers cache.
    pub(super) policy: AclPolicy,
}

/// The ACLs of one resource pattern, by principal. There is at least one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PatternAcls(BTreeMap<Arc<str>, BTreeSet<Arc<Acl>>>);

impl PatternAcls {
    /// The ACLs that name exactly this principal.
    pub fn of_principal<'a>(&'a self, principal: &str) -> impl Iterator<Item = &'a Acl> + use<'a> {
        self.0.get(principal).into_iter().flatten().map(Arc::as_ref)
    }

    fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.0.values().flatten()
    }
}

impl Acls {
    pub fn policy(&self) -> &AclPolicy {
        &self.policy
    }

    /// Whether the cluster makes a node enforce ACLs even if it has no authorizer itself.
    #[inline]
    pub fn bind_all_nodes(&self) -> bool {
        match self.policy {
            AclPolicy::Undeclared => self.count > 0,
            AclPolicy::Off => false,
            AclPolicy::Enforced(_) => true,
        }
    }

    /// Whether a node with the configs `own` enforces ACLs.
    pub fn are_enforced(&self, own: &AuthorizerConfig) -> bool {
        own.is_enabled || self.bind_all_nodes()
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// The total length of all names, principals and hosts.
    pub fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// All ACLs, sorted.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        let patterns = self.patterns.values().flat_map(|names| names.values());
        patterns.flat_map(|pattern| pattern.iter())
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        self.pattern(acl.resource_type, acl.pattern_type, &acl.name)
            .and_then(|pattern| pattern.0.get(acl.principal.as_str()))
            .is_some_and(|acls| acls.contains(acl))
    }

    /// The patterns that apply to a resource: its name, the wildcard, and each prefix of its name.
    pub fn applying_to<'a>(
        &'a self,
        resource_type: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = &'a PatternAcls> {
        let wildcard = (name != Acl::WILDCARD).then_some(Acl::WILDCARD);
        iter::once(name)
            .chain(wildcard)
            .filter_map(move |name| self.pattern(resource_type, PatternType::Literal, name))
            .chain(self.prefixes_of(resource_type, name))
    }

    /// The patterns that are prefixes of `name`, longest first. Each step finds a prefix or shortens the name, so the number of steps does
    /// not depend on the number of other patterns.
    pub fn prefixes_of<'a>(
        &'a self,
        resource_type: ResourceType,
        name: &str,
    ) -> impl Iterator<Item = &'a PatternAcls> {
        let prefixes = self.patterns.get(&(resource_type, PatternType::Prefixed));
        let mut end = Bound::Included(name);
        iter::from_fn(move || {
            loop {
                let mut candidates = prefixes?.range::<str, _>((Bound::Unbounded, end));
                let (candidate, pattern) = candidates.next_back()?;
                let pairs = name.chars().zip(candidate.chars());
                let common = pairs.take_while(|(left, right)| left == right);
                let common = &name[..common.map(|(character, _)| character.len_utf8()).sum()];
                if common.len() == candidate.len() {
                    end = Bound::Excluded(common);
                    return Some(pattern.as_ref());
                }
                end = Bound::Included(common);
            }
        })
    }

    /// The ACLs that `filter` selects, grouped by resource pattern. Only a filter without a resource name has to scan all ACLs.
    pub fn matching(&self, filter: &AclFilter) -> Vec<Arc<Acl>> {
        let candidates: Vec<&PatternAcls> = match (&filter.name, filter.pattern) {
            (Some(name), PatternFilter::Match) => {
                let types = ResourceType::ALL.iter();
                types
                    .flat_map(|resource_type| self.applying_to(*resource_type, name))
                    .collect()
            }
            (Some(name), _) => {
                let tables = self.patterns.values();
                let named = tables.filter_map(|names| names.get(name.as_str()));
                named.map(Arc::as_ref).collect()
            }
            (None, _) => {
                let all = self.patterns.values().flat_map(|names| names.values());
                all.map(Arc::as_ref).collect()
            }
        };
        let acls = candidates.into_iter().flat_map(PatternAcls::iter);
        acls.filter(|acl| filter.matches(acl)).cloned().collect()
    }

    pub(super) fn insert(&mut self, acl: &Acl) {
        let key = (acl.resource_type, acl.pattern_type);
        let names = Arc::make_mut(self.patterns.entry(key).or_default());
        let pattern = Arc::make_mut(names.entry(acl.name.as_str().into()).or_default());
        let acls = pattern.0.entry(acl.principal.as_str().into()).or_default();
        if acls.insert(Arc::new(acl.clone())) {
            self.count += 1;
            self.text_bytes += acl.text_bytes();
        }
    }

    /// Removes `acl`, and its resource pattern if that has no other ACL: `allow.everyone.if.no.acl.found` depends on whether a pattern exists.
    pub(super) fn remove(&mut self, acl: &Acl) {
        if !self.contains(acl) {
            return;
        }
        let key = (acl.resource_type, acl.pattern_type);
        let (name, principal) = (acl.name.as_str(), acl.principal.as_str());
        let names = Arc::make_mut(self.patterns.get_mut(&key).expect("the ACL exists"));
        let pattern = Arc::make_mut(names.get_mut(name).expect("the ACL exists"));
        let acls = pattern.0.get_mut(principal).expect("the ACL exists");
        acls.remove(acl);
        if acls.is_empty() {
            pattern.0.remove(principal);
        }
        if pattern.0.is_empty() {
            names.remove(name);
        }
        if names.is_empty() {
            self.patterns.remove(&key);
        }
        self.count -= 1;
        self.text_bytes -= acl.text_bytes();
    }

    fn pattern(
        &self,
        resource_type: ResourceType,
        pattern_type: PatternType,
        name: &str,
    ) -> Option<&PatternAcls> {
        let names = self.patterns.get(&(resource_type, pattern_type))?;
        names.get(name).map(Arc::as_ref)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Operation, Permission};

    fn any_acl() -> impl Strategy<Value = Acl> {
        let parts = ("[abéè*]{1,3}", any::<[bool; 3]>());
        parts.prop_map(|(name, [is_group, is_prefixed, is_bob])| Acl {
            resource_type: ResourceType::ALL[usize::from(is_group)],
            pattern_type: PatternType::ALL[usize::from(is_prefixed)],
            name,
            principal: if is_bob { "User:bob" } else { "User:ann" }.into(),
            host: Acl::WILDCARD.into(),
            operation: Operation::Read,
            permission: Permission::Allow,
        })
    }

    proptest! {
        #[test]
        fn the_index_selects_what_a_scan_selects(
            added in prop::collection::vec(any_acl(), 0..60),
            removed_count in 0..20_usize,
            name in prop::option::of("[abéè*]{0,4}"),
            pattern_code in 1..=4_i8,
        ) {
            let (mut acls, mut rebuilt) = (Acls::default(), Acls::default());
            let mut expected: BTreeSet<_> = added.iter().collect();
            added.iter().for_each(|acl| acls.insert(acl));
            for acl in added.iter().take(removed_count) {
                acls.remove(acl);
                expected.remove(acl);
            }
            expected.iter().for_each(|acl| rebuilt.insert(acl));
            prop_assert_eq!(&acls, &rebuilt);
            prop_assert_eq!(acls.count(), expected.len());

            let pattern = PatternFilter::from_code(pattern_code).unwrap();
            let filter = AclFilter { name, pattern, ..AclFilter::default() };
            let mut found = acls.matching(&filter);
            found.sort();
            expected.retain(|acl| filter.matches(acl));
            prop_assert!(found.iter().map(Arc::as_ref).eq(expected));
        }
    }
}
