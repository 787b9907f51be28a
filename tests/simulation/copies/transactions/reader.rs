//! A `read_committed` consumer of one partition. It filters as Kafka's clients do, and tells the ledger what it read and what it skipped.

use std::collections::BTreeSet;
use std::rc::Rc;

use corelog_base::record::records::RecordReader;
use corelog_base::record::{DecompressionLimits, RecordBatchHeader};
use corelog_io::random::up_to;
use corelog_io::simulation::trace_line;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest};

use super::ledger::{Log, Value};
use crate::admin::topic_name;
use crate::copies::load::{Connection, Load, think};

const READ_COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The key of an abort marker: version 0, type 0.
const ABORT_KEY: [u8; 4] = [0; 4];

pub struct Reader {
    load: Rc<Load>,
    log: Log,
    connection: Option<Connection>,
    pub position: i64,
    /// The highest log start offset to which the reader had to skip.
    pub log_start: i64,
}

impl Reader {
    pub fn new(load: &Rc<Load>, log: Log) -> Self {
        Self {
            load: load.clone(),
            log,
            connection: None,
            position: 0,
            log_start: 0,
        }
    }

    /// Tails the log on its leader and on its followers. Sometimes it seeks back, to read the results of compaction and recovery.
    pub async fn run(mut self) {
        while !self.load.is_over.get() {
            think(600).await;
            if up_to(7) == 0 {
                self.connection = Some(self.load.any_broker());
            }
            if up_to(30) == 0 {
                self.position = (self.position - up_to(200) as i64).max(0);
            }
            self.fetch().await;
        }
    }

    /// The high watermark.
    pub async fn end(&mut self) -> Option<i64> {
        self.connection = None;
        self.offset_at(LATEST).await
    }

    /// One attempt. Returns the transactional records that a client would pass on, with their offsets.
    pub async fn fetch(&mut self) -> Option<Vec<(i64, Value)>> {
        if self.connection.is_none() && self.log == Log::Deleting {
            self.log_start = self.log_start.max(self.offset_at(EARLIEST).await?);
            self.position = self.position.max(self.log_start);
        }
        let asked = FetchPartition::default()
            .with_fetch_offset(self.position)
            .with_partition_max_bytes([1, 600, 1 << 20, 1 << 20][up_to(3) as usize]);
        let topic = FetchTopic::default()
            .with_topic(topic_name(self.log.name()))
            .with_partitions(vec![asked]);
        let request = FetchRequest::default()
            .with_isolation_level(READ_COMMITTED)
            .with_max_wait_ms(300)
            .with_min_bytes(1)
            .with_topics(vec![topic]);
        let mut connection = self.take_connection().await?;
        let response = connection.ask(12, &request).await?;
        let answer = &response.responses[0].partitions[0];
        if answer.error_code != 0 {
            return None;
        }
        let (from, broker) = (self.position, connection.broker);
        self.connection = Some(connection);
        trace_line(format_args!(
            "{:?} is read from {from} on {broker}: stable to {} of {}, aborted {:?}",
            self.log,
            answer.last_stable_offset,
            answer.high_watermark,
            aborted_in(answer)
        ));
        let records = self.filter(answer);
        self.load.counts.borrow_mut().read += records.len() as u64;
        Some(records)
    }

    fn filter(&mut self, answer: &PartitionData) -> Vec<(i64, Value)> {
        let mut ledger = self.load.transactions.borrow_mut();
        let (mut upcoming, mut aborted_producers) = (aborted_in(answer), BTreeSet::new());
        let (mut rest, mut visible) = (answer.records.as_deref().unwrap_or_default(), Vec::new());
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            let batch = rest.split_off(..header.size_bytes());
            let batch = batch.expect("batches are whole");
            assert!(header.crc_fits(batch), "a damaged batch is served");
            while let Some((_, id)) = upcoming.pop_if(|(first, _)| *first <= header.last_offset().0)
            {
                aborted_producers.insert(id);
            }
            if header.attributes.is_transactional() {
                let mut records = RecordReader::new(batch, DecompressionLimits::holding(1 << 20))
                    .expect("a batch has records");
                while let Some(record) = records.next_record().expect("a record is whole") {
                    let offset = record.offset.0;
                    if header.attributes.is_control() {
                        if record.key == Some(&ABORT_KEY[..]) {
                            aborted_producers.remove(&header.producer_id.0);
                        }
                    } else if offset >= self.position {
                        let value = Value::decode(record.value.expect("no value is null"));
                        if aborted_producers.contains(&header.producer_id.0) {
                            ledger.on_skipped(value.transaction, self.log, offset);
                        } else {
                            ledger.on_read(value.transaction, self.log, offset);
                            visible.push((offset, value));
                        }
                    }
                }
            }
            self.position = self.position.max(header.next_offset().0);
            assert!(
                self.position <= answer.last_stable_offset.min(answer.high_watermark),
                "a batch is shown above the last stable offset: {header:?}"
            );
        }
        visible
    }

    async fn offset_at(&mut self, timestamp: i64) -> Option<i64> {
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(self.log.name()))
            .with_partitions(vec![
                ListOffsetsPartition::default().with_timestamp(timestamp),
            ]);
        let request = ListOffsetsRequest::default().with_topics(vec![topic]);
        let mut connection = self.take_connection().await?;
        let response = connection.ask(7, &request).await?;
        let answer = &response.topics[0].partitions[0];
        (answer.error_code == 0).then(|| {
            self.connection = Some(connection);
            answer.offset
        })
    }

    /// Takes the connection, which the caller puts back after a success. After an error, the reader reconnects to the leader.
    async fn take_connection(&mut self) -> Option<Connection> {
        match self.connection.take() {
            Some(connection) => Some(connection),
            None => Some(self.load.find_leader(self.log.name()).await?.0),
        }
    }
}

/// Returns the first offset and producer id of each aborted transaction, with the lowest offset last.
fn aborted_in(answer: &PartitionData) -> Vec<(i64, i64)> {
    let listed = answer.aborted_transactions.iter().flatten();
    let mut aborted: Vec<_> = listed
        .map(|entry| (entry.first_offset, entry.producer_id.0))
        .collect();
    aborted.sort_unstable_by(|left, right| right.cmp(left));
    aborted
}
