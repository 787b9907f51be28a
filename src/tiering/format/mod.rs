//! The formats of remote manifests (segment lists), their pages, and segment indexes. Each is a checksum frame (magic, version, length, CRC-32)
//! around little-endian fields.
//!
//! No object contains its cluster id or topic id, so a restore can copy objects unchanged.

mod fields;
mod index;
mod manifest;
mod page;
mod remains;
mod search;
#[cfg(test)]
pub(crate) mod tests;

pub use fields::Damage;
pub(crate) use fields::{put_id, take_id};
pub use index::{IndexPoint, SegmentIndex, SegmentIndexBuilder};
pub use manifest::{Dropped, Manifest, TopicDescription};
pub use page::{Page, PageEntry, SegmentEntry, Span};
pub(crate) use remains::Remains;
