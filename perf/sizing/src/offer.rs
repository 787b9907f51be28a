//! The prices of one broker.

/// The monthly price of an amount that the buyer chooses.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Tariff {
    /// For a byte, a byte per second, or an operation per second.
    pub unit_price: f64,
    /// The amount that each disk gets without a charge.
    pub included: u64,
}

/// The monthly prices of one broker. An amount without a tariff is fixed.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Offer {
    pub machine_price: f64,
    pub fixed_storage_price: f64,
    pub space: Option<Tariff>,
    pub throughput: Option<Tariff>,
    pub iops: Option<Tariff>,
}
