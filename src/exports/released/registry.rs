//! The released paths below `corelog::registry`.

pub use corelog_registry::{
    ApiError, CallError, Client, Definition, Described, Method, MetricKind as FigureKind,
    MetricValue as Figure, Reader, Registry, RegistryError, RegistryServer, path_segment,
};
