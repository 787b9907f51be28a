//! One machine type of a list, with its resources and prices.

use std::collections::{BTreeMap, BTreeSet};

use super::field::Field;
use super::resource_cell::Amount;
use crate::offer::{Offer, Tariff};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machine {
    pub name: String,
    /// Bytes, bytes per second or counts, for the resources that the file gives.
    pub resources: BTreeMap<Field, u64>,
    /// The resources whose amount is only an upper bound, such as `Up to 25 Gigabit`.
    pub ceilings: BTreeSet<Field>,
    /// The number of disks. Known only if the list gives the disk space as count times size, such
    /// as `12 x 28000 HDD`.
    pub disk_count: Option<u64>,
    /// The list says that the machine has no disk of its own.
    pub needs_volume: bool,
    /// The machine has less than one core.
    pub has_shared_core: bool,
    pub price_per_month: f64,
    /// The price of the machine's storage, which is added to `price_per_month`.
    pub storage_price_per_month: f64,
    pub storage_price_per_gb_month: f64,
    pub throughput_price_per_mb_s_month: Option<f64>,
    pub iops_price_per_month: Option<f64>,
    pub cross_rack_price_per_gb: Option<f64>,
    /// The list gives 0 as the price of the storage.
    pub(super) has_free_storage: bool,
    /// For each price that only other rows give, the file, line and column of this machine's cell.
    pub(super) empty_prices: BTreeMap<Field, String>,
}

impl Machine {
    /// The amount of a resource to plan with. The machine list's value overrides the command-line
    /// `flag`. If the list gives only an upper bound, such as `Up to 25 Gigabit`, the lower of the
    /// two is used.
    pub fn amount(&self, field: Field, flag: Option<u64>) -> Option<u64> {
        match (self.resources.get(&field).copied(), flag) {
            (Some(ceiling), Some(flag)) if self.ceilings.contains(&field) => {
                Some(ceiling.min(flag))
            }
            (listed, flag) => listed.or(flag),
        }
    }

    /// The number of the machine's local disks. None if the list gives no exact disk space: the
    /// command-line flags then describe the disks.
    pub fn own_disks(&self) -> Option<u64> {
        let is_listed = self.resources.contains_key(&Field::DiskSpace)
            && !self.ceilings.contains(&Field::DiskSpace);
        is_listed.then(|| self.disk_count.unwrap_or(1))
    }

    /// The machine's prices. A volume with a price per GB and no exact size is sized to the load.
    pub fn offer(&self) -> Offer {
        let per_byte = self.storage_price_per_gb_month / 1e9;
        let fixed_bytes = self.own_disks().map(|_| self.resources[&Field::DiskSpace]);
        let tariff = |unit_price: Option<f64>, included| {
            let included = self.resources.get(&included).copied().unwrap_or(0);
            unit_price.map(|unit_price| Tariff {
                unit_price,
                included,
            })
        };
        let per_byte_per_s = self
            .throughput_price_per_mb_s_month
            .map(|price| price / 1e6);
        Offer {
            machine_price: self.price_per_month,
            fixed_storage_price: self.storage_price_per_month
                + fixed_bytes.unwrap_or(0) as f64 * per_byte,
            space: (fixed_bytes.is_none() && per_byte > 0.0).then_some(Tariff {
                unit_price: per_byte,
                included: 0,
            }),
            throughput: tariff(per_byte_per_s, Field::IncludedRate),
            iops: tariff(self.iops_price_per_month, Field::IncludedIops),
        }
    }

    /// Whether the storage is bought apart from the machine, so that a volume's prices apply.
    pub(super) fn has_volume(&self) -> bool {
        self.own_disks().is_none() || self.storage_price_per_gb_month > 0.0
    }

    pub(super) fn has_storage_price(&self) -> bool {
        self.storage_price_per_month + self.storage_price_per_gb_month > 0.0
    }

    /// Whether the storage is bought apart from the machine, and nothing says what it costs.
    pub(super) fn has_unpriced_volume(&self) -> bool {
        let is_volume = self.needs_volume
            || self.ceilings.contains(&Field::DiskSpace)
            || self.has_volume() && self.empty_prices.contains_key(&Field::StoragePrice);
        is_volume && !self.has_storage_price() && !self.has_free_storage
    }

    pub(super) fn set(&mut self, field: Field, amount: Amount) {
        match amount {
            Amount::Exact(amount) => drop(self.resources.insert(field, amount)),
            Amount::AtMost(amount) => {
                self.resources.insert(field, amount);
                self.ceilings.insert(field);
            }
            Amount::NoDisk => self.needs_volume = true,
            Amount::SharedCore => self.has_shared_core = true,
            Amount::Vague => self.needs_volume |= field == Field::DiskSpace,
        }
    }

    /// Uses the bandwidth to network volumes as an upper bound on the disk rate, unless the list
    /// gives the machine disks of its own.
    pub(super) fn apply_volume_rate(&mut self) {
        self.ceilings.remove(&Field::VolumeRate);
        let has_disk = self.own_disks().is_some() || self.resources.contains_key(&Field::DiskRate);
        if let Some(rate) = self
            .resources
            .remove(&Field::VolumeRate)
            .filter(|_| !has_disk)
        {
            self.set(Field::DiskRate, Amount::AtMost(rate));
        }
    }
}
