//! The released paths below `corelog::authorizer`.

pub use corelog_metadata::authorizer::{
    Authorizer, HostPattern, InvalidHost, Operation, Resource, Rights, allows,
};
