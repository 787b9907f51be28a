//! Tries every kind of request that brokers and restores make, so that a missing permission shows before it matters.

use bytes::Bytes;

use corelog_io::random;

use super::Store;
use super::request::Request;
use crate::error::{Failure, StoreError};
use crate::key::Key;

/// How the store treats an upload that is corrupted in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamagedUpload {
    Detected,
    Accepted,
}

impl Store {
    /// Tries each kind of request in `folder`, which must be empty. Deletes what it has written, even after a failure.
    pub async fn check_requests(&self, folder: &Key) -> Result<(), StoreError> {
        // List first, to detect a missing bucket. On a write, some servers would instead deny access or create the bucket.
        self.list(folder, None).await?;
        let mut result = self.try_requests(folder).await;
        match self.list(folder, None).await {
            Ok(listing) => {
                for object in listing.objects {
                    let deleted = self.delete(&object.key).await;
                    if deleted.is_err() {
                        // If an upload cannot be aborted, delete just its `.upload` object: no periodic sweep visits this folder to retry the abort.
                        let _ = self
                            .call("delete", &object.key, Request::DeleteWithoutAbort)
                            .await;
                    }
                    result = result.and(deleted);
                }
                result
            }
            Err(error) => result.and(Err(error)),
        }
    }

    /// Tests whether the bucket verifies checksums: uploads a body with a flipped bit to `key`, and then deletes the object.
    pub async fn check_checksums(&self, key: &Key) -> Result<DamagedUpload, StoreError> {
        let outcome = match self.call("write", key, Request::PutDamaged).await {
            Ok(_) => DamagedUpload::Accepted,
            Err(error) if matches!(&error.failure, Failure::Refused(_)) => DamagedUpload::Detected,
            Err(error) => return Err(error),
        };
        self.delete(key).await?;
        Ok(outcome)
    }

    async fn try_requests(&self, folder: &Key) -> Result<(), StoreError> {
        let [key, copy, aborted] = ["object", "copy", "aborted"].map(|name| folder.join(name));
        let wrong = |operation, reason: &str| {
            Err(self.error(operation, &key, Failure::Other(reason.into())))
        };
        let marker = aborted.for_upload();
        let begin = Request::Begin {
            marker: marker.clone(),
        };
        self.call("begin a multipart upload of", &aborted, begin)
            .await?;
        self.delete(&marker).await?;
        let content =
            Bytes::from(random::secret_bytes::<1000>().repeat(self.part_bytes() / 1000 + 2));
        let mut upload = self.upload(key.clone());
        upload.write(content.clone()).await?;
        upload.finish().await?;
        // Read a range that spans both parts of the multipart upload.
        let range = self.part_bytes() - 1000..content.len() - 1;
        if self
            .get_range(&key, range.start as u64..range.end as u64)
            .await?
            != content[range]
        {
            return wrong(
                "read",
                "the store has returned other bytes than were written",
            );
        }
        let listing = self.list(folder, None).await?;
        if !listing.objects.iter().any(|object| object.key == key) {
            return wrong("list", "the object is not shown after it was written");
        }
        // Check that a missing object is reported as missing. Without the permission to list, S3 answers 403 instead.
        match self.size_of(&copy).await {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
        self.copy(&key, &copy).await
    }
}
