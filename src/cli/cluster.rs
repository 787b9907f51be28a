//! `corelog cluster`: describes the cluster, elects partition leaders, and adds or removes voters. `health` and `reassign` have the other subcommands.

use clap::{Args, Subcommand};
use serde_json::json;

use super::changes::Changes;
use super::cluster_arguments::ClusterArguments;
use super::escape::printable;
use super::exit::{CliError, Outcome};
use super::health::{self, HEALTH_HELP, HealthArguments};
use super::reassign::brokers::{self, NodeArguments, Scope};
use super::reassign::disks::{self, list::DisksArguments};
use super::reassign::{MOVE_HELP, MoveOptions};
use super::table::{Align, Table};
use super::{print, to_json};
use corelog_base::model::NodeId;
use corelog_client::elections::ElectionType;
use corelog_client::nodes::DescribedCluster;

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Say whether the cluster is healthy, degraded or unavailable, and how to fix each problem.
    #[command(after_help = HEALTH_HELP)]
    Health(HealthArguments),
    /// Show the active controller, its term, and each node with its position in the metadata log.
    Describe {
        #[command(flatten)]
        cluster: ClusterArguments,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Run a preferred leader election, or an unclean election for a partition that has no leader or is read-only.
    Elect {
        /// Elect a leader for only one partition of this topic [default: all partitions of all topics]
        #[arg(requires = "partition", group = "partitions")]
        topic: Option<String>,
        /// The partition number.
        partition: Option<i32>,
        /// Allow an out-of-sync replica to become leader. Records that it lacks are lost permanently. If the logs of all running replicas are
        /// missing, the partition starts empty.
        #[arg(long, requires = "partitions")]
        unclean: bool,
        /// Run the unclean election for every such partition.
        #[arg(long, requires = "unclean", group = "partitions")]
        all: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: ClusterArguments,
    },
    /// List each broker's log directories with their state, replicas, usage and moves.
    Disks(DisksArguments),
    /// Spread replicas over the racks, even out the brokers' replicas, leaders and bytes, and then each broker's disks.
    #[command(after_help = MOVE_HELP)]
    Rebalance {
        /// Move replicas only between brokers, or only between the disks of each broker.
        #[arg(long, value_enum)]
        only: Option<Scope>,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Move all replicas off a broker or one of its disks, and give it no new ones. A whole broker may be down.
    #[command(after_help = MOVE_HELP)]
    Drain {
        /// The node.id of the broker.
        id: i32,
        /// Empty only this log directory, into the broker's other directories; may be repeated.
        #[arg(long, value_name = "DIR", value_delimiter = ',')]
        log_dir: Vec<String>,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Let a draining broker or disk get replicas again, and cancel the moves away from it.
    Undrain {
        /// Only this log directory; may be repeated [default: the broker and all its directories]
        #[arg(long, value_name = "DIR", value_delimiter = ',')]
        log_dir: Vec<String>,
        #[command(flatten)]
        arguments: NodeArguments,
    },
    /// Remove a stopped node that has no replicas from the cluster and from the voters.
    Unregister(NodeArguments),
    /// Change the voters of the controller quorum, one node at a time.
    Voter {
        #[command(subcommand)]
        command: VoterCommand,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum VoterCommand {
    /// Add a voter. The node must be running and must have joined the cluster.
    Add(VoterArguments),
    /// Turn a voter into an observer. The node may be down, and it may be the active controller.
    Remove(VoterArguments),
}

#[derive(Args, Debug)]
pub(super) struct VoterArguments {
    /// The node.id of the node.
    id: i32,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub(super) fn run(command: ClusterCommand) -> Result<Outcome, CliError> {
    print(&match command {
        ClusterCommand::Health(arguments) => return health::run(&arguments),
        ClusterCommand::Disks(arguments) => return disks::list::run(&arguments),
        ClusterCommand::Rebalance { only, options } => return brokers::rebalance(only, &options),
        ClusterCommand::Drain {
            id,
            log_dir,
            options,
        } => {
            return if log_dir.is_empty() {
                brokers::drain(NodeId(id), &options)
            } else {
                disks::drain(NodeId(id), &log_dir, &options)
            };
        }
        ClusterCommand::Undrain { log_dir, arguments } => {
            return brokers::undrain(&arguments, &log_dir);
        }
        ClusterCommand::Unregister(arguments) => return brokers::unregister(&arguments),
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
            all: _,
            json,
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
            if json {
                let mut changes = Changes::default();
                for outcome in outcomes {
                    match outcome {
                        Ok(name) => changes.done(&name, "elected"),
                        Err(error) => changes.refused(error),
                    }
                }
                return changes.finish(json);
            }
            for name in outcomes.iter().flatten() {
                print(&format!("{} has a new leader", printable(name)))?;
            }
            format!(
                "elections: {}",
                outcomes.into_iter().collect::<Result<Vec<_>, _>>()?.len()
            )
        }
        ClusterCommand::Voter { command } => change_voter(command)?,
    })?;
    Ok(Outcome::Done)
}

fn change_voter(command: VoterCommand) -> Result<String, CliError> {
    let is_voter = matches!(command, VoterCommand::Add(_));
    let (VoterCommand::Add(arguments) | VoterCommand::Remove(arguments)) = command;
    let (node, mut cluster) = (NodeId(arguments.id), arguments.cluster.connect()?);
    let text = if is_voter {
        cluster.add_voter(node)?;
        format!("node {node} is now a voter")
    } else {
        cluster.remove_voter(node)?;
        format!("node {node} is no longer a voter")
    };
    Ok(if arguments.json {
        to_json(&json!({"node": node.0, "voter": is_voter}))
    } else {
        text
    })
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
        let quorum_role = match node.voter {
            _ if controller == Some(node.id) => "controller",
            true => "voter",
            false => "observer",
        };
        let state = node.client.as_ref().map(|_| match controller {
            _ if node.fenced => "fenced",
            Some(_) => "serving",
            // Only a controller fences a dead broker.
            None => "unknown",
        });
        let cells = [
            Some(node.id.to_string()),
            Some(quorum_role.into()),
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
    let cluster_id = printable(&cluster_id);
    format!(
        "cluster {cluster_id}: {controller}, term {term}, image version {image_version}\n{table}"
    )
}
