//! The columns of a machine list, and the headers that name them. A header may end in a unit, as in `Memory (GiB)` or `nic_gbps`.

use corelog_perf_engine::input::quantity::{self, QuantityError};
use corelog_perf_engine::input::spelling::nearest;

use super::price::{PriceUnit, words};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    Name,
    Cores,
    Memory,
    DiskSpace,
    DiskRate,
    /// The machine's bandwidth to network volumes such as EBS. It limits the disk rate of a machine without a local disk.
    VolumeRate,
    DiskIops,
    /// The throughput and the IOPS that a volume has without a charge.
    IncludedRate,
    IncludedIops,
    Nic,
    /// The most replicas on a broker.
    Partitions,
    Price,
    StoragePrice,
    ThroughputPrice,
    IopsPrice,
    CrossRackPrice,
}

/// The accepted column headers of each field, of which the first is the documented one. Letter case and punctuation do not matter.
const HEADERS: [(Field, &str); 11] = [
    (
        Field::Name,
        "name machine machine_type machine_name instance instance_type instance_name api_name server type model machine_types instance_size size_name vm_size sku size",
    ),
    (
        Field::Cores,
        "cores vcpus vcpu cpus cpu cpu_cores core_count vcpu_s virtual_cpus",
    ),
    (Field::Memory, "memory ram mem instance_memory"),
    (
        Field::DiskSpace,
        "disk_space disk disk_size disk_capacity storage storage_size instance_storage local_ssd local_storage local_disk \
         temporary_storage temp_storage temp_storage_ssd",
    ),
    (
        Field::DiskRate,
        "disk_rate disk disk_throughput disk_bandwidth disk_speed disk_write storage_throughput",
    ),
    (Field::VolumeRate, "ebs_bandwidth ebs_throughput"),
    (Field::DiskIops, "disk_iops iops"),
    (
        Field::IncludedRate,
        "included_throughput included_disk_rate free_throughput",
    ),
    (Field::IncludedIops, "included_iops free_iops"),
    (
        Field::Partitions,
        "partitions_per_broker partitions partition_limit max_partitions partitions_max replicas_per_broker",
    ),
    (
        Field::Nic,
        "nic network net network_bandwidth network_speed network_performance max_network_bandwidth \
         expected_network_bandwidth default_egress_bandwidth egress_bandwidth maximum_egress_bandwidth baseline_burst_bandwidth",
    ),
];

/// A price column with one of these words counts only if the list has no plain on-demand price.
const SPECIAL_PRICES: [&str; 12] = [
    "reserved",
    "spot",
    "preemptible",
    "savings",
    "commitment",
    "cud",
    "windows",
    "rhel",
    "sles",
    "sql",
    "dedicated",
    "emr",
];

impl Field {
    pub(super) const PRICES: [Self; 5] = [
        Self::Price,
        Self::StoragePrice,
        Self::ThroughputPrice,
        Self::IopsPrice,
        Self::CrossRackPrice,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Price => "price_per_month",
            Self::StoragePrice => "storage_price_per_gb_month",
            Self::ThroughputPrice => "throughput_price_per_mb_s_month",
            Self::IopsPrice => "iops_price_per_month",
            Self::CrossRackPrice => "cross_rack_price_per_gb",
            _ => {
                let mut names = known_names().filter(|(field, _)| *field == self);
                names.next().expect("HEADERS lists the other fields").1
            }
        }
    }

    pub fn is_rate(self) -> bool {
        matches!(
            self,
            Self::DiskRate | Self::VolumeRate | Self::DiskIops | Self::Nic
        )
    }

    /// Converts a number and its unit to this field's base unit: bytes, bytes per second or a count.
    pub fn amount(self, number: f64, unit: &str) -> Result<u64, QuantityError> {
        let text = format!("{number} {unit}");
        match self {
            // Read `Gb` as `GB`: sizes are never given in bits, so the small `b` can only be title case.
            Self::Memory | Self::DiskSpace => {
                quantity::bytes_with_unit(&text.trim().replace('b', "B")).map(|size| size.0)
            }
            Self::DiskRate | Self::VolumeRate | Self::Nic => self.rate(text.trim()),
            Self::IncludedRate => Self::DiskRate.rate(text.trim()),
            _ => count(number, unit),
        }
    }

    /// Parses a rate. Spreadsheets lose letter case, so the column resolves some ambiguous units: disks are rated in bytes, networks in bits.
    fn rate(self, text: &str) -> Result<u64, QuantityError> {
        let lower = text.to_ascii_lowercase();
        match self {
            Self::DiskRate if text == lower && text.ends_with("bps") => {
                Err(QuantityError::Ambiguous {
                    text: text.to_owned(),
                    advice: "write MB/s for bytes or Mbit/s for bits",
                })
            }
            Self::DiskRate if text == lower || text.ends_with("/S") => {
                quantity::bytes_per_s(&text.to_ascii_uppercase())
            }
            Self::Nic if text.ends_with("BPS") => quantity::bytes_per_s(&lower),
            Self::Nic if text != lower => {
                quantity::bytes_per_s(&text.replace("/S", "/s").replace("b/s", "bit/s"))
            }
            _ => quantity::bytes_per_s(text),
        }
    }
}

