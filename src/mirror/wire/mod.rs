//! Requests about many partitions, topics or groups at once, with a result for each of them.
//!
//! Owns: connections, routing by one Metadata response, and the encoding of requests. Unlike
//! `corelog_client::cluster`, nothing here lets one partition's error fail the others.
//! Must never know: what the mirror does with a result.
//! Runs on: the calling thread.
//! After a crash: nothing survives.

pub(crate) mod acls;
mod failure;
pub(crate) mod groups;
mod layout;
mod link;
pub(crate) mod partitions;
pub(crate) mod topics;

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;

pub use failure::Failure;
pub(crate) use failure::{INVALID_CONFIG, INVALID_PARTITIONS, INVALID_REPLICATION_FACTOR, retry};
pub(crate) use layout::{Layout, Leader, Route, TopicLayout};
pub use link::Endpoint;
pub(crate) use link::{Address, Link};

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}
