//! Sizes a broker's disk to the load: its space, and the throughput and IOPS that are provisioned.

use std::rc::Rc;

use crate::broker_capacity::BrokerCapacity;
use crate::constraint::Constraint;
use crate::disk_writes::in_large_operations;
use crate::notation::rounded_up_to;
use crate::offer::{Offer, Tariff};
use crate::plan::{Planner, Target, highest};
use crate::resource::Resource;
use crate::source::{Source, Sourced};
use crate::spread::Spread;

impl Offer {
    /// With this offer, the cheapest layout is the one that needs the least disk space.
    pub(crate) const SPACE_ONLY: Self = Self {
        machine_price: 0.0,
        fixed_storage_price: 0.0,
        space: Some(Tariff {
            unit_price: 1.0,
            included: 0,
        }),
        throughput: None,
        iops: None,
    };

    pub(crate) fn has_tariff(&self) -> bool {
        self.space.or(self.throughput).or(self.iops).is_some()
    }

    /// The prices of the space, the throughput and the IOPS of `broker`.
    pub(crate) fn storage_prices(&self, broker: &BrokerCapacity) -> [f64; 3] {
        let price = |tariff: Option<Tariff>, amount: Option<&Sourced<u64>>| {
            tariff.zip(amount).map_or(0.0, |(tariff, amount)| {
                let included = tariff.included.saturating_mul(broker.disk_count.value);
                tariff.unit_price * amount.value.saturating_sub(included) as f64
            })
        };
        [
            self.fixed_storage_price + price(self.space, broker.disk_bytes.as_ref()),
            price(self.throughput, Some(&broker.disk_bytes_per_s)),
            price(self.iops, broker.disk_iops.as_ref()),
        ]
    }

    fn cluster_price(&self, planner: &Planner<'_>, spread: &Spread, target: Target) -> f64 {
        let storage = self.storage_prices(&self.fitted(planner, spread, target));
        spread.shape.brokers as f64 * (self.machine_price + storage.iter().sum::<f64>())
    }

    pub(crate) fn cheapest_layout(
        &self,
        planner: &Planner<'_>,
        brokers: u64,
        target: Target,
    ) -> (Rc<Spread>, f64) {
        planner.cheapest_layout(brokers, target, |spread| {
            self.cluster_price(planner, spread, target)
        })
    }

    /// The count of the cheapest cluster that meets `target`. It can exceed the fewest, because
    /// more brokers need less spare disk to heal, and less throughput to be rebuilt in time.
    pub(crate) fn cheapest_count(&self, planner: &Planner<'_>, target: Target) -> Option<u64> {
        if !self.has_tariff() {
            return planner.brokers(target);
        }
        let (mut cheapest, mut least) = (None, f64::INFINITY);
        for brokers in planner.candidate_counts(target) {
            // Placing is slow, and no placement is cheaper than the even spread.
            if self.cluster_price(planner, &planner.even_spread(brokers), target) < least
                && planner.is_enough(brokers, target)
            {
                let (_, price) = self.cheapest_layout(planner, brokers, target);
                if price < least {
                    (cheapest, least) = (Some(brokers), price);
                }
            }
        }
        cheapest
    }

    /// The planner's broker, with each amount that has a tariff lowered to what `spread` needs.
    pub(crate) fn fitted(
        &self,
        planner: &Planner<'_>,
        spread: &Spread,
        target: Target,
    ) -> BrokerCapacity {
        let (limits, mut broker) = (planner.broker, planner.broker.clone());
        let demand = planner.demand.with_partitions(spread.shape.partitions);
        // With one unit of a resource, the excess is the amount that is needed.
        let one = Sourced::new(1, Source::Derived);
        let unit = BrokerCapacity {
            disk_bytes: Some(one.clone()),
            disk_iops: Some(one.clone()),
            disk_bytes_per_s: one,
            ..limits.clone()
        };
        let of_unit = Constraint::all(&demand, &unit, spread.held_after(target.failure));
        let needed = |resource| {
            let constraint = of_unit
                .iter()
                .find(|constraint| constraint.resource == resource);
            target.excess(constraint.expect("the amount is known"), spread)
        };
        let bought = |tariff: Tariff, needed: f64, limit: Option<&Sourced<u64>>| {
            let disks = limits.disk_count.value;
            // Three digits print exactly. A rounding error must not add a step.
            let each = rounded_up_to(3, needed / disks as f64 * (1.0 - 1e-13)) as u64;
            let total = each.max(tariff.included).max(1).saturating_mul(disks);
            Sourced::new(
                limit.map_or(total, |limit| total.min(limit.value)),
                Source::Derived,
            )
        };
        if let Some(tariff) = self.space {
            broker.disk_bytes = Some(bought(
                tariff,
                needed(Resource::DiskSpace),
                limits.disk_bytes.as_ref(),
            ));
        }
        let for_rebuild = || rebuild_bytes_per_s(planner, spread, target);
        if let Some(tariff) = self.throughput {
            let needed = needed(Resource::DiskBandwidth).max(for_rebuild() as f64);
            broker.disk_bytes_per_s = bought(tariff, needed, Some(&limits.disk_bytes_per_s));
        }
        if let Some(tariff) = self.iops {
            let needed =
                needed(Resource::DiskIops).max(in_large_operations(for_rebuild().into()) as f64);
            broker.disk_iops = Some(bought(tariff, needed, limits.disk_iops.as_ref()));
        }
        broker
    }
}

/// The lowest disk rate that meets the rebuild deadline, up to the broker's own. 0 without one.
fn rebuild_bytes_per_s(planner: &Planner<'_>, spread: &Spread, target: Target) -> u64 {
    if planner.demand.rebuild_s_max.is_none() {
        return 0;
    }
    let demand = planner.demand.with_partitions(spread.shape.partitions);
    1 + highest(planner.broker.disk_bytes_per_s.value - 1, |bytes_per_s| {
        let mut broker = planner.broker.clone();
        broker.disk_bytes_per_s.value = bytes_per_s;
        !target.is_met(
            Constraint::rebuild_time(&demand, &broker, spread).as_slice(),
            spread,
        )
    })
}
