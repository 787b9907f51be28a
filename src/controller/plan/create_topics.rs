//! Plans the creation of topics.

use std::collections::BTreeMap;

use super::placement::Placement;
use super::{mirror_topics, upgrade_gate};
use crate::command::{NewTopic, NewTopicLayout};
use crate::error::{CreateTopicError, LayoutError};
use corelog_base::config::{BrokerConfig, ConfigError, Overrides, check_topic_overrides};
use corelog_base::model::internal_topic::{
    CLUSTER_METADATA_TOPIC, OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, is_internal,
};
use corelog_base::model::limits::PARTITIONS_PER_TOPIC_MAX;
use corelog_base::model::{NodeId, PartitionIndex, TopicId, TopicName};
use corelog_io::random;
use corelog_metadata::{MetadataImage, MetadataRecord, PartitionRecord};

/// Returns, for each topic, the record that creates it or an error.
pub(super) fn plan(
    image: &MetadataImage,
    config: &BrokerConfig,
    topics: &[NewTopic],
) -> Vec<Result<MetadataRecord, CreateTopicError>> {
    let mut named: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in topics {
        *named.entry(&topic.name).or_default() += 1;
    }
    let mut placement = Placement::of(image);
    let mut dotted = DottedNames::default();
    let away = absent_coordinator(image);
    let mut plan_one = |topic: &NewTopic| {
        let name = TopicName::new(&topic.name)?;
        if named[topic.name.as_str()] > 1 {
            return Err(CreateTopicError::Twice(topic.name.clone()));
        }
        if image.topic(name.as_str()).is_some() {
            return Err(CreateTopicError::Exists(topic.name.clone()));
        }
        if let Some(node) = away.filter(|_| image.may_have_deleted(&topic.name)) {
            let name = topic.name.clone();
            return Err(CreateTopicError::CoordinatorAway { name, node });
        }
        if name.as_str() == CLUSTER_METADATA_TOPIC {
            return Err(CreateTopicError::ClusterMetadata);
        }
        if let Some(other) =
            existing_collision(image, &topic.name).or(dotted.collision(&topic.name))
        {
            return Err(CreateTopicError::Collides {
                name: topic.name.clone(),
                other: other.into(),
            });
        }
        let broker_count = placement.broker_count();
        let default_factor = match name.as_str() {
            OFFSETS_TOPIC => config.replication.offsets_factor(broker_count),
            TRANSACTION_STATE_TOPIC => config.transactions.state_factor(broker_count),
            _ => config.replication.default_factor(broker_count),
        };
        let mut partitions = layout(config, default_factor, &topic.layout, &placement)?;
        let mut overrides = overrides(&topic.settings)?;
        mirror_topics::prepare_config(&topic.name, &mut overrides)?;
        mirror_topics::set_first_epochs(&overrides, &mut partitions);
        upgrade_gate::check(image.nodes(), &overrides)?;
        config.check_topic_tiering(
            &Overrides::default(),
            &overrides,
            is_internal(name.as_str()),
        )?;
        placement.count(&partitions);
        dotted.add(&topic.name);
        Ok(MetadataRecord::TopicCreated {
            topic_id: random_topic_id().0.as_u128(),
            name: topic.name.clone(),
            partitions,
            settings: overrides
                .iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        })
    };
    topics.iter().map(&mut plan_one).collect()
}

/// A fenced broker that may still coordinate groups, because no other has replaced it. It may have
/// missed a deletion, and would then store a commit for the new topic under the old topic's id.
fn absent_coordinator(image: &MetadataImage) -> Option<NodeId> {
    let serves = |node: NodeId| image.nodes().serves(node);
    (image.topic(OFFSETS_TOPIC)?.partitions.iter())
        .filter(|state| !state.leader.is_some_and(serves))
        .flat_map(|state| state.replicas.iter().copied())
        .find(|node| !serves(*node))
}

/// Generates a random topic id as Kafka does. Its base64 form never starts with `-`, which a command line would parse as an option.
fn random_topic_id() -> TopicId {
    const DASH: u128 = 62;
    loop {
        let id = random::uuid();
        if id.as_u128() >> 122 != DASH {
            return TopicId(id);
        }
    }
}

/// The new topic names of one request that contain '.' or '_', keyed by the name with each '.' replaced by '_'. Kafka derives metric names that
/// way, so two topics must not have the same key.
#[derive(Default)]
struct DottedNames(BTreeMap<String, String>);

impl DottedNames {
    fn add(&mut self, name: &str) {
        if has_dots(name) {
            self.0.insert(without_dots(name), name.to_owned());
        }
    }

    /// Returns the known name that collides with `name`, if any.
    fn collision(&self, name: &str) -> Option<&str> {
        match has_dots(name) {
            true => self.0.get(&without_dots(name)).map(String::as_str),
            false => None,
        }
    }
}

