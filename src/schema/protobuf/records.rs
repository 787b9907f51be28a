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

use crate::error::SchemaError;
use crate::limits;

const JSON_FORM: SerializeOptions = SerializeOptions::new()
    .use_proto_field_name(true)
    .skip_default_fields(false);

pub(crate) fn decode(file: &FileDescriptor, mut body: &[u8]) -> Result<String, SchemaError> {
    let indexes = read_indexes(&mut body)
        .ok_or_else(|| SchemaError::bad_record("the message indexes are malformed"))?;
    // Serializers that work from the schema's text do not count the entry messages of maps.
    let Some(message) =
        message_at(file, &indexes, true).or_else(|| message_at(file, &indexes, false))
    else {
        return Err(SchemaError::bad_record(format!(
            "the schema has no message with the indexes {indexes:?}"
        )));
    };
    let message = DynamicMessage::decode(message, body).map_err(SchemaError::bad_record)?;
    let mut serializer = serde_json::Serializer::new(Vec::new());
    message
        .serialize_with_options(&mut serializer, &JSON_FORM)
        .map_err(SchemaError::bad_record)?;
    String::from_utf8(serializer.into_inner()).map_err(SchemaError::bad_record)
}

pub(crate) fn encode(
    of: &MessageDescriptor,
    json: serde_json::Value,
) -> Result<Vec<u8>, SchemaError> {
    let message = DynamicMessage::deserialize(of.clone(), &json).map_err(|error| {
        // The library's error does not say where it is.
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
    // A path alternates between a field of the descriptor and an index.
    let indexes: Vec<i32> = of.path().iter().copied().skip(1).step_by(2).collect();
    let indexes = if indexes == [0] { Vec::new() } else { indexes };
    let mut body = Vec::new();
    for number in [indexes.len() as i32].into_iter().chain(indexes) {
        encode_varint(2 * number as u64, &mut body);
    }
    body.extend(message.encode_to_vec());
    Ok(body)
}

/// `None` selects the first message.
pub(crate) fn find_message(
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

fn message_at(
    file: &FileDescriptor,
    indexes: &[usize],
    counts_map_entries: bool,
) -> Option<MessageDescriptor> {
    let (first, nested) = indexes.split_first()?;
    let mut message = file.messages().nth(*first)?;
    for index in nested {
        let child = (message.child_messages())
            .filter(|child| counts_map_entries || !child.is_map_entry())
            .nth(*index)?;
        message = child;
    }
    (!message.is_map_entry()).then_some(message)
}

/// Other libraries refuse to read a message that lacks a required field.
fn check_required(message: &DynamicMessage) -> Result<(), SchemaError> {
    let descriptor = message.descriptor();
    if let Some(missing) = descriptor
        .fields()
        .find(|field| field.is_required() && !message.has_field(field))
    {
        return Err(SchemaError::bad_record(format!(
            "the required field {} is missing",
            missing.full_name()
        )));
    }
    let check = |value: &Value| value.as_message().map_or(Ok(()), check_required);
    message.fields().try_for_each(|(_, value)| match value {
        Value::List(items) => items.iter().try_for_each(check),
        Value::Map(entries) => entries.values().try_for_each(check),
        single => check(single),
    })
}
