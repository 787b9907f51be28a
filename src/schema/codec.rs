//! Converts between JSON and the body of a record's key or value: the bytes after the schema id or GUID.

use crate::avro::{self, AvroSchema};
use crate::error::SchemaError;
use crate::json::Json;
use crate::json_schema::{Documents, Validator};
use crate::model::{Format, Schema};
use crate::protobuf;

/// Decodes record bodies to JSON. It parses in the calling process, where a parser could crash a broker, so a broker must use
/// [`Worker::decode`](crate::Worker::decode) instead.
pub struct Decoder(Reader);

enum Reader {
    Avro(Box<AvroSchema>),
    Json,
    Protobuf(protobuf::Reader),
}

impl Decoder {
    pub fn new(schema: &Schema) -> Result<Self, SchemaError> {
        schema.check_size()?;
        Ok(Self(match schema.format {
            Format::Avro => Reader::Avro(Box::new(AvroSchema::parse(schema)?)),
            Format::Json => Reader::Json,
            Format::Protobuf => Reader::Protobuf(protobuf::Reader::new(schema)?),
        }))
    }

    /// Returns JSON on one line. A JSON record is not validated against its schema.
    pub fn decode(&self, body: &[u8]) -> Result<String, SchemaError> {
        match &self.0 {
            Reader::Avro(schema) => avro::decode(schema, body),
            Reader::Json => Ok(Json::parse_record(body)?.to_string()),
            Reader::Protobuf(reader) => reader.decode(body),
        }
    }
}

pub struct Encoder(Writer);

enum Writer {
    Avro(Box<AvroSchema>),
    Json(Validator),
    Protobuf(protobuf::Writer),
}

impl Encoder {
    /// `message` names a Protobuf message, with or without its package. The default is the schema's first message.
    pub fn new(schema: &Schema, message: Option<&str>) -> Result<Self, SchemaError> {
        schema.check_size()?;
        if message.is_some() && schema.format != Format::Protobuf {
            let reason = format!(
                "only Protobuf has messages, and the schema is {}",
                schema.format
            );
            return Err(SchemaError::Invalid(reason));
        }
        Ok(Self(match schema.format {
            Format::Avro => Writer::Avro(Box::new(AvroSchema::parse(schema)?)),
            Format::Json => Writer::Json(Validator::new(&Documents::parse(schema)?)?),
            Format::Protobuf => Writer::Protobuf(protobuf::Writer::new(schema, message)?),
        }))
    }

    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, SchemaError> {
        let json = Json::parse_record(json)?;
        match &self.0 {
            Writer::Avro(schema) => avro::encode(schema, &json),
            Writer::Json(validator) => {
                validator.validate(&json.to_value())?;
                Ok(json.to_string().into_bytes())
            }
            Writer::Protobuf(writer) => writer.encode(json.to_value()),
        }
    }
}
