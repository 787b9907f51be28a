//! The disk fails under a running broker. After the first error the broker acknowledges nothing, but still serves the acknowledged records.

use kafka_protocol::ResponseError::KafkaStorageError;

use crate::broker::Broker;
use crate::produce::{batch_of, create_topic, expect_value, log_end, produce};
use crate::small_disk::SmallDisk;

const DISK_BYTES: u64 = 256 * 1024 * 1024;

/// The part of the device that keeps working. It holds the file system's own metadata, at the start of the first of its two block groups. The files
/// of the first directories come later in that group.
const SOUND_BYTES: u64 = 1024 * 1024;

/// Too large for the ack buffer, so that each ack waits for a write.
const VALUE_BYTES: usize = 300_000;
const ACKED_COUNT: i64 = 10;

fn value(number: i64) -> Vec<u8> {
    vec![number as u8; VALUE_BYTES]
}

#[test]
fn after_a_failed_write_nothing_is_acked_and_acked_records_are_still_served() {
    let disk = SmallDisk::new(DISK_BYTES);
    let broker = Broker::start(&disk.path().join("data"), &[]);
    let mut client = broker.client();
    create_topic(&mut client, "t", 1, &[]);
    create_topic(&mut client, "other", 1, &[]);
    for number in 0..ACKED_COUNT {
        assert_eq!(
            produce(&mut client, "t", batch_of(&[&value(number)])).unwrap(),
            number
        );
    }

    disk.fail_behind(SOUND_BYTES);
    for topic in ["t", "t", "other"] {
        let refusal = produce(&mut client, topic, batch_of(&[&value(ACKED_COUNT)])).unwrap_err();
        assert_eq!(refusal.error_code, KafkaStorageError.code(), "{refusal:?}");
    }
    broker.await_log("log directory is offline");

    assert_eq!(log_end(&mut client, "t"), ACKED_COUNT);
    for number in 0..ACKED_COUNT {
        expect_value(&mut client, "t", number, &value(number));
    }
    assert_eq!(log_end(&mut client, "other"), 0);
    broker.kill();
}
