//! Adds hung and offline disks to a health report, and encodes faults for the tagged field that carries them to the command line.
//!
//! ```text
//!  0         4       5                  7
//! | node id | fault | directory length | directory (UTF-8) ... | the next entry ...      (big-endian)
//! ```

use super::problem::{Problem, ProblemKind, Remedy};
use super::verdict::{HealthReport, Verdict};
use crate::BrokerFault;
use corelog_base::model::NodeId;

/// A fault's position is its code.
const FAULTS: [BrokerFault; 3] = [
    BrokerFault::DiskHangs,
    BrokerFault::DiskOffline,
    BrokerFault::CrashLoop,
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFault {
    pub node: NodeId,
    pub fault: BrokerFault,
    /// The node's data directory. Empty if it is not known.
    pub directory: String,
}

impl NodeFault {
    pub fn encode_all(faults: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for entry in faults {
            let code = FAULTS.iter().position(|fault| *fault == entry.fault);
            let length = u16::try_from(entry.directory.len()).unwrap_or(u16::MAX);
            bytes.extend(entry.node.0.to_be_bytes());
            bytes.push(code.expect("every fault has a code") as u8);
            bytes.extend(length.to_be_bytes());
            bytes.extend(&entry.directory.as_bytes()[..length.into()]);
        }
        bytes
    }

    /// Skips the faults of a newer release, and stops at an entry that is cut short.
    pub fn decode_all(mut bytes: &[u8]) -> Vec<Self> {
        let mut faults = Vec::new();
        while let Some((node, rest)) = bytes.split_first_chunk()
            && let Some((&[code, high, low], rest)) = rest.split_first_chunk()
            && let Some((directory, rest)) =
                rest.split_at_checked(u16::from_be_bytes([high, low]).into())
        {
            faults.extend(FAULTS.get(usize::from(code)).map(|&fault| Self {
                node: NodeId(i32::from_be_bytes(*node)),
                fault,
                directory: String::from_utf8_lossy(directory).replace(char::is_control, "?"),
            }));
            bytes = rest;
        }
        faults
    }

    fn problem(&self) -> Option<Problem> {
        let (state, remedy) = match self.fault {
            BrokerFault::DiskHangs => (
                "hangs",
                Remedy::new(
                    "find the cause in the kernel log of its machine; the node returns by itself when the disk responds",
                    "journalctl --dmesg",
                ),
            ),
            BrokerFault::DiskOffline => (
                "is offline after an I/O error",
                Remedy::new(
                    "repair or replace the disk and restart the broker",
                    "systemctl restart corelog",
                ),
            ),
            BrokerFault::CrashLoop => return None,
        };
        let Self {
            node, directory, ..
        } = self;
        Some(Problem {
            kind: ProblemKind::DiskUnwritable,
            summary: if directory.is_empty() {
                format!("the disk of node {node} {state}")
            } else {
                format!("the disk of node {node} ({directory}) {state}")
            },
            nodes: vec![node.0],
            partitions: Vec::new(),
            remedies: vec![remedy],
        })
    }
}

impl HealthReport {
    /// A hung or offline disk degrades the cluster. It is listed first, because it is the cause of the other problems.
    pub fn add_faults(&mut self, faults: &[NodeFault]) {
        let disks: Vec<_> = faults.iter().filter_map(NodeFault::problem).collect();
        if disks.is_empty() {
            return;
        }
        self.verdict = self.verdict.max(Verdict::Degraded);
        let is_explained = |node: &i32| disks.iter().any(|disk| disk.nodes.contains(node));
        self.problems.retain(|problem| {
            let is_vaguer = matches!(
                problem.kind,
                ProblemKind::BrokersDown | ProblemKind::DiskUnwritable
            );
            !(is_vaguer && problem.nodes.iter().all(is_explained))
        });
        self.problems.splice(..0, disks);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{ClusterState, assess};

    fn of_node_2(fault: BrokerFault) -> NodeFault {
        NodeFault {
            node: NodeId(2),
            fault,
            directory: "/data".into(),
        }
    }

    #[test]
    fn a_hung_disk_is_named_in_place_of_its_fenced_broker() {
        let mut cluster = ClusterState::example(&[], &[]);
        cluster.brokers.insert(NodeId(2), false);
        let mut report = assess(&cluster);
        report.add_faults(&[of_node_2(BrokerFault::DiskHangs)]);
        let summaries = report.problems.iter().map(|problem| &problem.summary);
        assert!(summaries.eq(["the disk of node 2 (/data) hangs"]));
        assert_eq!(report.verdict, Verdict::Degraded);
    }

    #[test]
    fn faults_read_back_as_far_as_they_are_whole() {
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
