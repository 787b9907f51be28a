//! Validates the structure of a message before the `kafka-protocol` crate decodes it.
//!
//! The crate allocates as many elements as an array declares, so a 23-byte request could make it allocate gigabytes. To prevent that, this
//! module first walks the same bytes using the table of request shapes, without allocating. For each array, the declared count times the
//! smallest element size must fit in the remaining bytes.

use kafka_protocol::messages::ApiKey;

use super::field::{Field, Kind};
use super::request_shapes::{RequestShape, shape_of};
use super::varint;

/// The most tagged fields and non-numeric array elements (structs and strings) in one request. Each takes more memory when decoded than on
/// the wire, so this bounds the memory that a request costs beyond its own size. A request with more closes the connection.
pub const REQUEST_ELEMENTS_MAX: usize = 200_000;

/// The most numeric elements in all arrays of one request. Most are partition indexes, each of which gets a struct in the response, so this
/// bounds the response's size. A request with more closes the connection.
const REQUEST_NUMBERS_MAX: usize = 500_000;

/// The ways in which a request body can fail to match the schema of the API key and version in its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    #[error("the request is not supported")]
    NoShape,
    #[error("field {field} extends past the end of the message")]
    CutShort { field: &'static str },
    #[error("field {field} must not be null")]
    Null { field: &'static str },
    #[error("field {field} declares a length of {length}")]
    Length { field: &'static str, length: i32 },
    #[error(
        "field {field} declares {count} elements, more than the remaining {remaining_bytes} bytes \
         can hold"
    )]
    Count {
        field: &'static str,
        count: usize,
        remaining_bytes: usize,
    },
    #[error(
        "a struct declares {count} tagged fields, more than the remaining {remaining_bytes} bytes \
         can hold"
    )]
    TagCount {
        count: usize,
        remaining_bytes: usize,
    },
    #[error("tagged field {tag} comes after tagged field {before}")]
    TagOrder { tag: u32, before: u32 },
    #[error("a tagged field extends past the end of the message")]
    TagCutShort,
    #[error("tagged field {field} declares the wrong size")]
    TagSize { field: &'static str },
    #[error("the message has too many elements")]
    TooManyElements,
}

/// The smallest encoded size of a tagged field: one byte for its tag and one for its size.
const TAGGED_FIELD_BYTES_MIN: usize = 2;

/// Checks that `body`, the bytes after the request header, is a well-formed request of `key` and `version`. Trailing bytes are ignored, as
/// in Kafka: librdkafka 2.15 sends three extra bytes at the end of each Metadata request.
pub fn walk(key: ApiKey, version: i16, body: &[u8]) -> Result<(), ShapeError> {
    count_elements(key, version, body).map(drop)
}

/// Like [`walk`], and returns how many elements the arrays and tagged fields have.
pub(super) fn count_elements(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, ShapeError> {
    let shape = shape_of(key).ok_or(ShapeError::NoShape)?;
    let mut walk = Walk::new(shape, version, body);
    walk.fields(shape.fields)?;
    if walk.number_count > REQUEST_NUMBERS_MAX {
        return Err(ShapeError::TooManyElements);
    }
    Ok(REQUEST_ELEMENTS_MAX - walk.elements_left + walk.number_count)
}

/// Like `walk`, but checks `body` against the given `fields` instead of a request's schema. Clients use it for the responses that they receive.
pub fn walk_fields(
    fields: &'static [Field],
    version: i16,
    is_flexible: bool,
    elements_max: usize,
    body: &[u8],
) -> Result<(), ShapeError> {
    let mut walk = Walk {
        version,
        is_flexible,
        rest: body,
        elements_left: elements_max,
        number_count: 0,
    };
    walk.fields(fields)
}

/// Advances `rest` past a tagged fields section without interpreting the fields.
pub fn skip_tagged_fields(rest: &mut &[u8]) -> Result<(), ShapeError> {
    let mut walk = Walk {
        version: 0,
        is_flexible: true,
        rest,
        elements_left: REQUEST_ELEMENTS_MAX,
        number_count: 0,
    };
    walk.tagged_fields(&[])?;
    *rest = walk.rest;
    Ok(())
}

struct Walk<'a> {
    version: i16,
    is_flexible: bool,
    rest: &'a [u8],
    /// How many more tagged fields and non-numeric array elements are allowed. They are limited because each is larger in memory than on the wire.
    elements_left: usize,
    number_count: usize,
}

