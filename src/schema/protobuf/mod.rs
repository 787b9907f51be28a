//! Protobuf. `protox` parses and links a schema, and `prost-reflect` converts records.

mod builtin;
mod compatibility;
mod options;
mod printer;
mod records;
#[cfg(test)]
mod tests;

use std::collections::HashMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::FileDescriptor;
use prost_types::FileDescriptorProto;
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::error::SchemaError;
use crate::limits;
use crate::model::Schema;
pub(crate) use compatibility::check;
pub(crate) use records::{decode, encode, find_message};

/// The file name of the schema itself. Confluent's clients use the same.
const FILE_NAME: &str = "default";

/// Up to this size, an invalid schema is compiled again to find the line of the error. With line numbers, linking takes quadratic time.
const LOCATED_BYTES_MAX: usize = 50_000;

const NO_EDITIONS: &str = "; editions are not supported, so use proto2 or proto3";
const SIMILAR_NAMES: &str =
    "; the names of a message's fields must differ in more than case and underscores";

/// A part of the parser's message, and what the user needs to know beside it.
const HINTS: [(&str, &str); 5] = [
    ("found 'edition'", NO_EDITIONS),
    ("unknown syntax 'editions'", NO_EDITIONS),
    ("camel-case name of field", SIMILAR_NAMES),
    ("a field with JSON name ''", SIMILAR_NAMES),
    (
        "maximum recursion limit",
        "; messages may be nested 31 deep",
    ),
];

/// The schema, its imports and the built-in files. It never reads the file system.
struct Sources {
    texts: HashMap<String, String>,
    keeps_positions: bool,
}

pub(crate) fn parse(schema: &Schema) -> Result<FileDescriptor, SchemaError> {
    let texts = schema.imports.iter().map(|import| &import.text);
    for text in texts.chain([&schema.text]) {
        limits::NESTING_DEPTH.check(depth(text))?;
    }
    let mut compiled = compile(schema, false);
    if compiled.is_err() && schema.size_bytes() <= LOCATED_BYTES_MAX {
        compiled = compile(schema, true);
    }
    compiled.map_err(|error| {
        // Only the debug format has the line and the column.
        let reason = format!("{error:?}");
        let reason = match reason.strip_prefix(&format!("{FILE_NAME}:")) {
            Some(rest) if rest.starts_with(|letter: char| letter.is_ascii_digit()) => {
                format!("line {rest}")
            }
            Some(rest) => rest.trim_start().to_owned(),
            None => reason,
        };
        let hint = if error.is_file_not_found() {
            "; an import needs a reference with the same name"
        } else {
            let found = HINTS.iter().find(|(symptom, _)| reason.contains(symptom));
            found.map_or("", |(_, hint)| hint)
        };
        SchemaError::invalid(reason + hint)
    })
}

fn compile(schema: &Schema, keeps_positions: bool) -> Result<FileDescriptor, protox::Error> {
    let imports = schema
        .imports
        .iter()
        .map(|import| (import.name.clone(), import.text.clone()));
    let texts = imports
        .chain([(FILE_NAME.to_owned(), schema.text.clone())])
        .collect();
    let mut compiler = Compiler::with_file_resolver(Sources {
        texts,
        keeps_positions,
    });
    compiler.open_file(FILE_NAME)?;
    let file = compiler.descriptor_pool().get_file_by_name(FILE_NAME);
    Ok(file.expect("the file has just been compiled"))
}

pub(crate) fn stored_text(schema: &Schema, normalize: bool) -> Result<String, SchemaError> {
    let file = parse(schema)?;
    // Sorting the fields would move the message of a group.
    for is_sorted in [normalize, false] {
        let printed = Schema {
            text: printer::print(&file, is_sorted),
            ..schema.clone()
        };
        limits::SCHEMA_BYTES.check(printed.text.len())?;
        // A descriptor can hold what the language forbids, such as a name with spaces.
        if printed == *schema || message_positions(&parse(&printed)?) == message_positions(&file) {
            return Ok(printed.text);
        }
    }
    Err(SchemaError::invalid(
        "the schema cannot be printed without changing the order of its messages",
    ))
}

