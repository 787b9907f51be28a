//! Prints a linked descriptor as `.proto` text. Type names are absolute and comments are gone, so a schema gets the same text whether it
//! arrived as text or as a descriptor.

use std::collections::{HashSet, VecDeque};
use std::fmt::Display;

use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, OneofDescriptor, ServiceDescriptor, Syntax, Value,
};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};

use super::numbering::Numbering;
use super::options::{assignments, constant, quoted};
use super::tolerance::{as_declared, without_suffixes};

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// How maps and nested messages are printed.
#[derive(Clone, Copy)]
pub(super) enum Layout<'a> {
    /// Keeps the message indexes: a map's entry is printed as an explicit `message` block if a later message's index depends on it.
    Indexed(&'a Numbering),
    /// Prints plain and `map<>` fields, then oneofs, then nested messages. That loses the message indexes, so it is only for comparing schemas.
    Uniform,
}

struct Printer<'a> {
    layout: Layout<'a>,
    text: String,
    indent: usize,
    syntax: Syntax,
    is_sorted: bool,
}

/// A field of a message, or an extension.
struct Field {
    declared: FieldDescriptorProto,
    kind: Kind,
    options: DynamicMessage,
    default: Option<Value>,
    oneof: Option<OneofDescriptor>,
    /// The message that a map or a group declares along with the field.
    own_message: Option<MessageDescriptor>,
}

/// The messages of a file or message that are still to be printed, in index order. `None` stands for the message of a map or a group, which is
/// printed with its field. Records name a message by its index, so the order must be kept.
struct Pending(VecDeque<Option<MessageDescriptor>>);

/// `is_sorted`: orders imports by name, and fields, enum values and reserved entries by number.
pub(super) fn print(file: &FileDescriptor, is_sorted: bool, layout: Layout<'_>) -> String {
    let mut printer = Printer {
        layout,
        text: String::new(),
        indent: 0,
        syntax: file.syntax(),
        is_sorted,
    };
    printer.file(file);
    without_suffixes(printer.text, file.parent_pool())
}

