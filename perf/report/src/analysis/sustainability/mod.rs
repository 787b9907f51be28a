//! Judges a load step: whether its rate can last, and if not, why and what rate can.
//!
//! A record passes three queues. It waits for its ack, then for the followers, then for the
//! consumers. A rate lasts if none of these backlogs grows, the rate does not drop, no quota is
//! exceeded and no record fails. The evidence comes from the Kafka protocol alone, so the verdict
//! works with any broker. The summary, the search, `--fail-on`, `compare` and `size` all follow it.

pub mod backlog;
mod rate_drop;
pub mod rules;
#[cfg(test)]
mod tests;
