//! A downloaded byte range of a remote segment's data object, held by a reader. It is also a block in the shard's cache, for other readers.

use std::cell::OnceCell;
use std::ops::Range;
use std::rc::Rc;

use super::objects::RemoteObjects;
use crate::context::ShardContext;
use corelog_base::metrics::{Counter, Gauge};
use corelog_base::model::{FilePosition, TopicPartition};
use corelog_io::executor;
use corelog_io::semaphore::{Permit, Semaphore};
use corelog_storage::cache::{Block, RemoteSegmentKey};
use corelog_tiering::{Key, SegmentEntry, Store, StoreError};
use corelog_writer::Background;

pub(super) struct Extent {
    pub block: Rc<Block>,
    /// The error of a failed download. It is set only if this reader started the download.
    pub failure: OnceCell<StoreError>,
    _permit: Permit,
}

impl Extent {
    /// Returns the cached block that contains the start of `wanted`, or else starts a download. The download stops where a cached block begins.
    pub fn containing(
        objects: &RemoteObjects,
        budget: &Semaphore,
        (partition, segment): (TopicPartition, &SegmentEntry),
        wanted: Range<FilePosition>,
    ) -> Result<Rc<Self>, StoreError> {
        let context = objects.context();
        let key = RemoteSegmentKey {
            partition,
            start: segment.span.start,
            nonce: segment.id.nonce,
        };
        let holding = |block: Rc<Block>| {
            Rc::new(Self {
                _permit: budget.overdraw(block.len_bytes()),
                failure: OnceCell::new(),
                block,
            })
        };
        let end = match context.cache().remote_block_from(key, wanted.start) {
            Some(block) if block.start() <= wanted.start => return Ok(holding(block)),
            Some(block) => block.start().min(wanted.end),
            None => wanted.end,
        };
        let (store, location) = objects.store_for(partition, segment.data())?;
        let extent = holding(Rc::new(Block::downloading(key, wanted.start..end)));
        context.cache().admit_block(extent.block.clone());
        let download =
            extent
                .clone()
                .download(context.clone(), store, location.key(segment.data()));
        executor::spawn_local(download).detach();
        Ok(extent)
    }

    pub fn end(&self) -> FilePosition {
        self.block.start().plus(self.block.len_bytes() as u64)
    }

    /// Downloads the block. The download continues if its reader is dropped, and holds the memory permit until it ends.
    async fn download(self: Rc<Self>, context: Rc<ShardContext>, store: Store, key: Key) {
        let (metrics, size_bytes) = (context.metrics(), self.block.len_bytes() as u64);
        context
            .disk()
            .pace(Background::RemoteFetch, size_bytes)
            .await;
        metrics.count(Counter::RemoteDownloadRequests, 1);
        metrics.raise_gauge(Gauge::RemoteDownloadsInFlightBytes, size_bytes);
        let result = store
            .get_range(&key, self.block.start().0..self.end().0)
            .await;
        metrics.lower_gauge(Gauge::RemoteDownloadsInFlightBytes, size_bytes);
        match result {
            Ok(bytes) => {
                metrics.count(Counter::RemoteDownloadBytes, size_bytes);
                self.block.end_loading(Some(bytes));
            }
            Err(error) => {
                self.failure.get_or_init(|| error);
                context.cache().forget_block(&self.block);
                self.block.end_loading(None);
            }
        }
    }
}
