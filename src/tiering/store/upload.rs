//! Streams an object to the store from shared buffers, without copying them.

use std::collections::VecDeque;
use std::mem;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::request::{Multipart, Request};
use super::{Call, Store};
use crate::error::{Failure, StoreError};
use crate::key::Key;

/// An object that is being written. It becomes visible as a whole, in [`finish`](Self::finish). An object of up to one part takes a single
/// request. Dropping the upload aborts it, and it must be dropped after an error or a cancelled call.
///
/// An upload holds a share of the limited upload memory between calls, so a task that alternates between several uploads could deadlock.
pub struct Upload {
    store: Store,
    key: Key,
    size_bytes: u64,
    /// The part that is being filled. `memory` is its permit for the upload memory.
    buffers: Vec<Bytes>,
    buffered_bytes: usize,
    memory: Option<OwnedSemaphorePermit>,
    multipart: Option<Multipart>,
    in_flight: VecDeque<Call>,
    /// The ids of the parts that are stored, in order.
    parts: Vec<String>,
}

impl Upload {
    pub(super) fn new(store: Store, key: Key) -> Self {
        Self {
            store,
            key,
            size_bytes: 0,
            buffers: Vec::new(),
            buffered_bytes: 0,
            memory: None,
            multipart: None,
            in_flight: VecDeque::new(),
            parts: Vec::new(),
        }
    }

    /// Appends `bytes`. Waits while the broker's upload memory is used up, or too many parts of this upload are in flight.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), StoreError> {
        let part_bytes = self.store.0.sizes.part_bytes;
        self.size_bytes += bytes.len() as u64;
        while !bytes.is_empty() {
            if self.buffered_bytes == part_bytes {
                self.send_part()
                    .await
                    .map_err(|failure| self.error(failure))?;
            }
            if self.memory.is_none() {
                let permit = self.store.0.upload_memory.clone().acquire_owned().await;
                self.memory = Some(permit.expect("the semaphore is never closed"));
            }
            let piece = bytes.split_to(bytes.len().min(part_bytes - self.buffered_bytes));
            self.buffered_bytes += piece.len();
            self.buffers.push(piece);
        }
        Ok(())
    }

    /// Completes the upload. On success, the object is durable and visible to all readers.
    pub async fn finish(mut self) -> Result<(), StoreError> {
        self.complete().await.map_err(|failure| self.error(failure))
    }

    async fn complete(&mut self) -> Result<(), Failure> {
        let request = match self.multipart.clone() {
            None => Request::Put {
                buffers: mem::take(&mut self.buffers),
                memory: self.memory.take(),
            },
            Some(upload) => {
                self.send_part().await?;
                self.await_parts(0).await?;
                let parts = mem::take(&mut self.parts);
                Request::Complete {
                    upload,
                    parts,
                    size_bytes: self.size_bytes,
                }
            }
        };
        self.store.submit(self.key.clone(), request).await?;
        self.multipart = None;
        Ok(())
    }

    async fn send_part(&mut self) -> Result<(), Failure> {
        let upload = match self.multipart.clone() {
            Some(upload) => upload,
            None => self.begin().await?,
        };
        let sizes = self.store.0.sizes;
        let index = self.parts.len() + self.in_flight.len();
        let request = Request::Part {
            upload,
            index,
            position: (index * sizes.part_bytes) as u64,
            buffers: mem::take(&mut self.buffers),
            _memory: self.memory.take().expect("buffered bytes have memory"),
        };
        self.buffered_bytes = 0;
        self.in_flight
            .push_back(self.store.submit(self.key.clone(), request));
        self.await_parts(sizes.upload_parts_max - 1).await
    }

    async fn begin(&mut self) -> Result<Multipart, Failure> {
        let marker = self.key.for_upload();
        let request = Request::Begin {
            marker: marker.clone(),
        };
        let id = self
            .store
            .submit(self.key.clone(), request)
            .await?
            .into_id();
        Ok(self.multipart.insert(Multipart { marker, id }).clone())
    }

    async fn await_parts(&mut self, in_flight_max: usize) -> Result<(), Failure> {
        while self.in_flight.len() > in_flight_max
            && let Some(oldest) = self.in_flight.pop_front()
        {
            self.parts.push(oldest.await?.into_id());
        }
        Ok(())
    }

    fn error(&self, failure: Failure) -> StoreError {
        self.store.error("upload", &self.key, failure)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.in_flight.clear();
        if let Some(upload) = self.multipart.take() {
            // Abort the multipart upload. If that fails, it stays in the listings, where the periodic sweep of unreferenced objects finds it.
            drop(self.store.submit(upload.marker, Request::Delete));
        }
    }
}
