//! Runs the scenarios in `cases/`. A line that starts with `>` is a command, and the indented lines
//! after it are what follows. `CORELOG_UPDATE_DOCS=1` writes those lines anew.
//!
//! A log has one character for each offset: its record's epoch, or `-` before the log's start.

use std::fmt::Write;
use std::{env, fs};

use super::cluster::{Cluster, NODES, TIMEOUT};
use super::model_log::ModelLog;
use crate::recovery::action::Action;
use corelog_base::model::{NodeId, Offset};

fn value_of(name: &str, words: &[&str]) -> Option<i64> {
    let value = words
        .iter()
        .find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    value.map(|value| value.parse().unwrap())
}

fn log_text(word: &str) -> &str {
    word.trim_matches(['[', ']'])
}

fn new_cluster(committed: &str, options: &[&str]) -> Cluster {
    let bounds =
        ["deleted-below", "compacted-below"].map(|name| value_of(name, options).unwrap_or(0));
    let mut cluster = Cluster::new(log_text(committed), bounds);
    cluster.configs.min_in_sync_count =
        value_of("min.insync.replicas", options).unwrap_or(1) as usize;
    cluster.configs.allows_unclean_election = options.contains(&"unclean.leader.election.enable");
    cluster.configs.unclean_recovery_timeout = options
        .contains(&"unclean.recovery.timeout.ms")
        .then_some(TIMEOUT);
    cluster
}

fn apply(cluster: &mut Cluster, words: &[&str]) {
    let node = |word: &str| NodeId(word.parse().unwrap());
    match *words {
        ["replica", id, log, standing, ref options @ ..] => {
            let mut log = ModelLog::parse(log_text(log));
            log.unreadable = value_of("unreadable", options).map(Offset);
            log.high_watermark = value_of("high-watermark", options).map_or(log.start, Offset);
            cluster.replica_mut(node(id)).log = log;
            match standing {
                "eligible" => cluster.state.elr.push(node(id)),
                "last-known" => cluster.state.last_known.push(node(id)),
                other => assert_eq!(other, "out"),
            }
        }
        ["start", id] => cluster.start(node(id)),
        ["start", id, "after-kill"] => cluster.start_after_kill(node(id)),
        ["stop", id] => cluster.stop(node(id)),
        ["write"] => cluster.write(),
        ["delete"] => cluster.delete(),
        ["timeout"] => cluster.waited = TIMEOUT,
        ["elect", "--unclean"] => cluster.elect_uncleanly(),
        _ => panic!("unknown command {words:?}"),
    }
}

fn replay(text: &str) -> String {
    let (mut cluster, mut output) = (None, String::new());
    for line in text.lines().filter(|line| !line.starts_with(' ')) {
        writeln!(output, "{line}").unwrap();
        let words = Vec::from_iter(line.split(' '));
        let cluster = match words[..] {
            [">", "committed", log, ref options @ ..] => cluster.insert(new_cluster(log, options)),
            [">", ..] => cluster
                .as_mut()
                .expect("a case starts with its committed log"),
            _ => continue,
        };
        cluster.transcript = Some(Vec::new());
        if words[1] != "committed" {
            apply(cluster, &words[1..]);
        }
        cluster.settle();
        let mut lines = cluster.transcript.take().unwrap();
        lines.extend(NODES.into_iter().filter_map(|node| {
            let log = &cluster.replica(node).log;
            Some(match cluster.step_of(node)?.action {
                Action::Serve => format!("= {node} {log} leads"),
                Action::Wait(reason) => format!("= {node} {log} waits {reason:?}"),
                _ => format!("= {node} {log} follows"),
            })
        }));
        lines
            .iter()
            .for_each(|line| writeln!(output, "    {line}").unwrap());
    }
    output
}

#[test]
fn each_case_happens_as_its_file_says() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/recovery/cases");
    let paths = Vec::from_iter(
        fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path()),
    );
    assert!(!paths.is_empty());
    for path in paths {
        let text = fs::read_to_string(&path).unwrap();
        let replayed = replay(&text);
        if env::var_os("CORELOG_UPDATE_DOCS").is_some() {
            fs::write(&path, replayed).unwrap();
        } else {
            assert!(
                text == replayed,
                "{} now reads:\n{replayed}",
                path.display()
            );
        }
    }
}
