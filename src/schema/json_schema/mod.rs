//! JSON Schema, drafts 4 to 2020-12. `boon` validates schemas and records.

mod compatibility;
mod documents;
mod keywords;
mod members;
mod node;
mod sameness;
#[cfg(test)]
mod tests;
mod validator;

use crate::error::SchemaError;
use crate::json::Json;
use crate::model::{Printed, Schema};
pub(crate) use compatibility::check;
pub(crate) use documents::Documents;
pub(crate) use validator::Validator;

pub(crate) fn print(schema: &Schema, normalize: bool) -> Result<Printed, SchemaError> {
    let documents = Documents::parse(schema)?;
    let checked = validator::check_schema(&documents).and(documents.remote_ref.map_or(Ok(()), Err));
    let mut json = Json::parse_schema(&schema.text)?;
    if normalize {
        json.sort_keys();
    }
    Printed::new(json.to_string(), checked)
}
