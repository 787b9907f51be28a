//! Compares a share group's dead-letter topic with what its members did. A violation is a panic.

use std::collections::{BTreeMap, BTreeSet};

use corelog_base::record::crc::crc32c;
use corelog_base::record::records::{Record, RecordReader};
use corelog_base::record::{DecompressionLimits, RecordBatchHeader};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest};

use super::ledger::{DELIVERY_LIMIT, Delivery};
use crate::admin::topic_name;
use crate::copies::load::{Load, Topic};

const LATEST: i64 = -1;

/// The checksums of a record's key and value. An empty value counts as none, because a compacted
/// dead-letter topic gets one instead.
pub type Content = [Option<u32>; 2];

pub fn content_of(record: &Record<'_>) -> Content {
    [record.key, record.value].map(|part| part.filter(|bytes| !bytes.is_empty()).map(crc32c))
}

pub struct Letter {
    offset: i64,
    delivery_count: i16,
    is_rejected: bool,
    content: Content,
}

/// The outcomes of one group's records.
#[derive(Default)]
pub struct Outcomes {
    /// The era and the content of each record's last delivery.
    delivered: BTreeMap<i64, (u64, Content)>,
    /// The records that a member has tried to accept.
    accepted: BTreeSet<i64>,
    /// The records that a member has tried to reject.
    rejected: BTreeSet<i64>,
    /// The rejections that were confirmed while the member certainly held the lock.
    confirmed: BTreeSet<i64>,
}

impl Outcomes {
    pub fn on_delivered(&mut self, delivery: &Delivery, era: u64) {
        if delivery.batch.is_some() {
            (self.delivered).insert(delivery.offset, (era, delivery.content));
        }
    }

    pub fn on_accepting(&mut self, offset: i64) {
        self.accepted.insert(offset);
    }

    pub fn on_rejecting(&mut self, offset: i64) {
        self.rejected.insert(offset);
    }

    pub fn on_rejection_confirmed(&mut self, offset: i64) {
        self.confirmed.insert(offset);
    }

    /// The group has finished its log. Returns the number of dead letters that were due.
    pub fn check(&self, load: &Load, topic: Topic, copies: bool, letters: &[Letter]) -> usize {
        for letter in letters {
            let has_cause = if letter.is_rejected {
                self.rejected.contains(&letter.offset)
            } else {
                letter.delivery_count == DELIVERY_LIMIT
            };
            assert!(
                has_cause,
                "a dead letter has no cause: {} of {topic:?}",
                letter.offset
            );
        }
        let written: BTreeSet<_> = (letters.iter())
            .map(|letter| (letter.offset, letter.content))
            .collect();
        let start = (load.state(topic).log_start.0).max(load.history(topic).borrow().log_start);
        let mut due_count = 0;
        for (&offset, &(era, content)) in &self.delivered {
            // Retention and compaction finish a record that is not locked, without a dead letter.
            let is_kept = offset >= start && topic != Topic::Compacted;
            let is_given_up = is_kept && !self.accepted.contains(&offset);
            if era == load.era.get() && (is_given_up || self.confirmed.contains(&offset)) {
                assert!(
                    copies && written.contains(&(offset, content))
                        || !(copies && is_kept) && written.contains(&(offset, [None; 2])),
                    "a dead letter is lost or changed: {offset} of {topic:?}"
                );
                due_count += 1;
            }
        }
        due_count
    }
}

/// One attempt to read all dead letters of `group` from the topic `name`.
pub async fn read(load: &Load, name: &str, group: &str) -> Option<Vec<Letter>> {
    let (mut connection, _) = load.find_leader(name).await?;
    let latest = ListOffsetsPartition::default().with_timestamp(LATEST);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(name))
        .with_partitions(vec![latest]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    let response = connection.ask(7, &request).await?;
    let answer = &response.topics[0].partitions[0];
    let end = (answer.error_code == 0).then_some(answer.offset)?;
    let (mut next, mut letters) = (0, Vec::new());
    while next < end {
        let asked = FetchPartition::default()
            .with_fetch_offset(next)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(topic_name(name))
            .with_partitions(vec![asked]);
        let request = FetchRequest::default()
            .with_max_wait_ms(300)
            .with_min_bytes(1)
            .with_topics(vec![topic]);
        let response = connection.ask(12, &request).await?;
        let answer = &response.responses[0].partitions[0];
        let mut rest = (answer.records.as_deref()).filter(|_| answer.error_code == 0)?;
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            let batch = rest.split_off(..header.size_bytes());
            let batch = batch.expect("batches are whole");
            let mut records =
                RecordReader::new(batch, DecompressionLimits::WIDEST).expect("a batch has records");
            while let Some(record) = records.next_record().expect("a record is whole") {
                letters.extend(letter_of(&record, group));
            }
            next = header.next_offset().0;
        }
    }
    Some(letters)
}

fn letter_of(record: &Record<'_>, group: &str) -> Option<Letter> {
    let header = |suffix: &str| {
        let mut headers = record.headers.iter();
        let found = headers.find(|(name, _)| name.ends_with(suffix.as_bytes()));
        let value = found.and_then(|(_, value)| value);
        str::from_utf8(value.expect("a dead letter has all headers")).expect("a header is text")
    };
    let mut content = content_of(record);
    // The key that a compacted topic needs, where the record has none or is not copied.
    content[0].take_if(|_| {
        record
            .key
            .is_some_and(|key| key.starts_with(group.as_bytes()))
    });
    (header(".group") == group).then(|| Letter {
        offset: header(".offset").parse().expect("it is a number"),
        delivery_count: header(".delivery.count").parse().expect("it is a number"),
        is_rejected: header(".message").contains("rejected"),
        content,
    })
}
