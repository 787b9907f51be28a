//! Rules about disks that hold only after some seconds without other faults. Each check begins with a healthy cluster under load.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_io::simulation::NodeId as Host;
use rand::RngExt;

use super::disks;
use super::load::{Load, Topic};
use crate::cluster::health_audit::stored_high_watermark;
use crate::cluster::stage::Stage;

/// `replica.high.watermark.checkpoint.interval.ms`
const STORED_WITHIN_MS: u64 = 5_000;

/// A full leader transfers leadership within this time of an in-sync replica having room.
const TRANSFERS_WITHIN: Duration = Duration::from_secs(4);

/// Long enough for a round of preferred-leader balancing after the transfers.
const FULL_FOR: Duration = Duration::from_secs(8);

/// A broker whose allocation failed below the disk guard's marks refuses leadership for 30 s. Its clock may be 4.5 % slow.
pub const REFUSAL_COUNTS_FOR: Duration = Duration::from_secs(32);

/// Checks that every replica stores a high watermark that covers all records acknowledged or consumed so far.
pub fn high_watermarks_are_stored(stage: &mut Stage, load: &Load) -> Option<()> {
    let ends = Topic::ALL.map(|topic| load.history(topic).borrow().end());
    let what = "every replica stores its high watermark";
    stage.expect(what, STORED_WITHIN_MS, |stage| {
        Topic::ALL.into_iter().zip(ends).all(|(topic, end)| {
            let replicas = load.state(topic).replicas;
            replicas
                .iter()
                .all(|node| stored(stage, load, *node, topic) >= end)
        })
    })
}

fn stored(stage: &Stage, load: &Load, node: NodeId, topic: Topic) -> i64 {
    stage.world.with_files(Host(node.0 as u16), |files| {
        let log_dir = disks::log_dir(&files, topic);
        stored_high_watermark(&files, &log_dir, load.partition(topic))
    })
}

/// Holds the disks of one, several or all brokers above a mark of the disk guard. They give up leadership wherever an in-sync replica has
/// room, and no transfer goes to them. A broker that may still count as full from an earlier fault need not take over.
pub fn full_disks_do_not_lead(
    stage: &mut Stage,
    load: &Load,
    may_count_as_full_until: &BTreeMap<NodeId, Duration>,
) -> Option<()> {
    let first = load.state(Topic::Kept).leader?;
    let share = [0.0, 0.5, 1.0][stage.rng.random_range(0..3)];
    let mut full = Vec::new();
    for node in (stage.first_broker..stage.machines.len()).map(|at| NodeId(at as i32)) {
        if node == first || stage.rng.random_bool(share) {
            stage.counts.full_disks += 1;
            full.push((node, [0.97, 0.995][stage.rng.random_range(0..2)]));
        }
    }
    stage
        .world
        .trace_line(format_args!("disks fill up: {full:?}"));
    let is_full = |node: NodeId| full.iter().any(|(other, _)| *other == node);
    let (start, fencing_count) = (stage.world.now(), load.fencing_count.get());
    let mut leaders = Topic::ALL.map(|topic| load.state(topic).leader);
    let mut well_led_at = [start; 3];
    stage.expect("time passes", 2 * FULL_FOR.as_millis() as u64, |stage| {
        for &(node, used_ratio) in &full {
            stage.fill_disks(node.0 as usize, used_ratio);
        }
        // A broker may exit when its metadata log finds no room, and the controller elects without regard to disks.
        if load.fencing_count.get() != fencing_count {
            return true;
        }
        let now = stage.world.now();
        let may_refuse = |node: &NodeId| {
            is_full(*node)
                || may_count_as_full_until
                    .get(node)
                    .is_some_and(|until| now < *until)
        };
        for (at, topic) in Topic::ALL.into_iter().enumerate() {
            let state = load.state(topic);
            let has_moved = std::mem::replace(&mut leaders[at], state.leader) != state.leader;
            let has_full_leader = state.leader.is_some_and(is_full);
            if !has_full_leader || state.isr.iter().all(may_refuse) {
                well_led_at[at] = now;
            }
            if now - well_led_at[at] > TRANSFERS_WITHIN {
                let why = format!("a full broker keeps leadership: {topic:?}, {state:?}");
                stage.world.fail(why);
            } else if has_moved && has_full_leader && now - start > TRANSFERS_WITHIN {
                let why = format!("a full broker is given leadership: {topic:?}, {state:?}");
                stage.world.fail(why);
            }
        }
        now - start >= FULL_FOR
    })
}
