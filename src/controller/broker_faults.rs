//! Decides which fault the active controller records for each broker.
//!
//! A disk fault lasts as long as the broker reports it. A broker is in a crash loop once it has restarted after three crashes with no stable
//! run (10 to 30 seconds unfenced) in between. The crash loop ends with its next stable run.

use std::collections::BTreeMap;
use std::time::Duration;

use super::contacts::Contacts;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::clock::Monotonic;
use corelog_metadata::{BrokerFault, Ending, NodeRecord, Nodes, Registration};

const CRASH_LOOP_FROM: u32 = 3;

/// A broker's run counts as stable once it has been unfenced for `self.healing.delay.ms`, clamped to between these two durations.
const STABLE_RUN_MIN: Duration = Duration::from_secs(10);
const STABLE_RUN_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct BrokerFaults {
    runs: BTreeMap<NodeId, Runs>,
}

struct Runs {
    epoch: BrokerEpoch,
    serves_since: Option<Monotonic>,
    /// The number of crashes since the broker last stayed unfenced long enough to count as stable (see `STABLE_RUN_MIN`).
    crash_count: u32,
}

impl BrokerFaults {
    /// Returns a `FaultChanged` record for each broker whose current fault differs from the one that the metadata (`nodes`) has.
    pub fn changes(
        &mut self,
        nodes: &Nodes,
        contacts: &Contacts,
        healing_delay: Duration,
        now: Monotonic,
    ) -> Vec<NodeRecord> {
        // A single node has no use for faults, and its faulty disk would have to store them.
        if nodes.members().count() == 1 {
            return Vec::new();
        }
        self.runs.retain(|node, _| nodes.broker(*node).is_some());
        let stable_run = healing_delay.clamp(STABLE_RUN_MIN, STABLE_RUN_MAX);
        let changed = nodes.brokers().filter_map(|broker| {
            let (node, recorded) = (broker.node, nodes.fault(broker.node));
            let runs = self.runs.entry(node).or_insert(Runs {
                epoch: broker.epoch,
                serves_since: None,
                crash_count: match recorded {
                    Some(BrokerFault::CrashLoop) => CRASH_LOOP_FROM,
                    _ => 0,
                },
            });
            runs.observe(broker, stable_run, now);
            let crash_loop =
                (runs.crash_count >= CRASH_LOOP_FROM).then_some(BrokerFault::CrashLoop);
            let fault = disk_fault(broker, contacts, now).or(crash_loop);
            (fault != recorded).then_some(NodeRecord::FaultChanged { node, fault })
        });
        changed.collect()
    }
}

impl Runs {
    fn observe(&mut self, broker: &Registration, stable_run: Duration, now: Monotonic) {
        if broker.epoch != self.epoch {
            (self.epoch, self.serves_since) = (broker.epoch, None);
            let has_crashed = broker.ending != Ending::Clean;
            self.crash_count = self.crash_count.saturating_add(has_crashed.into());
        }
        if broker.is_fenced {
            self.serves_since = None;
        } else if now.since(*self.serves_since.get_or_insert(now)) >= stable_run {
            self.crash_count = 0;
        }
    }
}

/// The disk fault that `broker` currently reports. A hung disk counts only once the broker has asked to be fenced. No broker asks while the
/// disks of all nodes hang, so no fault is recorded then: no node could store that entry, and every broker's metadata would be outdated.
fn disk_fault(broker: &Registration, contacts: &Contacts, now: Monotonic) -> Option<BrokerFault> {
    let contact = contacts.get(broker.node);
    let contact = contact.filter(|contact| contact.identity.incarnation == broker.incarnation)?;
    let trouble = contact.disk_trouble(now)?;
    trouble
        .fault
        .filter(|fault| *fault != BrokerFault::DiskHangs || trouble.has_stepped_aside)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::{ClusterId, MetadataImage, MetadataRecord};

    const NODE: NodeId = NodeId(1);

    /// Runs broker 1 once per entry: how its previous process ended, and how many seconds it then serves. Returns its fault after each run.
    fn faults_after(runs: &[(Ending, u64)], is_controller_new: bool) -> Vec<Option<BrokerFault>> {
        let apply = |image: &MetadataImage, records: Vec<NodeRecord>| {
            let records: Vec<_> = records.into_iter().map(MetadataRecord::from).collect();
            image.apply(&records).unwrap()
        };
        let example = Nodes::example();
        let members = example.members().cloned().map(NodeRecord::MemberSet);
        let empty = MetadataImage::new(ClusterId::from_bits(1));
        let mut image = apply(&empty, members.collect());
        let (mut faults, mut now) = (BrokerFaults::default(), Monotonic::ZERO);
        let run = |(epoch, &(ending, seconds))| {
            if is_controller_new && image.nodes().fault(NODE).is_some() {
                faults = BrokerFaults::default();
            }
            let broker = Registration {
                epoch: BrokerEpoch(epoch),
                ending,
                ..Registration::example(NODE, None)
            };
            image = apply(&image, vec![NodeRecord::BrokerRegistered(broker)]);
            for _ in 0..=seconds {
                let records =
                    faults.changes(image.nodes(), &Contacts::default(), Duration::MAX, now);
                (image, now) = (apply(&image, records), now + Duration::from_secs(1));
            }
            image.nodes().fault(NODE)
        };
        (1..).zip(runs).map(run).collect()
    }

    #[test]
    fn a_crash_loop_lasts_from_the_third_crash_until_a_stable_run_under_any_controller() {
        let runs = [2, 2, 2, 2, 29, 30, 2].map(|seconds| (Ending::Killed, seconds));
        let looping = Some(BrokerFault::CrashLoop);
        for is_controller_new in [false, true] {
            assert_eq!(
                faults_after(&runs, is_controller_new),
                [None, None, None, looping, looping, None, None]
            );
        }
    }

    #[test]
    fn clean_restarts_and_rare_crashes_are_no_crash_loop() {
        for run in [(Ending::Clean, 2), (Ending::Killed, 30)] {
            assert_eq!(faults_after(&[run; 6], false), [None; 6]);
        }
    }
}
