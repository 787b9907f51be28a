//! The released paths below `corelog::balance`.

pub use corelog_metadata::balance::{
    Broker, BrokerState, Goal, Move, Obstacle, Partition, Plan, plan, plan_at_most,
};