pub(crate) fn serialized(schema: &Schema) -> Result<String, SchemaError> {
    Ok(BASE64_STANDARD.encode(parse(schema)?.encode_to_vec()))
}

/// Records name their message by its position.
fn message_positions(file: &FileDescriptor) -> Vec<(Vec<i32>, String)> {
    let messages = records::all_messages(file).into_iter();
    messages
        .map(|message| (message.path().to_vec(), message.full_name().to_owned()))
        .collect()
}

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if let Ok(file) = GoogleFileResolver::new().open_file(name) {
            return Ok(file);
        }
        let Some(text) = self
            .texts
            .get(name)
            .cloned()
            .or_else(|| builtin::source(name))
        else {
            return Err(protox::Error::file_not_found(name));
        };
        // Text has spaces or semicolons, so it is never valid base64.
        if let Ok(descriptor) = BASE64_STANDARD.decode(text.trim())
            && !descriptor.is_empty()
        {
            return decode_file(name, descriptor);
        }
        let file = File::from_source(name, text.trim_start_matches('\u{feff}'))?;
        let lacks_meta = builtin::lacks_meta_import(&text, file.file_descriptor_proto());
        if self.keeps_positions && !lacks_meta {
            return Ok(file);
        }
        let mut descriptor = FileDescriptorProto::from(file);
        descriptor.source_code_info = None;
        descriptor
            .dependency
            .extend(lacks_meta.then(|| builtin::META.to_owned()));
        Ok(descriptor.into())
    }
}

fn decode_file(name: &str, mut descriptor: Vec<u8>) -> Result<File, protox::Error> {
    const NAME_FIELD: u32 = 1;
    const SYNTAX_FIELD: u32 = 12;
    let refuse = |reason: String| protox::Error::new(std::io::Error::other(reason));
    // The last value of a field wins, so this renames the file.
    prost::encoding::string::encode(NAME_FIELD, &name.to_owned(), &mut descriptor);
    let file = File::decode_file_descriptor_proto(descriptor.as_slice())
        .map_err(|error| refuse(format!("neither Protobuf text nor a descriptor: {error}")))?;
    match file.file_descriptor_proto().syntax.as_deref() {
        None | Some("proto2" | "proto3") => Ok(file),
        Some("") => {
            prost::encoding::string::encode(SYNTAX_FIELD, &"proto2".to_owned(), &mut descriptor);
            decode_file(name, descriptor)
        }
        // The linker would panic.
        Some(other) => Err(refuse(format!("unknown syntax '{other}'"))),
    }
}

/// The deepest nesting of brackets outside of strings and comments, found without recursion.
fn depth(text: &str) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    let mut rest = text.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        let skipped_bytes = match (byte, after.first()) {
            (b'/', Some(b'/')) | (b'#', _) => after.iter().position(|byte| *byte == b'\n'),
            (b'/', Some(b'*')) => after[1..]
                .windows(2)
                .position(|pair| pair == b"*/")
                .map(|at| at + 3),
            (b'"' | b'\'', _) => {
                let mut is_escaped = false;
                let end = after.iter().position(|&next| {
                    let is_end = next == b'\n' || (next == byte && !is_escaped);
                    is_escaped = !is_escaped && next == b'\\';
                    is_end
                });
                end.map(|at| at + 1)
            }
            (b'{' | b'[' | b'<', _) => {
                depth += 1;
                deepest = deepest.max(depth);
                Some(0)
            }
            (b'}' | b']' | b'>', _) => {
                depth = depth.saturating_sub(1);
                Some(0)
            }
            _ => Some(0),
        };
        rest = &rest[skipped_bytes.unwrap_or(rest.len())..];
    }
    deepest
}
