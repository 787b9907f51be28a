//! Edits an encoded `FileDescriptorProto` through reflection, because the structs of `prost-types` would drop its custom options.

use prost::{DecodeError, Message};
use prost_reflect::{DynamicMessage, ReflectMessage, Value};
use prost_types::FileDescriptorProto;

/// Calls `edit` with the file's descriptor and each one nested in it (message, field, enum and so on), outermost first, and with its full name.
pub(super) fn edit_parts(
    file: &[u8],
    mut edit: impl FnMut(&mut DynamicMessage, &str),
) -> Result<Vec<u8>, DecodeError> {
    let mut file = DynamicMessage::decode(FileDescriptorProto::default().descriptor(), file)?;
    let package = text(&file, "package");
    visit(&mut file, &package, &mut edit);
    Ok(file.encode_to_vec())
}

fn visit(part: &mut DynamicMessage, name: &str, edit: &mut impl FnMut(&mut DynamicMessage, &str)) {
    edit(part, name);
    for (_, value) in part.fields_mut() {
        let values = match value {
            Value::List(values) => values.as_mut_slice(),
            single => std::slice::from_mut(single),
        };
        for inner in values.iter_mut().filter_map(Value::as_message_mut) {
            visit(inner, &full_name(name, &text(inner, "name")), edit);
        }
    }
}

pub(super) fn full_name(scope: &str, name: &str) -> String {
    if scope.is_empty() {
        name.to_owned()
    } else {
        format!("{scope}.{name}")
    }
}

/// The value of the string field `field` of `part`. Empty if there is none.
pub(super) fn text(part: &DynamicMessage, field: &str) -> String {
    let value = part.get_field_by_name(field);
    value
        .as_deref()
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}

pub(super) fn set_text(part: &mut DynamicMessage, field: &str, text: impl Into<String>) {
    part.set_field_by_name(field, Value::String(text.into()));
}

pub(super) fn list<'a>(part: &'a mut DynamicMessage, field: &str) -> Option<&'a mut Vec<Value>> {
    if !part.has_field_by_name(field) {
        return None;
    }
    part.get_field_by_name_mut(field)?.as_list_mut()
}

pub(super) fn children<'a>(
    part: &'a mut DynamicMessage,
    field: &str,
) -> Vec<&'a mut DynamicMessage> {
    let values = list(part, field).into_iter().flatten();
    values.filter_map(Value::as_message_mut).collect()
}
