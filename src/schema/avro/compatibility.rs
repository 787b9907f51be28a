//! Schema resolution as in the Avro specification: whether a reader's schema can read every value of a writer's schema.

use std::collections::{HashMap, HashSet};

use apache_avro::Schema as Type;
use apache_avro::schema::{EnumSchema, Name, RecordSchema};

use super::{AvroSchema, Definition, fixed_size, type_name};
use crate::findings::{Checked, Findings, NEW_SCHEMA};

struct Resolution<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    /// The pairs of reader's and writer's named types that have been compared. Comparing each pair only once also ends the check of recursive types.
    compared: HashSet<(&'a Name, &'a Name)>,
    findings: &'a mut Findings,
}

/// How well a reader's type fits a writer's type, judged without their contents. A reader's union uses its best branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Same,
    Alias,
    OtherNamespace,
    Promotion,
}

pub(crate) fn check(reader: &AvroSchema, writer: &AvroSchema, findings: &mut Findings) -> Checked {
    let mut resolution = Resolution {
        reader,
        writer,
        compared: HashSet::new(),
        findings,
    };
    resolution.types(&reader.root, &writer.root, "", false)
}

impl<'a> Resolution<'a> {
    /// Checks that the type `reader` can read the type `writer`. `is_in_record` says that the path in the findings already starts with
    /// a record's name.
    fn types(
        &mut self,
        reader: &'a Type,
        writer: &'a Type,
        segment: &str,
        is_in_record: bool,
    ) -> Checked {
        if self.findings.is_full() {
            return Ok(());
        }
        let outer = self.findings.enter(segment)?;
        let (reader_schema, writer_schema) = (self.findings.reader, self.findings.writer);
        match (reader, writer) {
            (_, Type::Union(union)) => {
                for branch in union.variants() {
                    self.types(reader, branch, "", is_in_record)?;
                }
            }
            (Type::Union(union), _) => {
                let fitting = (union.variants().iter())
                    .filter_map(|branch| Some((self.fit(branch, writer)?, branch)));
                match fitting.min_by_key(|(fit, _)| *fit) {
                    Some((_, branch)) => self.types(branch, writer, "", is_in_record)?,
                    None => self.findings.report(
                        "MISSING_UNION_BRANCH",
                        format!("the union in {reader_schema} has no branch for the type {} in {writer_schema}", type_name(writer)),
                    ),
                }
            }
            (Type::Array(reader), Type::Array(writer)) => {
                self.types(&reader.items, &writer.items, "[]", is_in_record)?
            }
            (Type::Map(reader), Type::Map(writer)) => {
                self.types(&reader.types, &writer.types, "{}", is_in_record)?
            }
            _ if self.fit(reader, writer).is_none() => self.report_mismatch(reader, writer),
            _ => {
                self.decimals(self.reader.body(reader), self.writer.body(writer));
                if let (Some(reader), Some(writer)) = (
                    self.reader.definition(reader),
                    self.writer.definition(writer),
                ) && self.compared.insert((&reader.name, &writer.name))
                {
                    let outer =
                        self.findings
                            .enter(if is_in_record { "" } else { reader.name.name() })?;
                    self.definitions(reader, writer)?;
                    self.findings.leave(outer);
                }
            }
        }
        self.findings.leave(outer);
        Ok(())
    }

    fn fit(&self, reader: &Type, writer: &Type) -> Option<Fit> {
        match (
            self.reader.definition(reader),
            self.writer.definition(writer),
        ) {
            (Some(reader), Some(writer)) if !are_same_kind(reader, writer) => None,
            (Some(reader), Some(writer)) if reader.name == writer.name => Some(Fit::Same),
            (Some(reader), Some(writer)) => {
                let full_name: &str = writer.name.as_ref();
                let has_alias = reader.aliases.iter().any(|alias| alias == full_name);
                let has_same_name = reader.name.name() == writer.name.name();
                (has_alias.then_some(Fit::Alias)).or(has_same_name.then_some(Fit::OtherNamespace))
            }
            (None, None) => match (type_name(writer), type_name(reader)) {
                (from, to) if from == to => Some(Fit::Same),
                ("int", "long" | "float" | "double")
                | ("long", "float" | "double")
                | ("float", "double")
                | ("string", "bytes")
                | ("bytes", "string") => Some(Fit::Promotion),
                _ => None,
            },
            _ => None,
        }
    }

