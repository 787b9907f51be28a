//! The inputs of tiered storage.

use serde::Serialize;

use crate::defaults::{PRICE_PER_1000_GETS, PRICE_PER_1000_PUTS, PRICE_PER_GB_MONTH};
use crate::groups::Groups;
use crate::source::{Source, Sourced};

#[derive(Clone, Debug, Serialize)]
pub struct Tiering {
    pub local_retention_s: Sourced<u64>,
    /// How many of the lagging consumer groups read from the object storage bucket.
    pub remote_reader_groups: Sourced<Groups>,
    pub price_per_gb_month: Sourced<f64>,
    pub price_per_1000_puts: Sourced<f64>,
    pub price_per_1000_gets: Sourced<f64>,
}

impl Tiering {
    /// Tiered storage with the default prices, and without consumers that read from the bucket.
    pub fn with_defaults(local_retention_s: Sourced<u64>) -> Self {
        Self {
            local_retention_s,
            remote_reader_groups: Sourced::new(Groups::NONE, Source::Default),
            price_per_gb_month: Sourced::new(PRICE_PER_GB_MONTH, Source::Default),
            price_per_1000_puts: Sourced::new(PRICE_PER_1000_PUTS, Source::Default),
            price_per_1000_gets: Sourced::new(PRICE_PER_1000_GETS, Source::Default),
        }
    }

    pub fn has_default_price(&self) -> bool {
        let prices = [
            &self.price_per_gb_month,
            &self.price_per_1000_puts,
            &self.price_per_1000_gets,
        ];
        prices.iter().any(|price| price.source == Source::Default)
    }
}
