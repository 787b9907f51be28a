//! Creates and deletes the run's topics, and tracks the offset ranges of the run's records.

use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::Run;
use super::existing_topics::ExistingTopics;
use crate::kafka::client::cluster::{Cluster, Settings, Topic};
use crate::kafka::client::coordinator::delete_groups;
use crate::kafka::client::error::ClientError;
use crate::load::producer::ledger::Ledger;
use crate::setup::plan::LoadPlan;

/// How long to wait at the end of a run for an unavailable broker, because the audit needs it.
const COME_BACK_TIMEOUT: Duration = Duration::from_secs(60);

const COME_BACK_POLL: Duration = Duration::from_millis(500);

/// If the high watermark does not move for this long, the run stops waiting for it to reach the acknowledged offsets.
const FOLLOWERS_AWAITED: Duration = Duration::from_secs(3);

/// The records that this run produced to one topic.
pub struct ProducedTopic {
    pub topic: Arc<Topic>,
    /// By partition: this run's records have offsets in `start..end`.
    pub starts: Vec<i64>,
    pub ends: Vec<i64>,
    /// The ledger (list of sent, acknowledged and rejected records) of each of this topic's producers.
    pub ledgers: Vec<Ledger>,
}

impl ProducedTopic {
    pub fn ranges(&self) -> Vec<(i64, i64)> {
        self.starts
            .iter()
            .copied()
            .zip(self.ends.iter().copied())
            .collect()
    }

    pub fn acked_count(&self) -> u64 {
        self.ledgers
            .iter()
            .flat_map(|it| &it.streams)
            .map(|it| it.acked_count())
            .sum()
    }

    /// How many acknowledged records have offsets at or after their partition's end offset, which means that the log was truncated.
    pub fn truncated_count(&self) -> u64 {
        self.ledgers
            .iter()
            .flat_map(|ledger| ledger.streams.iter().zip(&self.ends))
            .map(|(stream, end)| stream.acked_count_from(*end))
            .sum()
    }

    pub fn offsets_advanced(&self) -> i64 {
        self.ranges().iter().map(|(start, end)| end - start).sum()
    }
}

/// The names of the run's topics: `name` for a single topic, and otherwise `name-0`, `name-1` and so on.
pub fn names(name: &str, topics: u32) -> Vec<String> {
    match topics {
        1 => vec![name.to_owned()],
        _ => (0..topics).map(|topic| format!("{name}-{topic}")).collect(),
    }
}

/// Creates the missing topics. Returns all topics with their leaders, and the names of the newly created topics.
pub fn create(
    cluster: &Cluster,
    names: &[String],
    plan: &LoadPlan,
    existing: &ExistingTopics,
) -> Result<(Vec<Arc<Topic>>, Vec<String>), ClientError> {
    let mut created = Vec::new();
    for (name, part) in names.iter().zip(plan.of_topics()) {
        if !existing.contains_key(name)
            && cluster.create_topic(
                name,
                part.partitions,
                part.replication,
                &part.topic_settings,
            )?
        {
            created.push(name.clone());
        }
    }
    let topics = names.iter().zip(plan.of_topics()).map(|(name, part)| {
        // A class spreads its records over a given number of partitions.
        let found = existing.get(name).filter(|_| plan.classes.is_empty());
        let partitions = found.map_or(part.partitions, |topic| topic.partitions);
        cluster.await_topic(name, partitions).map(Arc::new)
    });
    Ok((topics.collect::<Result<_, _>>()?, created))
}

/// The lowest `max.message.bytes` among the topics of each part of the plan. None if the brokers do
/// not describe it.
pub fn batch_limits(
    cluster: &Cluster,
    plan: &LoadPlan,
    mut names: &[String],
    created: &[String],
) -> Vec<Option<usize>> {
    let limit = |name: &String| {
        let configs = cluster.topic_settings(name).ok()?;
        configs.get("max.message.bytes")?.as_ref()?.parse().ok()
    };
    let of_part = |part: &LoadPlan| {
        let own = names.split_off(..part.topics as usize).unwrap_or_default();
        // The topics that the run created have equal configs.
        let (new, old): (Vec<_>, Vec<_>) = own.iter().partition(|name| created.contains(name));
        new.into_iter().take(1).chain(old).filter_map(limit).min()
    };
    plan.parts().iter().map(of_part).collect()
}

