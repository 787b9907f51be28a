//! `corelog cluster`: describes the cluster, elects partition leaders, and adds or removes voters.

use clap::{Args, Subcommand};

use super::cluster_arguments::ClusterArguments;
use super::exit::{CliError, Outcome};
use super::table::{Align, Table};
use super::{print, to_json};
use crate::client::elections::ElectionType;
use crate::client::nodes::DescribedCluster;
use crate::model::NodeId;

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// The controller, its term, and every node with how far it has followed the metadata.
    Describe {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Hand partitions back to their preferred leaders, or give one that has no leader any replica.
    Elect {
        /// Only one partition of this topic.
        #[arg(requires = "partition")]
        topic: Option<String>,
        /// Its number.
        partition: Option<i32>,
        /// Let a replica lead that is not in sync: what it lacks is lost for good.
        #[arg(long, requires = "topic")]
        unclean: bool,
        #[command(flatten)]
        cluster: ClusterArguments,
    },
    /// Change who elects the controller, one node at a time.
    Voter {
        #[command(subcommand)]
        command: VoterCommand,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum VoterCommand {
    /// Make a voter of a node that runs and has joined the cluster.
    Add(VoterArguments),
    /// Make an observer of a voter; it may be down, and it may be the controller.
    Remove(VoterArguments),
}

#[derive(Args, Debug)]
pub(super) struct VoterArguments {
    /// Its node.id.
    id: i32,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(super) fn run(command: ClusterCommand) -> Result<Outcome, CliError> {
    print(&match command {
        ClusterCommand::Describe { cluster, json } => {
            let described = cluster.connect()?.describe()?;
            if json {
                to_json(&described)
            } else {
                text(described)
            }
        }
        ClusterCommand::Elect {
            topic,
            partition,
            unclean,
            cluster,
        } => {
            let election = if unclean {
                ElectionType::Unclean
            } else {
                ElectionType::Preferred
            };
            let outcomes = cluster
                .connect()?
                .elect_leaders(election, topic.as_deref().zip(partition))?;
            for name in outcomes.iter().flatten() {
                print(&format!("{name} has a new leader"))?;
            }
            format!(
                "elections: {}",
                outcomes.into_iter().collect::<Result<Vec<_>, _>>()?.len()
            )
        }
        ClusterCommand::Voter {
            command: VoterCommand::Add(VoterArguments { id, cluster }),
        } => {
            cluster.connect()?.add_voter(NodeId(id))?;
            format!("node {id} is a voter")
        }
        ClusterCommand::Voter {
            command: VoterCommand::Remove(VoterArguments { id, cluster }),
        } => {
            cluster.connect()?.remove_voter(NodeId(id))?;
            format!("node {id} is no voter any more")
        }
    })?;
    Ok(Outcome::Done)
}

fn text(described: DescribedCluster) -> String {
    let DescribedCluster {
        cluster_id,
        controller,
        term,
        image_version,
        nodes,
    } = described;
    let mut table = Table::new(
        &[
            "NODE",
            "QUORUM",
            "BROKER",
            "VERSION",
            "RACK",
            "CLIENT",
            "PEER",
            "DIRECTORY",
        ]
        .map(|it| (it, Align::Left)),
    );
    for node in nodes {
        let seat = match node.voter {
            _ if controller == Some(node.id) => "controller",
            true => "voter",
            false => "observer",
        };
        let state = node
            .client
            .as_ref()
            .map(|_| if node.fenced { "fenced" } else { "serving" });
        let cells = [
            Some(node.id.to_string()),
            Some(seat.into()),
            state.map(Into::into),
            node.image_version.map(|it| it.to_string()),
            node.rack,
            node.client,
            node.peer,
            node.directory_id,
        ];
        table.push(cells.map(|it| it.unwrap_or_else(|| "-".into())));
    }
    let controller = controller.map_or("no controller".into(), |id| format!("controller {id}"));
    format!(
        "cluster {cluster_id}: {controller}, term {term}, image version {image_version}\n{table}"
    )
}
