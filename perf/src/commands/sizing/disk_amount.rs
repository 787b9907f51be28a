//! The value of a flag that describes a broker's disks: `336TB` for all together, or `12x28TB` for each of several.

use std::fmt::Display;

use corelog_sizing::disks::DISKS_MAX;

use crate::input::quantity;

const IOPS_MAX: u64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskAmount {
    /// None if the value does not say how many disks there are.
    pub disks: Option<u64>,
    /// The space, rate or IOPS of all disks together.
    pub total: u64,
}

impl DiskAmount {
    pub fn bytes(text: &str) -> Result<Self, String> {
        Self::parse(text, |each| {
            quantity::bytes_with_unit(each).map(|size| size.0)
        })
    }

    pub fn bytes_per_s(text: &str) -> Result<Self, String> {
        Self::parse(text, quantity::bytes_per_s)
    }

    pub fn iops(text: &str) -> Result<Self, String> {
        Self::parse(text, |each| match each.parse() {
            Ok(count @ 1..=IOPS_MAX) => Ok(count),
            _ => Err(format!(
                "'{each}' is not a whole number from 1 to {IOPS_MAX}"
            )),
        })
    }

    fn parse<E: Display>(
        text: &str,
        amount: impl Fn(&str) -> Result<u64, E>,
    ) -> Result<Self, String> {
        let amount = |text: &str| amount(text).map_err(|error| error.to_string());
        let Some((disks, each)) = text.split_once(['x', 'X', '×', '*']) else {
            return amount(text).map(|total| Self { disks: None, total });
        };
        let (Ok(disks @ 1..=DISKS_MAX), false) = (disks.trim().parse(), each.contains(['x', '+']))
        else {
            return Err(format!(
                "write 1 to {DISKS_MAX} equal disks as their number and the amount of each, such as 12x28TB or 12x250MB/s"
            ));
        };
        let total = amount(each.trim())?.checked_mul(disks);
        Ok(Self {
            disks: Some(disks),
            total: total.ok_or("the disks are too large together")?,
        })
    }

    /// The total on a machine with `disks` disks. A per-disk value such as `12x28TB` is scaled to that count, and a plain total stays as it is.
    pub fn total_of(self, disks: Option<u64>) -> u64 {
        match self.disks.zip(disks) {
            Some((own, disks)) => (self.total / own).saturating_mul(disks),
            None => self.total,
        }
    }
}
