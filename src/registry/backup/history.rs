//! A history: the backup of one log of `_schemas` in the remote store, as pages (objects that each hold a range of offsets). A cluster begins a
//! new history when the topic is created again or loses records.
//!
//! ```text
//! <cluster id>/schemas/<number of the history>/<topic id>/<start offset>-<end offset>.<a or b>.schemas
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures_lite::future::{block_on, try_zip};

use super::page::Page;
use corelog_base::model::{Offset, TopicId};
use corelog_metadata::ClusterId;
use corelog_tiering::{Key, Store, StoreError};

/// The name suffixes of a page's two copies. Each page is stored twice, because losing it would make the records of all topics undecodable.
pub(super) const COPIES: [&str; 2] = ["a.schemas", "b.schemas"];

pub(super) struct History {
    pub number: u32,
    pub topic: TopicId,
    store: Store,
    folder: Key,
    /// The history's objects, as of the last listing of the remote store.
    objects: Vec<Object>,
}

struct Object {
    key: Key,
    offsets: Range<Offset>,
    /// False for an unfinished upload.
    is_whole: bool,
}

/// The page or gap at an offset of a history.
pub(super) enum Extent {
    Page(Range<Offset>),
    /// No page has these offsets, but a later page exists.
    Gap(Range<Offset>),
}

pub(super) fn folder_of(cluster: ClusterId) -> Key {
    Key::of_cluster(cluster).join("schemas")
}

pub(super) fn is_lost(error: &StoreError) -> bool {
    error.is_damage() || error.is_not_found()
}

fn parse(key: &Key) -> Option<(u32, TopicId, Object)> {
    let [_, _, number, topic, name] = key.as_str().split('/').collect::<Vec<_>>()[..] else {
        return None;
    };
    let (offsets, extension) = name.split_once('.')?;
    let (start, end) = offsets.split_once('-')?;
    let offsets = Offset(start.parse().ok()?)..Offset(end.parse().ok()?);
    let object = Object {
        key: key.clone(),
        offsets: Some(offsets).filter(|offsets| !offsets.is_empty())?,
        is_whole: COPIES.contains(&extension),
    };
    if !object.is_whole && !extension.ends_with(".upload") {
        return None;
    }
    Some((number.parse().ok()?, Key::new(topic).topic_id()?, object))
}

fn list(store: &Store, folder: &Key) -> Result<Vec<(u32, TopicId, Object)>, StoreError> {
    let (mut objects, mut after) = (Vec::new(), None);
    loop {
        let listing = block_on(store.list(folder, after.as_ref()))?;
        let keys = listing.objects.iter().map(|listed| &listed.key);
        objects.extend(keys.filter_map(parse));
        after = listing.next;
        if after.is_none() {
            return Ok(objects);
        }
    }
}

impl History {
    pub(super) fn new(store: &Store, cluster: ClusterId, number: u32, topic: TopicId) -> Self {
        Self {
            number,
            topic,
            store: store.clone(),
            folder: folder_of(cluster).join(format!("{number:06}")).join(topic),
            objects: Vec::new(),
        }
    }

    /// Lists the cluster's histories that have at least one page, oldest first.
    pub(super) fn all(store: &Store, cluster: ClusterId) -> Result<Vec<Self>, StoreError> {
        let mut histories = BTreeMap::new();
        for (number, topic, object) in list(store, &folder_of(cluster))? {
            let entry = histories.entry((number, topic.0));
            let history = entry.or_insert_with(|| Self::new(store, cluster, number, topic));
            history.objects.push(object);
        }
        histories.retain(|_, history| history.last_page().is_some());
        Ok(histories.into_values().collect())
    }

    pub(super) fn list_again(&mut self) -> Result<(), StoreError> {
        let listed = list(&self.store, &self.folder)?;
        self.objects = listed.into_iter().map(|(.., object)| object).collect();
        Ok(())
    }

    pub(super) fn url(&self) -> String {
        self.store.url_of(&self.folder)
    }

    fn pages(&self) -> impl Iterator<Item = &Range<Offset>> {
        let whole = self.objects.iter().filter(|object| object.is_whole);
        whole.map(|object| &object.offsets)
    }

    pub(super) fn last_page(&self) -> Option<Range<Offset>> {
        self.pages().max_by_key(|page| page.end).cloned()
    }

    /// Returns the page or gap at `offset`, or `None` at the history's end. If several pages contain the offset, the one that ends last wins.
    pub(super) fn extent_at(&self, offset: Offset) -> Option<Extent> {
        let holders = self.pages().filter(|page| page.contains(&offset));
        if let Some(page) = holders.max_by_key(|page| page.end) {
            return Some(Extent::Page(page.clone()));
        }
        let starts = self.pages().map(|page| page.start);
        let next = starts.filter(|start| *start > offset).min()?;
        Some(Extent::Gap(offset..next))
    }

    fn key(&self, offsets: &Range<Offset>, copy: &str) -> Key {
        let (start, end) = (offsets.start.0, offsets.end.0);
        self.folder.join(format!("{start:020}-{end:020}.{copy}"))
    }

    pub(super) fn read_copy(
        &self,
        offsets: &Range<Offset>,
        copy: &str,
    ) -> Result<Page, StoreError> {
        let key = self.key(offsets, copy);
        Page::decode(&block_on(self.store.get(&key))?, offsets).map_err(|damage| StoreError {
            operation: "read",
            object: self.store.url_of(&key),
            failure: damage.into(),
        })
    }

    pub(super) fn read(&self, offsets: &Range<Offset>) -> Result<Page, StoreError> {
        match self.read_copy(offsets, COPIES[0]) {
            Err(error) if is_lost(&error) => self.read_copy(offsets, COPIES[1]),
            read => read,
        }
    }

    pub(super) fn has_both_copies(&self, offsets: &Range<Offset>) -> bool {
        self.pages().filter(|page| *page == offsets).count() == COPIES.len()
    }

    /// Writes both copies of `page`, and returns once they are durable.
    pub(super) fn write(&self, page: &Page) -> Result<(), StoreError> {
        let bytes = Bytes::from(page.encode());
        let keys = COPIES.map(|copy| self.key(page.offsets(), copy));
        let [first, second] = keys
            .each_ref()
            .map(|key| self.store.put(key, bytes.clone()));
        block_on(try_zip(first, second)).map(drop)
    }

    /// Deletes the smaller pages whose offsets lie within the page `intact`. The caller must have just written or read both copies of that page.
    pub(super) fn delete_superseded(&self, intact: &Range<Offset>) -> Result<(), StoreError> {
        let mut superseded = self.objects.iter().filter(|Object { offsets, .. }| {
            offsets != intact && intact.start <= offsets.start && offsets.end <= intact.end
        });
        superseded.try_for_each(|object| block_on(self.store.delete(&object.key)))
    }
}
