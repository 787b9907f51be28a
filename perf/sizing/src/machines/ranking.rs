//! The cluster that each machine type needs, and its monthly cost.

use corelog_perf_engine::input::quantity::Percent;
use corelog_perf_engine::plural::counted;
use serde::Serialize;

use super::field::Field;
use super::list::{MachineList, MachinesError};
use super::machine::Machine;
use crate::defaults::{HOURS_PER_MONTH, SECONDS_PER_MONTH};
use crate::estimate::Estimate;
use crate::notation::{bytes, count};
use crate::resource::Resource;
use crate::source::Source;
use crate::tiering::Tiering;

#[derive(Clone, Debug, Serialize)]
pub struct Ranking {
    pub schema: &'static str,
    pub schema_version: u32,
    pub title: Option<String>,
    pub currency: Option<&'static str>,
    pub hours_per_month: f64,
    pub max_utilization_percent: Percent,
    /// Whether the costs are for consumers that read from a replica in their own rack.
    pub reads_from_followers: bool,
    /// The machine types that can carry the load, the cheapest first. Those whose volume has no
    /// price come last.
    pub ranked: Vec<Ranked>,
    /// The machine types that cannot carry the load, in the order of the file.
    pub unsuitable: Vec<Unsuitable>,
    /// Warnings about the machine list and about the cheapest cluster.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Ranked {
    pub name: String,
    pub brokers: u64,
    pub limited_by: Resource,
    pub cost_per_month: Cost,
    /// None if nothing of the storage is sized to the load.
    pub volume: Option<Volume>,
    pub cross_rack_bytes_per_month: f64,
    /// The cross-rack cost that fetching from followers (KIP-392) saves, or would save if enabled. None if cross-rack traffic has no price.
    pub follower_reads_saving_per_month: Option<f64>,
    pub estimate: Estimate,
}

/// The storage to buy for each broker. An amount is None unless it is sized to the load.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Volume {
    pub bytes: Option<u64>,
    pub bytes_per_s: Option<u64>,
    pub iops: Option<u64>,
    /// The parts of the cluster's storage cost.
    pub space_cost_per_month: f64,
    pub throughput_cost_per_month: f64,
    pub iops_cost_per_month: f64,
}

/// The monthly cost of the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Cost {
    pub machines: f64,
    pub storage: f64,
    /// None: there is traffic between racks, but no price for it.
    pub cross_rack: Option<f64>,
    /// The cost of the object storage bucket. None without tiered storage.
    pub bucket: Option<f64>,
    pub total: f64,
}

