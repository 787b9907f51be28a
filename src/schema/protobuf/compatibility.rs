//! Protobuf's compatibility rules. Messages are matched by name, and fields by number.

use std::collections::HashSet;

use prost_reflect::{
    FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use super::printer::type_name;
use super::records::all_messages;
use super::tolerance::without_suffixes;
use crate::findings::{Checked, Findings};

struct Comparison<'a> {
    /// Pairs of a reader's and a writer's message that are still to be compared.
    queue: Vec<(MessageDescriptor, MessageDescriptor)>,
    queued_names: HashSet<String>,
    findings: &'a mut Findings,
}

/// A group of field types that share a wire encoding, so that a field may change between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
    Varint,
    Zigzag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    Bytes,
    Message,
    Group,
    Map,
}

pub(crate) fn check(
    reader: &FileDescriptor,
    writer: &FileDescriptor,
    findings: &mut Findings,
) -> Checked {
    let (reader_schema, writer_schema) = (findings.reader, findings.writer);
    let (to, from) = (reader.package_name(), writer.package_name());
    if to != from {
        findings.report(
            "PACKAGE_CHANGED",
            format!(
                "the package is \"{to}\" in {reader_schema}, but \"{from}\" in {writer_schema}"
            ),
        );
        return Ok(());
    }
    let mut comparison = Comparison {
        queue: Vec::new(),
        queued_names: HashSet::new(),
        findings,
    };
    let exported = |file: &FileDescriptor| {
        [file.clone()]
            .into_iter()
            .chain(file.public_dependencies())
            .collect::<Vec<_>>()
    };
    let reader_files = exported(reader);
    for written in exported(writer).iter().flat_map(all_messages) {
        let found = reader
            .parent_pool()
            .get_message_by_name(written.full_name());
        match found.filter(|message| reader_files.contains(&message.parent_file())) {
            Some(message) => comparison.enqueue(message, written),
            None => {
                let explanation =
                    format!("the message is in {writer_schema}, but not in {reader_schema}");
                comparison
                    .findings
                    .report_at(written.full_name(), "MESSAGE_REMOVED", explanation);
            }
        }
    }
    let mut next = 0;
    while let Some((reader, writer)) = comparison.queue.get(next).cloned() {
        comparison.fields(&reader, &writer)?;
        comparison.oneofs(&reader, &writer);
        next += 1;
    }
    Ok(())
}

