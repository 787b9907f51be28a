//! Adds a checksum to each PUT, so that the store verifies the body. `src/tiering/README.md` says why the checksum is MD5.

use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use md5::{Digest, Md5};
use object_store::HeaderValue;
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse};
use tokio::sync::Semaphore;

use super::progress::Progress;
use super::signer::Signer;
use super::transport::{buffers_of, failed, header};

/// `object_store` sends one of these if `AWS_CHECKSUM_ALGORITHM` is set.
const S3_CHECKSUMS: [&str; 2] = ["x-amz-checksum-crc64nvme", "x-amz-checksum-sha256"];

/// A larger body is hashed on another thread, so that it delays no other request.
const INLINE_BYTES_MAX: usize = 256 * 1024;

/// How many large bodies each of the store's threads has hashed concurrently. Further ones wait.
const HASHES_MAX: usize = 2;

/// The codes with which S3, Google and Azure refuse a body that does not match its checksum.
const MISMATCH_CODES: [&str; 4] = [
    "BadDigest",
    "InvalidDigest",
    "Md5Mismatch",
    "ChecksumMismatch",
];

pub(super) const DAMAGED_UPLOAD: &str = "the store has received other bytes than were sent";

/// Marks a request whose body gets a flipped bit after it was hashed, to test whether the store verifies checksums.
#[derive(Clone, Copy)]
pub(super) struct FlipBit;

#[derive(Debug)]
pub(super) struct Checksums {
    client: HttpClient,
    signer: Signer,
    hashes: Semaphore,
    ignores_s3_checksums: AtomicBool,
    has_refused_wrong_md5: AtomicBool,
}

impl Checksums {
    pub fn new(client: HttpClient, signer: Signer) -> Self {
        Self {
            client,
            signer,
            hashes: Semaphore::new(HASHES_MAX),
            ignores_s3_checksums: AtomicBool::new(false),
            has_refused_wrong_md5: AtomicBool::new(false),
        }
    }

    pub async fn put(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let buffers = buffers_of(&request).await?;
        let is_check = request.extensions().get::<FlipBit>().is_some();
        if is_check {
            let mut damaged = buffers.concat();
            damaged[0] ^= 1;
            *request.body_mut() = damaged.into();
        }
        self.put_verified(&request, buffers).await?.ok_or_else(|| {
            if !is_check {
                tracing::warn!(path = request.uri().path(), "{DAMAGED_UPLOAD}; retrying");
            }
            failed(DAMAGED_UPLOAD)
        })
    }

    /// Sends the PUT with a checksum. Here and in the methods below, `Ok(None)` means that the store has received other bytes than were sent.
    async fn put_verified(
        &self,
        request: &HttpRequest,
        buffers: Vec<Bytes>,
    ) -> Result<Option<HttpResponse>, HttpError> {
        let sent = request.headers();
        if let Some(name) = S3_CHECKSUMS
            .into_iter()
            .find(|name| sent.contains_key(*name))
            && !self.ignores_s3_checksums.load(Ordering::Relaxed)
        {
            match self.send(request.clone()).await? {
                Some(response)
                    if response.status().is_success()
                        && response.headers().get(name) != sent.get(name) =>
                {
                    self.ignores_s3_checksums.store(true, Ordering::Relaxed);
                }
                response => return Ok(response),
            }
        }
        let md5 = self.md5_of(buffers).await?;
        let response = self.send_with_md5(request, md5).await?;
        let etag = response.as_ref().and_then(etag_as_md5);
        if etag.is_none_or(|etag| etag == md5) || self.has_refused_wrong_md5.load(Ordering::Relaxed)
        {
            return Ok(response);
        }
        // The ETag is not the body's MD5. Either the store has ignored `Content-MD5` and stored damaged bytes, or its ETags are not MD5 hashes, as
        // with KMS encryption. Send a wrong `Content-MD5` to find out which.
        if let Some(response) = self.send_with_md5(request, !md5).await? {
            return Ok((!response.status().is_success()).then_some(response));
        }
        self.has_refused_wrong_md5.store(true, Ordering::Relaxed);
        self.send_with_md5(request, md5).await
    }

    async fn md5_of(&self, buffers: Vec<Bytes>) -> Result<u128, HttpError> {
        let size_bytes: usize = buffers.iter().map(Bytes::len).sum();
        let hash = move || {
            let hasher = buffers.iter().fold(Md5::new(), Md5::chain_update);
            u128::from_be_bytes(hasher.finalize().into())
        };
        if size_bytes <= INLINE_BYTES_MAX {
            return Ok(hash());
        }
        let _permit = self.hashes.acquire().await;
        let md5 = tokio::task::spawn_blocking(hash).await.map_err(failed)?;
        Progress::current().advance();
        Ok(md5)
    }

    async fn send_with_md5(
        &self,
        request: &HttpRequest,
        md5: u128,
    ) -> Result<Option<HttpResponse>, HttpError> {
        let mut request = request.clone();
        let value = HeaderValue::try_from(BASE64_STANDARD.encode(md5.to_be_bytes()));
        request
            .headers_mut()
            .insert("content-md5", value.expect("base64 is valid in a header"));
        self.signer.sign_again(&mut request).await.map_err(failed)?;
        self.send(request).await
    }

    async fn send(&self, request: HttpRequest) -> Result<Option<HttpResponse>, HttpError> {
        let response = self.client.execute(request).await?;
        if response.status() != 400 {
            return Ok(Some(response));
        }
        let (head, body) = response.into_parts();
        let content = body.bytes().await?;
        let text = String::from_utf8_lossy(&content);
        // Azurite (the Azure emulator) returns a generic error code, and gives the reason only in its message.
        let is_mismatch = MISMATCH_CODES.iter().any(|code| text.contains(code))
            || text.contains("MD5 doesn't match");
        Ok((!is_mismatch).then(|| HttpResponse::from_parts(head, content.into())))
    }
}

fn etag_as_md5(response: &HttpResponse) -> Option<u128> {
    let etag = header(response.headers(), "etag")?.trim_matches('"');
    let md5 = u128::from_str_radix(etag, 16).ok();
    md5.filter(|_| etag.len() == 32 && response.status().is_success())
}
