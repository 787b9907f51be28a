//! Remembers an unfinished restore, so that the next attempt continues with the same topic id and the objects that are already copied.

use corelog_base::model::{TopicId, TopicName};
use corelog_io::random;
use corelog_metadata::ClusterId;

use super::for_each_listed;
use crate::error::StoreError;
use crate::key::Key;
use crate::store::Store;

/// The object that marks a restore as unfinished: `<cluster id>/restores/<new name>/<source topic id>/<new topic id>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    key: Key,
    topic: TopicId,
}

impl Marker {
    /// The marker of an earlier attempt, or else a new one that is stored when this returns.
    pub async fn find_or_create(
        store: &Store,
        cluster: ClusterId,
        name: &TopicName,
        source: TopicId,
    ) -> Result<Self, StoreError> {
        let folder = folder_of(cluster).join(name).join(source);
        if let Some(marker) = Self::all_in(store, &folder).await?.pop() {
            return Ok(marker);
        }
        // Avoid an id that begins with a dash, which a command line would parse as an option.
        let mut ids = std::iter::repeat_with(|| TopicId(random::uuid()));
        let topic = ids
            .find(|id| !id.to_string().starts_with('-'))
            .expect("the ids do not end");
        let key = folder.join(topic);
        store.put(&key, "unfinished restore\n").await?;
        Ok(Self { key, topic })
    }

    pub(super) async fn of_cluster(
        store: &Store,
        cluster: ClusterId,
    ) -> Result<Vec<Self>, StoreError> {
        Self::all_in(store, &folder_of(cluster)).await
    }

    async fn all_in(store: &Store, folder: &Key) -> Result<Vec<Self>, StoreError> {
        let mut markers = Vec::new();
        for_each_listed(store, folder, |listed| {
            let key = listed.key;
            markers.extend(key.topic_id().map(|topic| Self { key, topic }));
        })
        .await?;
        Ok(markers)
    }

    /// The id of the new topic.
    pub fn topic(&self) -> TopicId {
        self.topic
    }

    pub async fn delete(&self, store: &Store) -> Result<(), StoreError> {
        store.delete(&self.key).await
    }
}

fn folder_of(cluster: ClusterId) -> Key {
    Key::of_cluster(cluster).join("restores")
}
