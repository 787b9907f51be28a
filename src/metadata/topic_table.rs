//! The topics of an image, stored so that two images share most of the table. A change copies one bucket and the pointers to the others,
//! and a comparison of two images skips the buckets that they share.

use std::fmt;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::delta::TopicChange;
use super::topic::Topic;
use corelog_base::model::{TopicId, TopicName};

const BUCKET_COUNT: usize = 128;

/// The sorted topic names are stored in copy-on-write arrays ("runs"). A run that grows beyond this length is split in two.
const RUN_NAMES_MAX: usize = 256;

type Bucket = Arc<FxHashMap<TopicId, Arc<Topic>>>;
type Run = Arc<Vec<(TopicName, TopicId)>>;

#[derive(Clone)]
pub(super) struct TopicTable {
    buckets: Arc<[Bucket; BUCKET_COUNT]>,
    /// All topic names in sorted order, divided into consecutive copy-on-write arrays ("runs"). No run is empty.
    runs: Arc<Vec<Run>>,
}

impl TopicTable {
    pub fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.buckets[bucket_of(id)].get(&id)
    }

    pub fn by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        let (run, position) = self.locate(name);
        let (found, id) = self.runs.get(run)?.get(position)?;
        self.by_id(*id).filter(|_| found.as_str() == name)
    }

    /// The topics whose name is `first` or sorts after it, sorted by name.
    pub fn sorted_from<'a>(
        &'a self,
        first: &str,
    ) -> impl Iterator<Item = &'a Arc<Topic>> + use<'a> {
        let (run, position) = self.locate(first);
        let names = self.runs[run..].iter().flat_map(|run| run.iter());
        names.skip(position).filter_map(|(_, id)| self.by_id(*id))
    }

    /// Returns the topic for modification. The caller must not change the topic's id or name.
    pub fn get_mut(&mut self, id: TopicId) -> Option<&mut Topic> {
        self.bucket_mut(id).get_mut(&id).map(Arc::make_mut)
    }

    /// Adds a topic. Neither its id nor its name may be in use.
    pub fn insert(&mut self, topic: Topic) {
        let (number, position) = self.locate(topic.name.as_str());
        let runs = Arc::make_mut(&mut self.runs);
        if runs.is_empty() {
            runs.push(Run::default());
        }
        let run = Arc::make_mut(&mut runs[number]);
        run.insert(position, (topic.name.clone(), topic.id));
        if run.len() > RUN_NAMES_MAX {
            let upper = run.split_off(RUN_NAMES_MAX / 2);
            runs.insert(number + 1, Arc::new(upper));
        }
        self.bucket_mut(topic.id).insert(topic.id, Arc::new(topic));
    }

    pub fn remove(&mut self, id: TopicId) -> Option<Arc<Topic>> {
        let topic = self.bucket_mut(id).remove(&id)?;
        let (number, position) = self.locate(topic.name.as_str());
        let runs = Arc::make_mut(&mut self.runs);
        Arc::make_mut(&mut runs[number]).remove(position);
        if runs[number].is_empty() {
            runs.remove(number);
        }
        Some(topic)
    }

    /// The topics that have changed since `earlier`: first the deleted topics, then the others, each group sorted by name.
    pub fn changes_since(&self, earlier: &Self) -> Vec<TopicChange> {
        let mut changes = Vec::new();
        let buckets = earlier.buckets.iter().zip(self.buckets.iter());
        for (old, new) in buckets.filter(|(old, new)| !Arc::ptr_eq(old, new)) {
            let deleted = old.keys().filter(|id| !new.contains_key(id));
            let changed = new.iter().filter(|(id, after)| {
                !old.get(id).is_some_and(|before| Arc::ptr_eq(before, after))
            });
            changes.extend(
                deleted
                    .chain(changed.map(|(id, _)| id))
                    .map(|id| TopicChange {
                        before: old.get(id).cloned(),
                        after: new.get(id).cloned(),
                    }),
            );
        }
        changes.sort_by_cached_key(|change| {
            let topic = change.after.as_ref().or(change.before.as_ref());
            (
                change.after.is_some(),
                topic.map(|topic| topic.name.clone()),
            )
        });
        changes
    }

    /// Where `name` is or would be inserted in the sorted names: the index into `runs`, and the position in that run.
    fn locate(&self, name: &str) -> (usize, usize) {
        let number = self
            .runs
            .partition_point(|run| run[0].0.as_str() <= name)
            .saturating_sub(1);
        let position = |run: &Run| run.partition_point(|(other, _)| other.as_str() < name);
        (number, self.runs.get(number).map_or(0, position))
    }

    fn bucket_mut(&mut self, id: TopicId) -> &mut FxHashMap<TopicId, Arc<Topic>> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.buckets)[bucket_of(id)])
    }
}

/// The bucket that holds the topic. The low bits of a topic id are random, so they need no hashing.
fn bucket_of(id: TopicId) -> usize {
    id.0.as_u128() as usize % BUCKET_COUNT
}

impl Default for TopicTable {
    fn default() -> Self {
        let empty = Bucket::default();
        Self {
            buckets: Arc::new(std::array::from_fn(|_| empty.clone())),
            runs: Arc::default(),
        }
    }
}

/// Compares only the topics. Ignores `runs`, because how the sorted names are divided depends on the order of past changes.
impl PartialEq for TopicTable {
    fn eq(&self, other: &Self) -> bool {
        self.buckets == other.buckets
    }
}

impl Eq for TopicTable {}

impl fmt::Debug for TopicTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.sorted_from("")).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn id(number: u32) -> TopicId {
        TopicId(uuid::Uuid::from_u128(number.into()))
    }

    fn topic(number: u32) -> Topic {
        Topic {
            id: id(number),
            name: TopicName::new(&format!("t{number}")).unwrap(),
            partitions: Default::default(),
            overrides: Default::default(),
            growth: None,
        }
    }

    #[test]
    fn topics_stay_sorted_and_are_found_while_runs_split_and_empty() {
        let (mut table, mut names) = (TopicTable::default(), BTreeSet::new());
        // The first pass inserts 1,000 topics in a scattered order, and the second removes them.
        for (step, number) in (0..2_000).map(|step| (step, step * 387 % 1_000)) {
            let name = format!("t{number}");
            if names.remove(&name) {
                assert_eq!(table.remove(id(number)).unwrap().id, id(number));
            } else {
                table.insert(topic(number));
                names.insert(name.clone());
            }
            assert_eq!(table.by_name(&name).is_some(), names.contains(&name));
            if step % 100 == 99 {
                let listed = table.sorted_from(&name).map(|topic| topic.name.as_str());
                assert!(listed.eq(names.range(name..).map(String::as_str)));
                assert!(names.iter().all(|name| table.by_name(name).is_some()));
            }
        }
        assert!(table.runs.is_empty());
    }

    #[test]
    fn a_change_copies_one_bucket_and_one_run() {
        let mut before = TopicTable::default();
        (0..2_000).for_each(|number| before.insert(topic(number)));
        let mut after = before.clone();
        after.remove(id(7));
        let buckets = after
            .buckets
            .iter()
            .filter(|bucket| Arc::strong_count(bucket) == 1);
        let runs = after.runs.iter().filter(|run| Arc::strong_count(run) == 1);
        assert_eq!((buckets.count(), runs.count()), (1, 1));
        let [change] = &after.changes_since(&before)[..] else {
            panic!("one topic has changed");
        };
        assert_eq!(change.deleted().unwrap().id, id(7));
    }
}