impl Printer<'_> {
    fn file(&mut self, file: &FileDescriptor) {
        let declared = file.file_descriptor_proto();
        let version = if self.syntax == Syntax::Proto3 { 3 } else { 2 };
        self.line(format!("syntax = \"proto{version}\";"));
        if !file.package_name().is_empty() {
            self.line(format!("package {};", file.package_name()));
        }
        self.blank_line();
        let imports = self.sorted(declared.dependency.iter().zip(0..), |(name, _)| *name);
        for (name, index) in imports {
            let modifier = if declared.public_dependency.contains(&index) {
                "public "
            } else if declared.weak_dependency.contains(&index) {
                "weak "
            } else {
                ""
            };
            self.line(format!("import {modifier}{};", quoted(name)));
        }
        self.blank_line();
        self.options(&file.options());
        self.blank_line();
        let extensions: Vec<_> = file.extensions().map(Field::of_extension).collect();
        let mut pending = Pending::new(file.messages(), extensions.iter());
        self.declarations(&mut pending, file.enums(), extensions);
        for service in file.services() {
            self.service(&service);
        }
        self.text.truncate(self.text.trim_end().len());
        self.text.push('\n');
    }

    /// Prints the declarations that can appear both in a file and in a message.
    fn declarations(
        &mut self,
        pending: &mut Pending,
        enums: impl Iterator<Item = EnumDescriptor>,
        extensions: Vec<Field>,
    ) {
        for block in extensions.chunk_by(|one, next| {
            one.declared.extendee == next.declared.extendee
                && one.own_message.is_none()
                && next.own_message.is_none()
        }) {
            self.make_way(pending, block);
            self.open(format!("extend {}", block[0].declared.extendee()));
            block.iter().for_each(|extension| self.field(extension));
            self.close();
        }
        for message in pending.0.drain(..).flatten() {
            self.message(&message);
        }
        enums.for_each(|symbols| self.enumeration(&symbols));
    }

    /// Prints the pending messages that must precede the maps and groups among `fields`.
    fn make_way(&mut self, pending: &mut Pending, fields: &[Field]) {
        if matches!(self.layout, Layout::Uniform) {
            return;
        }
        for _ in fields.iter().filter(|field| field.own_message.is_some()) {
            while let Some(Some(message)) = pending.0.pop_front() {
                self.message(&message);
            }
        }
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.open(format!("message {}", message.name()));
        self.message_body(message);
        self.close();
    }

    fn message_body(&mut self, message: &MessageDescriptor) {
        let declared = message.descriptor_proto();
        self.options(&message.options());
        let ranges = (declared.reserved_range.iter())
            .map(|range| (range.start(), range.end().saturating_sub(1)));
        self.reserved(ranges, &declared.reserved_name, FIELD_NUMBER_MAX);

        let fields = declared
            .field
            .iter()
            .filter_map(|field| message.get_field(field.number() as u32));
        let mut fields = self.sorted(fields.map(Field::of), |field| field.declared.number());
        match self.layout {
            Layout::Indexed(numbering) => {
                let entries = numbering.significant_entries(message);
                for field in &mut fields {
                    field
                        .own_message
                        .take_if(|own| entries.contains(own.full_name()));
                }
            }
            Layout::Uniform => fields.sort_by_key(|field| field.oneof.is_some()),
        }
        let extensions: Vec<_> = message
            .child_extensions()
            .map(Field::of_extension)
            .collect();
        let mut pending = Pending::new(message.child_messages(), fields.iter().chain(&extensions));
        if let Layout::Indexed(numbering) = self.layout {
            // A map entry with a nonstandard name is still printed as a `message` block.
            // If it has no index, print it last, so that it shifts no other.
            pending
                .0
                .make_contiguous()
                .sort_by_key(|block| block.as_ref().is_some_and(|block| numbering.skips(block)));
        }
        for block in blocks(fields) {
            self.make_way(&mut pending, &block);
            if let Some(oneof) = &block[0].oneof {
                self.open(format!("oneof {}", oneof.name()));
                self.options(&oneof.options());
            }
            block.iter().for_each(|field| self.field(field));
            if block[0].oneof.is_some() {
                self.close();
            }
        }
        let ranges = declared.extension_range.iter().enumerate();
        for (index, range) in self.sorted(ranges, |(_, range)| range.start()) {
            let options = range
                .options
                .as_ref()
                .and_then(|_| extension_range_options(message, index));
            let options = options.as_ref().map(assignments).unwrap_or_default();
            let (first, last) = (range.start(), range.end().saturating_sub(1));
            // Write `N to N`, because `protox` cannot parse options after a single number.
            let range = if first == last && !options.is_empty() {
                format!("{first} to {last}")
            } else {
                span(first, last, FIELD_NUMBER_MAX)
            };
            self.line(format!("extensions {range}{};", bracketed(&options)));
        }
        self.declarations(&mut pending, message.child_enums(), extensions);
    }

    fn field(&mut self, field: &Field) {
        let declared = &field.declared;
        let mut options = Vec::new();
        if let Some(default) = &field.default {
            // Print an enum default by its declared name, because two enum values can have the same number.
            let is_enum = field.kind.as_enum().is_some();
            let default = if is_enum {
                declared.default_value().to_owned()
            } else {
                constant(default, &field.kind)
            };
            options.push(format!("default = {default}"));
        }
        if declared.extendee.is_none() && declared.json_name() != camel_case(declared.name(), false)
        {
            options.push(format!("json_name = {}", quoted(declared.json_name())));
        }
        options.extend(assignments(&field.options));
        let label = match declared.label() {
            _ if field.oneof.is_some() => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.syntax == Syntax::Proto2 || declared.proto3_optional() => {
                "optional "
            }
            Label::Optional => "",
        };
        let (name, rest) = (
            declared.name(),
            format!("= {}{}", declared.number(), bracketed(&options)),
        );
        match &field.own_message {
            Some(entry) if entry.is_map_entry() => {
                let [key, value] = [entry.map_entry_key_field(), entry.map_entry_value_field()]
                    .map(|part| type_name(&part.kind()));
                self.line(format!("map<{key}, {value}> {name} {rest};"));
            }
            Some(group) => {
                self.open(format!("{label}group {} {rest}", group.name()));
                self.message_body(group);
                self.close();
            }
            None => self.line(format!("{label}{} {name} {rest};", type_name(&field.kind))),
        }
    }

    fn enumeration(&mut self, symbols: &EnumDescriptor) {
        let declared = symbols.enum_descriptor_proto();
        self.open(format!("enum {}", symbols.name()));
        self.options(&symbols.options());
        let ranges = declared
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end()));
        self.reserved(ranges, &declared.reserved_name, i32::MAX);
        // The first value is the default, so it stays first.
        let values = declared.value.iter().enumerate();
        for (_, value) in self.sorted(values, |(index, value)| (*index > 0, value.number())) {
            let options = symbols
                .get_value_by_name(value.name())
                .map(|value| assignments(&value.options()));
            self.line(format!(
                "{} = {}{};",
                value.name(),
                value.number(),
                bracketed(&options.unwrap_or_default())
            ));
        }
        self.close();
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.open(format!("service {}", service.name()));
        self.options(&service.options());
        for method in service.methods() {
            let stream = |is_stream| if is_stream { "stream " } else { "" };
            let signature = format!(
                "rpc {}({}.{}) returns ({}.{})",
                method.name(),
                stream(method.is_client_streaming()),
                method.input().full_name(),
                stream(method.is_server_streaming()),
                method.output().full_name()
            );
            if assignments(&method.options()).is_empty() {
                self.line(signature + ";");
            } else {
                self.open(signature);
                self.options(&method.options());
                self.close();
            }
        }
        self.close();
    }

    /// Prints the `reserved` statements. The ranges are inclusive.
    fn reserved(
        &mut self,
        ranges: impl Iterator<Item = (i32, i32)>,
        names: &[String],
        number_max: i32,
    ) {
        for (first, last) in self.sorted(ranges, |range| *range) {
            self.line(format!("reserved {};", span(first, last, number_max)));
        }
        for name in self.sorted(names.iter(), |name| *name) {
            self.line(format!("reserved {};", quoted(name)));
        }
    }

    fn options(&mut self, options: &DynamicMessage) {
        for assignment in assignments(options) {
            self.line(format!("option {assignment};"));
        }
    }

    fn sorted<T, K: Ord>(
        &self,
        items: impl Iterator<Item = T>,
        key: impl FnMut(&T) -> K,
    ) -> Vec<T> {
        let mut items: Vec<T> = items.collect();
        if self.is_sorted {
            items.sort_by_key(key);
        }
        items
    }

    fn open(&mut self, heading: impl Display) {
        self.line(format!("{heading} {{"));
        self.indent += 1;
    }

    fn close(&mut self) {
        self.indent -= 1;
        self.line("}");
    }

    fn line(&mut self, line: impl AsRef<str>) {
        self.text.extend(std::iter::repeat_n("  ", self.indent));
        self.text.extend([line.as_ref(), "\n"]);
    }

    fn blank_line(&mut self) {
        if !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
    }
}