/// Returns the existing topic whose name differs from `name` only in '.' and '_'. The search builds candidate names from left to right. It tries
/// both characters at each such position, and drops a candidate as soon as no topic name starts with it.
fn existing_collision<'a>(image: &'a MetadataImage, name: &str) -> Option<&'a str> {
    let is_in_use = |prefix: &String| {
        let next = image.topics_from(prefix).next();
        next.is_some_and(|topic| topic.name.as_str().starts_with(prefix))
    };
    let mut parts = name.split(['.', '_']);
    let mut prefixes = vec![parts.next()?.to_owned()];
    for part in parts {
        let longer = prefixes
            .iter()
            .flat_map(|prefix| ['.', '_'].map(|dot| format!("{prefix}{dot}{part}")));
        prefixes = longer.filter(is_in_use).collect();
    }
    prefixes
        .iter()
        .find_map(|name| image.topic(name))
        .map(|topic| topic.name.as_str())
}

fn has_dots(name: &str) -> bool {
    name.contains(['.', '_'])
}

fn without_dots(name: &str) -> String {
    name.replace('.', "_")
}

fn layout(
    config: &BrokerConfig,
    default_factor: i16,
    layout: &NewTopicLayout,
    placement: &Placement,
) -> Result<Vec<PartitionRecord>, LayoutError> {
    match layout {
        NewTopicLayout::Counts {
            partition_count,
            replication_factor,
        } => {
            let partition_count = if *partition_count == -1 {
                config.num_partitions
            } else {
                *partition_count
            };
            if !(1..=PARTITIONS_PER_TOPIC_MAX).contains(&partition_count) {
                return Err(LayoutError::PartitionCount);
            }
            let replication_factor = match *replication_factor {
                -1 => default_factor,
                stated => stated,
            };
            placement.spread(&[], partition_count as usize, replication_factor)
        }
        NewTopicLayout::Assigned(assigned) => {
            placement.check_room(assigned.len())?;
            assigned_layout(placement, assigned)
        }
    }
}

fn assigned_layout(
    placement: &Placement,
    assigned: &[(PartitionIndex, Vec<NodeId>)],
) -> Result<Vec<PartitionRecord>, LayoutError> {
    if assigned.is_empty() || assigned.len() > PARTITIONS_PER_TOPIC_MAX as usize {
        return Err(LayoutError::PartitionCount);
    }
    let mut by_index: Vec<Option<PartitionRecord>> = vec![None; assigned.len()];
    for (index, replicas) in assigned {
        let record = placement.assigned(replicas, assigned[0].1.len())?;
        // Reject a negative partition index. One beyond the number of assignments is skipped: a lower index is then missing, which is reported below.
        let Ok(position) = usize::try_from(index.0) else {
            return Err(LayoutError::AssignmentIndex(index.0));
        };
        if let Some(place) = by_index.get_mut(position)
            && place.replace(record).is_some()
        {
            return Err(LayoutError::AssignmentIndex(index.0));
        }
    }
    let gap = |position| LayoutError::AssignmentGap(position as i32);
    by_index
        .into_iter()
        .enumerate()
        .map(|(position, record)| record.ok_or_else(|| gap(position)))
        .collect()
}

fn overrides(settings: &[(String, Option<String>)]) -> Result<Overrides, ConfigError> {
    let mut overrides = Overrides::default();
    for (name, value) in settings {
        if overrides.get(name).is_some() {
            return Err(ConfigError::Twice(name.clone()));
        }
        let value = value
            .as_deref()
            .ok_or_else(|| ConfigError::NoValue(name.clone()))?;
        overrides.set(name, value);
    }
    check_topic_overrides(&overrides)?;
    Ok(overrides)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::{ClusterId, Partition};

    #[test]
    fn a_name_collides_if_it_differs_only_in_dots_and_underscores() {
        let names = ["a.b.x", "a_b.c", "a_b.cd", "_e."];
        let created = (1..)
            .zip(names)
            .map(|(topic_id, name)| MetadataRecord::TopicCreated {
                topic_id,
                name: name.into(),
                partitions: vec![(&Partition::new(vec![NodeId(1)])).into()],
                settings: Vec::new(),
            });
        let empty = MetadataImage::new(ClusterId::from_bits(1));
        let image = empty.apply(&created.collect::<Vec<_>>()).unwrap();
        for (name, other) in [
            ("a.b_c", Some("a_b.c")),
            (".e_", Some("_e.")),
            ("a.b", None),
            ("a.b.y", None),
            ("a", None),
        ] {
            assert_eq!(existing_collision(&image, name), other, "{name}");
        }
    }
}
