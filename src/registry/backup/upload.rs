//! Brings the backup up to the end of `_schemas`, and repairs it. Several processes can safely do so at once: an object's key determines which
//! records it has, and a page is deleted only after a larger page that contains it is stored.

use std::ops::Range;

use super::history::{COPIES, Extent, History, folder_of, is_lost};
use super::page::Page;
use super::{BackupError, topic_reader};
use crate::log::topic::TOPIC;
use corelog_base::model::{Offset, TopicId};
use corelog_client::cluster::Cluster;
use corelog_metadata::ClusterId;
use corelog_tiering::{Failure, Store, StoreError};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Uploader {
    /// A broker, which writes and deletes only while its check of the remote store's identity allows that.
    Broker,
    /// `corelog topic restore`, which writes to the remote store to which it also copies the topic, and deletes nothing.
    RestoreTool,
}

pub(super) struct Upload<'a> {
    pub store: &'a Store,
    pub client: &'a mut Cluster,
    pub cluster: ClusterId,
    pub topic: TopicId,
    pub uploader: Uploader,
}

pub(super) fn check_standing(store: &Store, cluster: ClusterId) -> Result<(), StoreError> {
    if store.standing().may_write() {
        return Ok(());
    }
    Err(StoreError {
        operation: "write",
        object: store.url_of(&folder_of(cluster)),
        failure: Failure::Other("this node has not confirmed the store's identity".into()),
    })
}

impl Upload<'_> {
    /// Uploads every record of `_schemas` that was committed before the call, and returns the offset after them.
    pub(super) fn catch_up(&mut self) -> Result<Offset, BackupError> {
        let newest = History::all(self.store, self.cluster)?.pop();
        // Read the end offset after the listing, so that no listed page of the same log can end above it.
        let end = topic_reader::end(self.client)?;
        if let Some(history) = &newest
            && let Some(last) = self.last_page_if_continued(history, end)?
        {
            self.append(history, last, end)?;
            return Ok(end);
        }
        let number = (newest.as_ref()).map_or(1, |history| history.number.saturating_add(1));
        let history = History::new(self.store, self.cluster, number, self.topic);
        self.append(&history, Page::starting_at(Offset::ZERO), end)?;
        if let Some(older) = newest.filter(|_| end > Offset::ZERO) {
            tracing::warn!(
                "the topic {TOPIC} was created again or has lost records; its earlier backup stays in {}",
                older.url()
            );
        }
        Ok(end)
    }

    /// Returns the last page of `history` if `_schemas`, which ends at `end`, continues that history. Returns `None` if the topic was created
    /// again or has lost records.
    fn last_page_if_continued(
        &mut self,
        history: &History,
        end: Offset,
    ) -> Result<Option<Page>, BackupError> {
        let offsets = history.last_page().expect("a listed history has a page");
        if history.topic != self.topic || offsets.end > end {
            return Ok(None);
        }
        let page = match history.read(&offsets) {
            Ok(page) if history.has_both_copies(&offsets) => page,
            Ok(page) => self.write(history, &page).map(|()| page)?,
            Err(error) if is_lost(&error) => self.rebuild(history, &offsets)?,
            Err(error) => return Err(error.into()),
        };
        let mut is_same = true;
        topic_reader::read(self.client, offsets, |offset, record| {
            let stored = page.records();
            let found = stored.binary_search_by_key(&offset, |(offset, _)| *offset);
            is_same &= found.ok().is_none_or(|index| stored[index].1 == record);
        })?;
        Ok(is_same.then_some(page))
    }

    /// Uploads the records from the end of `page` up to `end`, filling `page` first. `page` must be empty or already in the remote store.
    fn append(
        &mut self,
        history: &History,
        mut page: Page,
        end: Offset,
    ) -> Result<(), BackupError> {
        while page.offsets().end < end {
            if page.is_full() {
                page = Page::starting_at(page.offsets().end);
            }
            self.fill(&mut page, end)?;
            self.write(history, &page)?;
        }
        Ok(())
    }

    fn fill(&mut self, page: &mut Page, end: Offset) -> Result<(), BackupError> {
        topic_reader::read_while(self.client, page.offsets().end..end, |offset, record| {
            page.push(offset, record);
            !page.is_full()
        })?;
        if !page.is_full() {
            page.extend_to(end);
        }
        Ok(())
    }

    /// Reads every object of the current history, and replaces those that are damaged or missing. Call [`Self::catch_up`] first.
    pub(super) fn repair(&mut self) -> Result<(), BackupError> {
        let newest = History::all(self.store, self.cluster)?.pop();
        let Some(history) = newest.filter(|history| history.topic == self.topic) else {
            return Ok(());
        };
        let mut position = Offset::ZERO;
        while let Some(extent) = history.extent_at(position) {
            position = match extent {
                Extent::Page(offsets) => {
                    self.repair_page(&history, &offsets)?;
                    offsets.end
                }
                Extent::Gap(Range { start, end }) => {
                    tracing::warn!(%start, %end, "uploading missing records of {TOPIC} again");
                    self.append(&history, Page::starting_at(start), end)?;
                    end
                }
            };
        }
        Ok(())
    }

    fn repair_page(
        &mut self,
        history: &History,
        offsets: &Range<Offset>,
    ) -> Result<(), BackupError> {
        let mut intact = Vec::new();
        for copy in COPIES {
            match history.read_copy(offsets, copy) {
                Ok(page) => intact.push(page),
                Err(error) if error.is_damage() => {
                    tracing::warn!(%error, "repairing the backup of {TOPIC}");
                }
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error.into()),
            }
        }
        match &intact[..] {
            [] => drop(self.rebuild(history, offsets)?),
            [page] => self.write(history, page)?,
            _ => self.delete_superseded(history, offsets),
        }
        Ok(())
    }

    fn rebuild(&mut self, history: &History, offsets: &Range<Offset>) -> Result<Page, BackupError> {
        let mut page = Page::starting_at(offsets.start);
        topic_reader::read(self.client, offsets.clone(), |offset, record| {
            page.push(offset, record)
        })?;
        page.extend_to(offsets.end);
        self.write(history, &page)?;
        Ok(page)
    }

    fn write(&self, history: &History, page: &Page) -> Result<(), StoreError> {
        if self.uploader == Uploader::Broker {
            check_standing(self.store, self.cluster)?;
        }
        history.write(page)?;
        self.delete_superseded(history, page.offsets());
        Ok(())
    }

    /// Deletes the pages that the page `intact` supersedes, if this uploader may delete. The next `repair` deletes any that remain.
    fn delete_superseded(&self, history: &History, intact: &Range<Offset>) {
        if self.uploader == Uploader::Broker
            && self.store.standing().may_delete()
            && let Err(error) = history.delete_superseded(intact)
        {
            tracing::warn!(%error, "cannot delete a superseded page of the backup of {TOPIC}");
        }
    }
}