impl Field {
    fn of(field: FieldDescriptor) -> Self {
        let declared = as_declared(field.field_descriptor_proto());
        let kind = field.kind();
        // Only an entry message with the standard name can be printed as `map<>`. Older tools declare the entry explicitly, under any name.
        let is_own_entry = |entry: &MessageDescriptor| {
            field.is_map()
                && entry.parent_message().as_ref() == Some(field.parent_message())
                && entry.name() == camel_case(declared.name(), true) + "Entry"
        };
        let own_message = kind
            .as_message()
            .filter(|message| field.is_group() || is_own_entry(message));
        Self {
            own_message: own_message.cloned(),
            options: field.options(),
            default: declared
                .default_value
                .as_ref()
                .map(|_| field.default_value()),
            oneof: field
                .containing_oneof()
                .filter(|_| !declared.proto3_optional()),
            declared,
            kind,
        }
    }

    fn of_extension(extension: ExtensionDescriptor) -> Self {
        let declared = extension.field_descriptor_proto().clone();
        let kind = extension.kind();
        Self {
            own_message: kind
                .as_message()
                .filter(|_| declared.r#type() == Type::Group)
                .cloned(),
            options: extension.options(),
            default: declared
                .default_value
                .as_ref()
                .map(|_| extension.default_value()),
            oneof: None,
            declared,
            kind,
        }
    }
}

impl Pending {
    fn new<'a>(
        messages: impl Iterator<Item = MessageDescriptor>,
        fields: impl Iterator<Item = &'a Field>,
    ) -> Self {
        let owned: HashSet<&str> = fields
            .filter_map(|field| Some(field.own_message.as_ref()?.full_name()))
            .collect();
        Self(
            messages
                .map(|message| (!owned.contains(message.full_name())).then_some(message))
                .collect(),
        )
    }
}

/// Groups the fields for printing. The fields of a oneof form one block, at the position of the first. Every other field is its own block.
fn blocks(fields: Vec<Field>) -> Vec<Vec<Field>> {
    let mut blocks: indexmap::IndexMap<_, Vec<Field>> = indexmap::IndexMap::new();
    for field in fields {
        let name = field
            .oneof
            .as_ref()
            .map_or(field.declared.name(), OneofDescriptor::name);
        blocks.entry(name.to_owned()).or_default().push(field);
    }
    blocks.into_values().collect()
}

/// `prost-reflect` has no accessor for these options, so they are taken from the encoded file.
fn extension_range_options(message: &MessageDescriptor, index: usize) -> Option<DynamicMessage> {
    const EXTENSION_RANGE_FIELD: i32 = 5;
    let file_type = message
        .parent_pool()
        .get_message_by_name("google.protobuf.FileDescriptorProto")?;
    let mut current =
        DynamicMessage::decode(file_type, message.parent_file().encode_to_vec().as_slice()).ok()?;
    for step in [message.path(), &[EXTENSION_RANGE_FIELD, index as i32]]
        .concat()
        .chunks(2)
    {
        let list = current.take_field_by_number(step[0] as u32)?;
        current = list.as_list()?.get(step[1] as usize)?.as_message()?.clone();
    }
    current.take_field_by_name("options")?.as_message().cloned()
}

pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(symbols) => format!(".{}", symbols.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn span(first: i32, last: i32, number_max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= number_max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn bracketed(options: &[String]) -> String {
    if options.is_empty() {
        String::new()
    } else {
        format!(" [{}]", options.join(", "))
    }
}

/// How `protoc` derives a field's JSON name, and the name of a map's entry message.
pub(super) fn camel_case(name: &str, mut is_upper: bool) -> String {
    let mut converted = String::new();
    for letter in name.chars() {
        if letter != '_' {
            converted.push(if is_upper {
                letter.to_ascii_uppercase()
            } else {
                letter
            });
        }
        is_upper = letter == '_';
    }
    converted
}
