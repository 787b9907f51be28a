//! Commits group offsets and reads them back.

use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::admin::topic_name;
use crate::committed::{Commits, SentCommit, counter_in, offsets_for};
use crate::ledger::{Ending, Name, Place};
use crate::load::Load;
use crate::wire::{Client, Lost};

const GROUPS: [&str; 3] = ["g0", "g1", "g2"];

/// The probe has its own groups, because the order of two clients' commits is unknown. There is one group for each partition of the offsets topic.
const PROBED_GROUPS: [&str; 2] = ["p0", "p1"];

pub async fn run(load: Load) {
    let mut client = load.client("commits");
    while !find_coordinator(&load, &mut client).await {
        load.think().await;
    }
    while !load.is_ending() {
        load.think().await;
        let _busy = load.busy();
        let Some(place) = load.some_place() else {
            continue;
        };
        if load.is_ending() {
            return;
        }
        let name = load.with(|it| it.topics[&place.topic].name.clone());
        let group = GROUPS[load.one_of(GROUPS.len())];
        commit(&load, &mut client, group, &name, place, load.next_offset()).await;
    }
}

/// The first FindCoordinator request creates `__consumer_offsets`.
pub async fn find_coordinator(load: &Load, client: &mut Client) -> bool {
    load.wait_open().await;
    let key = StrBytes::from_static_str(GROUPS[0]);
    let request = FindCoordinatorRequest::default().with_key(key);
    let response = client.ask(3, &request).await;
    response
        .inspect_err(|lost| load.check_lost(*lost, "FindCoordinator"))
        .is_ok_and(|it| it.error_code == 0)
}

async fn commit(
    load: &Load,
    client: &mut Client,
    group: &str,
    topic: &str,
    place: Place,
    offset: i64,
) -> bool {
    let partition = place.partition;
    let of = OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset)
        .with_committed_metadata(Some(StrBytes::from_string(offset.to_string())));
    let topics = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![of]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(StrBytes::from_string(group.to_owned())))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topics]);
    let key = (group.to_owned(), topic.to_owned(), partition);
    let sent = SentCommit {
        offset,
        topic: None,
    };
    load.with(|it| {
        let commits = it.commits.entry(key.clone()).or_default();
        commits.possible.push(Some(offset));
        commits.asked.push(sent);
    });
    match client.ask(8, &request).await {
        Ok(response) => {
            let code = response.topics[0].partitions[0].error_code;
            load.with(|it| {
                let is_its_topics = matches!(
                    it.names.get(topic),
                    Some(Name::Present { id, .. }) if *id == place.topic
                );
                if !is_its_topics {
                    it.earlier_commits.entry(key).or_default().push(sent);
                    return true;
                }
                let commits = it.commits.entry(key).or_default();
                if let Some(sent) = commits.asked.iter_mut().rfind(|sent| sent.offset == offset) {
                    sent.topic = Some(place.topic);
                }
                if code == 0 {
                    it.commit_count += 1;
                    commits.acked = Some(offset);
                    // Keep the other commits whose responses were lost: they may still be in flight, and be applied after this commit.
                    commits.possible.retain(|it| *it != Some(offset));
                    commits.before = None;
                }
                code == 0
            })
        }
        Err(lost) => {
            load.check_lost(lost, "OffsetCommit");
            false
        }
    }
}

/// Returns whether each probe group can commit an offset.
pub async fn try_offsets(load: &Load, client: &mut Client) -> bool {
    if !find_coordinator(load, client).await {
        return false;
    }
    for group in PROBED_GROUPS {
        let Some(place) = load.some_place() else {
            return true;
        };
        let name = load.with(|it| it.topics[&place.topic].name.clone());
        if !commit(load, client, group, &name, place, load.next_offset()).await {
            return false;
        }
    }
    true
}

/// Checks after a start that the committed offsets read back. An only replica syncs each commit, so
/// that holds after a power loss too.
pub async fn inspect(load: &Load, client: &mut Client, ending: Option<Ending>) -> Result<(), Lost> {
    let all: Vec<_> = load.with(|it| it.commits.keys().cloned().collect());
    for (group, topic, partition) in all {
        let Some(Name::Present { id, .. }) = load.with(|it| it.names.get(&topic).cloned()) else {
            // The broker eventually deletes the committed offsets of a deleted topic.
            load.with(|it| it.forget_commits(&topic));
            continue;
        };
        let found = fetch(load, client, &group, &topic, partition).await?;
        let key = (group.clone(), topic.clone(), partition);
        load.with(|it| {
            let commits = it.commits.get(&key).cloned().unwrap_or_default();
            let mut allowed: Vec<Option<i64>> = commits.possible.clone();
            match commits.acked {
                Some(offset) => allowed.push(Some(offset)),
                None => {
                    allowed.push(commits.before);
                    let earlier = it.earlier_commits.get(&key).into_iter().flatten();
                    allowed.extend(offsets_for(id, earlier).map(Some));
                }
            }
            if !allowed.contains(&found) {
                it.violation(format!(
                    "the committed offset of {key:?} is {found:?}, and {allowed:?} were committed ({ending:?})"
                ));
            }
            let commits = it.commits.entry(key).or_default();
            *commits = Commits {
                acked: None,
                possible: Vec::new(),
                asked: std::mem::take(&mut commits.asked),
                before: found,
            };
        });
    }
    Ok(())
}

async fn fetch(
    load: &Load,
    client: &mut Client,
    group: &str,
    topic: &str,
    partition: i32,
) -> Result<Option<i64>, Lost> {
    let topics = OffsetFetchRequestTopics::default()
        .with_name(topic_name(topic))
        .with_partition_indexes(vec![partition]);
    let of = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(StrBytes::from_string(group.to_owned())))
        .with_member_epoch(-1)
        .with_topics(Some(vec![topics]));
    let request = OffsetFetchRequest::default().with_groups(vec![of]);
    // Retry while the coordinator is still loading.
    let mut refusal = 0;
    for _ in 0..100 {
        let response = client.ask(8, &request).await?;
        let answer = &response.groups[0];
        if answer.error_code == 0 {
            let found = &answer.topics[0].partitions[0];
            return Ok(counter_in(found.committed_offset, &found.metadata));
        }
        refusal = answer.error_code;
        corelog_io::executor::sleep(Duration::from_millis(100)).await;
    }
    load.with(|it| it.violation(format!("the group {group} answers nothing but {refusal}")));
    Ok(None)
}
