//! Parses a schema and its imports, from text or descriptors, and links them.

use std::cell::Cell;
use std::collections::HashMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_reflect::FileDescriptor;
use prost_types::FileDescriptorProto;
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::numbering::Numbering;
use super::{builtin, edit, tolerance};
use crate::error::SchemaError;
use crate::limits;
use crate::model::Schema;

/// The file name of the schema itself. Confluent's clients use the same.
const FILE_NAME: &str = "default";

/// Up to this size, an invalid schema is compiled again to find the line of the error. With line numbers, linking takes quadratic time.
const LOCATED_BYTES_MAX: usize = 50_000;

const NO_EDITIONS: &str = "; editions are not supported, so use proto2 or proto3";

/// Each entry is a substring of a parser error, and the hint to append to that error.
const HINTS: [(&str, &str); 3] = [
    ("found 'edition'", NO_EDITIONS),
    ("unknown syntax 'editions'", NO_EDITIONS),
    (
        "maximum recursion limit",
        "; messages may be nested 31 deep",
    ),
];

/// How much a schema is adapted for the linker. Each level is tried only if the one before has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tolerance {
    Strict,
    /// Fields whose names clash are renamed, and the checks on the imports are relaxed.
    Renamed,
    /// The schema itself is [relaxed](tolerance::relax) too.
    Relaxed,
}

pub(super) struct Linked {
    pub(super) file: FileDescriptor,
    pub(super) numbering: Numbering,
    pub(super) is_text: bool,
    pub(super) tolerance: Tolerance,
    pub(super) flaw: Option<String>,
}

impl Linked {
    /// Whether skipping map entries gives some nested message a lower index than it has in the descriptor `file`.
    pub(super) fn skips_indexes(&self) -> bool {
        self.numbering.differs_from_descriptor(&self.file)
    }
}

/// Gives `protox` the schema, its imports and the built-in files. It never reads the file system.
struct Sources {
    texts: HashMap<String, String>,
    keeps_positions: bool,
    tolerance: Tolerance,
    /// The schema itself, if it has been parsed already.
    root: Cell<Option<File>>,
}

pub(super) fn link(schema: &Schema) -> Result<Linked, SchemaError> {
    let texts = schema.imports.iter().map(|import| &import.text);
    for text in texts.chain([&schema.text]) {
        limits::NESTING_DEPTH.check(depth(text))?;
    }
    let strict_error = match compile(schema, Tolerance::Strict, false) {
        Ok(linked) => return Ok(linked),
        Err(error) => error,
    };
    let mut error = match compile(schema, Tolerance::Renamed, false) {
        Ok(linked) => {
            return Ok(Linked {
                flaw: tolerance::shared_json_name(&linked.file),
                ..linked
            });
        }
        Err(error) => error,
    };
    if schema.size_bytes() <= LOCATED_BYTES_MAX && error.to_string() == strict_error.to_string() {
        error = compile(schema, Tolerance::Strict, true)
            .err()
            .unwrap_or(error);
    }
    match compile(schema, Tolerance::Relaxed, false) {
        Ok(linked) if linked.is_text => Ok(Linked {
            flaw: Some(explain(&error).to_string()),
            ..linked
        }),
        _ => Err(explain(&error)),
    }
}

fn explain(error: &protox::Error) -> SchemaError {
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
}

fn compile(
    schema: &Schema,
    tolerance: Tolerance,
    keeps_positions: bool,
) -> Result<Linked, protox::Error> {
    let imports = schema
        .imports
        .iter()
        .map(|import| (import.name.clone(), import.text.clone()));
    let texts = imports
        .chain([(FILE_NAME.to_owned(), schema.text.clone())])
        .collect();
    let sources = Sources {
        texts,
        keeps_positions,
        tolerance,
        root: Cell::new(None),
    };
    let root = sources.open_file(FILE_NAME)?;
    let is_text = as_descriptor(&schema.text).is_none();
    let numbering = if is_text {
        Numbering::of_text(root.file_descriptor_proto())
    } else {
        Numbering::default()
    };
    sources.root.set(Some(root));
    let mut compiler = Compiler::with_file_resolver(sources);
    compiler.open_file(FILE_NAME)?;
    let file = compiler.descriptor_pool().get_file_by_name(FILE_NAME);
    Ok(Linked {
        file: file.expect("the file has just been compiled"),
        numbering,
        is_text,
        tolerance,
        flaw: None,
    })
}

/// Decodes `text` if it is a base64 descriptor. Protobuf source has spaces or semicolons, so it is never valid base64.
fn as_descriptor(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD
        .decode(text.trim())
        .ok()
        .filter(|descriptor| !descriptor.is_empty())
}

impl Sources {
    fn adapt(&self, name: &str, descriptor: Vec<u8>) -> Result<File, protox::Error> {
        if self.tolerance == Tolerance::Strict {
            return decode_file(name, descriptor);
        }
        let mut is_proto3 = false;
        let adapted = edit::edit_parts(&descriptor, |part, _| {
            is_proto3 |= edit::text(part, "syntax") == "proto3";
            tolerance::rename_similar_fields(part);
            if self.tolerance == Tolerance::Relaxed || name != FILE_NAME {
                if is_proto3 {
                    tolerance::relax_proto3(part);
                }
                tolerance::relax(part);
            }
        });
        decode_file(name, adapted.unwrap_or(descriptor))
    }
}

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if name == FILE_NAME
            && let Some(root) = self.root.take()
        {
            return Ok(root);
        }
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
        if let Some(descriptor) = as_descriptor(&text) {
            return self.adapt(name, descriptor);
        }
        let file = tolerance::parse_source(name, text.trim_start_matches('\u{feff}'))?;
        let lacks_meta = builtin::lacks_meta_import(&text, file.file_descriptor_proto());
        if self.keeps_positions && !lacks_meta {
            return Ok(file);
        }
        let mut descriptor = FileDescriptorProto::from(file);
        descriptor.source_code_info = None;
        descriptor
            .dependency
            .extend(lacks_meta.then(|| builtin::META.to_owned()));
        if self.tolerance == Tolerance::Strict {
            return Ok(descriptor.into());
        }
        self.adapt(name, descriptor.encode_to_vec())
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
        // Reject it here, because the linker would panic on an unknown syntax.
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
