//! The released paths below `corelog::broker`.

pub use corelog_broker::{
    Broker, InitialUsersError, Progress, RecoverAllError, StartError, StopError, shard_count,
};

pub mod core_plan {
    pub use corelog_broker::core_plan::CorePlan;
}

pub mod descriptor_budget {
    pub use corelog_broker::descriptor_budget::{Demand, DescriptorBudget, TooFewDescriptors};
}

pub mod memory_budget {
    pub use corelog_broker::memory_budget::{Demand, MemoryBudget, TooLittleMemory};
}

pub mod node {
    pub use corelog_broker::node::{JoiningNode, Node, NodeEvents, NodeParts, OpenedNode};
}
