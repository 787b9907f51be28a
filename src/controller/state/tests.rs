//! Tests of the controller's state machine.

use super::*;
use corelog_base::model::NodeId;

#[test]
#[should_panic(expected = "have a cluster id")]
fn an_empty_node_has_no_cluster_id() {
    let saved = Save::of_new_directory(NodeId(1));
    let (config, watch) = Default::default();
    let mut controller = Controller::new(config, &saved, None, watch, Monotonic::ZERO).unwrap();
    controller.me.cluster = Some(corelog_metadata::ClusterId::from_bits(1));
    controller.assert_invariants();
}
