//! `corelog cluster disks`: lists the log directories of the brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use indicatif::DecimalBytes;
use serde_json::{Value, json};

use super::execution::running_broker;
use super::proposal::{DiskMove, percent};
use super::share_space;
use crate::cli::cluster_arguments::ClusterArguments;
use crate::cli::exit::{CliError, Outcome};
use crate::cli::table::{Align, Table};
use crate::cli::{print, print_notice, to_json};
use corelog_base::model::NodeId;
use corelog_client::cluster::Cluster;
use corelog_client::configs::Resource;
use corelog_client::directories::{Directory, mark_cordoned};
use corelog_client::error::ClientError;
use corelog_client::metadata::Broker;

type Listing = BTreeMap<NodeId, Vec<Directory>>;

#[derive(Args, Debug)]
pub(in crate::cli) struct DisksArguments {
    /// The node.id of one broker [default: all running brokers]
    id: Option<i32>,
    /// Also list the replicas of each directory. JSON always does.
    #[arg(long)]
    replicas: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(in crate::cli) fn run(arguments: &DisksArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let describe = |cluster: &mut Cluster, broker: &Broker| {
        let mut directories = cluster.directories(broker)?;
        let configs = cluster.describe_configs(&Resource::Broker(broker.node))?;
        mark_cordoned(&mut directories, &configs);
        Ok(directories)
    };
    let listing = match arguments.id {
        Some(id) => {
            let broker = running_broker(&mut cluster, NodeId(id))?;
            Listing::from([(broker.node, describe(&mut cluster, &broker)?)])
        }
        None => ask_running_brokers(&mut cluster, &arguments.cluster, describe)?,
    };
    print(&if arguments.json {
        to_json(&json(&listing))
    } else {
        text(&listing, arguments.replicas)
    })?;
    Ok(Outcome::Done)
}

/// Lists the log directories of all running brokers. A broker that does not answer is reported on stderr and left out. Fails if none answers.
pub(super) fn ask_running_brokers(
    cluster: &mut Cluster,
    arguments: &ClusterArguments,
    describe: impl Fn(&mut Cluster, &Broker) -> Result<Vec<Directory>, ClientError>,
) -> Result<Listing, ClientError> {
    let (mut listing, mut errors) = (Listing::new(), Vec::new());
    for broker in cluster.brokers()? {
        cluster.wait().restart(arguments.timeout(), Duration::ZERO);
        match describe(cluster, &broker) {
            Ok(directories) => drop(listing.insert(broker.node, directories)),
            Err(error) => errors.push((broker.node, error)),
        }
    }
    cluster.wait().restart(arguments.timeout(), Duration::ZERO);
    for (node, error) in errors {
        if listing.is_empty() {
            return Err(error);
        }
        print_notice(&format!(
            "cannot list the log directories of broker {node}: {error}"
        ));
    }
    Ok(listing)
}

fn state(directory: &Directory) -> &'static str {
    if directory.is_offline {
        "offline"
    } else if directory.is_cordoned {
        "cordoned"
    } else {
        "online"
    }
}

/// Returns the path of the first directory in `all` that is on the same file system as `directory`, unless that is `directory` itself.
fn shared_with<'a>(directory: &Directory, all: &'a [Directory]) -> Option<&'a str> {
    let first = all.iter().find(|other| share_space(other, directory))?;
    (first.path != directory.path).then_some(first.path.as_str())
}

fn json(listing: &Listing) -> Vec<Value> {
    let mut rows = Vec::new();
    for (node, all) in listing {
        let moves = DiskMove::in_progress(*node, all);
        for directory in all {
            let space = directory.space.filter(|_| !directory.is_offline);
            let replicas = directory.replica_sizes.iter().map(|(name, bytes)| {
                json!({"topic": name.topic, "partition": name.partition, "size_bytes": bytes})
            });
            let incoming = moves.iter().filter(|it| it.target == directory.path);
            rows.push(json!({
                "broker": node.0,
                "path": directory.path,
                "state": state(directory),
                "is_home": directory.is_home,
                "total_bytes": space.map(|space| space.total_bytes),
                "free_bytes": space.map(|space| space.usable_bytes),
                "used_ratio": directory.used_ratio(),
                "shares_file_system_with": shared_with(directory, all),
                "log_bytes": directory.log_bytes(),
                "deleting_bytes": directory.deleting_bytes,
                "replicas": replicas.collect::<Value>(),
                "incoming": incoming.map(DiskMove::to_json).collect::<Value>(),
            }));
        }
    }
    rows
}

