//! Fetches the batch that replaces a damaged one: from another replica, from this replica's cache, or from the remote store.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::stored_batches::has_own_epoch;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::remote_log::remote_log_with;
use crate::remote::objects::RemoteObjects;
use crate::remote::scan::{Scan, Window};
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::READ_BLOCK_BYTES;
use corelog_base::model::{IsolationLevel, NodeId, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_io::executor;
use corelog_io::semaphore::Semaphore;
use corelog_peer::shard_call::{RepairPiece, RepairRead};

/// After this time the remote store counts as unavailable, so that it does not hold up the repairs that replicas can supply.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why no source has supplied a batch. The later variants take precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unsupplied {
    Lacking,
    Unavailable,
    /// A source has a batch there, which the caller has refused.
    Different,
}

/// An intact batch with the leader epoch that the damaged log has at its offset.
#[derive(Clone)]
pub(super) struct Fetched {
    pub header: RecordBatchHeader,
    pub bytes: Bytes,
    pub is_compacted: bool,
}

#[derive(Clone, Copy)]
enum Source {
    Replica(NodeId),
    Store,
}

/// The sources for the repair of one segment.
pub(super) struct Sources<'a> {
    context: &'a ShardContext,
    partition: &'a HostedPartition,
    calls: &'a TransactionCalls,
    remote: &'a Rc<RemoteObjects>,
    /// The source that last supplied a batch is first.
    order: Vec<Source>,
    /// The rest of the last answer, and whether its log may be compacted.
    spare: (Bytes, bool),
}

impl<'a> Sources<'a> {
    pub fn new(
        context: &'a ShardContext,
        partition: &'a HostedPartition,
        calls: &'a TransactionCalls,
        remote: &'a Rc<RemoteObjects>,
    ) -> Self {
        let image = context.newest_image();
        let mut nodes = Vec::new();
        if let Some(state) = image.partition(partition.id()) {
            nodes.extend(state.replicas.iter().copied());
            nodes.sort_by_key(|node| (*node == context.me(), !state.isr.contains(node)));
        }
        let order = nodes
            .into_iter()
            .map(Source::Replica)
            .chain([Source::Store])
            .collect();
        Self {
            context,
            partition,
            calls,
            remote,
            order,
            spare: Default::default(),
        }
    }

    /// Returns the first batch that holds `offset` and that `accepts` takes.
    pub async fn batch_at(
        &mut self,
        offset: Offset,
        mut accepts: impl AsyncFnMut(&Fetched) -> bool,
    ) -> Result<Fetched, Unsupplied> {
        if let Some(batch) = self.take_spare(offset)
            && accepts(&batch).await
        {
            return Ok(batch);
        }
        let mut why = Unsupplied::Lacking;
        for index in 0..self.order.len() {
            match self.fetch(self.order[index], offset).await {
                Ok(batch) if accepts(&batch).await => {
                    self.order[..=index].rotate_right(1);
                    return Ok(batch);
                }
                Ok(_) => why = Unsupplied::Different,
                Err(unsupplied) => why = why.max(unsupplied),
            }
        }
        Err(why)
    }

    async fn fetch(&mut self, source: Source, offset: Offset) -> Result<Fetched, Unsupplied> {
        self.spare = match source {
            Source::Replica(node) => self.read_replica(node, offset).await?,
            Source::Store => (Box::pin(self.read_store(offset)).await?, false),
        };
        self.context
            .metrics()
            .count(Counter::RepairFetchedBytes, self.spare.0.len() as u64);
        self.take_spare(offset).ok_or(Unsupplied::Unavailable)
    }

    fn take_spare(&mut self, offset: Offset) -> Option<Fetched> {
        let (rest, is_compacted) = (&mut self.spare.0, self.spare.1);
        loop {
            let header = RecordBatchHeader::parse(rest).ok();
            let header = header.filter(|header| {
                header.size_bytes() <= rest.len() && header.base_offset <= offset
            })?;
            let bytes = rest.split_to(header.size_bytes());
            if offset < header.next_offset() {
                let is_intact = header.crc_fits(&bytes) && has_own_epoch(self.partition, &header);
                return is_intact.then_some(Fetched {
                    header,
                    bytes,
                    is_compacted,
                });
            }
        }
    }

    async fn read_replica(
        &self,
        node: NodeId,
        offset: Offset,
    ) -> Result<(Bytes, bool), Unsupplied> {
        let epoch = self.partition.replica().log().epochs().epoch_of(offset);
        let mut received = Vec::new();
        loop {
            let read = RepairRead {
                partition: self.partition.id(),
                offset,
                epoch,
                received_bytes: received.len() as u32,
            };
            match self.calls.read_for_repair(node, read).await {
                RepairPiece::Bytes {
                    bytes,
                    total_bytes,
                    is_compacted,
                } => {
                    received.extend_from_slice(&bytes);
                    if bytes.is_empty() || received.len() >= total_bytes as usize {
                        return Ok((received.into(), is_compacted));
                    }
                }
                RepairPiece::Different => return Err(Unsupplied::Different),
                RepairPiece::Lacking => return Err(Unsupplied::Lacking),
                RepairPiece::Unavailable => return Err(Unsupplied::Unavailable),
            }
        }
    }

    async fn read_store(&self, offset: Offset) -> Result<Bytes, Unsupplied> {
        let id = self.partition.id();
        remote_log_with(&self.context.newest_image(), id, offset).ok_or(Unsupplied::Lacking)?;
        let budget = Semaphore::with_soft_limit(2 * READ_BLOCK_BYTES);
        let mut scan = Scan::new(
            self.remote,
            &budget,
            id,
            offset,
            IsolationLevel::ReadUncommitted,
        );
        let next = scan.next(
            Window::new(READ_BLOCK_BYTES, 0, READ_BLOCK_BYTES),
            offset.plus(1),
        );
        match executor::timeout(STORE_TIMEOUT, next).await {
            Ok(Ok(Some(batches))) => Ok(batches.run.to_contiguous()),
            Ok(Ok(None)) => Err(Unsupplied::Lacking),
            Ok(Err(_)) | Err(_) => Err(Unsupplied::Unavailable),
        }
    }
}
