//! Runs many seeds and reports their results.

use std::fmt::{self, Write as _};
use std::io::{Write, stdout};
use std::iter;
use std::num::NonZero;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use corelog_io::planted::Planted;

use crate::clients::Clients;
use crate::copies::Workload;
use crate::counts::Counts;
use crate::killed_steps::KilledSteps;
use crate::options::{Kind, Options, PlantedFault, all_planted};
use crate::scenario::{self, Report};
use crate::{
    cluster, copies, groups, log_lines, mirror, pinned, replication_packets, replication_timing,
    shard_counts,
};

/// Each planted fault must be detected within this many seeds.
const PLANTED_WITHIN: u64 = 500;

/// Every kind of work must succeed at least once within this many seeds.
const ALL_WORK_WITHIN: u64 = 50;

/// The seeds of `--replication-timing` that run each time.
const TIMING_SEEDS: Range<u64> = 0..2;

/// The number of trace lines that are printed before a failure.
const TRACE_LINES_SHOWN: usize = 60;
const TRACE_CHARS_SHOWN: usize = 180;

pub fn run(options: &Options) -> ExitCode {
    let passed = if options.replication_timing {
        check_replication_timing(
            options
                .seeds
                .map_or(TIMING_SEEDS, |range| range.from..range.to),
        )
    } else if let (Some(fault), None) = (options.planted, options.seed) {
        find(fault.0, 0..PLANTED_WITHIN)
    } else if options.all_planted {
        for_all(&all_planted(), |fault| find(fault, 0..PLANTED_WITHIN))
    } else if let Some(seed) = options.seed {
        Tally::run(seed..=seed, options)
    } else if let Some(range) = options.seeds {
        Tally::run(range.from..range.to, options)
    } else if let Some(minutes) = options.minutes {
        let until = Instant::now() + minutes;
        let seeds = (options.from..=u64::MAX).take_while(|_| Instant::now() < until);
        Tally::run(seeds, options)
    } else if options.list {
        println!("simulation: test");
        true
    } else if options.is_filtered_out() {
        println!("simulation: filtered out; a seed is given with --seed");
        true
    } else {
        run_pinned(options)
    };
    match passed {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

/// Plays one seed, and checks the invariant that all scenarios share.
fn play(
    kind: Kind,
    seed: u64,
    keeps_trace: bool,
    planted: Option<Planted>,
    clients: Clients,
) -> Report {
    log_lines::take_false_alarm();
    let mut report = play_scenario(kind, seed, keeps_trace, planted, clients);
    if let Some(line) = log_lines::take_false_alarm().filter(|_| planted.is_none()) {
        let failure = format!("damage is reported although none was injected: {line}");
        report.failure.get_or_insert(failure);
    }
    report
}

fn play_scenario(
    kind: Kind,
    seed: u64,
    keeps_trace: bool,
    planted: Option<Planted>,
    clients: Clients,
) -> Report {
    let has_disks = kind == Kind::Disks;
    let replicate = |workload| copies::run(workload, has_disks, seed, keeps_trace, planted);
    match if has_disks {
        kind_with_disks(seed, planted)
    } else {
        kind
    } {
        Kind::Copies => replicate(Workload::Plain),
        Kind::Transactions => replicate(Workload::Transactions),
        Kind::SingleBrokerTransactions => replicate(Workload::SingleBrokerTransactions),
        Kind::Tiered => replicate(Workload::Tiered),
        Kind::Shares => replicate(Workload::Shares),
        Kind::Defaults => copies::run(Workload::Defaults, true, seed, keeps_trace, planted),
        Kind::Groups => groups::run(seed, keeps_trace, planted),
        Kind::Mirror => mirror::run(seed, keeps_trace, planted),
        Kind::Cluster => cluster::run(seed, keeps_trace, planted),
        Kind::Single | Kind::Disks => scenario::run(has_disks, seed, keeps_trace, planted, clients),
    }
}

/// The scenario that a seed of `--disks` plays. The scenarios choose their own steps by other divisors than 7.
fn kind_with_disks(seed: u64, planted: Option<Planted>) -> Kind {
    match (planted, seed % 7) {
        (Some(Planted::MovedCopyUnsynced | Planted::MissingDiskFormatted), _) | (None, 0 | 1) => {
            Kind::Single
        }
        (Some(_), _) | (None, 2 | 3) => Kind::Copies,
        (None, 4) => Kind::Transactions,
        (None, 5) => Kind::SingleBrokerTransactions,
        (None, _) => Kind::Tiered,
    }
}

/// The combined results of several seeds.
#[derive(Default)]
struct Tally {
    passed: u64,
    failed: u64,
    counts: Counts,
    killed_steps: KilledSteps,
}

impl Tally {
    /// Runs the seeds on all cores, and returns whether all passed.
    fn run(seeds: impl Iterator<Item = u64> + Send, options: &Options) -> bool {
        let started = Instant::now();
        let is_wanted = |seed: &u64| !options.many_shards || shard_counts::are_many_in(*seed);
        let seeds = Mutex::new(seeds.filter(is_wanted));
        let next = || seeds.lock().expect("no seed panics here").next();
        let tallies = on_all_cores(|| {
            let mut tally = Self::default();
            while let Some(seed) = next() {
                tally.run_one(seed, options);
            }
            tally
        });
        let mut all = Self::default();
        tallies.iter().for_each(|tally| all.add(tally));
        println!("injected and done: {}", all.counts);
        println!("killed inside: {}", all.killed_steps);
        let seed_count = all.passed + all.failed;
        println!(
            "{} passed, {} failed, {:.1} seeds a second",
            all.passed,
            all.failed,
            seed_count as f64 / started.elapsed().as_secs_f64()
        );
        let never_done = all
            .counts
            .never_done(options.kind())
            .filter(|_| seed_count >= ALL_WORK_WITHIN);
        if let Some(what) = never_done {
            println!("FAILED: no {what} succeeded in any seed");
        }
        all.failed == 0 && never_done.is_none()
    }

    fn add(&mut self, other: &Self) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.counts.add(&other.counts);
        self.killed_steps.add(&other.killed_steps);
    }

    fn run_one(&mut self, seed: u64, options: &Options) {
        let planted = options.planted.map(|fault| fault.0);
        let report = play(options.kind(), seed, options.trace, planted, Clients::ALL);
        self.counts.add(&report.counts);
        self.killed_steps.add(&report.killed_steps);
        let mut failure = report.failure.clone();
        if options.twice && failure.is_none() {
            let again = play(options.kind(), seed, false, planted, Clients::ALL);
            if again.digest != report.digest {
                failure = Some(format!(
                    "two runs differ: {:016x} and {:016x}",
                    report.digest, again.digest
                ));
            }
        }
        let mut out = stdout().lock();
        if options.trace {
            for line in &report.trace {
                writeln!(out, "{line}").expect("somebody reads");
            }
        }
        drop(out);
        match failure {
            None => self.passed += 1,
            Some(failure) => {
                self.failed += 1;
                print!("{}", format_failure(seed, &failure, options));
            }
        }
        stdout().flush().expect("somebody reads");
    }
}

/// Runs `work` on one thread per core. A simulation never leaves its thread.
fn on_all_cores<T: Send>(work: impl Fn() -> T + Sync) -> Vec<T> {
    let count = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(&work)).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|it| it.expect("seeds do not panic")).collect()
    })
}

