//! Chooses the format's own code for validation, printing and comparison.

use crate::avro::{self, AvroSchema};
use crate::error::SchemaError;
use crate::findings::{Findings, NEW_SCHEMA, OLD_SCHEMA};
use crate::json_schema::{self, Documents};
use crate::limits;
use crate::model::{Direction, Format, Identity, Normalization, Policy, Schema};
use crate::protobuf;

pub(crate) fn identify(
    schema: &Schema,
    normalization: Normalization,
) -> Result<Identity, SchemaError> {
    schema.check_size()?;
    let normalize = normalization != Normalization::Off;
    let identity = match schema.format {
        Format::Avro => avro::identify(schema, normalize)?,
        Format::Json => json_schema::print(schema, normalize)?.into(),
        Format::Protobuf => protobuf::identify(schema, normalization)?,
    };
    limits::SCHEMA_BYTES.check(identity.printed.text.len())?;
    Ok(identity)
}

pub(crate) fn incompatibilities(
    new: &Schema,
    old: &Schema,
    direction: Direction,
    policy: Policy,
) -> Result<Vec<String>, SchemaError> {
    if new.format != old.format {
        return Ok(vec![format!(
            "SCHEMA_TYPE_CHANGED at the top level: the new schema is {}, and the old schema is {}",
            new.format, old.format
        )]);
    }
    let schemas = [new, old];
    match new.format {
        Format::Avro => compare(schemas, direction, AvroSchema::parse, avro::check),
        Format::Protobuf => compare(schemas, direction, protobuf::parse, protobuf::check),
        Format::Json => compare(
            schemas,
            direction,
            Documents::parse,
            |reader, writer, findings| json_schema::check(reader, writer, policy, findings),
        ),
    }
}

fn compare<T>(
    [new, old]: [&Schema; 2],
    direction: Direction,
    parse: fn(&Schema) -> Result<T, SchemaError>,
    check: impl Fn(&T, &T, &mut Findings) -> Result<(), SchemaError>,
) -> Result<Vec<String>, SchemaError> {
    new.check_size()?;
    old.check_size()?;
    if new == old {
        return Ok(Vec::new());
    }
    let parsed_new = parse(new)?;
    let parsed_old = parse(old).map_err(|error| match error {
        SchemaError::Invalid(reason) => {
            SchemaError::invalid(format!("in the old schema: {reason}"))
        }
        other => other,
    })?;
    let (new, old) = ((&parsed_new, NEW_SCHEMA), (&parsed_old, OLD_SCHEMA));
    let pairs = match direction {
        Direction::Backward => vec![(new, old)],
        Direction::Forward => vec![(old, new)],
        Direction::Full => vec![(new, old), (old, new)],
    };
    let mut messages = Vec::new();
    for ((reader, reader_name), (writer, writer_name)) in pairs {
        let mut findings = Findings::new(reader_name, writer_name);
        check(reader, writer, &mut findings)?;
        messages.extend(findings.into_messages());
    }
    Ok(messages)
}
