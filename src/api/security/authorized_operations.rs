//! Builds the authorized-operations bit sets of KIP-430. Each set holds the operations that apply to its resource and that the client may
//! perform.

use crate::gate::Operation::{self, *};
use crate::gate::{Gate, Resource};

/// Kafka's value for an authorized-operations field that the client did not request.
const NOT_ASKED: i32 = i32::MIN;

const ON_A_TOPIC: &[Operation] = &[
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    DescribeConfigs,
    AlterConfigs,
];

const ON_A_GROUP: &[Operation] = &[Read, Delete, Describe, DescribeConfigs, AlterConfigs];

const ON_THE_CLUSTER: &[Operation] = &[
    Create,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
];

pub fn on_a_topic(gate: &impl Gate, name: &str, is_asked: bool) -> i32 {
    bits(gate, Resource::Topic(name), ON_A_TOPIC, is_asked)
}

pub fn on_a_group(gate: &impl Gate, name: &str, is_asked: bool) -> i32 {
    bits(gate, Resource::Group(name), ON_A_GROUP, is_asked)
}

/// The bit set of the operations that the client may perform on the cluster. As in Kafka, it is empty if the client may not describe the cluster.
pub fn on_the_cluster(gate: &impl Gate, is_asked: bool) -> i32 {
    if is_asked && !gate.may_quietly(Describe, Resource::Cluster) {
        return 0;
    }
    bits(gate, Resource::Cluster, ON_THE_CLUSTER, is_asked)
}

fn bits(gate: &impl Gate, resource: Resource<'_>, operations: &[Operation], is_asked: bool) -> i32 {
    if !is_asked {
        return NOT_ASKED;
    }
    let rights = gate.rights_on(resource);
    let allowed = operations
        .iter()
        .filter(|operation| rights.includes(**operation));
    allowed.map(|operation| 1 << operation.code()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_context::TestContext;

    #[test]
    fn the_bit_sets_without_an_authorizer_are_kafkas() {
        let gate = TestContext::new();
        assert_eq!(on_a_topic(&gate, "t", true), 3576);
        assert_eq!(on_the_cluster(&gate, true), 8096);
        assert_eq!(on_a_topic(&gate, "t", false), i32::MIN);
    }
}