    fn report_mismatch(&mut self, reader: &Type, writer: &Type) {
        let (reader_schema, writer_schema) = (self.findings.reader, self.findings.writer);
        let (to, from) = (type_name(reader), type_name(writer));
        match (self.reader.definition(reader), self.writer.definition(writer)) {
            (Some(reader), Some(writer)) if are_same_kind(reader, writer) => self.findings.report(
                "NAME_MISMATCH",
                format!("the type {to} in {reader_schema} has no alias for the name {from} in {writer_schema}"),
            ),
            _ => self.findings.report(
                "TYPE_MISMATCH",
                format!("the type {to} in {reader_schema} cannot read the type {from} in {writer_schema}"),
            ),
        }
    }

    /// Reports decimals with different scales. The encoding does not depend on the precision, so a lower precision in the reader is reported only
    /// if the reader is the new schema. A new schema may therefore raise the precision at any compatibility level.
    fn decimals(&mut self, reader: &Type, writer: &Type) {
        if let (Type::Decimal(reader), Type::Decimal(writer)) = (reader, writer)
            && (reader.scale != writer.scale
                || (reader.precision < writer.precision && self.findings.reader == NEW_SCHEMA))
        {
            let explanation = format!(
                "precision and scale are {} and {} in {}, but {} and {} in {}",
                reader.precision,
                reader.scale,
                self.findings.reader,
                writer.precision,
                writer.scale,
                self.findings.writer
            );
            self.findings.report("DECIMAL_MISMATCH", explanation);
        }
    }

    fn definitions(&mut self, reader: &'a Definition, writer: &'a Definition) -> Checked {
        match (&reader.body, &writer.body) {
            (Type::Record(record), Type::Record(written)) => {
                return self.records(reader, record, written);
            }
            (Type::Enum(reader), Type::Enum(writer)) => self.enums(reader, writer),
            (reader, writer) => {
                if let (Some(to), Some(from)) = (fixed_size(reader), fixed_size(writer))
                    && to != from
                {
                    let explanation = format!(
                        "the size is {to} in {}, but {from} in {}",
                        self.findings.reader, self.findings.writer
                    );
                    self.findings.report("FIXED_SIZE_MISMATCH", explanation);
                }
            }
        }
        Ok(())
    }

    fn records(
        &mut self,
        definition: &'a Definition,
        reader: &'a RecordSchema,
        writer: &'a RecordSchema,
    ) -> Checked {
        let written: HashMap<&String, &Type> = writer
            .fields
            .iter()
            .map(|field| (&field.name, &field.schema))
            .collect();
        let fields = reader.fields.iter().zip(&definition.field_aliases);
        for ((field, aliases), default) in fields.zip(&definition.defaults) {
            let segment = format!(".{}", field.name);
            let mut names = [&field.name].into_iter().chain(aliases);
            match names.find_map(|name| written.get(name).copied()) {
                Some(written) => self.types(&field.schema, written, &segment, true)?,
                None if default.is_some() => {}
                None => {
                    let explanation = format!(
                        "the field has no default in {}, and is missing in {}",
                        self.findings.reader, self.findings.writer
                    );
                    self.findings.report_at(
                        &segment,
                        "READER_FIELD_MISSING_DEFAULT_VALUE",
                        explanation,
                    );
                }
            }
        }
        Ok(())
    }

    fn enums(&mut self, reader: &EnumSchema, writer: &EnumSchema) {
        let known: HashSet<&str> = reader.symbols.iter().map(String::as_str).collect();
        let symbols = writer.symbols.iter().map(String::as_str);
        let missing: Vec<&str> = symbols.filter(|symbol| !known.contains(symbol)).collect();
        if reader.default.is_none() && !missing.is_empty() {
            let explanation = format!(
                "the enum {} in {} has no default, and lacks these symbols of {}: {}",
                reader.name,
                self.findings.reader,
                self.findings.writer,
                missing.join(", ")
            );
            self.findings.report("MISSING_ENUM_SYMBOLS", explanation);
        }
    }
}

fn are_same_kind(reader: &Definition, writer: &Definition) -> bool {
    match (&reader.body, &writer.body) {
        (Type::Record(_), Type::Record(_)) | (Type::Enum(_), Type::Enum(_)) => true,
        (reader, writer) => fixed_size(reader).is_some() && fixed_size(writer).is_some(),
    }
}
