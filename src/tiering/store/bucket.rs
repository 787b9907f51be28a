//! Performs requests on S3, Google Cloud Storage or Azure Blob Storage, through the crate `object_store`.

use futures_lite::StreamExt;
use object_store::ObjectStoreExt;
use object_store::multipart::PartId;
use object_store::path::Path;

use corelog_base::model::TimestampMs;

use super::Listed;
use super::client::Client;
use super::redaction::{Expected, failure_of};
use super::request::{Request, Response};
use crate::error::Failure;
use crate::key::Key;

pub(super) struct Bucket {
    client: Box<dyn Client>,
    prefix: String,
}

impl Bucket {
    pub fn new(client: Box<dyn Client>, prefix: &str) -> Self {
        let prefix = prefix.to_owned();
        Self { client, prefix }
    }

    pub async fn perform(&self, key: &Key, request: Request) -> Result<Response, Failure> {
        let expected = match &request {
            Request::Get {
                range: Some(range), ..
            } => Expected::Bytes(range.end),
            Request::Get { .. } | Request::Size | Request::Copy { .. } | Request::Delete => {
                Expected::Object
            }
            _ => Expected::Bucket,
        };
        let response = self.send(key, request).await;
        response.map_err(|error| failure_of(&error, expected))
    }

    async fn send(&self, key: &Key, request: Request) -> object_store::Result<Response> {
        let (client, path) = (&*self.client, &self.path_of(key)?);
        match request {
            Request::Get { range: None, .. } => {
                return Ok(Response::Bytes(client.get(path).await?.bytes().await?));
            }
            Request::Get {
                range: Some(range), ..
            } => {
                return Ok(Response::Bytes(client.get_range(path, range).await?));
            }
            Request::Size => return Ok(Response::Size(client.head(path).await?.size)),
            Request::Put {
                buffers,
                memory: _memory,
            } => {
                client.put(path, buffers.into_iter().collect()).await?;
            }
            Request::Begin { marker } => {
                // The client cannot list multipart uploads, so the marker keeps the id that a sweep needs to abort this upload.
                let id = client.create_multipart(path).await?;
                client
                    .put(&self.path_of(&marker)?, id.clone().into())
                    .await?;
                return Ok(Response::Id(id));
            }
            Request::Part {
                upload,
                index,
                buffers,
                _memory,
                ..
            } => {
                let payload = buffers.into_iter().collect();
                let part = client.put_part(path, &upload.id, index, payload).await?;
                return Ok(Response::Id(part.content_id));
            }
            Request::Complete { upload, parts } => {
                let parts = parts.into_iter().map(|content_id| PartId { content_id });
                client
                    .complete_multipart(path, &upload.id, parts.collect())
                    .await?;
                // A marker that stays is swept.
                let _ = client.delete(&self.path_of(&upload.marker)?).await;
            }
            Request::Copy { to } => client.copy(path, &self.path_of(&to)?).await?,
            Request::Delete => {
                if let Some(target) = key.upload_target() {
                    let id = client.get(path).await?.bytes().await?;
                    let id = String::from_utf8_lossy(&id).into_owned();
                    match client.abort_multipart(&self.path_of(&target)?, &id).await {
                        Ok(()) | Err(object_store::Error::NotFound { .. }) => {}
                        Err(error) => return Err(error),
                    }
                }
                client.delete(path).await?;
            }
            Request::List { after, count_max } => {
                return self
                    .list(path, after, count_max)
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
            // Azurite ignores the key at which a listing continues, so a caller would get the same objects for ever.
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
