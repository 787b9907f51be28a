//! Loads a cluster's backup, and adds it to the topic `_schemas` of a running cluster. That cluster's registry may be on or off.

use std::thread;
use std::time::Duration;

use super::contents::Contents;
use super::history::{Extent, History, is_lost};
use super::merge::{Merge, Renaming, reservation};
use super::upload::{Upload, Uploader};
use super::{BackupError, topic_reader};
use crate::log::topic::{TOPIC, new_topic, partition};
use crate::log::writer::batch_of;
use crate::state::record::Record;
use crate::state::subject::DEFAULT_CONTEXT;
use corelog_base::model::{IsolationLevel, Offset, TopicId};
use corelog_client::cluster::Cluster;
use corelog_client::configs::Resource;
use corelog_client::error::ErrorCode;
use corelog_client::fetch::is_out_of_range;
use corelog_metadata::ClusterId;
use corelog_tiering::{Store, StoreError};

/// The most listings of one history. A running cluster may replace its last page between the listing and the read, which needs a new listing.
const LISTINGS_MAX: usize = 20;

/// The most attempts to append the schemas. An attempt fails if another change is appended first, or if the leader of `_schemas` changes.
const ATTEMPTS_MAX: usize = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The most bytes of keys and values in one batch. A larger record has its own batch.
const BATCH_BYTES_MAX: usize = 256 * 1024;

/// The schemas in one cluster's backup in the remote store.
#[derive(Default)]
pub struct StoredSchemas {
    contents: Contents,
    losses: Vec<String>,
}

pub struct RestoreTarget<'a> {
    pub client: &'a mut Cluster,
    pub cluster: ClusterId,
    pub store: &'a Store,
    /// The replication factor with which `_schemas` is created if it does not exist.
    pub replication_factor: i16,
    /// The lowest `schema.registry.memory.bytes` that a broker sets.
    pub memory_bytes_max: Option<usize>,
}

#[derive(Debug, Default)]
pub struct RestoredSchemas {
    pub added_version_count: usize,
    pub warnings: Vec<String>,
}

impl StoredSchemas {
    /// Reads and merges all histories of the cluster's backup. Returns `None` if the remote store has no such backup.
    pub fn load(store: &Store, cluster: ClusterId) -> Result<Option<Self>, StoreError> {
        let mut histories = History::all(store, cluster)?;
        let Some(mut newest) = histories.pop() else {
            return Ok(None);
        };
        let mut all = Self::of_history(&mut newest)?;
        for history in histories.iter_mut().rev() {
            let older = Self::of_history(history)?;
            all.losses.extend(older.losses);
            match Merge::plan(&older.contents, &all.contents) {
                Ok(merge) => all.contents.apply_all(&merge.records),
                Err(conflicts) => {
                    all.reserve_ids_of(&older.contents);
                    all.losses.push(format!(
                        "the old cluster replaced the schemas in {}, so older records may decode wrongly: {conflicts}",
                        history.url()
                    ));
                }
            }
        }
        Ok(Some(all))
    }

    fn of_history(history: &mut History) -> Result<Self, StoreError> {
        let (mut stored, mut position, mut listing_count) = (Self::default(), Offset::ZERO, 1);
        let mut lost_count = 0;
        while let Some(extent) = history.extent_at(position) {
            let (end, loss) = match extent {
                Extent::Gap(gap) => {
                    let (url, last) = (history.url(), gap.end.plus(-1));
                    (
                        gap.end,
                        format!("{url} lacks the offsets {position} to {last}"),
                    )
                }
                Extent::Page(offsets) => match history.read(&offsets) {
                    Ok(page) => {
                        let unseen = (page.records().iter()).filter(|(at, _)| *at >= position);
                        unseen.for_each(|(_, record)| stored.contents.apply(record));
                        position = offsets.end;
                        continue;
                    }
                    Err(error) if error.is_not_found() && listing_count < LISTINGS_MAX => {
                        listing_count += 1;
                        history.list_again()?;
                        if history.extent_at(position).is_some() {
                            continue;
                        }
                        (offsets.end, error.to_string())
                    }
                    Err(error) if is_lost(&error) => (offsets.end, error.to_string()),
                    Err(error) => return Err(error),
                },
            };
            stored.losses.push(loss);
            lost_count += end.0 - position.0;
            position = end;
        }
        if lost_count > 0 {
            stored.reserve_lost_ids(i32::try_from(lost_count).unwrap_or(i32::MAX));
        }
        Ok(stored)
    }

    /// Reserves `count` more ids in every context, because each of the `count` lost records may have had a new id in any context.
    fn reserve_lost_ids(&mut self, count: i32) {
        let state = self.contents.state();
        let contexts = state
            .contexts()
            .map(|(name, _)| name)
            .chain([DEFAULT_CONTEXT]);
        let records: Vec<_> = contexts
            .map(|name| reservation(state, name, count))
            .collect();
        self.contents.apply_all(&records);
    }

    fn reserve_ids_of(&mut self, other: &Contents) {
        for (name, _) in other.state().contexts() {
            self.contents.apply(&reservation(other.state(), name, 0));
        }
    }

    /// The parts of the backup that cannot be used. A restore leaves them out.
    pub fn losses(&self) -> &[String] {
        &self.losses
    }