impl<'a> Walk<'a> {
    fn new(shape: &RequestShape, version: i16, body: &'a [u8]) -> Self {
        let is_flexible = version >= shape.flexible_since;
        Self {
            version,
            is_flexible,
            rest: body,
            elements_left: REQUEST_ELEMENTS_MAX,
            number_count: 0,
        }
    }

    /// Checks the fields of one struct. The recursion into nested structs is bounded by the depth of the schema, not by the input.
    fn fields(&mut self, fields: &'static [Field]) -> Result<(), ShapeError> {
        self.fields_from(fields, 0)
    }

    #[inline]
    fn fields_from(&mut self, fields: &'static [Field], first: usize) -> Result<(), ShapeError> {
        let version = self.version;
        for field in fields[first..]
            .iter()
            .filter(|field| field.is_in(version) && field.tag.is_none())
        {
            self.field(field)?;
        }
        if self.is_flexible {
            self.tagged_fields(fields)
        } else {
            Ok(())
        }
    }

    fn field(&mut self, field: &'static Field) -> Result<(), ShapeError> {
        let is_nullable = field.is_nullable_in(self.version);
        if is_nullable && matches!(field.kind, Kind::Struct(_)) {
            let is_null = self
                .take(1)
                .ok_or(ShapeError::CutShort { field: field.name })?[0]
                >= 0x80;
            return if is_null {
                Ok(())
            } else {
                self.value(field.name, &field.kind, false)
            };
        }
        self.value(field.name, &field.kind, is_nullable)
    }

    fn value(
        &mut self,
        field: &'static str,
        kind: &'static Kind,
        is_nullable: bool,
    ) -> Result<(), ShapeError> {
        match *kind {
            Kind::Fixed { size_bytes, .. } => self
                .take(size_bytes)
                .map(drop)
                .ok_or(ShapeError::CutShort { field }),
            Kind::String | Kind::Records | Kind::Bytes => {
                match self.length(field, kind, is_nullable)? {
                    Some(length) => self
                        .take(length)
                        .map(drop)
                        .ok_or(ShapeError::CutShort { field }),
                    None => Ok(()),
                }
            }
            Kind::Struct(fields) => self.fields(fields),
            Kind::Array(element) => self.array(field, element, is_nullable),
        }
    }

    fn array(
        &mut self,
        field: &'static str,
        element: &'static Kind,
        is_nullable: bool,
    ) -> Result<(), ShapeError> {
        let Some(count) = self.length(field, &Kind::Array(element), is_nullable)? else {
            return Ok(());
        };
        let remaining_bytes = self.rest.len();
        if count.saturating_mul(self.smallest_bytes(element)) > remaining_bytes {
            return Err(ShapeError::Count {
                field,
                count,
                remaining_bytes,
            });
        }
        if let Kind::Fixed { size_bytes, .. } = *element {
            self.rest = &self.rest[count * size_bytes..];
            self.number_count += count;
            return Ok(());
        }
        self.claim_elements(count)?;
        let Kind::Struct(fields) = *element else {
            return (0..count).try_for_each(|_| self.value(field, element, false));
        };
        let (lead_count, lead_bytes) = self.fixed_lead(fields);
        for _ in 0..count {
            // If the bytes end within the leading fields, the walk finds out in which.
            let checked_count = self.take(lead_bytes).map_or(0, |_| lead_count);
            self.fields_from(fields, checked_count)?;
        }
        Ok(())
    }

