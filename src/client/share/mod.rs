//! Share groups (KIP-932): describes them, changes their start offsets, and consumes as a member.

mod consumer;
mod delivery;
mod group;
mod lag;
mod member;
mod offsets;

pub use consumer::ShareConsumer;
pub use delivery::Delivery;
pub use group::{AnyGroup, ShareGroup, describe, describe_any, is_share_type};
pub use lag::{ShareGroupLag, SharePartitionLag, SharePartitionStats};
pub use offsets::{DeletedTopic, ShareOffsets, Totals, alter_offsets, delete_offsets, offsets};