/// Warns if the plan's records are too large for a topic with these configs.
pub fn size_warning(plan: &LoadPlan, configs: Option<&Settings>) -> Option<String> {
    let largest_bytes = plan.largest_message_bytes();
    let limit_bytes: usize = configs?.get("max.message.bytes")?.as_ref()?.parse().ok()?;
    (largest_bytes > limit_bytes && !plan.only_reads()).then(|| {
        format!(
            "warning: records of {largest_bytes} bytes exceed the topic's max.message.bytes of {limit_bytes}, and fail unless they compress; \
             raise it with --topic-config"
        )
    })
}

/// Looks up existing topics without changing them.
pub fn existing(cluster: &Cluster, names: &[String]) -> Result<Vec<Arc<Topic>>, ClientError> {
    names
        .iter()
        .map(|name| cluster.existing_topic(name).map(Arc::new))
        .collect()
}

impl Run<'_> {
    pub(super) fn end_offsets(&self) -> Result<Vec<Vec<i64>>, ClientError> {
        self.topics
            .iter()
            .map(|topic| self.cluster.end_offsets(topic))
            .collect()
    }

    /// Fetches the end offsets with retries, because a broker that was killed during the load may still be restarting.
    pub(super) fn await_end_offsets(&mut self) -> Result<Vec<Vec<i64>>, ClientError> {
        let deadline = Instant::now() + COME_BACK_TIMEOUT;
        let mut has_announced = false;
        loop {
            match self.end_offsets() {
                Err(
                    ClientError::Connect { .. }
                    | ClientError::Io { .. }
                    | ClientError::Closed { .. },
                ) if Instant::now() < deadline && !self.interrupt.is_asked() => {
                    if !has_announced {
                        self.progress.phase("waiting for the broker", None);
                        has_announced = true;
                    }
                    sleep(COME_BACK_POLL);
                }
                ends => {
                    self.follow_leaders();
                    return ends;
                }
            }
        }
    }

    /// Waits for the high watermark: records acknowledged with acks=1 become visible only after the followers have them.
    pub(super) fn await_followers(&self, produced_topics: &mut [ProducedTopic]) {
        for it in produced_topics
            .iter_mut()
            .filter(|it| it.topic.brokers.len() > 1)
        {
            let mut moved = Instant::now();
            while (it.offsets_advanced() < it.acked_count() as i64 || it.truncated_count() > 0)
                && moved.elapsed() < FOLLOWERS_AWAITED
                && !self.interrupt.is_asked()
            {
                sleep(COME_BACK_POLL);
                if let Ok(ends) = self.cluster.end_offsets(&it.topic)
                    && ends != it.ends
                {
                    (it.ends, moved) = (ends, Instant::now());
                }
            }
        }
    }

    pub(super) fn follow_leaders(&mut self) {
        for topic in &mut self.topics {
            *topic = Arc::new(topic.with_current_leaders());
        }
    }

    /// Deletes the consumer groups of all steps.
    pub(super) fn delete_groups(&mut self) {
        let groups: Vec<String> = std::mem::take(&mut self.groups).into_iter().collect();
        if groups.is_empty() {
            return;
        }
        if let Err(error) = delete_groups(self.cluster.bootstrap(), &groups) {
            self.progress.note(&format!(
                "cannot delete groups {}: {error}",
                groups.join(", ")
            ));
        }
    }

    pub(super) fn delete_topics(&mut self, names: &[String]) {
        for name in names {
            if let Err(error) = self.cluster.delete_topic(name) {
                self.progress
                    .note(&format!("cannot delete topic {name}: {error}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_topics_are_numbered_and_one_is_not() {
        assert_eq!(names("t", 1), ["t"]);
        assert_eq!(names("t", 3), ["t-0", "t-1", "t-2"]);
    }
}