impl Comparison<'_> {
    fn enqueue(&mut self, reader: MessageDescriptor, writer: MessageDescriptor) {
        if self.queued_names.insert(writer.full_name().to_owned()) {
            self.queue.push((reader, writer));
        }
    }

    fn fields(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) -> Checked {
        let (reader_schema, writer_schema) = (self.findings.reader, self.findings.writer);
        for field in reader.fields() {
            self.findings.step()?;
            let written = writer.get_field(field.number());
            if field.is_required() && !written.as_ref().is_some_and(FieldDescriptor::is_required) {
                self.report(
                    &field,
                    "REQUIRED_FIELD_ADDED",
                    format!("is required in {reader_schema}, but not in {writer_schema}"),
                );
            }
            let Some(written) = written else { continue };
            self.types(&field, &field, &written);
            let is_number = !matches!(
                class(&field),
                Class::Bytes | Class::Message | Class::Group | Class::Map
            );
            if let (Some(to), Some(from)) = (explicit_label(&field), explicit_label(&written))
                && to != from
                && is_number
            {
                self.report(
                    &field,
                    "FIELD_NUMERIC_LABEL_CHANGED",
                    format!("is {to} in {reader_schema}, but {from} in {writer_schema}"),
                );
            }
        }
        for written in writer.fields().filter(FieldDescriptor::is_required) {
            if reader.get_field(written.number()).is_none() {
                self.report(
                    &written,
                    "REQUIRED_FIELD_REMOVED",
                    format!("is required in {writer_schema}, and missing in {reader_schema}"),
                );
            }
        }
        Ok(())
    }

    /// Compares the types of `reader` and `writer`. These are `field` and the writer's field with its number or, for maps, their keys or values.
    fn types(
        &mut self,
        field: &FieldDescriptor,
        reader: &FieldDescriptor,
        writer: &FieldDescriptor,
    ) {
        let rule = match (reader.kind(), writer.kind()) {
            (Kind::Message(to), Kind::Message(from)) if class(reader) == class(writer) => {
                if reader.is_map() && reader == field {
                    self.types(
                        field,
                        &to.map_entry_key_field(),
                        &from.map_entry_key_field(),
                    );
                    return self.types(
                        field,
                        &to.map_entry_value_field(),
                        &from.map_entry_value_field(),
                    );
                }
                if to.full_name() == from.full_name() {
                    return self.enqueue(to, from);
                }
                "FIELD_NAMED_TYPE_CHANGED"
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if class(reader) == class(writer) => return,
            _ => "FIELD_SCALAR_KIND_CHANGED",
        };
        let part = if reader == field {
            "type".to_owned()
        } else {
            format!("{} type", reader.name())
        };
        let (to, from) = (description(reader), description(writer));
        let explanation = format!(
            "has the {part} {to} in {}, but {from} in {}",
            self.findings.reader, self.findings.writer
        );
        self.report(field, rule, explanation);
    }

    /// A reader keeps only the last field of a oneof, so fields that a writer could set together must not end up in one.
    fn oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let (reader_schema, writer_schema) = (self.findings.reader, self.findings.writer);
        for oneof in reader.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            let name = oneof.name();
            let is_inside =
                |field: &FieldDescriptor| real_oneof(field).is_some_and(|own| own.name() == name);
            let written_fields = oneof
                .fields()
                .filter_map(|field| writer.get_field(field.number()));
            let moved: Vec<_> = written_fields
                .filter(|written| !is_inside(written))
                .collect();
            let Some(existing) = writer
                .oneofs()
                .find(|written| written.name() == name && !written.is_synthetic())
            else {
                let is_renamed = moved.windows(2).all(|pair| {
                    real_oneof(&pair[0]).is_some_and(|one| Some(one) == real_oneof(&pair[1]))
                });
                if !is_renamed {
                    let names: Vec<_> = moved.iter().map(FieldDescriptor::name).collect();
                    let explanation = format!(
                        "the oneof in {reader_schema} has fields that {writer_schema} can set together: {}",
                        without_suffixes(names.join(", "), writer.parent_pool())
                    );
                    self.findings.report_at(
                        oneof.full_name(),
                        "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                        explanation,
                    );
                }
                continue;
            };
            for field in &moved {
                self.report(field, "FIELD_MOVED_TO_EXISTING_ONEOF", format!("is in the oneof {name} in {reader_schema}, but outside it in {writer_schema}"));
            }
            for written in existing.fields() {
                if !reader
                    .get_field(written.number())
                    .as_ref()
                    .is_some_and(is_inside)
                {
                    self.report(
                        &written,
                        "ONEOF_FIELD_REMOVED",
                        format!(
                            "is in the oneof {name} in {writer_schema}, but not in {reader_schema}"
                        ),
                    );
                }
            }
        }
    }

    /// `predicate` completes "field N ...".
    fn report(&mut self, field: &FieldDescriptor, rule: &'static str, predicate: String) {
        self.findings.report_at(
            &without_suffixes(field.full_name().to_owned(), field.parent_pool()),
            rule,
            format!("field {} {predicate}", field.number()),
        );
    }
}

fn class(field: &FieldDescriptor) -> Class {
    match field.kind() {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            Class::Varint
        }
        Kind::Sint32 | Kind::Sint64 => Class::Zigzag,
        Kind::Fixed32 | Kind::Sfixed32 => Class::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => Class::Fixed64,
        Kind::Float => Class::Float,
        Kind::Double => Class::Double,
        Kind::String | Kind::Bytes => Class::Bytes,
        Kind::Message(_) if field.is_map() => Class::Map,
        Kind::Message(_) if field.is_group() => Class::Group,
        Kind::Message(_) => Class::Message,
    }
}

fn description(field: &FieldDescriptor) -> String {
    match class(field) {
        Class::Map => "map".to_owned(),
        Class::Group => "group".to_owned(),
        _ => type_name(&field.kind()).trim_start_matches('.').to_owned(),
    }
}

fn explicit_label(field: &FieldDescriptor) -> Option<&'static str> {
    let is_proto2 = field.parent_file().syntax() == Syntax::Proto2;
    if field.is_list() {
        Some("repeated")
    } else if field.is_required() {
        Some("required")
    } else if field.field_descriptor_proto().proto3_optional()
        || (is_proto2 && field.containing_oneof().is_none())
    {
        Some("optional")
    } else {
        None
    }
}

/// The oneof that contains `field`, ignoring the synthetic oneof of a proto3 `optional` field.
fn real_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|oneof| !oneof.is_synthetic())
}
