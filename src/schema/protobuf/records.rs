//! Converts between Protobuf's JSON mapping and the body of a record.
//!
//! ```text
//! count | index of a top-level message | indexes of nested messages | the encoded message
//! ```
//!
//! The count and the indexes are zigzag varints. A count of 0 stands for the first top-level message.

use prost::Message;
use prost::encoding::{decode_varint, encode_varint};
use prost_reflect::{
    DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};

use super::link_stored;
use super::numbering::Numbering;
use super::tolerance::without_suffixes;
use crate::error::SchemaError;
use crate::limits;
use crate::model::Schema;

const JSON_FORM: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .skip_default_fields(false);

pub(crate) struct Reader {
    file: FileDescriptor,
    /// The ways to interpret message indexes: first the schema's own, then with and without map entries, for producers that count differently.
    /// A later one is used only if a record is unreadable otherwise.
    numberings: Vec<Numbering>,
}

pub(crate) struct Writer {
    message: MessageDescriptor,
    indexes: Vec<usize>,
}

impl Reader {
    pub(crate) fn new(schema: &Schema) -> Result<Self, SchemaError> {
        let linked = link_stored(schema)?;
        Ok(Self {
            numberings: vec![
                linked.numbering,
                Numbering::default(),
                Numbering::without_entries(&linked.file),
            ],
            file: linked.file,
        })
    }

    pub(crate) fn decode(&self, mut body: &[u8]) -> Result<String, SchemaError> {
        let indexes = read_indexes(&mut body)
            .ok_or_else(|| SchemaError::bad_record("the message indexes are malformed"))?;
        let mut attempts = self
            .numberings
            .iter()
            .filter_map(|numbering| numbering.message_at(&self.file, &indexes))
            .map(|message| DynamicMessage::decode(message, body));
        let Some(first) = attempts.next() else {
            return Err(SchemaError::bad_record(format!(
                "the schema has no message with the indexes {indexes:?}"
            )));
        };
        let message = first
            .or_else(|error| attempts.find_map(Result::ok).ok_or(error))
            .map_err(SchemaError::bad_record)?;
        let mut serializer = serde_json::Serializer::new(Vec::new());
        message
            .serialize_with_options(&mut serializer, &JSON_FORM)
            .map_err(SchemaError::bad_record)?;
        let json = String::from_utf8(serializer.into_inner()).map_err(SchemaError::bad_record)?;
        Ok(without_suffixes(json, self.file.parent_pool()))
    }
}

impl Writer {
    pub(crate) fn new(schema: &Schema, message: Option<&str>) -> Result<Self, SchemaError> {
        let linked = link_stored(schema)?;
        let message = find_message(&linked.file, message)?;
        Ok(Self {
            indexes: linked.numbering.indexes_of(&message),
            message,
        })
    }

    pub(crate) fn encode(&self, json: serde_json::Value) -> Result<Vec<u8>, SchemaError> {
        let of = &self.message;
        let message = DynamicMessage::deserialize(of.clone(), &json).map_err(|error| {
            // The error of `prost-reflect` does not name the field, so find the first top-level field that fails on its own.
            let fails_alone = |(key, value): &(&String, &serde_json::Value)| {
                DynamicMessage::deserialize(of.clone(), serde_json::json!({*key: value})).is_err()
            };
            match json
                .as_object()
                .and_then(|fields| fields.iter().find(fails_alone))
            {
                Some((key, _)) => SchemaError::bad_record(format!("at {key}: {error}")),
                None => SchemaError::bad_record(error),
            }
        })?;
        check_required(&message)?;
        let indexes = if self.indexes == [0] {
            &[][..]
        } else {
            &self.indexes
        };
        let mut body = Vec::new();
        for &number in [indexes.len()].iter().chain(indexes) {
            encode_varint(2 * number as u64, &mut body);
        }
        body.extend(message.encode_to_vec());
        Ok(body)
    }
}

/// `None` selects the first message.
fn find_message(
    file: &FileDescriptor,
    name: Option<&str>,
) -> Result<MessageDescriptor, SchemaError> {
    let messages = all_messages(file);
    let Some(name) = name else {
        return messages
            .first()
            .cloned()
            .ok_or_else(|| SchemaError::invalid("the schema has no message"));
    };
    let in_package = format!("{}.{name}", file.package_name());
    let found = messages
        .iter()
        .find(|message| [name, &in_package].contains(&message.full_name()));
    found.cloned().ok_or_else(|| {
        let names: Vec<_> = messages.iter().map(MessageDescriptor::full_name).collect();
        SchemaError::invalid(format!(
            "the schema has no message {name}; it has {}",
            names.join(", ")
        ))
    })
}

/// The file's messages without map entries, the top-level messages first.
pub(super) fn all_messages(file: &FileDescriptor) -> Vec<MessageDescriptor> {
    let mut messages: Vec<_> = file.messages().collect();
    let mut next = 0;
    while let Some(message) = messages.get(next).cloned() {
        messages.extend(
            message
                .child_messages()
                .filter(|child| !child.is_map_entry()),
        );
        next += 1;
    }
    messages
}

fn read_indexes(body: &mut &[u8]) -> Option<Vec<usize>> {
    let mut next = || {
        let zigzag = decode_varint(body).ok().filter(|zigzag| zigzag & 1 == 0)?;
        usize::try_from(zigzag >> 1).ok()
    };
    match next()? {
        0 => Some(vec![0]),
        count if count <= limits::NESTING_DEPTH.max => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}

/// Fails if a required field is missing at any depth, because other Protobuf libraries refuse to read such a message.
fn check_required(message: &DynamicMessage) -> Result<(), SchemaError> {
    let descriptor = message.descriptor();
    if let Some(missing) = descriptor
        .fields()
        .find(|field| field.is_required() && !message.has_field(field))
    {
        return Err(SchemaError::bad_record(format!(
            "the required field {} is missing",
            without_suffixes(missing.full_name().to_owned(), missing.parent_pool())
        )));
    }
    let check = |value: &Value| value.as_message().map_or(Ok(()), check_required);
    message.fields().try_for_each(|(_, value)| match value {
        Value::List(items) => items.iter().try_for_each(check),
        Value::Map(entries) => entries.values().try_for_each(check),
        single => check(single),
    })
}
