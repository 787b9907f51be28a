//! Performs requests on S3, Google Cloud Storage or Azure Blob Storage, through the crate `object_store`.

use std::mem;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::StreamExt;
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStoreExt, PutOptions};
use tokio::time::{Instant, sleep, timeout};

use corelog_base::model::TimestampMs;

use super::Listed;
use super::checksum::{DAMAGED_UPLOAD, FlipBit};
use super::client::Client;
use super::redaction::{Expected, describe, failure_of};
use super::request::{IDLE_MAX, LONG_IDLE_MAX, Multipart, Request, Response};
use super::transport::IncompleteCopy;
use crate::error::Failure;
use crate::key::Key;

const PENDING_COPY_INTERVAL: Duration = Duration::from_millis(500);

/// The progress of a request's failed attempts, from which the next attempt continues.
#[derive(Default)]
pub(super) struct Partial {
    /// The bytes of a ranged read that have arrived so far.
    received: Vec<u8>,
    upload_id: Option<String>,
}

impl Partial {
    pub fn received_bytes(&self) -> usize {
        self.received.len()
    }
}

pub(super) struct Bucket {
    client: Box<dyn Client>,
    prefix: String,
}

impl Bucket {
    pub fn new(client: Box<dyn Client>, prefix: &str) -> Self {
        let prefix = prefix.to_owned();
        Self { client, prefix }
    }

    /// Makes one attempt.
    pub async fn perform(
        &self,
        key: &Key,
        request: &Request,
        partial: &mut Partial,
    ) -> Result<Response, Failure> {
        let expected = match request {
            Request::Get {
                range: Some(range), ..
            } => Expected::Bytes(range.end),
            Request::Get { .. } | Request::Size | Request::Copy { .. } | Request::Delete => {
                Expected::Object
            }
            _ => Expected::Bucket,
        };
        let response = self.send(key, request, partial).await;
        response.map_err(|error| match failure_of(&error, expected) {
            Failure::Other(text)
                if text == DAMAGED_UPLOAD && matches!(request, Request::PutDamaged) =>
            {
                Failure::Refused(text)
            }
            failure => failure,
        })
    }

    async fn send(
        &self,
        key: &Key,
        request: &Request,
        partial: &mut Partial,
    ) -> object_store::Result<Response> {
        let (client, path) = (&*self.client, &self.path_of(key)?);
        match request {
            Request::Get { range: None, .. } => {
                return Ok(Response::Bytes(client.get(path).await?.bytes().await?));
            }
            Request::Get {
                range: Some(range), ..
            } => {
                return self
                    .read_rest(path, range, &mut partial.received)
                    .await
                    .map(Response::Bytes);
            }
            Request::Size => return self.size_of(path).await.map(Response::Size),
            Request::Put { buffers, .. } => {
                client.put(path, buffers.iter().cloned().collect()).await?;
            }
            Request::PutDamaged => {
                let mut options = PutOptions::default();
                options.extensions.insert(FlipBit);
                client.put_opts(path, "damaged".into(), options).await?;
            }
            Request::Begin { marker } => {
                let id = match partial.upload_id.clone() {
                    Some(id) => id,
                    None => client.create_multipart(path).await?,
                };
                partial.upload_id = Some(id.clone());
                // `object_store` cannot list multipart uploads, so write the upload id to a marker object.
                // A later sweep needs it to abort the upload.
                client
                    .put(&self.path_of(marker)?, id.clone().into())
                    .await?;
                return Ok(Response::Id(id));
            }
            Request::Part {
                upload,
                index,
                buffers,
                ..
            } => {
                let payload = buffers.iter().cloned().collect();
                let part = client.put_part(path, &upload.id, *index, payload).await?;
                return Ok(Response::Id(part.content_id));
            }
            Request::Complete {
                upload,
                parts,
                size_bytes,
            } => self.complete(path, upload, parts, *size_bytes).await?,
            Request::Copy { to } => self.copy(path, &self.path_of(to)?).await?,
            Request::Delete => {
                if let Some(target) = key.upload_target() {
                    self.abort(path, &self.path_of(&target)?).await?;
                }
                client.delete(path).await?;
            }
            Request::DeleteWithoutAbort => client.delete(path).await?,
            Request::List { after, count_max } => {
                return self
                    .list(path, after.clone(), *count_max)
                    .await
                    .map(Response::Objects);
            }
            Request::Folders => {
                let folders = client
                    .list_with_delimiter(Some(path))
                    .await?
                    .common_prefixes;
                let keys = folders.iter().filter_map(|folder| self.key_of(folder));
                return Ok(Response::Folders(keys.collect()));
            }
        }
        Ok(Response::Done)
    }

    /// Reads the part of `range` that is not in `received` yet. Resuming is safe, because objects that are read in ranges never change.
    async fn read_rest(
        &self,
        path: &Path,
        range: &Range<u64>,
        received: &mut Vec<u8>,
    ) -> object_store::Result<Bytes> {
        let rest = range.start + received.len() as u64..range.end;
        if !rest.is_empty() {
            let options = GetOptions::new().with_range(Some(rest));
            let response = self.client.get_opts(path, options).await?;
            received.reserve_exact((response.range.end - response.range.start) as usize);
            let mut pieces = response.into_stream();
            while let Some(piece) = pieces.try_next().await? {
                received.extend_from_slice(&piece);
            }
        }
        Ok(mem::take(received).into())
    }

    async fn head(&self, path: &Path) -> object_store::Result<GetResult> {
        self.client
            .get_opts(path, GetOptions::new().with_head(true))
            .await
    }

