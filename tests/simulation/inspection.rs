//! The checks on a broker that has just started, before any client writes again.

use std::time::Duration;

use corelog_io::executor;
use corelog_io::simulation::trace_line;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeProducersRequest, MetadataRequest};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::admin::{MARKER, topic_name};
use crate::commits;
use crate::consumer::{ends, fetch, offset_at};
use crate::ledger::{Ending, Name, Place, ReadRecord};
use crate::load::Load;
use crate::wire::{Client, Lost};

/// Runs all checks. Returns an error if the broker died meanwhile.
pub async fn inspect(load: Load, ending: Option<Ending>) -> Result<(), Lost> {
    let mut client = load.client("inspection");
    topics(&load, &mut client).await?;
    let places: Vec<(String, Place)> = load.with(|it| {
        it.topics
            .iter()
            .flat_map(|(&id, topic)| {
                topic.partitions.keys().map(move |&partition| {
                    (
                        topic.name.clone(),
                        Place {
                            topic: id,
                            partition,
                        },
                    )
                })
            })
            .collect()
    });
    for (name, place) in places {
        partition(&load, &mut client, &name, place, ending).await?;
    }
    commits::inspect(&load, &mut client, ending).await?;
    load.with(crate::ledger::Ledger::check_order);
    Ok(())
}

/// Checks that the broker has exactly the topics that were created and not deleted.
async fn topics(load: &Load, client: &mut Client) -> Result<(), Lost> {
    let request = MetadataRequest::default().with_topics(None);
    let response = client.ask(12, &request).await?;
    let internal = response.topics.iter().find(|it| it.is_internal);
    load.with(|it| it.offsets_topic = internal.map(|it| it.topic_id));
    let names: Vec<(String, Name)> = load.with(|it| {
        it.names
            .iter()
            .map(|(a, b)| (a.clone(), b.clone()))
            .collect()
    });
    for (name, known) in names {
        let found = response
            .topics
            .iter()
            .find(|it| it.name.as_ref().is_some_and(|it| it.0.as_str() == name));
        let found = found.map(|it| (it.topic_id, it.partitions.len() as i32));
        match (known, found) {
            (Name::Absent, None) => {}
            (Name::Absent, Some((id, _))) => load.with(|it| {
                it.violation(format!("the topic {name} ({id}) is back"));
            }),
            (Name::Present { id, .. }, None) => load.with(|it| {
                it.violation(format!("the topic {name} ({id}) is gone"));
            }),
            (
                Name::Present {
                    id,
                    partition_counts,
                    markers,
                },
                Some((found, count)),
            ) => {
                if found != id || !partition_counts.contains(&count) {
                    load.with(|it| {
                        it.violation(format!(
                            "the topic {name} is {found} with {count} partitions instead of {id} with {partition_counts:?}"
                        ));
                    });
                }
                settle(load, &name, id, count);
                settings(load, client, &name, &markers).await?;
            }
            (Name::Unclear { before, rules }, found) => {
                unclear(load, &name, before, *rules, found);
                if found.is_some() {
                    settings(load, client, &name, &[]).await?;
                }
            }
        }
    }
    Ok(())
}

/// Records the partition count that the broker reported.
fn settle(load: &Load, name: &str, id: Uuid, count: i32) {
    load.with(|it| {
        it.set_counts(name, vec![count]);
        if let Some(topic) = it.topics.get_mut(&id) {
            for partition in 0..count {
                topic.partitions.entry(partition).or_default();
            }
        }
    });
}

fn unclear(
    load: &Load,
    name: &str,
    before: Option<Uuid>,
    rules: Option<(crate::ledger::TopicRules, i32)>,
    found: Option<(Uuid, i32)>,
) {
    load.with(|it| match (before, rules, found) {
        (Some(before), _, Some((found, count))) if before == found => {
            if let Some(topic) = it.topics.get_mut(&found) {
                topic.is_being_deleted = false;
                for partition in 0..count {
                    topic.partitions.entry(partition).or_default();
                }
            }
            let present = Name::Present {
                id: found,
                partition_counts: vec![count],
                markers: Vec::new(),
            };
            it.names.insert(name.to_owned(), present);
        }
        (before, Some((rules, count)), Some((found, found_count))) => {
            if let Some(before) = before {
                it.topics.remove(&before);
            }
            if count != found_count {
                it.violation(format!(
                    "{name} has {found_count} partitions instead of {count}"
                ));
            }
            it.add_topic(name, found, rules, count);
        }
        (before, _, None) => {
            if let Some(before) = before {
                it.topics.remove(&before);
            }
            it.names.insert(name.to_owned(), Name::Absent);
        }
        (before, _, found) => {
            it.violation(format!("{name} is {found:?}, and was {before:?}"));
        }
    });
}

