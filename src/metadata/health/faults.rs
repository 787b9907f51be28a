//! Adds hung and offline disks to a health report, and encodes faults for the tagged field that carries them to the command line.
//!
//! ```text
//!  0         4       5                  7
//! | node id | fault | directory length | directory (UTF-8) ... | the next entry ...      (big-endian)
//! ```

use std::collections::BTreeSet;
use std::slice;

use super::command::shell_word;
use super::problem::{Problem, ProblemKind, RESTART_COMMAND, Remedy, START_COMMAND, named};
use super::verdict::{HealthReport, Verdict};
use crate::{BrokerFault, LogDirGap};
use corelog_base::model::NodeId;

/// The wire codes of the broker faults: a fault is encoded as its index in this array.
const FAULTS: [BrokerFault; 3] = [
    BrokerFault::DiskHangs,
    BrokerFault::DiskOffline,
    BrokerFault::CrashLoop,
];

/// On the wire, this prefix of the directory stands for `NodeFault::is_of_log_dir`.
const LOG_DIR_PREFIX: &str = "log directory ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFault {
    pub node: NodeId,
    pub fault: BrokerFault,
    /// The affected directory. Empty if it is not known.
    pub directory: String,
    /// Whether only that log directory is offline, and not the whole node.
    pub is_of_log_dir: bool,
}

impl NodeFault {
    /// Builds the fault for one offline log directory of a running broker.
    pub fn of_log_dir(node: NodeId, path: &str) -> Self {
        Self {
            node,
            fault: BrokerFault::DiskOffline,
            directory: path.to_owned(),
            is_of_log_dir: true,
        }
    }

    /// The path of the offline log directory. `None` for a fault of the whole node.
    fn log_dir(&self) -> Option<&str> {
        self.is_of_log_dir.then_some(&self.directory)
    }

    fn gap(&self) -> Option<(LogDirGap, &str)> {
        LogDirGap::parse(self.log_dir()?)
    }

    pub fn encode_all(faults: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for entry in faults {
            let code = FAULTS.iter().position(|fault| *fault == entry.fault);
            let prefix = if entry.is_of_log_dir {
                LOG_DIR_PREFIX
            } else {
                ""
            };
            let directory = format!("{prefix}{}", entry.directory);
            let length = u16::try_from(directory.len()).unwrap_or(u16::MAX);
            bytes.extend(entry.node.0.to_be_bytes());
            bytes.push(code.expect("every fault has a code") as u8);
            bytes.extend(length.to_be_bytes());
            bytes.extend(&directory.as_bytes()[..length.into()]);
        }
        bytes
    }

    /// Decodes a list of faults. Skips fault codes of a newer release, and stops at a truncated entry.
    pub fn decode_all(mut bytes: &[u8]) -> Vec<Self> {
        let mut faults = Vec::new();
        while let Some((node, rest)) = bytes.split_first_chunk()
            && let Some((&[code, high, low], rest)) = rest.split_first_chunk()
            && let Some((directory, rest)) =
                rest.split_at_checked(u16::from_be_bytes([high, low]).into())
        {
            let directory = String::from_utf8_lossy(directory).replace(char::is_control, "?");
            let log_dir = directory.strip_prefix(LOG_DIR_PREFIX);
            faults.extend(FAULTS.get(usize::from(code)).map(|&fault| Self {
                node: NodeId(i32::from_be_bytes(*node)),
                fault,
                directory: log_dir.unwrap_or(&directory).to_owned(),
                is_of_log_dir: log_dir.is_some(),
            }));
            bytes = rest;
        }
        faults
    }

