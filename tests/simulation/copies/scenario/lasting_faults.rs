//! One node has a fault that does not end. Every partition with enough other replicas must serve its clients while the fault lasts.

use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::planted::Planted;
use corelog_io::simulation::DiskFaults;
use corelog_metadata::BrokerFault;
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{DISK_ERRORS, Scenario};
use crate::cluster::stage::Stage;
use crate::copies::disks::min_in_sync_count;
use crate::copies::load::{Load, Topic, Work};

/// A broker whose disk hangs has left every ISR by then. Only requests that succeed after this time count as progress.
pub(super) const REACTION_MS: u64 = 10_000;

/// With `REACTION_MS`, this is less than a client waits for an answer from the faulty broker.
const PROGRESS_WITHIN_MS: u64 = 15_000;

const CRASH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    DiskHangs,
    DiskFails,
    /// The metadata log stays writable, so the process keeps running.
    LogDirectoryFails,
    DiskFull,
    CutOff,
    CrashLoop,
}

const FAULTS: [Fault; 7] = [
    Fault::DiskHangs,
    Fault::DiskHangs,
    Fault::DiskFails,
    Fault::LogDirectoryFails,
    Fault::DiskFull,
    Fault::CutOff,
    Fault::CrashLoop,
];

/// One seed in three, if no other fault is planted.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.map_or(seed.is_multiple_of(3), |fault| {
        fault == Planted::HungDiskKeepsLeading
    })
}

impl Scenario {
    pub(super) fn endure_lasting_fault(&mut self) -> Option<()> {
        self.settle_stalls()?;
        if self.stage.rng.random_bool(0.2) {
            self.hang_all_disks()?;
        }
        let (load, state) = (self.load.clone(), self.load.state(Topic::Kept));
        let controller = load.image().nodes().controller();
        let victims = [state.leader, state.isr.last().copied(), controller];
        let victim = (*victims.choose(&mut self.stage.rng)?)?;
        let fault = *FAULTS.choose(&mut self.stage.rng)?;
        let at = victim.0 as usize;
        self.begin_lasting_fault(fault, at);

        // A supervisor restarts a process that exits.
        let mut restart_at = self.stage.world.now();
        let mut supervise = |stage: &mut Stage| {
            if stage.world.now() >= restart_at {
                restart_at = stage.world.now() + CRASH_INTERVAL;
                if fault == Fault::CrashLoop {
                    stage.kill(at);
                }
                stage.start(at);
            }
        };
        let reacted_at = self.stage.world.now() + Duration::from_millis(REACTION_MS);
        let what = "a broker whose disk hangs leaves every ISR";
        self.stage.expect(what, REACTION_MS, |stage| {
            supervise(stage);
            stage.world.now() >= reacted_at
                && (fault != Fault::DiskHangs || !is_in_shared_isr(&load, victim))
        })?;
        let since = load.now();
        let recorded = match fault {
            _ if at < self.stage.first_broker => None,
            Fault::DiskHangs => Some(BrokerFault::DiskHangs),
            Fault::CrashLoop => Some(BrokerFault::CrashLoop),
            _ => None,
        };
        let what = format!("clients are served while node {at} has {fault:?}");
        self.stage.expect(&what, PROGRESS_WITHIN_MS, |stage| {
            supervise(stage);
            let is_served = |topic| {
                let works = [Work::AcksAll, Work::Fetch];
                works.iter().all(|work| load.done_at(topic, *work) > since)
            };
            let mut topics = Topic::ALL.into_iter();
            topics.all(|topic| is_served(topic) || !has_enough_without(&load, topic, victim))
                && (recorded.is_none() || load.image().nodes().fault(victim) == recorded)
        })?;
        self.heal()
    }

    fn begin_lasting_fault(&mut self, fault: Fault, at: usize) {
        let stage = &mut self.stage;
        let (host, mut faults) = (stage.machines[at].host, DiskFaults::default());
        stage
            .world
            .trace_line(format_args!("node {at} has {fault:?} from now on"));
        match fault {
            Fault::DiskHangs => faults.hangs = true,
            Fault::DiskFails => {
                crate::log_lines::note_failing_reads();
                faults.fails = 1.0;
            }
            Fault::LogDirectoryFails => {
                crate::log_lines::note_failing_reads();
                faults.fails_in = Some(("/kept-0", 1.0));
            }
            Fault::DiskFull => {
                self.may_count_as_full_until
                    .insert(NodeId(at as i32), Duration::MAX);
                stage.counts.full_disks += 1;
                stage.machines[at].allowed_exit_errors = DISK_ERRORS;
                let used_bytes = stage.world.disk_used_bytes(host);
                stage.world.set_disk_capacity_bytes(host, used_bytes);
            }
            Fault::CutOff => {
                stage.counts.link_cuts += 1;
                stage.set_links(|from, to| from != host && to != host);
            }
            Fault::CrashLoop => {}
        }
        if matches!(fault, Fault::DiskFails | Fault::LogDirectoryFails) {
            stage.counts.disk_faults += 1;
            self.harmed.borrow_mut().insert(at);
            (self.broken, stage.machines[at].allowed_exit_errors) = (Some(at), DISK_ERRORS);
        }
        stage.world.set_disk_faults(host, faults);
    }

    /// No other broker could take over, so none steps aside, neither during the hang nor at its end.
    fn hang_all_disks(&mut self) -> Option<()> {
        let load = self.load.clone();
        for (hangs, time_ms) in [(true, 8_000), (false, 3_000)] {
            for machine in &self.stage.machines {
                let faults = DiskFaults {
                    hangs,
                    ..DiskFaults::default()
                };
                self.stage.world.set_disk_faults(machine.host, faults);
            }
            let until = self.stage.world.now() + Duration::from_millis(time_ms);
            self.stage.expect("time passes", time_ms, |stage| {
                let image = load.image();
                if let Some(broker) = image.nodes().brokers().find(|broker| broker.is_fenced) {
                    let node = broker.node;
                    let violation = format!("broker {node} is fenced although all disks hung");
                    stage.world.fail(violation);
                }
                stage.world.now() >= until
            })?;
        }
        self.heal()
    }
}

pub(super) fn is_in_shared_isr(load: &Load, node: NodeId) -> bool {
    let image = load.image();
    let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.is_replicated() && partition.isr.contains(&node))
}

/// The operator changes `min.insync.replicas` at any time.
pub(super) fn has_enough_without(load: &Load, topic: Topic, node: NodeId) -> bool {
    let image = load.image();
    let topic = image.topic(topic.name()).expect("it was made");
    let replicas = topic.partitions[0].replicas.iter();
    replicas.filter(|replica| **replica != node).count() >= min_in_sync_count(topic)
}
