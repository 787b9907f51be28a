//! Enumerates the small states of three stopped replicas, and starts the replicas from each.
//! `cluster` checks every deletion and every change of the bounds. This file checks the waits.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::cluster::{Cluster, NODES, TIMEOUT};
use super::model_log::ModelLog;
use crate::recovery::action::Action;
use crate::recovery::standing::is_counted_on;
use crate::recovery::wait::Wait;
use corelog_base::model::{NodeId, Offset};
use corelog_metadata::ends_below_bounds;

const COMMITTED: &str = "0011";

/// Empty, short, diverged, longer but diverged, whole, with an uncommitted record, and without the first segment.
const LOGS: [&str; 7] = ["", "0", "000", "00000", "0011", "00111", "-011"];

/// The log start offset and the compacted end.
const BOUNDS: [[i64; 2]; 4] = [[0, 0], [2, 0], [4, 0], [0, 3]];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Standing {
    Eligible,
    LastKnown,
    Out,
}

#[derive(Clone, Copy, Debug)]
struct Shape {
    log: &'static str,
    unreadable: Option<Offset>,
    /// Otherwise the high watermark is at the log's start, as it may be after a crash.
    has_stored_high_watermark: bool,
    standing: Standing,
}

/// An eligible replica has all committed records, unless the bounds or its start reveal a loss.
fn shapes(cluster: &Cluster) -> Vec<Shape> {
    let plain = LOGS.map(|log| (log, None, false));
    let whole = [(COMMITTED, Some(Offset(2)), false), (COMMITTED, None, true)];
    let mut shapes = Vec::new();
    for (log, unreadable, has_stored_high_watermark) in plain.into_iter().chain(whole) {
        let is_short = ends_below_bounds(&cluster.state, ModelLog::parse(log).end());
        for standing in [Standing::Eligible, Standing::LastKnown, Standing::Out] {
            if standing != Standing::Eligible || is_short || log.contains("011") {
                shapes.push(Shape {
                    log,
                    unreadable,
                    has_stored_high_watermark,
                    standing,
                });
            }
        }
    }
    shapes
}

/// The brokers 1 and 2 start, and serve if they can. Broker 3 returns after that.
fn run(mut cluster: Cluster, shapes: [Shape; 3]) {
    for (node, shape) in NODES.into_iter().zip(shapes) {
        let log = &mut cluster.replica_mut(node).log;
        *log = ModelLog::parse(shape.log);
        log.unreadable = shape.unreadable;
        if shape.has_stored_high_watermark {
            log.high_watermark = log.end();
        }
        match shape.standing {
            Standing::Eligible => cluster.state.elr.push(node),
            Standing::LastKnown => cluster.state.last_known.push(node),
            Standing::Out => {}
        }
    }
    let settle = |cluster: &mut Cluster| {
        cluster.settle();
        check_waits(cluster);
    };
    cluster.start(NODES[0]);
    cluster.start(NODES[1]);
    settle(&mut cluster);
    cluster.waited = TIMEOUT;
    cluster.settle();
    cluster.write();
    cluster.start(NODES[2]);
    settle(&mut cluster);
    cluster.elect_uncleanly();
    settle(&mut cluster);
    assert!(
        cluster.leader().is_some(),
        "an unclean election does not end the wait"
    );
    cluster.write();
}

/// Each running replica serves, replicates or waits, and the reason of its wait is true.
fn check_waits(cluster: &Cluster) {
    let state = &cluster.state;
    let is_down = |node: &NodeId| !cluster.replica(*node).is_running;
    for node in NODES.into_iter().filter(|node| !is_down(node)) {
        let step = cluster
            .step_of(node)
            .expect("a lost replica has withdrawn and is open");
        let is_right = match step.action {
            Action::Serve => state.leader == Some(node),
            Action::Subscribe(_) => cluster.leader().is_some(),
            Action::Wait(Wait::ForEligibleReplica) => {
                !state.elr.is_empty() && state.elr.iter().all(is_down)
            }
            Action::Wait(Wait::ForLastKnownReplicas) => state.last_known.iter().any(is_down),
            Action::Wait(Wait::ForUncleanElection) => {
                !NODES.iter().any(|node| is_counted_on(state, *node))
            }
            Action::Wait(Wait::ForSecondReplica) => state.awaited_replicas().iter().all(is_down),
            _ => false,
        };
        assert!(is_right, "{node} is left with {step:?} in {state:?}");
    }
}

fn enumerate(min_in_sync_count: usize, allows_unclean_election: bool) {
    for bounds in BOUNDS {
        let mut cluster = Cluster::new(COMMITTED, bounds);
        cluster.configs.min_in_sync_count = min_in_sync_count;
        cluster.configs.allows_unclean_election = allows_unclean_election;
        let shapes = shapes(&cluster);
        for (index, &first) in shapes.iter().enumerate() {
            for &second in &shapes[index..] {
                for &third in &shapes {
                    let shapes = [first, second, third];
                    let outcome = catch_unwind(AssertUnwindSafe(|| run(cluster.clone(), shapes)));
                    assert!(
                        outcome.is_ok(),
                        "from {shapes:?} with the bounds {bounds:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn with_clean_elections_no_small_state_deletes_without_proof_lowers_a_bound_or_waits_without_reason()
 {
    enumerate(2, false);
}

#[test]
fn with_unclean_elections_no_small_state_deletes_without_proof_lowers_a_bound_or_waits_without_reason()
 {
    enumerate(1, true);
}
