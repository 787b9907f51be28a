//! Lists the shape of each supported request: its fields in wire order, with the versions that have them.

use kafka_protocol::messages::ApiKey;

use super::field::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestShape {
    pub key: ApiKey,
    pub flexible_since: i16,
    pub fields: &'static [Field],
}

/// One shape for each row of [`super::versions::SERVED`], written by `scripts/generate-message-shapes`.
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
