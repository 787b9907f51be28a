//! Finds the source of existing mirror topics, and checks that it is the right cluster.

use corelog_base::model::SecurityProtocol;

use crate::error::MirrorError;
use crate::inventory::MirrorTopics;
use crate::pattern::Pattern;
use crate::state::Store;
use crate::wire::{Endpoint, Layout, Link};

pub(crate) fn is_secured(endpoint: &Endpoint) -> bool {
    endpoint.security.protocol() != SecurityProtocol::Plaintext
}

/// Connects to the source of `topics`: at the addresses in `given`, or else at the recorded ones.
pub(crate) fn connect(
    given: &Endpoint,
    store: &Store,
    topics: &MirrorTopics,
) -> Result<(Link, Layout), MirrorError> {
    let mut endpoint = given.clone();
    if endpoint.addresses.is_empty() {
        // Every client that may write to the state topic could redirect the login.
        if given.security.has_credentials() {
            return Err(MirrorError::SourceUnnamed);
        }
        let cluster = topics
            .values()
            .next()
            .map(|topic| &topic.config.source_cluster);
        let mut runs = store.runs().into_iter();
        let run = runs.find(|run| {
            Some(&run.source_cluster) == cluster && run.is_secured == is_secured(given)
        });
        endpoint.addresses = run.ok_or(MirrorError::SourceUnknown)?.source_addresses;
    }
    let mut link = Link::new(&endpoint);
    let layout = link.layout().map_err(MirrorError::Source)?;
    check_cluster(&layout, topics)?;
    Ok((link, layout))
}

pub(crate) fn check_cluster(source: &Layout, topics: &MirrorTopics) -> Result<(), MirrorError> {
    match topics
        .iter()
        .find(|(_, topic)| topic.config.source_cluster != source.cluster_id)
    {
        None => Ok(()),
        Some((name, topic)) => Err(MirrorError::WrongSource {
            topic: name.clone(),
            expected: topic.config.source_cluster.clone(),
            found: source.cluster_id.clone(),
        }),
    }
}

/// Matches the groups that the latest `mirror run` of any of `topics` selected.
pub(crate) fn recorded_groups(store: &Store, topics: &MirrorTopics) -> Pattern {
    let mut uncovered: Vec<_> = topics.iter().collect();
    let mut alternatives = Vec::new();
    for run in store.runs() {
        let (pattern, count) = (
            run.topics.parse::<Pattern>().unwrap_or_default(),
            uncovered.len(),
        );
        uncovered.retain(|(name, topic)| {
            topic.config.source_cluster != run.source_cluster || !pattern.matches(name)
        });
        if uncovered.len() < count {
            alternatives.push(run.groups);
        }
    }
    Pattern::union(&alternatives)
        .ok()
        .filter(|_| uncovered.is_empty())
        .unwrap_or_default()
}
