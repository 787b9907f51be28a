//! Creates mirror topics, and adds the partitions that their sources have gained.

use std::collections::BTreeMap;

use corelog_base::model::mirror::{MIRROR_CONFIG, MirrorConfig, MirrorState, first_epoch_above};
use corelog_base::model::{LeaderEpoch, TopicId};
use corelog_client::topics::NewTopic;

use crate::configs;
use crate::state::{Problem, ProblemKind, STATE_TOPIC};
use crate::wire::topics::{self, Creation, TOPICS_PER_REQUEST_MAX};
use crate::wire::{Failure, INVALID_REPLICATION_FACTOR, Layout, Link};

fn mirror_config(source: &Layout, topic: TopicId, epoch: LeaderEpoch) -> Option<(String, String)> {
    let config = MirrorConfig {
        state: MirrorState::Copying,
        first_epoch: first_epoch_above(epoch)?,
        source_topic: topic.to_string(),
        source_cluster: source.cluster_id.clone(),
    };
    Some((MIRROR_CONFIG.to_owned(), config.to_string()))
}

/// Fails if the target is Kafka or an older Corelog, before anything is written to it.
pub(super) fn check_support(target: &mut Link, source: &Layout) -> Result<(), Failure> {
    let topic = NewTopic {
        name: STATE_TOPIC.to_owned(),
        partitions: Some(1),
        replication: Some(1),
        settings: Vec::from_iter(mirror_config(source, TopicId::ZERO, LeaderEpoch::FIRST)),
    };
    topics::none_refused(topics::create(target, &[topic], Creation::ValidateOnly)?)
}

/// Returns why each topic that was not created failed. Without `replication`, a topic gets the
/// source's replication factor, or the target's default if that is higher.
pub(super) fn create(
    source: &mut Link,
    target: &mut Link,
    layout: &Layout,
    names: &[&String],
    replication: Option<i16>,
) -> Result<BTreeMap<String, Problem>, Problem> {
    let mut problems = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST_MAX) {
        let (described, unread) = topics::describe(source, names, None)
            .map_err(|failure| Problem::at_source(&failure))?;
        problems.extend(
            unread.into_iter().map(|(name, failure)| {
                (name, Problem::at_source(&failure.about("DescribeConfigs")))
            }),
        );
        let asked = if replication.is_some() { &[] } else { names };
        let (defaults, mut refusals) = topics::default_replication(target, asked)
            .map_err(|failure| Problem::at_target(&failure))?;
        let mut new_topics = Vec::new();
        for (name, configs) in described {
            let Some(original) = layout
                .topics
                .get(&name)
                .filter(|_| !refusals.contains_key(&name))
            else {
                continue;
            };
            let epoch = original.leaders.iter().map(|leader| leader.epoch).max();
            let Some(config) =
                mirror_config(layout, original.id, epoch.unwrap_or(LeaderEpoch::FIRST))
            else {
                problems.insert(
                    name,
                    Problem::new(
                        ProblemKind::Rejected,
                        "the source's leader epochs are too high",
                    ),
                );
                continue;
            };
            let settings = configs::wanted(&configs)
                .overrides
                .into_iter()
                .chain([config])
                .collect();
            let default = defaults.get(&name).copied();
            // A topic that takes the target's default grows with the target's brokers.
            let of_source = Some(original.replication_factor() as i16);
            let replication = replication.or(of_source.filter(|_| default < of_source));
            new_topics.push(NewTopic {
                name,
                partitions: Some(original.leaders.len() as i32),
                replication,
                settings,
            });
        }
        refusals.extend(
            topics::create(target, &new_topics, Creation::Create)
                .map_err(|failure| Problem::at_target(&failure))?,
        );
        for (name, failure) in refusals {
            let mut problem = Problem::at_target(&failure.clone().about("CreateTopics"));
            if let Some(original) = layout.topics.get(&name)
                && replication.is_none()
                && failure.is(INVALID_REPLICATION_FACTOR)
            {
                problem.message += &format!(
                    "; the source has replication factor {}, and a copy gets a lower one only with `mirror run --replication-factor`",
                    original.replication_factor()
                );
            }
            problems.insert(name, problem);
        }
    }
    Ok(problems)
}

/// Returns a warning for each topic that could not grow.
pub(super) fn grow(target: &mut Link, counts: &[(&String, usize)]) -> Result<Vec<String>, Failure> {
    let refusals = topics::grow(target, counts, Creation::Create)?.into_iter();
    Ok(refusals
        .map(|(name, failure)| {
            format!("topic '{name}': cannot add the source's new partitions: {failure}")
        })
        .collect())
}
