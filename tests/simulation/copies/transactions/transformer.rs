//! The consume-transform-produce loop: it writes one record to `Output` for each committed record of `Kept`, and commits the input offset
//! in the same transaction.

use std::rc::Rc;

use corelog_io::random::up_to;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};

use super::coordinator::Coordinator;
use super::ledger::Log;
use super::reader::Reader;
use super::session::{Failed, Session};
use super::source::{Instance, any_flow};
use crate::admin::{text, topic_name};
use crate::copies::load::{Load, think};

const NAME: &str = "transformer";
const RECORDS_PER_TRANSACTION_MAX: u64 = 30;

/// The group whose offset says how far the input has been transformed.
pub struct Group {
    id: GroupId,
    coordinator: Coordinator,
}

impl Default for Group {
    fn default() -> Self {
        Self {
            id: GroupId(text(NAME)),
            coordinator: Coordinator::of_group(text(NAME)),
        }
    }
}

impl Group {
    /// One attempt. `None` while a transaction has an offset pending, or while there is no coordinator.
    pub async fn stable_offset(&mut self, load: &Load) -> Option<i64> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(Log::Kept.name()))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default()
            .with_group_id(self.id.clone())
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        let acknowledged = load.transactions.borrow().committed_input;
        let asked = self
            .coordinator
            .ask(load, 7, &request, |response| match response.error_code {
                0 => response.topics[0].partitions[0].error_code,
                code => code,
            });
        let response = asked.await?.expect("OffsetFetch has no final error");
        let offset = response.topics[0].partitions[0].committed_offset.max(0);
        assert!(
            offset >= acknowledged,
            "input offsets and output disagree: the stable offset is {offset} after a commit of {acknowledged}"
        );
        Some(offset)
    }
}

pub async fn run(load: Rc<Load>, instance: Instance) {
    let mut session = Session::new(&load, NAME, any_flow());
    let (mut group, mut input) = (Group::default(), Reader::new(&load, Log::Kept));
    let mut has_committed = false;
    while instance.await_next_transaction(&load, has_committed).await {
        if session.begin().await || !has_committed || up_to(3) == 0 {
            input.position = loop {
                if let Some(offset) = group.stable_offset(&load).await {
                    break offset;
                }
            };
        }
        let is_written = transform(&mut session, &mut input, &mut group).await;
        think(if up_to(20) == 0 { 2_500 } else { 100 }).await;
        has_committed = false;
        match up_to(19) {
            0 => session = Session::new(&load, NAME, any_flow()),
            1..4 => _ = session.abort().await,
            _ if is_written.is_ok() => has_committed = session.commit().await,
            _ => _ = session.abort().await,
        }
        if has_committed {
            let mut ledger = load.transactions.borrow_mut();
            ledger.committed_input = ledger.committed_input.max(input.position);
            load.counts.borrow_mut().commits += 1;
        }
    }
}

async fn transform(
    session: &mut Session,
    input: &mut Reader,
    group: &mut Group,
) -> Result<(), Failed> {
    let mut records = input.fetch().await.unwrap_or_default();
    let taken_count = 1 + up_to(RECORDS_PER_TRANSACTION_MAX - 1) as usize;
    if let Some((first_left, _)) = records.get(taken_count) {
        input.position = *first_left;
        records.truncate(taken_count);
    }
    if !records.is_empty() {
        let offsets: Vec<_> = records.iter().map(|(offset, _)| Some(*offset)).collect();
        let batch = session.batch(Log::Output, &offsets);
        session.produce(vec![batch]).await?;
    }
    session
        .commit_offset(&group.id, &mut group.coordinator, input.position)
        .await
}