    /// How many of the first `fields` have a fixed size or are absent, and their total size. An
    /// array's elements pass those in one step.
    fn fixed_lead(&self, fields: &[Field]) -> (usize, usize) {
        let sizes = fields.iter().map_while(|field| match field.kind {
            _ if !field.is_in(self.version) || field.tag.is_some() => Some(0),
            Kind::Fixed { size_bytes, .. } => Some(size_bytes),
            _ => None,
        });
        sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size))
    }

    /// Reads the length of a string or byte field, or the element count of an array. Returns `None` if the field is null.
    fn length(
        &mut self,
        field: &'static str,
        kind: &Kind,
        is_nullable: bool,
    ) -> Result<Option<usize>, ShapeError> {
        let cut_short = ShapeError::CutShort { field };
        let length = match kind {
            _ if self.is_flexible => i64::from(varint::read(&mut self.rest).ok_or(cut_short)?) - 1,
            Kind::String => self
                .take_array()
                .map(i16::from_be_bytes)
                .ok_or(cut_short)?
                .into(),
            _ => self
                .take_array()
                .map(i32::from_be_bytes)
                .ok_or(cut_short)?
                .into(),
        };
        match usize::try_from(length) {
            Ok(length) => Ok(Some(length)),
            Err(_) if length == -1 && is_nullable => Ok(None),
            Err(_) if length == -1 => Err(ShapeError::Null { field }),
            Err(_) => Err(ShapeError::Length {
                field,
                length: length as i32,
            }),
        }
    }

    /// Checks the tagged fields that end every struct of a flexible version (KIP-482): a count, then the tag, size and bytes of each field, in
    /// ascending order of the tags.
    fn tagged_fields(&mut self, fields: &'static [Field]) -> Result<(), ShapeError> {
        let count = varint::read(&mut self.rest).ok_or(ShapeError::TagCutShort)? as usize;
        let remaining_bytes = self.rest.len();
        if count.saturating_mul(TAGGED_FIELD_BYTES_MIN) > remaining_bytes {
            return Err(ShapeError::TagCount {
                count,
                remaining_bytes,
            });
        }
        self.claim_elements(count)?;
        let mut last = None;
        for _ in 0..count {
            let tag = varint::read(&mut self.rest).ok_or(ShapeError::TagCutShort)?;
            if let Some(before) = last.replace(tag).filter(|before| tag <= *before) {
                return Err(ShapeError::TagOrder { tag, before });
            }
            let size = varint::read(&mut self.rest).ok_or(ShapeError::TagCutShort)?;
            let bytes = self.take(size as usize).ok_or(ShapeError::TagCutShort)?;
            if let Some(field) = fields
                .iter()
                .find(|field| field.tag == Some(tag) && field.is_in(self.version))
            {
                self.known_tag(field, bytes)?;
            }
        }
        Ok(())
    }

    /// Checks that a tagged field from the schema fills exactly its declared size. The `kafka-protocol` crate decodes such a field without
    /// looking at that size, so a wrong size would make it read other bytes than were checked here.
    fn known_tag(&mut self, field: &'static Field, bytes: &'a [u8]) -> Result<(), ShapeError> {
        let behind = std::mem::replace(&mut self.rest, bytes);
        self.field(field)?;
        if !self.rest.is_empty() {
            return Err(ShapeError::TagSize { field: field.name });
        }
        self.rest = behind;
        Ok(())
    }

    /// The smallest encoded size of a value of type `kind` in the message version being checked.
    fn smallest_bytes(&self, kind: &Kind) -> usize {
        match *kind {
            Kind::Fixed { size_bytes, .. } => size_bytes,
            _ if self.is_flexible && !matches!(kind, Kind::Struct(_)) => 1,
            Kind::String => 2,
            Kind::Records | Kind::Bytes | Kind::Array(_) => 4,
            Kind::Struct(fields) => {
                let in_sequence = fields
                    .iter()
                    .filter(|field| field.is_in(self.version) && field.tag.is_none());
                let fields_bytes: usize = in_sequence
                    .map(|field| match field.kind {
                        Kind::Struct(_) if field.is_nullable_in(self.version) => 1,
                        _ => self.smallest_bytes(&field.kind),
                    })
                    .sum();
                fields_bytes + usize::from(self.is_flexible)
            }
        }
    }

    fn claim_elements(&mut self, count: usize) -> Result<(), ShapeError> {
        self.elements_left = self
            .elements_left
            .checked_sub(count)
            .ok_or(ShapeError::TooManyElements)?;
        Ok(())
    }

    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(bytes)?;
        self.rest = rest;
        Some(taken)
    }

    fn take_array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        Some(*taken)
    }
}
