//! Reads the reassignment JSON of `kafka-reassign-partitions.sh`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use serde::Deserialize;

use crate::cli::exit::CliError;
use corelog_base::config::decode_text;
use corelog_base::model::NodeId;
use corelog_client::metadata::TopicPartition;

/// Enough for every partition of the largest cluster. A larger file is refused.
const FILE_BYTES_MAX: u64 = 128 << 20;

/// Each partition with its target replicas.
pub(super) type Targets = Vec<(TopicPartition, Vec<NodeId>)>;

#[derive(Deserialize)]
#[serde(expecting = "an object with the field `partitions`")]
struct PlanFile {
    version: Option<i64>,
    partitions: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with the fields `topic`, `partition` and `replicas`")]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
}

pub(super) fn read(path: &Path) -> Result<Targets, CliError> {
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

/// Accepts the byte order marks and the UTF-16 that Windows tools write.
pub(super) fn parse(bytes: impl AsRef<[u8]>) -> Result<Targets, String> {
    let text = decode_text(bytes.as_ref());
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    let file: PlanFile = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    if let Some(version) = file.version.filter(|version| *version != 1) {
        return Err(format!(
            "its version is {version}, and only version 1 exists"
        ));
    }
    let mut seen = BTreeSet::new();
    let check = |entry: Entry| {
        let name = TopicPartition::new(&entry.topic, entry.partition);
        if !seen.insert(name.clone()) {
            return Err(format!("{name} appears twice"));
        }
        if let Some(dirs) = &entry.log_dirs
            && (dirs.len() != entry.replicas.len() || dirs.iter().any(|dir| dir != "any"))
        {
            return Err(format!(
                "log_dirs of {name} must be \"any\" for each replica, because a broker has one log directory"
            ));
        }
        let replicas = replica_list(&name, &entry.replicas)?;
        Ok((name, replicas))
    };
    file.partitions.into_iter().map(check).collect()
}

pub(super) fn replica_list(name: &TopicPartition, ids: &[i32]) -> Result<Vec<NodeId>, String> {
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
        assert_eq!(parse(text), Ok(vec![expected]));
    }

    #[test]
    fn a_file_saved_on_windows_is_accepted() {
        let text =
            "\u{feff}{\"partitions\":\r\n[{\"topic\":\"t\",\"partition\":0,\"replicas\":[1]}]}\r\n";
        let expected = Ok(vec![(TopicPartition::new("t", 0), vec![NodeId(1)])]);
        assert_eq!(parse(text), expected);
        let utf16: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(utf16), expected);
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
                with(r#""replicas":[1],"log_dirs":["/a"]"#),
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
