//! Defines the internal topics. Clients may read an internal topic, but only the broker may write to it or delete it.

/// Committed offsets and group metadata.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The state of each transactional id.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";

/// Kafka's name for the KRaft metadata log. Corelog has no such topic, and clients may not create it.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

pub fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTION_STATE_TOPIC
}

/// The `__consumer_offsets` partition of a group: `abs(hash) % partition_count`, with Java's string hash over UTF-16 code units. This is
/// Kafka's rule, so Kafka's tools look in the right partition. Transactional ids use the same rule.
pub fn offsets_partition_of(group: &str, partition_count: i32) -> i32 {
    let hash = group.encode_utf16().fold(0i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    // Java's `Math.abs(Integer.MIN_VALUE)` is negative, so Kafka uses 0 for that hash.
    hash.checked_abs().unwrap_or(0) % partition_count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_in_the_partition_that_kafka_looks_in() {
        // "hello".hashCode() is 99162322 and "polygenelubricants".hashCode() is Integer.MIN_VALUE.
        assert_eq!(offsets_partition_of("hello", 50), 99_162_322 % 50);
        assert_eq!(offsets_partition_of("polygenelubricants", 50), 0);
        // "-".hashCode() is 45; a negative hash: "zzzzzz".hashCode() is -685785664.
        assert_eq!(offsets_partition_of("-", 50), 45);
        assert_eq!(offsets_partition_of("zzzzzz", 50), 685_785_664 % 50);
        // Two code units stand for one character outside the basic plane: "😀".hashCode() is 1772899.
        assert_eq!(offsets_partition_of("😀", 50), 1_772_899 % 50);
        assert_eq!(offsets_partition_of("", 50), 0);
    }
}
