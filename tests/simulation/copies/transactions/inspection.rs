//! The final check, on a healthy cluster whose producers have finished.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::ListTransactionsRequest;

use super::ledger::{Log, Value};
use super::reader::Reader;
use super::transformer::Group;
use crate::admin::text;
use crate::copies::load::{Connection, Load, think};

/// Well above the longest transaction timeout that a producer asks for.
const ENDS_WITHIN: Duration = Duration::from_secs(25);

pub async fn run(load: Rc<Load>) {
    let until = load.now() + ENDS_WITHIN;
    let check_time = |what: &str| assert!(load.now() < until, "a transaction hangs: {what}");
    while let Some(open) = unfinished(&load).await {
        check_time(&open);
        think(1_000).await;
    }
    let mut group = Group::default();
    let input_end = loop {
        if let Some(offset) = group.stable_offset(&load).await {
            break offset;
        }
        check_time("the group's offset is not stable");
    };
    let mut logs = BTreeMap::new();
    for log in Log::ALL {
        logs.insert(log, read_all(&load, log, check_time).await);
    }
    for (log, (start, records)) in &logs {
        let read: BTreeSet<_> = records.iter().map(|(offset, _)| *offset).collect();
        let ledger = load.transactions.borrow();
        ledger.check_complete(*log, *start, &read);
    }
    let inputs = logs[&Log::Kept].1.iter().map(|(offset, _)| *offset);
    let inputs: Vec<_> = inputs.filter(|offset| *offset < input_end).collect();
    let outputs = logs[&Log::Output].1.iter();
    let outputs: Vec<_> = outputs.filter_map(|(_, value)| value.input).collect();
    let same_count = inputs.iter().zip(&outputs).take_while(|(a, b)| a == b);
    let at = same_count.count();
    assert!(
        inputs == outputs,
        "input offsets and output disagree: of the input below {input_end}, {:?} was due and {:?} is in the output",
        inputs.get(at),
        outputs.get(at)
    );
}

/// Describes a transaction that some coordinator has not completed, or a broker that cannot tell.
async fn unfinished(load: &Load) -> Option<String> {
    let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(text);
    let request = ListTransactionsRequest::default().with_state_filters(states.into());
    for broker in load.image().nodes().brokers() {
        match Connection::to(broker.node.0).ask(0, &request).await {
            Some(listed) if listed.error_code == 0 && listed.transaction_states.is_empty() => {}
            other => return Some(format!("broker {} lists {other:?}", broker.node)),
        }
    }
    None
}

/// Reads the whole log. Returns the offset from which nothing was skipped, and the visible records up to the high watermark.
async fn read_all(
    load: &Rc<Load>,
    log: Log,
    check_time: impl Fn(&str),
) -> (i64, Vec<(i64, Value)>) {
    let mut reader = Reader::new(load, log);
    let end = loop {
        if let Some(end) = reader.end().await {
            break end;
        }
    };
    let mut records = Vec::new();
    while reader.position < end {
        let position = reader.position;
        check_time(&format!("{log:?} is stable to {position} of {end}"));
        records.extend(reader.fetch().await.unwrap_or_default());
    }
    (reader.log_start, records)
}
