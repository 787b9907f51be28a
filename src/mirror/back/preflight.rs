//! Finds what the source would refuse or expose, before anything is written to it.

use std::collections::{BTreeMap, BTreeSet};

use corelog_client::acls::Operation;

use super::partition::Returning;
use super::{OwnCommits, WayBack, plan};
use crate::acls::Policy;
use crate::wire::groups::Groups;
use crate::wire::topics::{self, Creation};
use crate::wire::{Failure, retry};

impl WayBack {
    /// Also sets each partition's `planned_end`.
    pub(super) fn obstacles(
        &mut self,
        partitions: &mut [Returning],
        commits: &OwnCommits,
    ) -> Result<Vec<String>, Failure> {
        let mut obstacles = retry(self.limit, || self.missing_rights(partitions, commits))?;
        obstacles.extend(retry(self.limit, || self.refused_growth())?);
        // One record for each topic and config shows what to change.
        let mut refused = BTreeMap::new();
        for partition in partitions
            .iter_mut()
            .filter(|partition| !partition.is_done())
        {
            let (refusals, source_end) = self.read(|client| partition.refusals(client))?;
            partition.planned_end = source_end;
            for (config, text) in refusals {
                refused
                    .entry((partition.name.topic.clone(), config))
                    .or_insert(text);
            }
        }
        obstacles.extend(refused.into_values());
        Ok(obstacles)
    }

    /// The source's user may not change ACLs, so the operator must make them agree.
    pub(super) fn further_readers(
        &mut self,
        partitions: &[Returning],
    ) -> Result<Vec<String>, Failure> {
        const SKIP: &str = "or pass --skip-acls";
        let written = partitions.iter().filter(|partition| !partition.is_done());
        let written = BTreeSet::from_iter(written.map(|partition| &partition.name.topic));
        if written.is_empty() {
            return Ok(Vec::new());
        }
        let unread = |failure: Failure, side: &str| {
            let remedy = format!("grant the {side}'s user Describe on the cluster, {SKIP}");
            failure.about(side).advising(remedy)
        };
        let Some(target) =
            Policy::read(&mut self.target).map_err(|failure| unread(failure, "target"))?
        else {
            return Ok(Vec::new());
        };
        let source = Policy::read(&mut self.source).map_err(|failure| unread(failure, "source"))?;
        let exposed = written.into_iter().filter_map(|name| {
            let reader = target.further_reader(source.as_ref(), name)?;
            Some(format!(
                "{name}: the source lets {reader} read it, and the target does not; give both the same ACLs, {SKIP}"
            ))
        });
        Ok(exposed.collect())
    }

    fn missing_rights(
        &mut self,
        partitions: &[Returning],
        commits: &OwnCommits,
    ) -> Result<Vec<String>, Failure> {
        let layout = self.source.layout_with_rights()?;
        let written = partitions.iter().filter(|partition| !partition.is_done());
        let written = written.map(|partition| &partition.name.topic).collect();
        let read: BTreeSet<_> = commits
            .values()
            .flat_map(BTreeMap::keys)
            .map(|name| &name.topic)
            .collect();
        let mut missing = Vec::new();
        for (names, operation) in [(written, Operation::Write), (read, Operation::Read)] {
            for name in names {
                if layout
                    .topics
                    .get(name)
                    .is_some_and(|topic| topic.denies(operation))
                {
                    missing.push(format!("{name}: TOPIC_AUTHORIZATION_FAILED: the source's user needs {operation} on the topic"));
                }
            }
        }
        let mut groups = Groups::list(&mut self.source)?;
        for id in commits.keys() {
            if groups.denies_commits(id)? {
                missing.push(format!("group '{id}': GROUP_AUTHORIZATION_FAILED: the source's user needs Read on the group, unless --groups leaves it out"));
            }
        }
        Ok(missing)
    }

    fn refused_growth(&mut self) -> Result<Vec<String>, Failure> {
        let counts = plan::new_counts(&self.source.layout()?, &self.mirrors);
        let refusals = topics::grow(&mut self.source, &counts, Creation::ValidateOnly)?;
        let describe = |(name, failure): (String, Failure)| {
            let failure = failure.about(format!("{name}: cannot add partitions on the source"));
            if failure.is_retriable {
                Err(failure)
            } else {
                Ok(failure.to_string())
            }
        };
        refusals.into_iter().map(describe).collect()
    }
}
