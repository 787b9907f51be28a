//! Lists the shape of each supported request: its fields in wire order, with the versions that have them.

use kafka_protocol::messages::ApiKey;

use super::field::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestShape {
    pub key: ApiKey,
    pub flexible_since: i16,
    pub fields: &'static [Field],
}

/// The field layout of each request in [`super::versions::SERVED`]. `scripts/generate-message-shapes` generates the included file.
pub const REQUEST_SHAPES: &[RequestShape] = include!("request_shapes.in");

const fn shape(key: ApiKey, flexible_since: i16, fields: &'static [Field]) -> RequestShape {
    RequestShape {
        key,
        flexible_since,
        fields,
    }
}

pub fn shape_of(key: ApiKey) -> Option<&'static RequestShape> {
    REQUEST_SHAPES.iter().find(|shape| shape.key == key)
}