/// Formats a failure: the seed, the violation, and the end of the trace with the fewest clients that reproduce it.
fn format_failure(seed: u64, failure: &str, options: &Options) -> String {
    let mut text = format!("seed {seed} FAILED\n");
    let mut trace_line = |line: fmt::Arguments<'_>| {
        writeln!(text, "{line}").expect("a string takes everything");
    };
    for line in failure.lines().take(40) {
        trace_line(format_args!("    {line}"));
    }
    if options.trace {
        return text;
    }
    let planted = options.planted.map(|fault| fault.0);
    let mut clients = Clients::ALL;
    for fewer in Clients::ALL
        .each_left_out()
        .filter(|_| options.kind() == Kind::Single)
    {
        let less = clients.without(fewer);
        let found = scenario::run(false, seed, false, planted, less).failure;
        if found.is_some_and(|it| kind_of(&it) == kind_of(failure)) {
            clients = less;
        }
    }
    let Report { trace, failure, .. } = play(options.kind(), seed, true, planted, clients);
    let first = failure.as_deref().and_then(|it| it.lines().next());
    if options.kind() == Kind::Single {
        trace_line(format_args!(
            "  it fails with {clients}: {}",
            first.unwrap_or("not any more")
        ));
    }
    trace_line(format_args!(
        "  the last of {} lines (all of them: {}--seed {seed} --trace):",
        trace.len(),
        options.kind().flag()
    ));
    for line in &trace[trace.len().saturating_sub(TRACE_LINES_SHOWN)..] {
        let end = line.char_indices().nth(TRACE_CHARS_SHOWN);
        trace_line(format_args!(
            "  {}",
            &line[..end.map_or(line.len(), |(at, _)| at)]
        ));
    }
    text
}

/// Returns the failure message up to its first digit, which is the part that stays the same between runs.
fn kind_of(failure: &str) -> &str {
    failure
        .split(|it: char| it.is_ascii_digit())
        .next()
        .unwrap_or_default()
}

