//! The inputs of tiered storage.

use serde::Serialize;

use crate::source::{Source, Sourced};

#[derive(Clone, Debug, Serialize)]
pub struct Tiering {
    pub local_retention_s: Sourced<u64>,
    /// Of the groups that do not keep up, how many read from the bucket.
    pub remote_reader_groups: Sourced<u64>,
    pub price_per_gb_month: Sourced<f64>,
    pub price_per_1000_puts: Sourced<f64>,
    pub price_per_1000_gets: Sourced<f64>,
}

impl Tiering {
    pub fn has_default_price(&self) -> bool {
        let prices = [
            &self.price_per_gb_month,
            &self.price_per_1000_puts,
            &self.price_per_1000_gets,
        ];
        prices.iter().any(|price| price.source == Source::Default)
    }
}
