//! The HTTP layer below `object_store`. It adds what that crate lacks: progress reports, checksums, and the outcome of server-side copies.

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService, ReqwestConnector,
};
use object_store::{ClientOptions, HeaderMap, PutPayload};

use super::checksum::Checksums;
use super::progress::Progress;
use super::signer::Signer;

/// An upload shows progress each time the socket has taken this many bytes.
const PIECE_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct Connector(pub Signer);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = HttpClient::new(Tracking(ReqwestConnector::default().connect(options)?));
        let checksums = Checksums::new(client.clone(), self.0.clone());
        Ok(HttpClient::new(Verifying { client, checksums }))
    }
}

/// Attached to an Azure response if the server-side copy of its blob is still pending or has failed.
#[derive(Clone, Debug)]
pub(super) enum IncompleteCopy {
    Pending { progress: String },
    Failed,
}

impl IncompleteCopy {
    fn of(headers: &HeaderMap) -> Option<Self> {
        match header(headers, "x-ms-copy-status")? {
            "success" => None,
            "pending" => Some(Self::Pending {
                progress: header(headers, "x-ms-copy-progress")
                    .unwrap_or_default()
                    .to_owned(),
            }),
            _ => Some(Self::Failed),
        }
    }
}

#[derive(Debug)]
struct Verifying {
    client: HttpClient,
    checksums: Checksums,
}

#[async_trait]
impl HttpService for Verifying {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == "PUT" && request.body().content_length() > 0 {
            return self.checksums.put(request).await;
        }
        let [is_s3_copy, is_google_copy] = ["x-amz-copy-source", "x-goog-copy-source"]
            .map(|name| request.headers().contains_key(name));
        let (mut head, mut body) = self.client.execute(request).await?.into_parts();
        if let Some(copy) = IncompleteCopy::of(&head.headers) {
            head.extensions.insert(copy);
        }
        if head.status.is_success() && (is_s3_copy || is_google_copy) {
            // Check the body for an error, because S3 sends status 200 before it copies.
            let content = body.bytes().await?;
            let text = String::from_utf8_lossy(&content);
            if text.contains("<Error") || is_s3_copy && !text.contains("ETag>") {
                return Err(failed(
                    "the store has answered the copy with status 200, but has not completed it",
                ));
            }
            body = content.into();
        }
        Ok(HttpResponse::from_parts(head, body))
    }
}

#[derive(Debug)]
struct Tracking(HttpClient);

#[async_trait]
impl HttpService for Tracking {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let progress = Progress::current();
        if request.method() == "PUT" && request.body().content_length() > PIECE_BYTES {
            let buffers = buffers_of(&request).await?;
            let pieces = buffers.iter().flat_map(|buffer| {
                buffer
                    .chunks(PIECE_BYTES)
                    .map(|piece| buffer.slice_ref(piece))
            });
            let tracked = pieces.map(|piece| Bytes::from_owner(Piece(piece, progress.clone())));
            *request.body_mut() = tracked.collect::<PutPayload>().into();
        }
        let response = self.0.execute(request).await?;
        progress.advance();
        Ok(response.map(|body| {
            HttpResponseBody::new(body.map_frame(move |frame| {
                progress.advance();
                frame
            }))
        }))
    }
}

/// A piece of a request body that reports progress when the HTTP client has written and dropped it. `object_store` has no hook for upload progress.
struct Piece(Bytes, Progress);

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        self.1.advance();
    }
}

/// The buffers of the request's body, without copying their bytes.
pub(super) async fn buffers_of(request: &HttpRequest) -> Result<Vec<Bytes>, HttpError> {
    let (mut body, mut buffers) = (request.body().clone(), Vec::new());
    while let Some(frame) = body.frame().await {
        buffers.extend(frame?.into_data().ok());
    }
    Ok(buffers)
}

pub(super) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub(super) fn failed(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Unknown, reason.into())
}
