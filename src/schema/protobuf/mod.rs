//! Protobuf. `protox` parses and links a schema, and `prost-reflect` converts records.

mod builtin;
mod compatibility;
mod edit;
#[cfg(test)]
mod interop_tests;
mod linker;
mod numbering;
mod options;
mod printer;
mod records;
#[cfg(test)]
pub(crate) mod tests;
mod tolerance;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::FileDescriptor;

use crate::error::SchemaError;
use crate::limits;
use crate::model::{Identity, Normalization, Printed, Schema};
pub(crate) use compatibility::check;
use linker::{Linked, Tolerance, link};
use numbering::Numbering;
use printer::Layout;
pub(crate) use records::{Reader, Writer};

/// The last line of a stored text that has a `map<>` before a nested message. Release 0.2.0 stored the same text without this line, even
/// for producers that count map entries in their message indexes. The line is part of the stored format.
pub(crate) const MAPS_HAVE_NO_INDEX: &str = "// The indexes in records do not count map fields.\n";

pub(crate) fn parse(schema: &Schema) -> Result<FileDescriptor, SchemaError> {
    Ok(link(schema)?.file)
}

/// Whether it is unknown if the schema's records count map entries in their message indexes. That holds for a text that release 0.2.0 may have
/// served, with a descriptor that counts them. That release accepted only schemas that link with `Tolerance::Strict`.
fn has_unknown_indexes(schema: &Schema, linked: &Linked) -> bool {
    linked.tolerance == Tolerance::Strict
        && !schema.text.ends_with(MAPS_HAVE_NO_INDEX)
        && linked.skips_indexes()
}

/// Links a stored schema, with the message indexes that its records use. If those are unknown, assumes that they count map entries.
fn link_stored(schema: &Schema) -> Result<Linked, SchemaError> {
    let mut linked = link(schema)?;
    if has_unknown_indexes(schema, &linked) {
        linked.numbering = Numbering::default();
    }
    Ok(linked)
}

pub(crate) fn identify(
    schema: &Schema,
    normalization: Normalization,
) -> Result<Identity, SchemaError> {
    identity_of(schema, link(schema)?, normalization)
}

pub(crate) fn identify_without_map_indexes(
    schema: &Schema,
    normalization: Normalization,
) -> Result<Identity, SchemaError> {
    schema.check_size()?;
    let mut linked = link(schema)?;
    linked.numbering = Numbering::without_entries(&linked.file);
    let identity = identity_of(schema, linked, normalization)?;
    limits::SCHEMA_BYTES.check(identity.printed.text.len())?;
    Ok(identity)
}

fn identity_of(
    schema: &Schema,
    mut linked: Linked,
    normalization: Normalization,
) -> Result<Identity, SchemaError> {
    let has_unknown_indexes = has_unknown_indexes(schema, &linked);
    let (text, content) = if linked.tolerance == Tolerance::Relaxed {
        (schema.text.clone(), Some(tolerance::tokens(&schema.text)))
    } else {
        if normalization == Normalization::ByClient && linked.is_text {
            linked.numbering = Numbering::without_entries(&linked.file);
        }
        let normalize = normalization != Normalization::Off;
        let text = stored_text(schema, &linked, normalize)?;
        let has_other_layouts =
            text.contains("oneof ") || (text.contains("map") && text.contains("  message "));
        (
            text,
            has_other_layouts.then(|| printer::print(&linked.file, normalize, Layout::Uniform)),
        )
    };
    Ok(Identity {
        message_indexes: linked.numbering.nested_indexes(&linked.file),
        descriptor_indexes: has_unknown_indexes
            .then(|| Numbering::default().nested_indexes(&linked.file)),
        printed: Printed {
            text,
            flaw: linked.flaw,
        },
        content,
        has_unknown_indexes,
    })
}

fn stored_text(schema: &Schema, linked: &Linked, normalize: bool) -> Result<String, SchemaError> {
    // Fall back to unsorted fields if sorting changes a message index, which happens when it moves the message of a proto2 group.
    for is_sorted in [normalize, false] {
        let printed = Schema {
            text: printer::print(&linked.file, is_sorted, Layout::Indexed(&linked.numbering)),
            ..schema.clone()
        };
        limits::SCHEMA_BYTES.check(printed.text.len())?;
        // Link the printed text again to validate it, because a descriptor can hold what the language forbids, such as a name with spaces.
        let is_changed = printed.text != schema.text.trim_end_matches(MAPS_HAVE_NO_INDEX);
        let relinked = is_changed.then(|| link(&printed)).transpose()?;
        let served = relinked.as_ref().unwrap_or(linked);
        if !is_changed || message_positions(served) == message_positions(linked) {
            let ending = if served.skips_indexes() {
                MAPS_HAVE_NO_INDEX
            } else {
                ""
            };
            return Ok(printed.text + ending);
        }
    }
    Err(SchemaError::invalid(
        "the schema cannot be printed without changing the order of its messages",
    ))
}

pub(crate) fn serialized(schema: &Schema) -> Result<String, SchemaError> {
    let linked = link_stored(schema)?;
    let mut descriptor = linked.file.encode_to_vec();
    if linked.skips_indexes() || linked.tolerance != Tolerance::Strict {
        let edited = edit::edit_parts(&descriptor, |part, name| {
            linked.numbering.reorder(part, name);
            tolerance::restore_name(part);
        });
        descriptor = edited.map_err(SchemaError::invalid)?;
    }
    Ok(BASE64_STANDARD.encode(descriptor))
}

/// The names of all messages in order, and the indexes of the nested ones. Printing must keep both, because records name their message by index.
fn message_positions(linked: &Linked) -> (Vec<String>, Vec<usize>) {
    let messages = records::all_messages(&linked.file).into_iter();
    let names = messages.map(|message| message.full_name().to_owned());
    (
        names.collect(),
        linked.numbering.nested_indexes(&linked.file),
    )
}
