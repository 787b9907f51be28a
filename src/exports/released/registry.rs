//! The released paths below `corelog::registry`.

pub use corelog_registry::{
    ApiError, CallError, Client, Definition, Described, MetricValue as Figure, MetricKind as FigureKind, Method, Reader,
    Registry, RegistryError, RegistryServer, path_segment,
};
