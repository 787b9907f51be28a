//! Lists the topics in a store, and finds the one to restore.

use futures_lite::future::block_on;
use indicatif::DecimalBytes;
use serde::Serialize;

use corelog_tiering::Store;
use corelog_tiering::restore::{StoredTopic, TopicFolder, topic_folders};

use super::workers::map_all;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::table::{Align, Table};
use crate::cli::{print, print_notice, to_json};
use corelog_base::model::TimestampMs;

/// A topic, as `corelog topic restore --list --json` prints it.
#[derive(Debug, Serialize)]
struct Listed {
    name: String,
    topic_id: String,
    cluster_id: String,
    partitions: i32,
    size_bytes: u64,
    last_commit_ms: i64,
    unfinished_restore: bool,
}

pub(super) fn list(store: &Store, name: Option<&str>, as_json: bool) -> Result<Outcome, CliError> {
    let topics = describe_all(store, &block_on(topic_folders(store))?, usize::MAX)?;
    report_lost_descriptions(&topics);
    let listed = topics.iter().map(|(folder, topic)| Listed {
        name: topic.description.name.to_string(),
        topic_id: folder.topic.to_string(),
        cluster_id: folder.cluster.to_string(),
        partitions: topic.description.partition_count,
        size_bytes: topic.size_bytes,
        last_commit_ms: topic.written_at.0,
        unfinished_restore: folder.is_unfinished_restore,
    });
    let mut listed: Vec<_> = listed
        .filter(|topic| name.is_none_or(|name| topic.name == name))
        .collect();
    listed.sort_by_key(|topic| (topic.name.clone(), topic.last_commit_ms));
    if listed.is_empty() {
        print_notice(&format!(
            "found no topic in {}",
            store.url_of(&Default::default())
        ));
    }
    print(&if as_json {
        to_json(&listed)
    } else {
        table(&listed).to_string()
    })?;
    Ok(Outcome::Done)
}

fn table(listed: &[Listed]) -> Table {
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("TOPIC ID", Align::Left),
        ("CLUSTER ID", Align::Left),
        ("PARTITIONS", Align::Right),
        ("SIZE", Align::Right),
        ("LAST COMMIT", Align::Left),
    ]);
    for topic in listed {
        let remark = if topic.unfinished_restore {
            " (unfinished restore)"
        } else {
            ""
        };
        table.push([
            topic.name.clone(),
            topic.topic_id.clone(),
            topic.cluster_id.clone(),
            topic.partitions.to_string(),
            DecimalBytes(topic.size_bytes).to_string(),
            format!("{}{remark}", time_of(TimestampMs(topic.last_commit_ms))),
        ]);
    }
    table
}

/// Finds the one topic in the remote store with this name, and with this id if one is given. Fails if none or several match. The partial copy
/// that an unfinished restore has left matches only if its id is given.
pub(super) fn find(store: &Store, name: &str, id: Option<&str>) -> Result<TopicFolder, CliError> {
    let mut folders = block_on(topic_folders(store))?;
    folders.retain(|folder| id.map_or(!folder.is_unfinished_restore, |id| is_named_by(folder, id)));
    let mut topics = describe_all(store, &folders, 1)?;
    let is_wanted = |(_, topic): &(TopicFolder, StoredTopic)| {
        topic.description.name.as_str() == name || id.is_some() && topic.is_description_lost()
    };
    if !topics.iter().any(is_wanted) {
        report_lost_descriptions(&topics);
    }
    topics.retain(is_wanted);
    let url = store.url_of(&Default::default());
    match &topics[..] {
        [(folder, _)] => Ok(*folder),
        [] => {
            let with_id = id
                .map(|id| format!(" with the id {id}"))
                .unwrap_or_default();
            Err(CliError::Input(format!(
                "{url} has no topic '{name}'{with_id}; see what it has with --list"
            )))
        }
        _ => {
            let choices = topics.iter().map(|(folder, topic)| {
                format!(
                    "{} (cluster {}, {})",
                    folder.topic,
                    folder.cluster,
                    time_of(topic.written_at)
                )
            });
            let (count, choices) = (topics.len(), choices.collect::<Vec<_>>().join(", "));
            Err(CliError::Usage(format!(
                "{url} has {count} topics named '{name}'; choose one with --topic-id: {choices}"
            )))
        }
    }
}

fn report_lost_descriptions(topics: &[(TopicFolder, StoredTopic)]) {
    for (folder, _) in topics
        .iter()
        .filter(|(_, topic)| topic.is_description_lost())
    {
        let id = folder.topic;
        print_notice(&format!(
            "the topic with the id {id} has no readable manifest; unless it was deleted, restore it under any name with --topic-id={id} --allow-missing"
        ));
    }
}

/// Fails if the topic's configs and partition count are lost because no manifest is readable. With `--allow-missing`, only warns.
pub(super) fn check_description(topic: &StoredTopic, allows_missing: bool) -> Result<(), CliError> {
    if !topic.is_description_lost() {
        return Ok(());
    }
    if !allows_missing {
        return Err(CliError::Input(
            "the topic has no readable manifest; --allow-missing restores what is left".into(),
        ));
    }
    print_notice(
        "the topic's configs and partition count are lost: it gets the partitions that are in the store, unlimited retention, and the configs of --set",
    );
    Ok(())
}

/// Whether `id` is the folder's topic id, either in Kafka's base64 form or as the hyphenated UUID that other commands print in JSON.
fn is_named_by(folder: &TopicFolder, id: &str) -> bool {
    folder.topic.to_string() == id || folder.topic.0.to_string() == id
}

/// Reads the description of each topic from its manifests. A topic whose manifests have the format of a later release is reported and left out.
fn describe_all(
    store: &Store,
    folders: &[TopicFolder],
    partitions_max: usize,
) -> Result<Vec<(TopicFolder, StoredTopic)>, CliError> {
    let topics = map_all(folders, async |folder| {
        match folder.describe(store, partitions_max).await {
            Err(error) if error.is_damage() => {
                print_notice(&error.to_string());
                Ok(None)
            }
            topic => Ok(topic?.map(|topic| (*folder, topic))),
        }
    });
    Ok(topics?.into_iter().flatten().collect())
}

fn time_of(time: TimestampMs) -> String {
    if time == TimestampMs::NONE {
        return "unknown".into();
    }
    let time = jiff::Timestamp::from_second(time.0 / 1000);
    time.unwrap_or_default().to_string()
}