fn text(listing: &Listing, has_replicas: bool) -> String {
    let words = ["BROKER", "DIRECTORY", "STATE"].map(|title| (title, Align::Left));
    let numbers = ["REPLICAS", "LOGS", "USED", "FREE"].map(|title| (title, Align::Right));
    let mut table = Table::new(&[&words[..], &numbers].concat());
    let (partition, size) = (("PARTITION", Align::Left), ("SIZE", Align::Right));
    let mut replicas = Table::new(&[words[0], words[1], partition, size]);
    let (mut notes, mut moves) = (String::new(), Vec::new());
    for (node, all) in listing {
        moves.extend(DiskMove::in_progress(*node, all));
        for directory in all {
            let path = &directory.path;
            let known = |text: Option<String>| {
                let text = text.filter(|_| !directory.is_offline);
                text.unwrap_or_else(|| "-".to_owned())
            };
            table.push([
                node.to_string(),
                path.clone(),
                state(directory).to_owned(),
                known(Some(directory.replica_sizes.len().to_string())),
                known(Some(DecimalBytes(directory.log_bytes()).to_string())),
                percent(directory.used_ratio()),
                known((directory.space).map(|space| DecimalBytes(space.usable_bytes).to_string())),
            ]);
            if directory.is_home && all.len() > 1 {
                notes += &format!(
                    "\non broker {node}, {path} is the home directory: it holds the metadata log"
                );
            }
            if let Some(bytes @ 1..) = directory.deleting_bytes {
                let size = DecimalBytes(bytes);
                notes += &format!("\non broker {node}, {path} is freeing {size} of deleted files");
            }
            if let Some(first) = shared_with(directory, all) {
                notes += &format!("\non broker {node}, {path} shares its file system with {first}");
            }
            for (name, bytes) in directory.replica_sizes.iter().filter(|_| has_replicas) {
                let size = DecimalBytes(*bytes).to_string();
                replicas.push([node.to_string(), path.clone(), name.to_string(), size]);
            }
        }
    }
    let mut parts = vec![format!("{table}{notes}")];
    parts.extend(has_replicas.then(|| replicas.to_string()));
    parts.extend((!moves.is_empty()).then(|| DiskMove::table(&moves).to_string()));
    parts.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::reassign::disks::tests::directory;
    use corelog_client::metadata::TopicPartition;

    #[test]
    fn the_list_shows_states_the_home_shared_file_systems_and_moves() {
        let mut all = [("/a", 1, &[0][..]), ("/b", 1, &[]), ("/c", 2, &[])]
            .map(|(path, file_system, held)| directory(path, file_system, held));
        (all[0].is_cordoned, all[2].is_offline) = (true, true);
        (all[0].is_home, all[1].space) = (true, all[0].space);
        all[1].incoming.insert(TopicPartition::new("t", 0), 5_000);
        let expected = "\
BROKER  DIRECTORY  STATE     REPLICAS     LOGS  USED     FREE
1       /a         cordoned         1  1.00 GB  10 %  9.00 GB
1       /b         online           0      0 B  10 %  9.00 GB
1       /c         offline          -        -     -        -
on broker 1, /a is the home directory: it holds the metadata log
on broker 1, /b shares its file system with /a

PARTITION  BROKER  FROM  TO                COPY
t-0        1       /a    /b  5.00 kB of 1.00 GB";
        assert_eq!(text(&[(NodeId(1), all.to_vec())].into(), false), expected);
    }

    #[test]
    fn deleted_files_are_shown_until_their_space_is_free() {
        let shown = |bytes| {
            let mut only = directory("/a", 1, &[]);
            only.deleting_bytes = Some(bytes);
            text(&[(NodeId(1), vec![only])].into(), false)
        };
        assert!(shown(5_000).ends_with("on broker 1, /a is freeing 5.00 kB of deleted files"));
        assert!(!shown(0).contains("deleted"));
    }
}