async fn settings(
    load: &Load,
    client: &mut Client,
    name: &str,
    markers: &[i64],
) -> Result<(), Lost> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(StrBytes::from_string(name.to_owned()))
        .with_configuration_keys(Some(vec![StrBytes::from_static_str(MARKER)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.ask(4, &request).await?;
    let configs = response.results.first().map(|it| &it.configs);
    let value = configs
        .and_then(|it| it.first())
        .and_then(|it| it.value.as_ref())
        .and_then(|it| it.as_str().parse::<i64>().ok());
    let Some(value) = value else {
        load.with(|it| it.violation(format!("{MARKER} of {name} is not described")));
        return Ok(());
    };
    if !markers.is_empty() && !markers.contains(&value) {
        load.with(|it| {
            it.violation(format!(
                "{MARKER} of {name} is {value}, and {markers:?} were set"
            ));
        });
    }
    load.with(|it| it.set_markers(name, vec![value]));
    Ok(())
}

/// Checks the indexes: lookups of some offsets and of one record's timestamp must match the log.
/// Returns the offsets that a lookup has missed, each with its violation.
async fn look_up(
    load: &Load,
    client: &mut Client,
    name: &str,
    place: Place,
    start: i64,
    records: &[ReadRecord],
) -> Result<Vec<(i64, String)>, Lost> {
    let mut missed = Vec::new();
    if records.is_empty() {
        return Ok(missed);
    }
    for _ in 0..2 {
        let wanted = records[load.one_of(records.len())].offset;
        let fetched = fetch(client, place, wanted, Duration::ZERO, 1).await?;
        let found = fetched.records.iter().find(|it| it.offset >= wanted);
        if fetched.error_code == 0 && found.map(|it| it.offset) != Some(wanted) {
            missed.push((
                wanted,
                format!("a fetch from {wanted} of {name} {place:?} begins with {found:?}"),
            ));
        }
    }
    let timestamp = records[load.one_of(records.len())].timestamp;
    let due = records.iter().find(|it| it.timestamp >= timestamp);
    let due = due.expect("a record has this timestamp").offset;
    let found = offset_at(client, name, place.partition, timestamp).await?;
    // Retention may have deleted the record meanwhile.
    let Ok((start_now, _)) = ends(client, name, place.partition).await? else {
        return Ok(missed);
    };
    if start_now == start && found.is_ok_and(|found| found != due) {
        missed.push((due, format!(
            "the first record of {name} {place:?} from {timestamp} on is at {due}, and {found:?} is found"
        )));
    }
    Ok(missed)
}

/// Checks that the broker's state for each idempotent producer matches that producer's last record in the log.
async fn producers(
    load: &Load,
    client: &mut Client,
    name: &str,
    place: Place,
    start: i64,
    records: &[ReadRecord],
) -> Result<(), Lost> {
    if load.with(|it| {
        it.topics
            .get(&place.topic)
            .is_none_or(|it| it.rules.is_compacted)
    }) {
        return Ok(());
    }
    let topic = TopicRequest::default()
        .with_name(topic_name(name))
        .with_partition_indexes(vec![place.partition]);
    let response = client
        .ask(
            0,
            &DescribeProducersRequest::default().with_topics(vec![topic]),
        )
        .await?;
    for producer in &response.topics[0].partitions[0].active_producers {
        let (id, remembered) = (producer.producer_id.0, producer.last_sequence);
        let mut sequences = records.iter().filter_map(|it| it.sequence);
        let in_log = sequences.rfind(|(of, _)| of.0 == id).map(|(_, it)| it.0);
        if in_log != Some(remembered) && (in_log.is_some() || start == 0) {
            load.with(|it| it.violation(format!("producer {id} is remembered up to {remembered}, and {name} {place:?} has {in_log:?}")));
        }
    }
    Ok(())
}

/// Reads all of a partition.
async fn partition(
    load: &Load,
    client: &mut Client,
    name: &str,
    place: Place,
    ending: Option<Ending>,
) -> Result<(), Lost> {
    let (mut refusal, mut missed) = (0, Vec::new());
    'again: for _ in 0..100 {
        let (mut start, end) = match ends(client, name, place.partition).await? {
            Ok(ends) => ends,
            Err(code) => {
                refusal = code;
                executor::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let mut records = Vec::new();
        let mut next = start;
        while next < end {
            let fetched = fetch(client, place, next, Duration::ZERO, 1 << 20).await?;
            if fetched.error_code != 0 {
                refusal = fetched.error_code;
                executor::sleep(Duration::from_millis(100)).await;
                continue 'again;
            }
            trace_line(format_args!(
                "{name} {place:?}: {start}..{end}, from {next}: {} records, up to {:?}",
                fetched.records.len(),
                fetched.next
            ));
            match fetched.next {
                Some(end_offset) if end_offset > next => {
                    records.extend(fetched.records.into_iter().filter(|it| it.offset >= next));
                    next = end_offset;
                }
                // Compaction has removed all remaining records.
                _ => break,
            }
        }
        // Retention may have moved the start meanwhile.
        let Ok((start_now, _)) = ends(client, name, place.partition).await? else {
            continue;
        };
        if start_now > start {
            records.retain(|it| it.offset >= start_now);
            start = start_now;
        }
        // Compaction may remove a record before its lookup, so a miss counts if the next read has it too.
        if missed.is_empty() {
            missed = look_up(load, client, name, place, start, &records).await?;
            if !missed.is_empty() {
                continue;
            }
        }
        for (offset, violation) in missed {
            if records.iter().any(|record| record.offset == offset) {
                load.with(|it| it.violation(violation));
            }
        }
        producers(load, client, name, place, start, &records).await?;
        let now = load.now();
        load.with(|it| it.inspect(now, ending, place, (start, end), &records));
        return Ok(());
    }
    load.with(|it| {
        it.violation(format!(
            "the partition {name} {place:?} answers nothing but {refusal}"
        ))
    });
    Ok(())
}