impl Cost {
    /// The cost of the disks and the tiered storage bucket together.
    pub fn all_storage(self) -> f64 {
        self.storage + self.bucket.unwrap_or(0.0)
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Unsuitable {
    pub name: String,
    pub reason: String,
    pub remedies: Vec<String>,
}

impl Ranking {
    /// Ranks the machine types in `list` by monthly cost. `estimate` sizes the load on one machine type, or gives None if its disk size is unknown.
    pub fn of<Error: From<MachinesError>>(
        list: &MachineList,
        utilisation_max: Percent,
        reads_from_followers: bool,
        estimate: impl Fn(&Machine) -> Result<Option<Estimate>, Error>,
    ) -> Result<Self, Error> {
        let mut ranking = Self {
            schema: "corelog-perf-sizing-machines",
            schema_version: 1,
            title: list.title.clone(),
            currency: list.currency,
            hours_per_month: HOURS_PER_MONTH,
            max_utilization_percent: utilisation_max,
            reads_from_followers,
            ranked: Vec::new(),
            unsuitable: Vec::new(),
            warnings: list.warnings.clone(),
        };
        let (mut incomplete, mut bursting, mut unpriced) = (Vec::new(), Vec::new(), Vec::new());
        let mut capped = Vec::new();
        for machine in &list.machines {
            let name = machine.name.clone();
            let sized = if machine.has_shared_core {
                None
            } else {
                estimate(machine)?
            };
            let Some(estimate) = sized else {
                if !machine.has_shared_core && machine.needs_volume {
                    check_prices(machine, None)?;
                }
                let reason = if machine.has_shared_core {
                    "It has less than one core."
                } else if machine.needs_volume {
                    "It has no disk of its own: set --storage-price, such as 0.08/GB, to size a volume for it."
                } else {
                    "Its disk size is unknown: fill in disk_space, or set --storage-price to size a volume for it."
                };
                ranking.unsuitable.push(Unsuitable {
                    name,
                    reason: reason.to_owned(),
                    remedies: Vec::new(),
                });
                continue;
            };
            incomplete.extend(assumed(&estimate).map(|field| (field, name.clone())));
            if estimate.answer.brokers.is_some() {
                bursting.extend(at_ceiling(machine, &estimate).map(|field| (field, name.clone())));
                capped.extend(is_capped_by_flag(machine, &estimate).then(|| name.clone()));
                unpriced.extend(machine.has_unpriced_volume().then(|| name.clone()));
            }
            match estimate.answer.brokers {
                Some(brokers) => {
                    let ranked = Ranked::of(machine, brokers, estimate, reads_from_followers);
                    check_prices(machine, Some(ranked.cost_per_month))?;
                    ranking.ranked.push(ranked);
                }
                None => ranking.unsuitable.push(Unsuitable {
                    name,
                    reason: reason(&estimate),
                    remedies: estimate.answer.remedies,
                }),
            }
        }
        ranking.ranked.sort_by(|one, other| {
            let by_cost = one
                .cost_per_month
                .total
                .total_cmp(&other.cost_per_month.total);
            let by_gap = unpriced
                .contains(&one.name)
                .cmp(&unpriced.contains(&other.name));
            by_gap.then(by_cost).then(one.brokers.cmp(&other.brokers))
        });
        let mut doubts = by_field(bursting, |field, machines| {
            format!(
                "The {field} of {machines} is an upper bound, and the sustained rate can be far lower. Set --{} to that rate.",
                field.replace('_', "-")
            )
        });
        if !capped.is_empty() {
            doubts.push(format!(
                "--disk-space limits the volumes of {}, which can add brokers. Omit it unless no larger volume exists.",
                named(&capped)
            ));
        }
        if !unpriced.is_empty() {
            doubts.push(format!(
                "The volumes of {} have no price, so they rank last. Set --storage-price, such as 0.08/GB.",
                named(&unpriced)
            ));
        }
        // Put the warnings about the estimates before those about parsing the machine list, because they can change the ranking.
        ranking.warnings.splice(0..0, doubts);
        ranking.add_warnings(incomplete);
        Ok(ranking)
    }

    fn add_warnings(&mut self, incomplete: Vec<(Field, String)>) {
        self.warnings.extend(by_field(incomplete, |field, machines| {
            format!("The list has no {field} for {machines}, so the default or the --from report's value applies.")
        }));
        let mut ranked = self.ranked.iter();
        if let Some(unpriced) = ranked.find(|ranked| ranked.cost_per_month.cross_rack.is_none()) {
            self.warnings.push(format!(
                "{} of cross-rack traffic per month has no price. Set --cross-rack-price, such as 0.02/GB or 0/GB.",
                bytes(unpriced.cross_rack_bytes_per_month)
            ));
        }
        if let Some(cheapest) = self.ranked.first() {
            let tiering = cheapest.estimate.demand.tiering.as_ref();
            if tiering.is_some_and(Tiering::has_default_price)
                && self.currency.is_some_and(|currency| currency != "$")
            {
                let warning = "The bucket's default prices are in US dollars, unlike the list's. Set --bucket-price, --put-price and --get-price.";
                self.warnings.push(warning.to_owned());
            }
            // A cheap volume is often slow to rebuild, so that warning goes before those of the
            // list.
            let of_rebuild = cheapest.estimate.rebuild_warning();
            let others = cheapest.estimate.answer.warnings.iter();
            self.warnings.extend(
                others
                    .filter(|warning| Some(*warning) != of_rebuild.as_ref())
                    .cloned(),
            );
            self.warnings.splice(0..0, of_rebuild);
        }
    }
}

impl Ranked {
    fn of(machine: &Machine, brokers: u64, estimate: Estimate, reads_from_followers: bool) -> Self {
        let traffic = &estimate.cross_rack;
        let (of_leaders, of_followers) = (
            traffic.consume_from_leaders_bytes_per_s,
            traffic.consume_from_followers_bytes_per_s,
        );
        let consumed = if reads_from_followers {
            of_followers
        } else {
            of_leaders
        };
        let cross_rack_bytes = traffic.total_bytes_per_s(consumed) * SECONDS_PER_MONTH;
        let (offer, broker) = (machine.offer(), &estimate.broker);
        let [space, throughput, iops] = offer
            .storage_prices(broker)
            .map(|price| brokers as f64 * price);
        let volume = offer.has_tariff().then(|| Volume {
            bytes: estimate.answer.solved.disk_bytes,
            bytes_per_s: offer.throughput.map(|_| broker.disk_bytes_per_s.value),
            iops: offer
                .iops
                .and(broker.disk_iops.as_ref())
                .map(|iops| iops.value),
            space_cost_per_month: space,
            throughput_cost_per_month: throughput,
            iops_cost_per_month: iops,
        });
        let (machines, storage) = (
            brokers as f64 * offer.machine_price,
            space + throughput + iops,
        );
        let price_per_gb = machine
            .cross_rack_price_per_gb
            .or((cross_rack_bytes == 0.0).then_some(0.0));
        let cross_rack = price_per_gb.map(|price| price * cross_rack_bytes / 1e9);
        let bucket = estimate
            .bucket
            .as_ref()
            .map(|bucket| bucket.cost_per_month.total);
        Self {
            name: machine.name.clone(),
            brokers,
            limited_by: estimate.answer.limited_by,
            cost_per_month: Cost {
                machines,
                storage,
                cross_rack,
                bucket,
                total: machines + storage + cross_rack.unwrap_or(0.0) + bucket.unwrap_or(0.0),
            },
            volume,
            cross_rack_bytes_per_month: cross_rack_bytes,
            follower_reads_saving_per_month: price_per_gb
                .map(|price| price * (of_leaders - of_followers) * SECONDS_PER_MONTH / 1e9),
            estimate,
        }
    }
}

/// Refuses an empty cell that would make a part of the machine's `cost` free, while other machines
/// pay for it.
fn check_prices(machine: &Machine, cost: Option<Cost>) -> Result<(), MachinesError> {
    let has_unpriced_traffic = cost.is_some_and(|cost| cost.cross_rack.is_none());
    for (field, is_needed, flag) in [
        (
            Field::StoragePrice,
            machine.has_unpriced_volume(),
            "storage",
        ),
        (Field::CrossRackPrice, has_unpriced_traffic, "cross-rack"),
    ] {
        if let Some(cell) = machine.empty_prices.get(&field).filter(|_| is_needed) {
            return Err(MachinesError(format!(
                "{cell}: the value is missing for {}; fill it in, write 0 if it is free, or set --{flag}-price",
                machine.name
            )));
        }
    }
    Ok(())
}

/// Groups the machine names in `found` by field, and makes one message per field by calling `sentence` with the field and the names.
fn by_field(mut found: Vec<(Field, String)>, sentence: fn(&str, String) -> String) -> Vec<String> {
    found.sort();
    let of_group = |group: &[(Field, String)]| {
        let names: Vec<String> = group.iter().map(|(_, name)| name.clone()).collect();
        sentence(group[0].0.name(), named(&names))
    };
    found
        .chunk_by(|one, other| one.0 == other.0)
        .map(of_group)
        .collect()
}

fn named(machines: &[String]) -> String {
    match machines {
        [name] => name.clone(),
        _ => counted(count(machines.len() as u64), "machine"),
    }
}

/// The resources for which the estimate relies on an amount that the list gives only as an upper bound, such as `Up to 25 Gigabit`.
fn at_ceiling(machine: &Machine, estimate: &Estimate) -> impl Iterator<Item = Field> {
    let broker = &estimate.limits;
    // The largest size of a volume is no burst rate.
    let fixed_bytes = broker
        .disk_bytes
        .as_ref()
        .filter(|_| machine.offer().space.is_none());
    let planned = [
        (Field::Nic, Some(&broker.nic_bytes_per_s)),
        (Field::DiskRate, Some(&broker.disk_bytes_per_s)),
        (Field::DiskIops, broker.disk_iops.as_ref()),
        (Field::DiskSpace, fixed_bytes),
    ];
    planned.into_iter().filter_map(|(field, amount)| {
        let is_listed = machine.resources.get(&field) == Some(&amount?.value);
        (is_listed && machine.ceilings.contains(&field)).then_some(field)
    })
}

/// Whether `--disk-space`, as the largest size of a volume, decides the broker count.
fn is_capped_by_flag(machine: &Machine, estimate: &Estimate) -> bool {
    let size_max = estimate.limits.disk_bytes.as_ref().map(|size| &size.value);
    machine.offer().space.is_some()
        && estimate.binding == Resource::DiskSpace
        && estimate.chosen_brokers.value > estimate.demand.brokers_min()
        && size_max != machine.resources.get(&Field::DiskSpace)
}

/// The resources whose amount is assumed, because neither the machine list nor a command-line flag gives it. In `estimate`, values
/// from either are marked `Source::Flag`.
fn assumed(estimate: &Estimate) -> impl Iterator<Item = Field> {
    let resources = [
        (Field::Cores, Resource::Cpu),
        (Field::Memory, Resource::Memory),
        (Field::DiskSpace, Resource::DiskSpace),
        (Field::DiskRate, Resource::DiskBandwidth),
        (Field::Nic, Resource::NetworkIn),
    ];
    resources
        .into_iter()
        .filter(|(_, resource)| {
            estimate
                .limits
                .source_of(*resource)
                .is_some_and(|source| *source != Source::Flag)
        })
        .map(|(field, _)| field)
}

fn reason(estimate: &Estimate) -> String {
    let problem = estimate.answer.problem.as_deref().unwrap_or_default();
    format!(
        "{problem} Limiting resource: {}.",
        estimate.answer.limited_by.name()
    )
}