    async fn size_of(&self, path: &Path) -> object_store::Result<u64> {
        let found = self.head(path).await?;
        if found.extensions.get::<IncompleteCopy>().is_some() {
            return Err(object_store::Error::NotFound {
                path: path.to_string(),
                source: "its copy is incomplete".into(),
            });
        }
        Ok(found.meta.size)
    }

    async fn complete(
        &self,
        path: &Path,
        upload: &Multipart,
        parts: &[String],
        size_bytes: u64,
    ) -> object_store::Result<()> {
        let parts = parts
            .iter()
            .cloned()
            .map(|content_id| PartId { content_id });
        match self
            .client
            .complete_multipart(path, &upload.id, parts.collect())
            .await
        {
            Ok(_) => expect_size(self.size_of(path).await?, size_bytes)?,
            // An earlier attempt has completed the upload, but its response was lost.
            Err(error)
                if describe(&error).contains("NoSuchUpload")
                    && self.size_of(path).await? == size_bytes => {}
            Err(error) => return Err(error),
        }
        // Ignore errors: a later sweep deletes a leftover marker.
        let _ = timeout(IDLE_MAX, self.client.delete(&self.path_of(&upload.marker)?)).await;
        Ok(())
    }

    /// Aborts the multipart upload whose id is in `marker`. If that fails, the marker must stay, because nothing else can find the upload's parts.
    async fn abort(&self, marker: &Path, target: &Path) -> object_store::Result<()> {
        let id = self.client.get(marker).await?.bytes().await?;
        let id = String::from_utf8_lossy(&id).into_owned();
        match self.client.abort_multipart(target, &id).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            result => result,
        }
    }

    async fn copy(&self, from: &Path, to: &Path) -> object_store::Result<()> {
        match self.client.copy(from, to).await {
            // Azure is still working on the copy of an earlier attempt.
            Err(error) if describe(&error).contains("PendingCopyOperation") => {}
            result => result?,
        }
        let (mut last_progress, mut moved_at) = (String::new(), Instant::now());
        loop {
            let mut copy = match self.head(to).await {
                Err(object_store::Error::NotFound { .. }) => {
                    return Err(incomplete(
                        "the store has accepted the copy, but does not have it",
                    ));
                }
                found => found?,
            };
            match copy.extensions.remove::<IncompleteCopy>() {
                None => return expect_size(copy.meta.size, self.size_of(from).await?),
                Some(IncompleteCopy::Failed) => {
                    return Err(incomplete("the copy has failed in the store"));
                }
                Some(IncompleteCopy::Pending { progress }) if progress != last_progress => {
                    (last_progress, moved_at) = (progress, Instant::now());
                }
                Some(IncompleteCopy::Pending { .. }) if moved_at.elapsed() < LONG_IDLE_MAX => {}
                Some(IncompleteCopy::Pending { .. }) => {
                    return Err(incomplete(
                        "the copy is pending in the store, and makes no progress",
                    ));
                }
            }
            sleep(PENDING_COPY_INTERVAL).await;
        }
    }

    async fn list(
        &self,
        folder: &Path,
        after: Option<Key>,
        count_max: usize,
    ) -> object_store::Result<Vec<Listed>> {
        let mut stream = match &after {
            Some(after) => self
                .client
                .list_with_offset(Some(folder), &self.path_of(after)?),
            None => self.client.list(Some(folder)),
        };
        let mut objects = Vec::new();
        while objects.len() < count_max
            && let Some(object) = stream.try_next().await?
        {
            // Skip the keys up to `after`: Azurite (the Azure emulator) ignores that start key, so a caller would get the same objects forever.
            let key = self.key_of(&object.location);
            let key = key.filter(|key| Some(key) > after.as_ref());
            objects.extend(key.map(|key| Listed {
                key,
                size_bytes: object.size,
                modified: TimestampMs(object.last_modified.timestamp_millis()),
            }));
        }
        Ok(objects)
    }

    fn path_of(&self, key: &Key) -> object_store::Result<Path> {
        Ok(Path::parse(format!("{}{key}", self.prefix))?)
    }

    fn key_of(&self, path: &Path) -> Option<Key> {
        path.as_ref().strip_prefix(&self.prefix).map(Key::new)
    }
}

fn expect_size(found_bytes: u64, expected_bytes: u64) -> object_store::Result<()> {
    if found_bytes == expected_bytes {
        return Ok(());
    }
    Err(incomplete(&format!(
        "the new object has {found_bytes} bytes instead of {expected_bytes}"
    )))
}

fn incomplete(reason: &str) -> object_store::Error {
    object_store::Error::Generic {
        store: "bucket",
        source: reason.into(),
    }
}

#[cfg(test)]
mod tests {
    use futures_lite::future::block_on;
    use object_store::memory::InMemory;

    use super::*;

    #[test]
    fn a_listing_has_keys_without_the_prefix_and_continues_after_a_key() {
        let bucket = Bucket::new(Box::new(InMemory::new()), "a/b=c/");
        let keys = ["d/e", "d/f"].map(Key::new);
        for key in &keys {
            let path = bucket.path_of(key).unwrap();
            assert_eq!(path.as_ref(), format!("a/b=c/{key}"));
            block_on(bucket.client.put(&path, "x".into())).unwrap();
        }
        let folder = bucket.path_of(&Key::new("d")).unwrap();
        let listed = |after: Option<Key>| -> Vec<Key> {
            let objects = block_on(bucket.list(&folder, after, 10)).unwrap();
            objects.into_iter().map(|object| object.key).collect()
        };
        assert_eq!(listed(None), keys);
        assert_eq!(listed(Some(keys[0].clone())), keys[1..]);
    }
}
