//! When a cluster counts as healthy again after its faults.

use corelog_base::model::NodeId;

use crate::cluster::stage::Stage;
use crate::copies::disks::{self, WHOLE_TOPICS};
use crate::copies::load::Load;

pub fn is_healthy(stage: &mut Stage, load: &Load) -> bool {
    load.image()
        .topics()
        .flat_map(|it| &it.partitions)
        .all(|it| it.isr.len() == it.replicas.len() && !it.is_reassigning())
        && load.moves.in_flight_count.get() == 0
        && stage.is_whole()
        && WHOLE_TOPICS.into_iter().all(|topic| {
            let has_all = |node: &NodeId| disks::compare(&stage.world, load, topic, *node).is_ok();
            load.state(topic).replicas.iter().all(has_all)
        })
}

pub fn is_moving_to(load: &Load, is_meant: impl Fn(NodeId) -> bool) -> bool {
    load.image()
        .topics()
        .flat_map(|it| &it.partitions)
        .any(|it| it.is_reassigning() && it.target_replicas().iter().copied().all(&is_meant))
}

pub fn batches_missing_on_new_replicas(stage: &Stage, load: &Load) -> usize {
    let mut count = 0;
    for topic in WHOLE_TOPICS {
        for &node in &load.state(topic).adding {
            if let Err(offset) = disks::compare(&stage.world, load, topic, node) {
                count += load.history(topic).borrow().from(offset).count();
            }
        }
    }
    count
}
