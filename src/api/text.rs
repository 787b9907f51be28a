//! Converts names and error messages to the string types of the `kafka-protocol` crate.

use std::fmt::Display;

use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::protocol::StrBytes;

use corelog_metadata::Topic;

pub fn text(text: impl Display) -> StrBytes {
    StrBytes::from_string(text.to_string())
}

pub fn name_of(topic: &Topic) -> WireTopicName {
    WireTopicName(text(&topic.name))
}

/// Builds an `error_message` field. Long messages are truncated, because they may quote the request and a string in a non-flexible version
/// holds at most 32,767 bytes.
pub fn message(error: impl Display) -> Option<StrBytes> {
    const CHARACTERS_MAX: usize = 1000;
    let mut message = error.to_string();
    if let Some((end, _)) = message.char_indices().nth(CHARACTERS_MAX) {
        message.truncate(end);
        message.push_str("...");
    }
    Some(StrBytes::from_string(message))
}
