//! A blocking client for any registry with Confluent's REST API.

use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;

use crate::rest::MEDIA_TYPE;
use crate::state::subject::{self, DEFAULT_CONTEXT};
use corelog_base::checked_json;
use corelog_client::security::{HttpClient, HttpError, Security, UrlError};
use corelog_schema::framing::SchemaName;
use corelog_schema::{Format, Reference, Schema, SchemaError, Source};

/// A longer response is an error.
const RESPONSE_BYTES_MAX: u64 = 64 * 1024 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Get,
    Post,
    Put,
    Delete,
}

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The server did not answer, or its response is not that of a schema registry.
    #[error("cannot use the schema registry at {url}: {reason}")]
    Unreachable { url: String, reason: String },
    #[error("{message} (error {error_code})")]
    Refused {
        status: u16,
        error_code: u32,
        message: String,
    },
    #[error(transparent)]
    Schema(#[from] SchemaError),
}

/// Encodes a subject for a path or a query.
pub fn path_segment(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaResponse {
    subject: Option<String>,
    schema: String,
    schema_type: Option<Format>,
    references: Option<Vec<Reference>>,
}

#[derive(Clone, Debug)]
pub struct Client {
    http: HttpClient,
}

impl Client {
    /// Creates a client with the trust store, certificate and login of `security`. A `url` without a scheme gets `https://` if `security` uses TLS.
    pub fn new(url: &str, security: &Security, timeout: Duration) -> Result<Self, UrlError> {
        let scheme = match (url.contains("://"), security.protocol().uses_tls()) {
            (true, _) => "",
            (false, true) => "https://",
            (false, false) => "http://",
        };
        let url = format!("{scheme}{}", url.trim_end_matches('/')).parse()?;
        Ok(Self {
            http: HttpClient::new(url, security, timeout),
        })
    }

    fn unusable(&self, reason: impl ToString) -> CallError {
        CallError::Unreachable {
            url: self.http.url().to_string(),
            reason: reason.to_string(),
        }
    }

    /// Sends a request, and returns the JSON of the response. `path` starts with a slash, and may have a query.
    pub fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CallError> {
        let mut request = ureq::http::Request::builder()
            .method(match method {
                Method::Get => "GET",
                Method::Post => "POST",
                Method::Put => "PUT",
                Method::Delete => "DELETE",
            })
            .header("Accept", MEDIA_TYPE);
        if body.is_some() {
            request = request.header("Content-Type", MEDIA_TYPE);
        }
        let request = request.body(body.map(Value::to_string).unwrap_or_default());
        let request = request.map_err(|error| self.unusable(error))?;
        let mut response = self.http.send(path, request).map_err(|error| match error {
            HttpError::Transport(ureq::Error::Protocol(_)) if !self.http.url().uses_tls() => self
                .unusable(format!(
                    "{error}; if the registry uses TLS, its URL must start with https://"
                )),
            _ => self.unusable(error),
        })?;
        let bytes = response
            .body_mut()
            .with_config()
            .limit(RESPONSE_BYTES_MAX)
            .read_to_vec();
        let json = checked_json::value(&bytes.map_err(|error| self.unusable(error))?);
        let status = response.status();
        match json {
            Ok(json) if status.is_success() => Ok(json),
            Ok(json) if json["message"].is_string() => Err(CallError::Refused {
                status: status.as_u16(),
                error_code: json["error_code"]
                    .as_u64()
                    .map_or(status.as_u16().into(), |code| code as u32),
                message: json["message"].as_str().unwrap_or_default().to_owned(),
            }),
            _ => Err(self.unusable(format!(
                "the response with the status {status} is not a schema registry's"
            ))),
        }
    }

    /// Fetches a schema by id or GUID, with all its references. An id is looked up in the schema context of `subject`.
    pub fn schema(&self, name: SchemaName, subject: Option<&str>) -> Result<Schema, CallError> {
        let path = match (name, subject) {
            (SchemaName::Guid(_), _) => format!("/schemas/guids/{name}"),
            (SchemaName::Id(id), None) => format!("/schemas/ids/{id}"),
            (SchemaName::Id(id), Some(subject)) => {
                format!("/schemas/ids/{id}?subject={}", path_segment(subject))
            }
        };
        self.resolve_in(
            subject.map_or(DEFAULT_CONTEXT, subject::context_of),
            &self.call(Method::Get, &path, None)?,
        )
    }

    /// Builds the schema in a registry's `response`, and fetches its references. The response must have the field `schema`, and may have
    /// `schemaType`, `references` and `subject`.
    pub fn resolve(&self, response: &Value) -> Result<Schema, CallError> {
        self.resolve_in(DEFAULT_CONTEXT, response)
    }

    fn resolve_in(&self, context: &str, response: &Value) -> Result<Schema, CallError> {
        let (format, source) = self.source(context, response)?;
        Schema::resolve(
            format,
            source,
            |Reference {
                 subject, version, ..
             }| {
                let path = format!(
                    "/subjects/{}/versions/{version}?deleted=true",
                    path_segment(subject)
                );
                Ok(self
                    .source(
                        subject::context_of(subject),
                        &self.call(Method::Get, &path, None)?,
                    )?
                    .1)
            },
        )
    }

    fn source(&self, context: &str, response: &Value) -> Result<(Format, Source), CallError> {
        let response =
            SchemaResponse::deserialize(response).map_err(|error| self.unusable(error))?;
        let context = response
            .subject
            .as_deref()
            .map_or(context, subject::context_of);
        let mut references = response.references.unwrap_or_default();
        for reference in &mut references {
            reference.subject = subject::qualified(context, &reference.subject);
        }
        Ok((
            response.schema_type.unwrap_or_default(),
            Source {
                text: response.schema,
                references,
            },
        ))
    }
}
