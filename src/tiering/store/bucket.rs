//! Performs requests on S3, Google Cloud Storage or Azure Blob Storage, through the crate `object_store`.

use std::env;
use std::time::Duration;

use futures_lite::StreamExt;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{ClientConfigKey, ObjectStore, ObjectStoreExt, RetryConfig};

use corelog_base::config::CloudService;
use corelog_base::model::TimestampMs;

use super::Listed;
use super::redaction::{describe, failure_of};
use super::request::{Request, Response};
use crate::error::{Failure, OpenError};
use crate::key::Key;

/// Retries within one call. The callers retry with their own backoff after that.
const RETRIES_MAX: usize = 3;
const RETRY_TIME_MAX: Duration = Duration::from_secs(10);

/// Each request has a shorter deadline of its own, so the client's default of 30 s must not apply.
const CLIENT_TIMEOUT: &str = "1h";

/// The client puts these into HTTP headers, and panics if they are not valid there.
const HEADER_VARIABLES: [&str; 7] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_DEFAULT_REGION",
    "AWS_REGION",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AZURE_STORAGE_ACCOUNT_NAME",
    "AZURE_STORAGE_TOKEN",
];

trait Client: ObjectStore + MultipartStore {}

impl<T: ObjectStore + MultipartStore> Client for T {}

pub(super) struct Bucket {
    client: Box<dyn Client>,
    prefix: String,
}

impl Bucket {
    /// Makes no request.
    pub fn new(
        service: CloudService,
        bucket: &str,
        prefix: &str,
        endpoint: Option<&str>,
    ) -> Result<Self, OpenError> {
        let is_invalid =
            |name: &&str| env::var(name).is_ok_and(|value| value.contains(char::is_control));
        if let Some(name) = HEADER_VARIABLES.into_iter().find(is_invalid) {
            return Err(OpenError::Variable(name.to_owned()));
        }
        if endpoint.is_some_and(|endpoint| url::Url::parse(endpoint).is_err()) {
            return Err(OpenError::Endpoint);
        }
        let retry = RetryConfig {
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIME_MAX,
            ..RetryConfig::default()
        };
        let client = match service {
            CloudService::S3 => s3_builder(endpoint)
                .with_bucket_name(bucket)
                .with_retry(retry)
                .build()
                .map(boxed),
            CloudService::Google => GoogleCloudStorageBuilder::from_env()
                .with_config(
                    GoogleConfigKey::Client(ClientConfigKey::Timeout),
                    CLIENT_TIMEOUT,
                )
                .with_bucket_name(bucket)
                .with_retry(retry)
                .build()
                .map(boxed),
            CloudService::Azure => MicrosoftAzureBuilder::from_env()
                .with_config(
                    AzureConfigKey::Client(ClientConfigKey::Timeout),
                    CLIENT_TIMEOUT,
                )
                .with_container_name(bucket)
                .with_retry(retry)
                .build()
                .map(boxed),
        };
        Ok(Self {
            client: client.map_err(|error| OpenError::Client(describe(&error)))?,
            prefix: prefix.to_owned(),
        })
    }

    pub async fn perform(&self, key: &Key, request: Request) -> Result<Response, Failure> {
        let range_end = match &request {
            Request::Get { range, .. } => range.as_ref().map(|range| range.end),
            _ => None,
        };
        let response = self.send(key, request).await;
        response.map_err(|error| failure_of(&error, range_end))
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
        let mut stream = match after {
            Some(after) => self
                .client
                .list_with_offset(Some(folder), &self.path_of(&after)?),
            None => self.client.list(Some(folder)),
        };
        let mut objects = Vec::new();
        while objects.len() < count_max
            && let Some(object) = stream.try_next().await?
        {
            objects.extend(self.key_of(&object.location).map(|key| Listed {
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

fn boxed(client: impl Client) -> Box<dyn Client> {
    Box::new(client)
}

fn s3_builder(endpoint: Option<&str>) -> AmazonS3Builder {
    let client = AmazonS3ConfigKey::Client;
    // Hashing the payload would cost more CPU than the rest of an upload. Every batch and every other object has a CRC.
    let builder = AmazonS3Builder::from_env()
        .with_unsigned_payload(true)
        .with_disable_bulk_delete(true)
        .with_config(client(ClientConfigKey::Timeout), CLIENT_TIMEOUT);
    let Some(endpoint) = endpoint else {
        return builder;
    };
    let is_plain = endpoint.starts_with("http://");
    let builder = builder
        .with_config(AmazonS3ConfigKey::S3Endpoint, endpoint)
        .with_virtual_hosted_style_request(false)
        .with_allow_http(is_plain);
    // Such a client makes no TLS connection, so it must also work on a machine without certificates.
    if is_plain && env::var_os("AWS_ACCESS_KEY_ID").is_some() {
        return builder.with_config(client(ClientConfigKey::NoSystemCertificates), "true");
    }
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_built_without_a_request_or_names_what_it_lacks() {
        let google = Bucket::new(CloudService::Google, "bucket", "a/b=c/", None).unwrap();
        let path = google.path_of(&Key::new("d/e")).unwrap();
        assert_eq!(
            (path.as_ref(), google.key_of(&path)),
            ("a/b=c/d/e", Some(Key::new("d/e")))
        );
        match Bucket::new(CloudService::Azure, "container", "", None) {
            Ok(_) => assert!(env::var_os("AZURE_STORAGE_ACCOUNT_NAME").is_some()),
            Err(error) => assert!(error.to_string().contains("Account"), "{error}"),
        }
        let bad_port = Bucket::new(
            CloudService::S3,
            "bucket",
            "",
            Some("http://127.0.0.1:99999"),
        );
        assert!(matches!(bad_port, Err(OpenError::Endpoint)));
    }
}
