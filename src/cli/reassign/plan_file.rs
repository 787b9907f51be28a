//! Reads the reassignment JSON of `kafka-reassign-partitions.sh`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde::Deserialize;

use crate::cli::exit::CliError;
use corelog_base::config::{Latin1, decode_text};
use corelog_base::model::NodeId;
use corelog_client::metadata::TopicPartition;

/// The size limit of a plan file. It is enough for a plan with every partition of the largest cluster.
const FILE_BYTES_MAX: u64 = 128 << 20;

/// Each partition with its target replicas.
pub(super) type Targets = Vec<(TopicPartition, Vec<NodeId>)>;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Wanted {
    pub targets: Targets,
    pub placements: Vec<Placement>,
}

/// The log directory that a replica is to be in.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Placement {
    pub name: TopicPartition,
    pub broker: NodeId,
    pub path: String,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with the field `partitions`")]
struct PlanFile {
    version: Option<i64>,
    partitions: Vec<Entry>,
    /// An extension of Kafka's format: the moves between log directories, as `corelog cluster rebalance` and `drain` print them with `--json`.
    #[serde(default)]
    log_dir_moves: Vec<DirectoryEntry>,
}

#[derive(Deserialize)]
struct DirectoryEntry {
    topic: String,
    partition: i32,
    broker: i32,
    log_dir: String,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with the fields `topic`, `partition` and `replicas`")]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
}

pub(super) fn read(path: &Path) -> Result<Wanted, CliError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| CliError::Input(format!("cannot read {}: {error}", path.display())))?;
    let parsed = if bytes.len() as u64 > FILE_BYTES_MAX {
        Err(format!("it is larger than {FILE_BYTES_MAX} bytes"))
    } else {
        parse(&bytes)
    };
    parsed.map_err(|reason| {
        CliError::Usage(format!(
            "{} is not a valid plan file: {reason}",
            path.display()
        ))
    })
}

/// Parses a plan file. Accepts the byte order marks and the UTF-16 that Windows tools write.
pub(super) fn parse(bytes: impl AsRef<[u8]>) -> Result<Wanted, String> {
    let text = decode_text(bytes.as_ref(), Latin1::Lines).map_err(|error| error.to_string())?;
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    let file: PlanFile = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    if let Some(version) = file.version.filter(|version| *version != 1) {
        return Err(format!(
            "its version is {version}, and only version 1 exists"
        ));
    }
    let (mut wanted, mut seen) = (Wanted::default(), BTreeSet::new());
    for entry in file.partitions {
        let name = TopicPartition::new(&entry.topic, entry.partition);
        if !seen.insert(name.clone()) {
            return Err(format!("{name} appears twice"));
        }
        wanted.add(name, &entry.replicas, entry.log_dirs.as_deref())?;
    }
    let moves = file.log_dir_moves.into_iter();
    wanted.placements.extend(moves.map(|entry| Placement {
        name: TopicPartition::new(&entry.topic, entry.partition),
        broker: NodeId(entry.broker),
        path: entry.log_dir,
    }));
    let mut seen = BTreeSet::new();
    for Placement { name, broker, .. } in &wanted.placements {
        if !seen.insert((name, broker)) {
            return Err(format!("{name} has two log directories on broker {broker}"));
        }
    }
    Ok(wanted)
}

impl Wanted {
    /// Adds a partition with its target replicas `ids`. `log_dirs`, if given, must have an absolute path or `any` for each replica.
    pub fn add(
        &mut self,
        name: TopicPartition,
        ids: &[i32],
        log_dirs: Option<&[String]>,
    ) -> Result<(), String> {
        let is_valid = |dir: &String| dir == "any" || Path::new(dir).is_absolute();
        if log_dirs.is_some_and(|dirs| dirs.len() != ids.len() || !dirs.iter().all(is_valid)) {
            return Err(format!(
                "log_dirs of {name} must have an absolute path or \"any\" for each replica"
            ));
        }
        let replicas = replica_list(&name, ids)?;
        let named = replicas.iter().zip(log_dirs.unwrap_or_default());
        for (broker, path) in named.filter(|(_, path)| *path != "any") {
            self.placements.push(Placement {
                name: name.clone(),
                broker: *broker,
                path: path.clone(),
            });
        }
        self.targets.push((name, replicas));
        Ok(())
    }
}

fn replica_list(name: &TopicPartition, ids: &[i32]) -> Result<Vec<NodeId>, String> {
    let mut seen = BTreeSet::new();
    if let Some(id) = ids.iter().find(|id| !seen.insert(**id)) {
        return Err(format!("the replicas of {name} list broker {id} twice"));
    }
    if ids.is_empty() {
        return Err(format!("{name} has no replicas"));
    }
    Ok(ids.iter().copied().map(NodeId).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_kafkas_tool_is_accepted() {
        let text = r#"{"version":1,"partitions":[{"topic":"t","partition":2,"replicas":[4,1],"log_dirs":["any","any"]}]}"#;
        let expected = (TopicPartition::new("t", 2), vec![NodeId(4), NodeId(1)]);
        let wanted = parse(text).unwrap();
        assert_eq!(wanted.targets, [expected]);
        assert_eq!(wanted.placements, []);
    }

    #[test]
    fn a_file_may_name_the_log_directories_of_replicas() {
        let text = r#"{"partitions":[{"topic":"t","partition":2,"replicas":[4,1],"log_dirs":["any","/a"]}],
            "log_dir_moves":[{"topic":"t","partition":0,"broker":3,"log_dir":"/b"}]}"#;
        let expected = [(2, 1, "/a"), (0, 3, "/b")].map(|(index, id, path)| Placement {
            name: TopicPartition::new("t", index),
            broker: NodeId(id),
            path: path.to_owned(),
        });
        assert_eq!(parse(text).unwrap().placements, expected);
    }

    #[test]
    fn a_file_saved_on_windows_is_accepted() {
        let text =
            "\u{feff}{\"partitions\":\r\n[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]}]}\r\n";
        let expected = [(TopicPartition::new("t", 0), vec![NodeId(1)])];
        assert_eq!(parse(text).unwrap().targets, expected);
        let utf16: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(utf16).unwrap().targets, expected);
    }

    #[test]
    fn a_malformed_file_is_refused_with_the_reason() {
        let with =
            |fields: &str| format!(r#"{{"partitions":[{{"topic":"t","partition":0,{fields}}}]}}"#);
        for (text, reason) in [
            (String::new(), "it is empty"),
            ("{".into(), "EOF while parsing"),
            ("7".into(), "expected an object with the field `partitions`"),
            (r#"{"topics":[]}"#.into(), "missing field `partitions`"),
            (
                r#"{"version":2,"partitions":[]}"#.into(),
                "its version is 2",
            ),
            (
                with(r#""replica":[1]"#),
                "missing field `replicas` at line 1",
            ),
            (with(r#""replicas":["1"]"#), "invalid type: string"),
            (with(r#""replicas":[]"#), "t-0 has no replicas"),
            (with(r#""replicas":[1,2,1]"#), "broker 1 twice"),
            (
                with(r#""replicas":[1],"log_dirs":["a"]"#),
                "log_dirs of t-0",
            ),
            (
                with(r#""replicas":[1]},{"topic":"t","partition":0,"replicas":[2]"#),
                "t-0 appears twice",
            ),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