fn count(number: f64, unit: &str) -> Result<u64, QuantityError> {
    let count = match unit.to_ascii_lowercase().trim_end_matches('s') {
        "" | "core" | "cpu" | "vcpu" | "iop" | "count" => number,
        "k" | "k iop" => (number * 1e3).round(),
        _ => f64::NAN,
    };
    if count.fract() == 0.0 && (1.0..=1e9).contains(&count) {
        return Ok(count as u64);
    }
    Err(QuantityError::OutOfRange {
        text: format!("{number} {unit}").trim().to_owned(),
        allowed: "a positive whole number",
    })
}

fn known_names() -> impl Iterator<Item = (Field, &'static str)> {
    HEADERS
        .into_iter()
        .flat_map(|(field, names)| names.split(' ').map(move |name| (field, name)))
}

#[derive(Clone, Debug)]
pub struct Header {
    pub field: Field,
    /// The unit for this column's cells that have no unit of their own.
    pub unit: String,
    /// The column's priority: if several columns give the machine's name or its price, the lowest rank wins. A price has rank 1 if its header
    /// has one of `SPECIAL_PRICES`, and 0 otherwise. Other columns rank by their position in `HEADERS`.
    pub rank: usize,
}

impl Header {
    /// None if the header names no known column.
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(field) = price_field(text) {
            let unit = text.to_owned();
            let is_special = words(text)
                .iter()
                .any(|word| SPECIAL_PRICES.contains(&word.as_str()));
            return Some(Self {
                field,
                unit,
                rank: usize::from(is_special),
            });
        }
        known_names().enumerate().find_map(|(rank, (field, name))| {
            let unit = unit_after(text, name)?;
            let is_unit = |unit: &str| {
                field != Field::Name
                    && matches!(
                        field.amount(1.0, unit),
                        Ok(_) | Err(QuantityError::Ambiguous { .. })
                    )
            };
            (unit.is_empty() || is_unit(&unit)).then_some(Self { field, unit, rank })
        })
    }

    /// Suggests a known header for a misspelt one.
    pub fn suggestion(text: &str) -> Option<&'static str> {
        let name = text.split(['(', '[']).next()?.trim();
        let prices = Field::PRICES.map(Field::name);
        nearest(name, known_names().map(|(_, name)| name).chain(prices))
    }
}

fn price_field(header: &str) -> Option<Field> {
    let words = words(header);
    let has = |names: &[&str]| words.iter().any(|word| names.contains(&word.as_str()));
    let (unit, others) = PriceUnit::parse(header);
    let is_only_a_unit = others.is_empty() && unit.periods_per_month.is_some();
    let has_priced_unit =
        unit.currency.is_some() && (unit.periods_per_month.is_some() || unit.bytes.is_some());
    let is_on_demand =
        has(&["demand"]) || words.starts_with(&["pay", "as", "you", "go"].map(str::to_owned));
    let is_per_mb_s = has(&["mb", "mib"]) && has(&["s"]);
    let is_of_disk_rate = has(&["disk"]) && has(&["rate"]) && unit.bytes.is_none();
    if !(has(&["price", "cost"]) || is_on_demand || is_only_a_unit || has_priced_unit) {
        None
    } else if has(&["cross", "traffic", "transfer", "egress", "network"]) {
        Some(Field::CrossRackPrice)
    } else if has(&["iops"]) {
        Some(Field::IopsPrice)
    } else if has(&["throughput", "mbps"]) || is_per_mb_s || is_of_disk_rate {
        Some(Field::ThroughputPrice)
    } else if has(&["storage", "disk", "volume"]) {
        Some(Field::StoragePrice)
    } else {
        Some(Field::Price)
    }
}

/// If `header` starts with `name`, returns the rest as a unit: `MB/s` for `(MB/s)`, and `mb/s` for `_mb_s`.
fn unit_after(header: &str, name: &str) -> Option<String> {
    let mut letters = header.char_indices().filter(|(_, c)| c.is_alphanumeric());
    for wanted in name.chars().filter(|c| *c != '_') {
        letters
            .next()
            .filter(|(_, c)| c.eq_ignore_ascii_case(&wanted))?;
    }
    let rest = letters.next().map_or("", |(at, _)| &header[at..]);
    let parts: Vec<&str> = rest
        .split(|c: char| !c.is_alphanumeric())
        .filter(|part| {
            !["", "in", "per"]
                .iter()
                .any(|filler| part.eq_ignore_ascii_case(filler))
        })
        .collect();
    Some(parts.join("/"))
}
