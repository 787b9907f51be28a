//! The places where tests and the simulation inject faults and count code paths. Release builds compile them away.

pub mod exercise;
pub mod fault_point;
pub mod planted;
pub mod reached;