    /// Adds the schemas to the target cluster. Returns once they are committed in its `_schemas` and are in its own backup. Conflicts are found
    /// before anything is written.
    pub fn restore(
        mut self,
        renaming: Renaming<'_>,
        mut target: RestoreTarget<'_>,
    ) -> Result<RestoredSchemas, BackupError> {
        let renamed = Merge::of_renaming(self.contents.state(), renaming);
        self.contents.apply_all(&renamed.records);
        target.check_memory(self.contents.state().size_bytes())?;
        target.client.set_isolation(IsolationLevel::ReadCommitted);
        let topic = target.find_or_create_topic()?;
        let mut restored = None;
        let (mut own, mut position) = (Contents::default(), Offset::ZERO);
        for attempt in 1.. {
            let appended = target.catch_up(&mut own, &mut position).and_then(|()| {
                let merge = Merge::plan(&self.contents, &own)?;
                if merge.version_count > 0 {
                    target.check_memory(self.size_bytes_after(&merge, &own))?;
                }
                restored.get_or_insert_with(|| RestoredSchemas::of(&merge));
                target.append(position, &merge.records)
            });
            match appended {
                Ok(()) => break,
                Err(BackupError::Client(error)) if is_out_of_range(&error) => {
                    if attempt >= ATTEMPTS_MAX {
                        return Err(BackupError::Topic("other changes keep coming first".into()));
                    }
                }
                Err(BackupError::Client(error))
                    if attempt < ATTEMPTS_MAX
                        && (error.is_transient()
                            || error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) =>
                {
                    target.client.forget_routes();
                }
                Err(error) => return Err(error),
            }
            thread::sleep(RETRY_PAUSE);
        }
        // Update the target's backup now: its brokers do that only once it has a tiered topic, and the cluster may be lost before then.
        let mut upload = Upload {
            store: target.store,
            client: target.client,
            cluster: target.cluster,
            topic,
            uploader: Uploader::RestoreTool,
        };
        upload.catch_up()?;
        Ok(restored.expect("a plan was appended"))
    }

    /// Estimates the target registry's memory after `merge`, from the average size of a stored version.
    fn size_bytes_after(&self, merge: &Merge, own: &Contents) -> usize {
        let state = self.contents.state();
        own.state().size_bytes() + state.size_bytes() / state.version_count() * merge.version_count
    }
}

impl RestoredSchemas {
    fn of(merge: &Merge) -> Self {
        let diverged = merge.diverged_subjects.iter().map(|subject| {
            format!("the subject '{subject}' has other versions in this cluster, so the stored versions are added as soft-deleted; their ids resolve")
        });
        let reused = merge.reused_ids.iter().map(|name| {
            format!("{name} meant a schema that this cluster has deleted permanently; its records now decode wrongly, and clients that have cached the id need a restart")
        });
        Self {
            added_version_count: merge.version_count,
            warnings: reused.chain(diverged).collect(),
        }
    }
}

impl RestoreTarget<'_> {
    fn check_memory(&self, needed_bytes: usize) -> Result<(), BackupError> {
        match self.memory_bytes_max {
            Some(limit_bytes) if needed_bytes > limit_bytes => Err(BackupError::Memory {
                needed_bytes,
                limit_bytes,
            }),
            _ => Ok(()),
        }
    }

    fn find_or_create_topic(&mut self) -> Result<TopicId, BackupError> {
        let topic = match self.client.topic(TOPIC) {
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                match self
                    .client
                    .create_topic(&new_topic(self.replication_factor))
                {
                    Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {}
                    created => created?,
                }
                self.client.created_topic(TOPIC)?
            }
            found => found?,
        };
        let configs = (self.client).describe_configs(&Resource::Topic(TOPIC.into()))?;
        let policy = configs.iter().find(|entry| entry.name == "cleanup.policy");
        if topic.partitions.len() != 1
            || policy.and_then(|entry| entry.value.as_deref()) != Some("compact")
        {
            return Err(BackupError::Topic(
                "it needs one partition and cleanup.policy=compact".into(),
            ));
        }
        Ok(TopicId(topic.id))
    }

    fn catch_up(&mut self, own: &mut Contents, position: &mut Offset) -> Result<(), BackupError> {
        let end = topic_reader::end(self.client)?;
        if end < *position {
            return Err(BackupError::Topic("its log was truncated".into()));
        }
        topic_reader::read(self.client, *position..end, |offset, record| {
            own.apply(&record);
            *position = offset.plus(1);
        })?;
        *position = end;
        Ok(())
    }

    /// Appends `records` to `_schemas` at offset `end`. Like a registry's own write, each batch is refused unless the log ends at the
    /// expected offset.
    fn append(&mut self, mut end: Offset, mut records: &[Record]) -> Result<(), BackupError> {
        while !records.is_empty() {
            let mut size_bytes = 0;
            let fitting = records.iter().take_while(|record| {
                size_bytes += record.key.len() + record.value.as_ref().map_or(0, Vec::len);
                size_bytes <= BATCH_BYTES_MAX
            });
            let (batch, rest) = records.split_at(fitting.count().max(1));
            (self.client).produce_at(&partition(), end, batch_of(batch).into())?;
            (end, records) = (end.plus(batch.len() as i64), rest);
        }
        Ok(())
    }
}
