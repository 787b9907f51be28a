//! What the cluster agreed on: its nodes, topics, partitions, settings that were set online, producer ids.
//!
//! Owns: the image (immutable), the records that change it, their archived form, and the delta that tells a shard what to do.
//! Must never know: files, who decides on a change, who follows it.
//! Runs on: any core; pure functions over plain data, shared between cores by reference count.
//! After a crash: nothing here survives on its own; the controller's log holds the records.

mod cluster_id;
mod delta;
mod image;
mod member;
mod nodes;
mod partition;
mod petition;
mod record;
mod registration;
mod topic;
mod update;

pub use cluster_id::ClusterId;
pub use delta::{MetadataDelta, PartitionChange, TopicChange};
pub use image::{ApplyError, ImageVersion, MetadataImage};
pub use member::{DirectoryId, Member, Seat};
pub use nodes::{FEATURE_LEVEL, NodeRecord, Nodes, UnfittingNode};
pub use partition::{Candidate, LogEnd, Loss, Partition};
pub use petition::{IsrChange, Petition, Wish};
pub use record::{
    CopiesRecord, MetadataRecord, PartitionRecord, RECORD_LAYOUT_VERSION, RecordError,
    decode_records, encode_records,
};
pub use registration::{Ending, Registration};
pub use topic::Topic;
pub use update::{MetadataUpdate, MetadataVersion};