    fn problem(&self) -> Option<Problem> {
        let state = match self.fault {
            BrokerFault::DiskHangs => "hangs",
            BrokerFault::DiskOffline => "is offline after an I/O error",
            BrokerFault::CrashLoop => return None,
        };
        let Self {
            node, directory, ..
        } = self;
        Some(Problem {
            kind: ProblemKind::DiskUnwritable,
            summary: if let Some((gap, path)) = self.gap() {
                let state = match gap {
                    LogDirGap::Unlisted => "is offline: it has replicas, but is not in log.dirs",
                    LogDirGap::LacksLogs => "lacks the logs of replicas that the broker had",
                    LogDirGap::LacksJournal => {
                        "has lost a journal file, so its only replicas may lack acknowledged records"
                    }
                };
                format!("log directory {path} of node {node} {state}")
            } else if self.is_of_log_dir {
                format!("log directory {directory} of node {node} is offline")
            } else if directory.is_empty() {
                format!("the disk of node {node} {state}")
            } else {
                format!("the disk of node {node} ({directory}) {state}")
            },
            nodes: vec![node.0],
            partitions: Vec::new(),
            ranges: Vec::new(),
            replicas: Vec::new(),
            remedies: disk_remedies(&[*node], slice::from_ref(self)),
        })
    }
}

/// Whether `node` is running with a hung or offline disk. The metadata keeps a fault after its node has stopped, but only a running node
/// reports the directory, so a fault with a directory shows that the node runs.
pub(super) fn runs_with_failed_disk(node: NodeId, faults: &[NodeFault]) -> bool {
    let mut of_node = (faults.iter()).filter(|entry| entry.node == node && !entry.is_of_log_dir);
    of_node.any(|entry| entry.fault != BrokerFault::CrashLoop && !entry.directory.is_empty())
}

/// Whether one of the log directories of `node` is offline. Such faults are listed only for brokers that are not fenced.
pub(super) fn has_offline_log_dir(node: NodeId, faults: &[NodeFault]) -> bool {
    (faults.iter()).any(|entry| entry.node == node && entry.is_of_log_dir)
}

/// Whether a disk of `node` has failed or is not mounted, while the broker serves from its other disks.
pub(super) fn has_failed_log_dir(node: NodeId, faults: &[NodeFault]) -> bool {
    (faults.iter()).any(|entry| entry.node == node && entry.is_of_log_dir && entry.gap().is_none())
}

/// Corrects the remedies of a report that was built from the metadata of `node` itself. While its disk hangs, `node` sees no controller even
/// if the other voters run, so the advice to start them is replaced with the advice to check the rest of the cluster.
pub fn allow_for_own_fault(node: NodeId, faults: &[NodeFault], problems: &mut [Problem]) {
    let hangs = |entry: &NodeFault| entry.node == node && entry.fault == BrokerFault::DiskHangs;
    if !faults.iter().any(hangs) {
        return;
    }
    for problem in problems
        .iter_mut()
        .filter(|problem| problem.kind == ProblemKind::NoController)
    {
        problem
            .remedies
            .retain(|remedy| remedy.command != START_COMMAND);
        problem.remedies.push(Remedy::new(
            "check the rest of the cluster: this node cannot store new metadata while its disk hangs",
            "corelog cluster health",
        ));
    }
}

