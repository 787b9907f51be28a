//! The layout of each report. A view turns a model into a document, for both the text and the page.

pub mod baseline;
pub mod commits;
pub mod comparison;
pub mod one_broker;
pub mod reproduce;
pub mod run;
pub mod series;
pub mod sweep;
pub mod unit_costs;