/// Whether one of the seeds ends in the violation that is expected of the planted fault.
fn find(planted: Planted, seeds: impl Iterator<Item = u64>) -> bool {
    let (name, (_, expected)) = (PlantedFault(planted).name(), pinned::find_of(planted));
    for seed in seeds {
        let failure = play(
            pinned::kind_of(planted),
            seed,
            false,
            Some(planted),
            Clients::ALL,
        )
        .failure
        .unwrap_or_default();
        let is_expected = |line: &&str| expected.iter().any(|words| line.contains(words));
        if let Some(violation) = failure.lines().find(is_expected) {
            println!("{name}: found by seed {seed}: {violation}");
            return true;
        }
    }
    println!("{name}: NOT FOUND within {PLANTED_WITHIN} seeds");
    false
}

/// Runs `work` for each item, on all cores. Returns whether it succeeded for all items.
fn for_all<T: Copy + Send + Sync>(items: &[T], work: impl Fn(T) -> bool + Sync) -> bool {
    let next = AtomicUsize::new(0);
    let verdicts = on_all_cores(|| {
        let mut all_passed = true;
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            all_passed &= work(*item);
        }
        all_passed
    });
    verdicts.iter().all(|it| *it)
}

fn pass_again(seeds: &[(u64, &str)], options: &Options) -> bool {
    for_all(seeds, |(seed, what)| {
        let report = play(options.kind(), seed, false, None, Clients::ALL);
        match report.failure {
            None => println!("seed {seed} ({what}): passed"),
            Some(failure) => {
                println!("seed {seed} ({what}): FAILED");
                print!("{}", format_failure(seed, &failure, options));
                return false;
            }
        }
        true
    })
}

fn check_replication_timing(seeds: Range<u64>) -> bool {
    for_all(&Vec::from_iter(seeds), |seed| {
        let failure = replication_timing::run(seed).failure;
        let failure = failure.or_else(|| replication_packets::run(seed).failure);
        let failure = failure.or_else(|| replication_timing::distance::run(seed).failure);
        let verdict = failure.as_deref().unwrap_or("passed");
        println!("replication timing, seed {seed}: {verdict}");
        failure.is_none()
    })
}

fn run_pinned(options: &Options) -> bool {
    let of = |kind| Options {
        cluster: kind == Kind::Cluster,
        copies: kind == Kind::Copies,
        transactions: matches!(kind, Kind::Transactions | Kind::SingleBrokerTransactions),
        single_broker: kind == Kind::SingleBrokerTransactions,
        tiered: kind == Kind::Tiered,
        groups: kind == Kind::Groups,
        disks: kind == Kind::Disks,
        shares: kind == Kind::Shares,
        defaults: kind == Kind::Defaults,
        mirror: kind == Kind::Mirror,
        ..options.clone()
    };
    let mut lists = vec![
        (pinned::ONCE_FAILED, Kind::Single),
        (pinned::ONCE_FAILED_WITH_DISKS, Kind::Disks),
        (
            pinned::ONCE_FAILED_WITH_SINGLE_BROKER_TRANSACTIONS,
            Kind::SingleBrokerTransactions,
        ),
    ];
    if !options.short {
        lists.extend([
            (pinned::ONCE_FAILED_IN_CLUSTER, Kind::Cluster),
            (pinned::ONCE_FAILED_WITH_REPLICATION, Kind::Copies),
            (pinned::ONCE_FAILED_WITH_DEFAULTS, Kind::Defaults),
            (pinned::ONCE_FAILED_WITH_TIERING, Kind::Tiered),
            (pinned::ONCE_FAILED_WITH_TRANSACTIONS, Kind::Transactions),
        ]);
    }
    let mut once_failed = true;
    for (seeds, kind) in lists {
        once_failed &= pass_again(seeds, &of(kind));
    }
    let planted = for_all(&all_planted(), |planted| {
        let (pinned_seed, _) = pinned::find_of(planted);
        let name = PlantedFault(planted).name();
        let search = (0..PLANTED_WITHIN).inspect(|seed| {
            if *seed == 0 {
                println!("{name}: its seed in pinned.rs is outdated, so a slow search follows");
            }
        });
        find(planted, iter::once(pinned_seed).chain(search))
    });
    // Once on a thread that plays other scenarios too, and once on a new thread.
    let is_same = for_all(&Kind::ALL, |kind| {
        let digest = move || play(kind, 7, false, None, Clients::ALL).digest;
        digest() == thread::spawn(digest).join().expect("seeds do not panic")
    });
    let verdict = if is_same { "the same" } else { "DIFFERENT" };
    println!("seed 7 again and again: {verdict}");
    check_replication_timing(TIMING_SEEDS) && once_failed && planted && is_same
}
