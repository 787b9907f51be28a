//! The summary of some seeds.

use std::fmt;

use corelog_io::reached::Reached;
use corelog_io::simulation::World;

use crate::options::Kind;

/// The numbers of injected faults and completed operations, for the summary.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub starts: u64,
    pub kills: u64,
    pub kills_in_start: u64,
    pub power_losses: u64,
    pub stops: u64,
    pub disk_faults: u64,
    pub full_disks: u64,
    pub used_up_descriptors: u64,
    pub clock_jumps: u64,
    pub resets: u64,
    pub link_cuts: u64,
    pub elections: u64,
    pub swapped_disks: u64,
    pub damaged_journals: u64,
    /// Kills of a replica that acknowledged from memory.
    pub caching_kills: u64,
    pub voter_changes: u64,
    /// Partitions that had to serve their clients without a controller majority.
    pub served_without_majority: u64,
    pub truncations: u64,
    /// Partition reassignments that were started, and that were cancelled.
    pub reassignments: u64,
    pub cancellations: u64,
    pub assignments: u64,
    pub acked: u64,
    pub idempotent: u64,
    pub refused_starts: u64,
    pub read: u64,
    pub commits: u64,
    pub transactions_committed: u64,
    pub transactions_aborted: u64,
    pub admin: u64,
    pub tiering: TieringCounts,
    pub virtual_seconds: u64,
    pub events: u64,
    /// The most I/O calls that a task made without yielding.
    pub io_calls_max: u64,
    /// In the order of [`Reached::ALL`].
    reached: [u64; Reached::ALL.len()],
}

#[derive(Clone, Copy, Debug, Default)]
pub struct TieringCounts {
    pub store_faults: u64,
    pub uploads: u64,
    pub evictions: u64,
    pub resets: u64,
    /// Partitions of which every replica lost its directory.
    pub lost_partitions: u64,
    pub unclean_elections: u64,
    /// Those whose winner lacked uploaded records.
    pub unclean_resets: u64,
    /// Topics that were tiered again after tiered storage was switched off.
    pub switches_on: u64,
    pub operator_actions: u64,
    pub deposed_objects: u64,
    pub deletions: u64,
    pub fetched_bytes: u64,
    pub lookups: u64,
}