/// One remedy for each kind of disk fault among `nodes`, and one for each offline log directory.
pub(super) fn disk_remedies(nodes: &[NodeId], faults: &[NodeFault]) -> Vec<Remedy> {
    let of_nodes = faults.iter().filter(|entry| nodes.contains(&entry.node));
    let (gaps, faults): (Vec<_>, Vec<_>) = of_nodes.partition(|entry| entry.gap().is_some());
    let gaps = gaps.into_iter().filter_map(|entry| {
        let (node, (gap, path)) = (entry.node, entry.gap()?);
        let action = match gap {
            LogDirGap::LacksJournal => {
                let description = format!(
                    "accept the loss in {path} of node {node}; logs keep their intact records, and may assign the lost offsets again. \
                     First start all brokers that can return, because this affects every partition without a leader"
                );
                return Some(Remedy::new(description, "corelog cluster elect --unclean --all"));
            }
            LogDirGap::Unlisted => format!("add {path} to log.dirs of node {node}"),
            LogDirGap::LacksLogs => {
                format!("correct log.dirs or the mounts of node {node}, or put the partition directories back into {path}")
            }
        };
        let description = format!("{action}, and restart the broker");
        Some(Remedy::new(description, RESTART_COMMAND))
    });
    let with = |fault| {
        let found = faults.iter().filter(|entry| entry.fault == fault);
        let found: BTreeSet<_> = found.map(|entry| entry.node).collect();
        (!found.is_empty()).then(|| named("node", &found))
    };
    let hangs = with(BrokerFault::DiskHangs).map(|nodes| {
        Remedy::new(
            format!("find in the kernel log why the disk of {nodes} hangs; a running node returns by itself when its disk responds"),
            "journalctl --dmesg",
        )
    });
    let replacement = |entry: &NodeFault| {
        let (node, path) = (entry.node, entry.log_dir()?);
        Some(Remedy::new(
            format!(
                "if the data in {path} is lost, mount an empty disk there and run this on node {node}; partitions without another replica lose their records"
            ),
            format!(
                "corelog log replace-dir {} && {RESTART_COMMAND}",
                shell_word(path)
            ),
        ))
    };
    let replacements: Vec<_> = faults.iter().copied().filter_map(replacement).collect();
    let offline = with(BrokerFault::DiskOffline).map(|nodes| {
        // If a log directory is offline, advise "mount" and not "replace": replacing it needs `corelog log replace-dir`, the next remedy.
        let action = if replacements.is_empty() {
            "repair or replace"
        } else {
            "repair or mount"
        };
        Remedy::new(
            format!("{action} the disk of {nodes}, and restart the broker"),
            RESTART_COMMAND,
        )
    });
    (gaps.chain(hangs).chain(offline).chain(replacements)).collect()
}

