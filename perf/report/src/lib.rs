//! The reports of `corelog-perf`: what they hold, what follows from them, and how they look.
//!
//! Each module uses only those listed before it. The crate does no I/O but files.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `notation` | Numbers as reports write them |
//! | `model` | One type for each report, which is both written and read |
//! | `migrate` | The JSON of any release, brought to the model |
//! | `store` | Finding and reading reports |
//! | `analysis` | Verdicts, limits, comparisons and the inputs for sizing |
//! | `document` | Lines, tables and charts, as text or as a page |
//! | `views` | The layout of each report |
//! | `write` | The files of a new report |
//!
//! A new metric needs one field in `model` and one line in `views`.

#![deny(unsafe_code)]

pub mod analysis;
pub mod document;
pub mod migrate;
pub mod model;
pub mod notation;
#[cfg(any(test, feature = "testing"))]
pub mod sample;
pub mod store;
pub mod views;
pub mod write;