impl TieringCounts {
    fn each(&mut self) -> [(&'static str, &mut u64); 13] {
        [
            ("fault of the store", &mut self.store_faults),
            ("upload", &mut self.uploads),
            ("eviction", &mut self.evictions),
            ("reset from the store", &mut self.resets),
            ("loss of all replicas", &mut self.lost_partitions),
            ("unclean election", &mut self.unclean_elections),
            ("reset of an unclean leader", &mut self.unclean_resets),
            ("switch off and on", &mut self.switches_on),
            ("action of an operator", &mut self.operator_actions),
            ("upload by a deposed leader", &mut self.deposed_objects),
            ("deletion of an object", &mut self.deletions),
            ("byte fetched from the store", &mut self.fetched_bytes),
            ("lookup by time", &mut self.lookups),
        ]
    }

    fn named(mut self) -> [(&'static str, u64); 13] {
        self.each().map(|(what, count)| (what, *count))
    }
}

impl Counts {
    pub fn set_reached(&mut self, world: &World) {
        for path in Reached::ALL.into_iter() {
            self.reached[path as usize] = world.reached_count(path);
        }
    }

    /// Returns a kind of work that never succeeded. If many seeds never did that work, their passing proves nothing about it.
    pub fn never_done(&self, kind: Kind) -> Option<&'static str> {
        let reached = |path: Reached| self.reached[path as usize];
        let work = [
            ("plain produce", self.acked.saturating_sub(self.idempotent)),
            ("idempotent produce", self.idempotent),
            ("fetch", self.read),
            ("commit", self.commits),
            ("assignment", self.assignments),
            ("truncation", self.truncations),
            ("wrap of a journal ring", reached(Reached::RingWrapped)),
            (
                "early wrap of an ack buffer",
                reached(Reached::AckBufferWrappedEarly),
            ),
            ("bypass of the journal", reached(Reached::JournalBypassed)),
            ("replay of the journal", reached(Reached::JournalReplayed)),
            ("flush of whole pages", reached(Reached::LastPageDeferred)),
            ("cached write", reached(Reached::WriteCached)),
            (
                "wait of background work",
                reached(Reached::BackgroundWorkWaited),
            ),
        ];
        let of_cluster = [
            ("admin step", self.admin),
            ("fetch", self.read),
            ("change of voters", self.voter_changes),
            ("swap of a disk", self.swapped_disks),
        ];
        let of_transactions = [
            ("commit of a transaction", self.transactions_committed),
            ("abort of a transaction", self.transactions_aborted),
            ("transactional offset commit", self.commits),
            ("fetch", self.read),
            ("replay of the journal", reached(Reached::JournalReplayed)),
        ];
        let of_replicas = [("truncation", self.truncations)];
        let of_disks = [
            ("move between disks", reached(Reached::ReplicaMoved)),
            (
                "start without a disk",
                reached(Reached::StartedWithOfflineDisk),
            ),
            ("start with two copies", reached(Reached::SurplusCopyFound)),
        ];
        let work: &[_] = match kind {
            Kind::Disks => &[&work[..], &of_transactions, &of_disks].concat(),
            Kind::Single | Kind::Copies => &work,
            Kind::Cluster => &of_cluster,
            Kind::Mirror => &[("copy", self.acked), ("fetch", self.read)],
            Kind::Groups | Kind::Shares => {
                &[("assignment", self.assignments), ("commit", self.commits)]
            }
            Kind::Defaults => &[("commit", self.commits), of_disks[0]],
            Kind::Tiered => &[&of_transactions[..], &self.tiering.named()].concat(),
            Kind::Transactions => &[&of_transactions[..], &of_replicas].concat(),
            Kind::SingleBrokerTransactions => &of_transactions,
        };
        work.iter()
            .copied()
            .find(|(_, count)| *count == 0)
            .map(|(what, _)| what)
    }

    pub fn add(&mut self, other: &Self) {
        self.starts += other.starts;
        self.kills += other.kills;
        self.kills_in_start += other.kills_in_start;
        self.power_losses += other.power_losses;
        self.stops += other.stops;
        self.disk_faults += other.disk_faults;
        self.full_disks += other.full_disks;
        self.used_up_descriptors += other.used_up_descriptors;
        self.clock_jumps += other.clock_jumps;
        self.resets += other.resets;
        self.link_cuts += other.link_cuts;
        self.swapped_disks += other.swapped_disks;
        self.damaged_journals += other.damaged_journals;
        self.caching_kills += other.caching_kills;
        self.voter_changes += other.voter_changes;
        self.elections += other.elections;
        self.served_without_majority += other.served_without_majority;
        self.truncations += other.truncations;
        self.reassignments += other.reassignments;
        self.cancellations += other.cancellations;
        self.assignments += other.assignments;
        self.acked += other.acked;
        self.idempotent += other.idempotent;
        self.refused_starts += other.refused_starts;
        self.read += other.read;
        self.commits += other.commits;
        self.transactions_committed += other.transactions_committed;
        self.transactions_aborted += other.transactions_aborted;
        self.admin += other.admin;
        for ((_, count), (_, more)) in self.tiering.each().into_iter().zip(other.tiering.named()) {
            *count += more;
        }
        self.virtual_seconds += other.virtual_seconds;
        self.events += other.events;
        self.io_calls_max = self.io_calls_max.max(other.io_calls_max);
        for (count, more) in self.reached.iter_mut().zip(other.reached) {
            *count += more;
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} lives ({} starts refused for a fault), {} kills ({} in a start), {} power losses, {} stops, {} broken disks, {} full disks, \
             {} times no descriptors, {} clock jumps, {} resets, {} cut links, {} elections, {} truncations, {} swapped disks, \
             {} damaged journals, {} kills with write caching, {} changes of voters, {} partitions served without a controller majority; \
             {} values confirmed ({} idempotent), {} read, {} commits, {} assignments to members, {} admin steps, \
             {} reassignments, {} cancellations, {} transactions committed, {} aborted; \
             {} virtual seconds, {} events, at most {} steps in a turn",
            self.starts,
            self.refused_starts,
            self.kills + self.kills_in_start,
            self.kills_in_start,
            self.power_losses,
            self.stops,
            self.disk_faults,
            self.full_disks,
            self.used_up_descriptors,
            self.clock_jumps,
            self.resets,
            self.link_cuts,
            self.elections,
            self.truncations,
            self.swapped_disks,
            self.damaged_journals,
            self.caching_kills,
            self.voter_changes,
            self.served_without_majority,
            self.acked,
            self.idempotent,
            self.read,
            self.commits,
            self.assignments,
            self.admin,
            self.reassignments,
            self.cancellations,
            self.transactions_committed,
            self.transactions_aborted,
            self.virtual_seconds,
            self.events,
            self.io_calls_max,
        )?;
        if self.tiering.store_faults > 0 {
            let tiering = self
                .tiering
                .named()
                .map(|(what, count)| format!("{what} {count}"));
            write!(f, "\ntiered storage: {}", tiering.join(", "))?;
        }
        let reached = Vec::from_iter(
            Reached::ALL
                .into_iter()
                .map(|path| format!("{path:?} {}", self.reached[path as usize])),
        );
        write!(f, "\nreached: {}", reached.join(", "))
    }
}
