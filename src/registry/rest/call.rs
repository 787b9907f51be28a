//! An authenticated REST request, with its parameters.

use std::sync::Arc;

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::Serialize;

use super::exchange::BUDGET_BYTES;
use crate::error::{ApiError, Code};
use crate::reader::Reader;
use crate::registry::Registry;
use crate::rules::{access, settings};
use crate::state::subject::{self, DEFAULT_CONTEXT};
use corelog_http::viewer::Viewer;
use corelog_metadata::authorizer::Operation;

/// The body of a response with the status 200.
pub(super) type Answer = Result<Vec<u8>, ApiError>;

pub(super) fn json(value: &impl Serialize) -> Answer {
    Ok(serde_json::to_vec(value).expect("all keys of maps are strings"))
}

#[derive(Clone)]
pub(super) struct Call {
    pub registry: Arc<Registry>,
    pub viewer: Viewer,
    pub query: Query,
    /// The schema context, if the path starts with `/contexts/NAME`.
    pub context: Option<String>,
    pub body: Bytes,
    /// True if the `Confluent-Client-Version` header names Confluent's JavaScript client.
    pub is_from_javascript: bool,
}

impl Call {
    pub(super) fn qualified(&self, subject: &str) -> String {
        subject::qualified(self.context.as_deref().unwrap_or(DEFAULT_CONTEXT), subject)
    }

    pub(super) async fn read(&self) -> Result<Reader, ApiError> {
        self.registry.read(&self.viewer).await
    }

    /// Authorizes `operation` on the subject `name`, and catches up with `_schemas`. Returns a reader and the subject, with an alias resolved.
    pub(super) async fn subject(
        &self,
        operation: Operation,
        name: &str,
    ) -> Result<(Reader, String), ApiError> {
        let given = self.qualified(name);
        access::authorize(&self.viewer, operation, &given)?;
        let reader = self.read().await?;
        let subject = settings::follow_alias(&*reader.store.read()?, &given);
        reader.authorize(operation, &subject)?;
        Ok((reader, subject))
    }
}

#[derive(Clone)]
pub(super) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn parse(query: &str) -> Self {
        let decode = |text: &str| {
            percent_decode_str(&text.replace('+', " "))
                .decode_utf8_lossy()
                .into_owned()
        };
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        Self(
            pairs
                .map(|(name, value)| (decode(name), decode(value)))
                .collect(),
        )
    }

    pub(super) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let named = self.0.iter().filter(move |(other, _)| other == name);
        named.map(|(_, value)| value.as_str())
    }

    pub(super) fn get(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    /// Whether the parameter is `true`. Case is ignored, because the Python client sends `True`.
    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn wants_only_deleted(&self) -> bool {
        self.flag("deletedOnly") || self.flag("deleted_only")
    }

    /// Whether the parameters `deleted` and `deletedOnly` let a listing include an item. `is_deleted` says whether the item is soft-deleted.
    pub(super) fn lists(&self, is_deleted: bool) -> bool {
        if self.wants_only_deleted() {
            is_deleted
        } else {
            !is_deleted || self.flag("deleted")
        }
    }

    /// Parses an integer parameter. Returns `None` if it is absent or negative.
    fn count(&self, name: &'static str) -> Result<Option<usize>, ApiError> {
        let number = self
            .get(name)
            .filter(|text| !text.is_empty())
            .map_or(Ok(-1), str::parse::<i64>);
        let number = number.map_err(|_| {
            Code::BadRequest.with(format!("The parameter {name} must be an integer."))
        })?;
        Ok(usize::try_from(number).ok())
    }

    /// The JSON list of the items that `offset` and `limit` select.
    pub(super) fn page<T: Serialize>(&self, items: impl IntoIterator<Item = T>) -> Answer {
        self.page_with(items, Ok)
    }

    /// Like `page`, but converts each selected item with `expand`. Items outside the page are not converted.
    pub(super) fn page_with<T, E: Serialize>(
        &self,
        items: impl IntoIterator<Item = T>,
        expand: impl Fn(T) -> Result<E, ApiError>,
    ) -> Answer {
        let (offset, limit) = (self.count("offset")?, self.count("limit")?);
        let mut list = vec![b'['];
        for item in items
            .into_iter()
            .skip(offset.unwrap_or(0))
            .take(limit.unwrap_or(usize::MAX))
        {
            list.extend((list.len() > 1).then_some(b','));
            list.extend(json(&expand(item)?)?);
            if list.len() >= BUDGET_BYTES {
                return Err(Code::BadRequest.with(format!(
                    "The list is over the limit of {BUDGET_BYTES} bytes. Use offset and limit."
                )));
            }
        }
        list.push(b']');
        Ok(list)
    }
}

/// Parses the version in a path. Returns `None` for `latest` and -1, which both mean the latest version.
pub(super) fn version_number(text: &str) -> Result<Option<i32>, ApiError> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.with(format!(
            "The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
        ))),
    }
}