impl HealthReport {
    /// Adds hung and offline disks to the report. They degrade the cluster, and are listed first because they cause the other problems.
    pub(super) fn add_faults(&mut self, faults: &[NodeFault]) {
        let disks: Vec<_> = faults.iter().filter_map(NodeFault::problem).collect();
        if disks.is_empty() {
            return;
        }
        self.verdict = self.verdict.max(Verdict::Degraded);
        self.problems.splice(..0, disks);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{ClusterState, ConnectionFlags, add_connection_flags, assess, can_stop};

    fn of_node_2(fault: BrokerFault) -> NodeFault {
        NodeFault {
            node: NodeId(2),
            fault,
            directory: "/data".into(),
            is_of_log_dir: false,
        }
    }

    #[test]
    fn a_hung_disk_is_named_in_place_of_its_fenced_broker() {
        let mut cluster = ClusterState::example(&[], &[]);
        cluster.brokers.insert(NodeId(2), false);
        let report = assess(&cluster, &[of_node_2(BrokerFault::DiskHangs)]);
        let summaries = report.problems.iter().map(|problem| &problem.summary);
        assert!(summaries.eq(["the disk of node 2 (/data) hangs"]));
        assert_eq!(report.verdict, Verdict::Degraded);
    }

    fn starts(problems: &[Problem]) -> Vec<&str> {
        let remedies = problems.iter().flat_map(|problem| &problem.remedies);
        let starts = remedies.filter(|remedy| remedy.command == "systemctl start corelog");
        starts.map(|remedy| remedy.description.as_str()).collect()
    }

    #[test]
    fn no_remedy_starts_a_node_that_runs_with_a_hung_disk() {
        let faults = [of_node_2(BrokerFault::DiskHangs)];
        let cluster = ClusterState::example(&[2], &[(&[1, 2, 3], &[1, 3], 2), (&[2], &[], 1)]);
        let mut problems = assess(&cluster, &faults).problems;
        problems.extend(can_stop(&cluster, &faults, NodeId(1), &[]).problems);
        assert_eq!((problems.len(), starts(&problems)), (6, vec![]));
        assert!(
            problems
                .iter()
                .all(|problem| problem.remedies[0].command == "journalctl --dmesg")
        );

        let cluster = ClusterState::example(&[2, 3], &[(&[1, 2, 3], &[1], 1)]);
        let report = assess(&cluster, &faults);
        assert_eq!(starts(&report.problems), ["start node 3 on its machine"; 3]);
    }

    #[test]
    fn a_quorum_that_is_lost_to_hung_disks_needs_no_start() {
        let mut cluster = ClusterState::example(&[], &[]);
        cluster.controller = None;
        let hung = |node| NodeFault {
            node: NodeId(node),
            ..of_node_2(BrokerFault::DiskHangs)
        };
        let start_count = |faults: &[NodeFault]| starts(&assess(&cluster, faults).problems).len();
        assert_eq!(
            (start_count(&[hung(1)]), start_count(&[hung(1), hung(2)])),
            (1, 0)
        );
    }

    #[test]
    fn a_node_whose_own_disk_hangs_does_not_take_the_other_voters_for_stopped() {
        let mut cluster = ClusterState::example(&[], &[]);
        cluster.controller = None;
        let faults = [of_node_2(BrokerFault::DiskHangs)];
        for (viewpoint, start_count) in [(1, 1), (2, 0)] {
            let mut problems = assess(&cluster, &faults).problems;
            allow_for_own_fault(NodeId(viewpoint), &faults, &mut problems);
            assert_eq!(starts(&problems).len(), start_count);
        }
    }

    #[test]
    fn a_node_that_stopped_after_its_disk_hung_must_be_started() {
        let remembered = NodeFault {
            directory: String::new(),
            ..of_node_2(BrokerFault::DiskHangs)
        };
        let report = assess(&ClusterState::example(&[2], &[]), &[remembered]);
        assert_eq!(starts(&report.problems), ["start node 2 on its machine"; 2]);
    }

    #[test]
    fn a_replica_on_an_offline_disk_is_not_expected_to_catch_up() {
        let cluster = ClusterState::example(&[], &[(&[1, 2, 3], &[1, 3], 2)]);
        let report = assess(&cluster, &[of_node_2(BrokerFault::DiskOffline)]);
        let commands = report.problems[1]
            .remedies
            .iter()
            .map(|remedy| &remedy.command);
        assert!(commands.eq(["systemctl restart corelog", "corelog cluster drain 2 --yes"]));
    }

    #[test]
    fn an_offline_log_directory_is_named_with_the_command_that_replaces_it() {
        let faults = [NodeFault::of_log_dir(NodeId(2), "/disk 2")];
        let faults = NodeFault::decode_all(&NodeFault::encode_all(&faults));
        let cluster = ClusterState::example(&[], &[(&[1, 2, 3], &[1, 3], 2), (&[2], &[], 1)]);
        let mut problems = assess(&cluster, &faults).problems;
        add_connection_flags(&ConnectionFlags::new(&["a:1".into()]), &mut problems);
        assert_eq!(problems.len(), 3);
        assert_eq!(
            problems[0].summary,
            "log directory /disk 2 of node 2 is offline"
        );
        for problem in problems {
            let commands = problem.remedies.iter().map(|remedy| &remedy.command);
            assert_eq!(
                Vec::from_iter(commands),
                [
                    "systemctl restart corelog",
                    "corelog log replace-dir '/disk 2' && systemctl restart corelog"
                ]
            );
        }
    }

    #[test]
    fn a_voter_with_an_offline_log_directory_counts_towards_the_quorum() {
        let mut cluster = ClusterState::example(&[], &[]);
        let faults = [1, 2].map(|node| NodeFault::of_log_dir(NodeId(node), "/b"));
        let report = assess(&cluster, &faults);
        assert_eq!(report.verdict, Verdict::Degraded);
        cluster.controller = None;
        assert_eq!(
            starts(&assess(&cluster, &faults).problems),
            ["start or reconnect a majority of the voters (nodes 1, 2, 3)"]
        );
    }

    #[test]
    fn only_complete_fault_entries_are_decoded() {
        let faults = FAULTS.map(of_node_2);
        let bytes = NodeFault::encode_all(&faults);
        for length in 0..=bytes.len() {
            let whole_count = length / (bytes.len() / faults.len());
            assert_eq!(
                NodeFault::decode_all(&bytes[..length]),
                faults[..whole_count]
            );
        }
    }
}
