//! How a key or value names its schema, in the format of Confluent's serializers.
//!
//! ```text
//! 0 | id, big-endian int32 | body
//! 1 | GUID, 16 bytes       | body
//! ```
//!
//! The body of a Protobuf record starts with message indexes. If the record has the header `__key_schema_id` or `__value_schema_id`, that
//! header holds everything up to and including those indexes, and the key or value holds only the rest.

use std::fmt;

const MAGIC_ID: u8 = 0;
const MAGIC_GUID: u8 = 1;

/// The part of a record that a schema describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// The record header that can name this part's schema.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

/// How a record names its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SchemaName {
    Id(i32),
    Guid([u8; 16]),
}

impl SchemaName {
    /// The bytes before the body.
    pub fn prefix(self) -> Vec<u8> {
        match self {
            Self::Id(id) => [&[MAGIC_ID][..], &id.to_be_bytes()].concat(),
            Self::Guid(guid) => [&[MAGIC_GUID][..], &guid].concat(),
        }
    }
}

/// The id, or the GUID in the REST API's spelling.
impl fmt::Display for SchemaName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(formatter, "{id}"),
            Self::Guid(guid) => guid.iter().enumerate().try_for_each(|(index, byte)| {
                let dash = if matches!(index, 4 | 6 | 8 | 10) {
                    "-"
                } else {
                    ""
                };
                write!(formatter, "{dash}{byte:02x}")
            }),
        }
    }
}

/// Splits a key or value into the name of its schema and its body, or returns `None` if it names no schema.
/// `header` is the value of the last header called [`Part::header`].
pub fn split(bytes: &[u8], header: Option<&[u8]>) -> Option<(SchemaName, Vec<u8>)> {
    let (prefixed, rest) = header.map_or((bytes, &[][..]), |header| (header, bytes));
    let (name, body) = match prefixed.split_first()? {
        (&MAGIC_ID, after) => {
            let (id, body) = after.split_first_chunk()?;
            (SchemaName::Id(i32::from_be_bytes(*id)), body)
        }
        (&MAGIC_GUID, after) => {
            let (guid, body) = after.split_first_chunk()?;
            (SchemaName::Guid(*guid), body)
        }
        _ => return None,
    };
    Some((name, [body, rest].concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_names_the_schema() {
        assert_eq!(
            split(&[0, 0, 0, 1, 2, 9], None),
            Some((SchemaName::Id(258), vec![9]))
        );
        assert_eq!(SchemaName::Id(258).prefix(), [0, 0, 0, 1, 2]);
    }

    #[test]
    fn a_header_wins_and_keeps_its_message_indexes() {
        let name = SchemaName::Guid([0xab; 16]);
        let header = [name.prefix(), vec![2, 4]].concat();
        assert_eq!(
            split(&[0, 0, 0, 0, 7], Some(&header)),
            Some((name, vec![2, 4, 0, 0, 0, 0, 7]))
        );
        assert_eq!(name.to_string(), "abababab-abab-abab-abab-abababababab");
    }

    #[test]
    fn other_bytes_name_no_schema() {
        for bytes in [&b""[..], b"\0\0\0\0", b"\x01short", b"{\"a\":1}"] {
            assert_eq!(split(bytes, None), None);
        }
    }
}
