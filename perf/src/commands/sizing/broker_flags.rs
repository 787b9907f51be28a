//! The flags of `size` that describe a broker.

use clap::{Args, value_parser};
use corelog_sizing::broker_capacity::BrokerCapacity;
use corelog_sizing::cpu::{UnitCosts, with_decompression};
use corelog_sizing::defaults::{
    CORES, DISK_BYTES_PER_S, FETCH_NS_PER_GB, FETCH_REQUEST_NS, IN_THE_BYTES, LEAD_NS_PER_GB,
    MEMORY_BYTES, NIC_BYTES_PER_S, PARTITION_MEMORY_BYTES, PARTITIONS_PER_BROKER, REQUEST_NS,
};
use corelog_sizing::demand::Demand;
use corelog_sizing::machines::{Field, Machine};
use corelog_sizing::measured::Measured;
use corelog_sizing::offer::Offer;
use corelog_sizing::replication_cost::replica_share;
use corelog_sizing::resource::Resource;
use corelog_sizing::source::{Source, Sourced};

use super::disk_amount::DiskAmount;
use super::error::SizeError;
use super::flag_values::{chosen, known};
use crate::input::quantity::{self, Bytes};

#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Broker")]
pub struct BrokerArgs {
    /// Check this many brokers, and solve for what is missing of --ingest, --retention and
    /// --disk-space
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=1_000_000), allow_hyphen_values = true)]
    pub brokers: Option<u64>,
    /// Sequential write rate of a broker's disks together, or of each as in 12x250MB/s [default: 500MB/s]
    #[arg(long, value_name = "RATE", value_parser = DiskAmount::bytes_per_s, allow_hyphen_values = true)]
    pub disk_rate: Option<DiskAmount>,
    /// Read rate of a broker's disks, if reads have a limit of their own [default: from a --from run with replay consumers, or reads share --disk-rate]
    #[arg(long, value_name = "RATE", value_parser = DiskAmount::bytes_per_s, allow_hyphen_values = true)]
    pub disk_read_rate: Option<DiskAmount>,
    /// Operations per second of a broker's disks, such as 3000 or 4x3000 [default: unlimited]
    #[arg(long, alias = "iops", value_name = "COUNT", value_parser = DiskAmount::iops, allow_hyphen_values = true)]
    pub disk_iops: Option<DiskAmount>,
    /// The most that a broker stores as leader and follower together [default: what a saturated broker reached in the --from runs]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub broker_rate: Option<u64>,
    /// Disk capacity per broker, such as 28TB, or 12x28TB for twelve log directories. With
    /// --machines, the largest size of a priced volume [default: that of the --from runs if it is
    /// enough, or what the load needs]
    #[arg(long, value_name = "SIZE", value_parser = DiskAmount::bytes, allow_hyphen_values = true)]
    pub disk_space: Option<DiskAmount>,
    /// Network bandwidth per broker in each direction, such as 1GB/s or 10Gbit/s [default: 1GB/s]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub nic: Option<u64>,
    /// Cores per broker; they set the number of shards that a request can reach [default: 16]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100_000), allow_hyphen_values = true)]
    pub cores: Option<u64>,
    /// CPU limit of a broker's container, in cores, such as 1.5 or 500m [default: that of the --from runs, unless --cores is set]
    #[arg(long, value_name = "CORES", value_parser = millicores, allow_hyphen_values = true)]
    pub cpu_quota: Option<u64>,
    /// Memory per broker; half of it is the cache, which serves lagging consumers [default: 64GB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub memory: Option<Bytes>,
    /// Maximum replicas per broker [default: 4000]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=10_000_000), allow_hyphen_values = true)]
    pub partitions_per_broker: Option<u64>,
    /// Memory per replica [default: 1MB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub partition_memory: Option<Bytes>,
    /// The brokers' log.ack.buffer.bytes, for each core [default: 16MiB for all cores together, and at least 1.5MiB for each]
    #[arg(long, value_name = "SIZE", value_parser = ack_buffer_bytes, allow_hyphen_values = true)]
    pub ack_buffer_bytes: Option<u64>,
    /// Bytes that a replica writes to disk per produced byte, including the framing [default: measured, or from --write-path; 1.035 for
    /// 1KB messages]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub write_factor: Option<f64>,

    /// Bytes sent to each follower per produced byte [default: measured, or the framing factor]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub wire_factor: Option<f64>,
    /// Leader CPU time to receive and write produced data, per GB before compression, with its requests and their fan-out [default: 1.2s/GB, and more with compression]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_lead: Option<u64>,
    /// Leader CPU time to serve a consumer from memory [default: 0.5s/GB]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_fetch: Option<u64>,
    /// Leader CPU time to send data to one follower [default: 0.5s/GB with tiny batches, down to 0.29s/GB with large ones]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_send: Option<u64>,
    /// Follower CPU time to receive and write data [default: 1.2s/GB with tiny batches, down to 0.68s/GB with large ones]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_follow: Option<u64>,
    /// Leader CPU time to serve a consumer from disk [default: 0.5s/GB]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_cold: Option<u64>,
    /// Clients and brokers connect with TLS. Needs --c-tls, or a --from report of `unit-costs --tls-bootstrap` or of a run over TLS
    #[arg(long)]
    pub tls: bool,
    /// CPU time that TLS adds per GB that a broker receives or sends; implies --tls
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_tls: Option<u64>,
    /// CPU time per Produce request, in addition to c_lead, such as 40us [default: 20us, or 0 with --c-lead]
    #[arg(long, value_name = "TIME", value_parser = quantity::cpu_ns, allow_hyphen_values = true)]
    pub c_request: Option<u64>,
    /// CPU time to deliver one Produce request's data to a consumer, in addition to c_fetch [default: 10us, or 0 with --c-fetch]
    #[arg(long, value_name = "TIME", value_parser = quantity::cpu_ns, allow_hyphen_values = true)]
    pub c_fetch_request: Option<u64>,
    /// CPU time per replica and second [default: 0]
    #[arg(long, value_name = "TIME", value_parser = quantity::cpu_ns, allow_hyphen_values = true)]
    pub c_partition: Option<u64>,
    /// The prices of the machine type that `with_machine` added.
    #[arg(skip)]
    pub offer: Option<Offer>,
}

fn total(flag: Option<DiskAmount>) -> Option<u64> {
    flag.map(|amount| amount.total)
}

fn ack_buffer_bytes(text: &str) -> Result<u64, String> {
    const BYTES_MIN: u64 = 256 * 1024;
    match quantity::bytes_with_unit(text) {
        Ok(Bytes(bytes)) if bytes >= BYTES_MIN => Ok(bytes),
        Ok(_) => {
            Err("a broker has no ack buffer below 256KiB; use --write-path journal".to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}

fn millicores(text: &str) -> Result<u64, String> {
    let (number, scale) = text
        .strip_suffix('m')
        .map_or((text, 1e3), |number| (number, 1.0));
    match number.parse::<f64>().map(|number| (number * scale).round()) {
        Ok(millicores) if (1.0..=1e8).contains(&millicores) => Ok(millicores as u64),
        _ => Err("expected a number of cores above 0, such as 1.5 or 500m".to_owned()),
    }
}

impl BrokerArgs {
    /// Returns these flags with the values of `machine`, an entry of the `--machines` file. The flags apply where the entry has no value.
    pub fn with_machine(&self, machine: &Machine) -> Self {
        let size =
            |field, flag: Option<Bytes>| machine.amount(field, flag.map(|size| size.0)).map(Bytes);
        let disks = machine.own_disks().or(self.disks());
        let of_disks = |field, flag: Option<DiskAmount>| {
            let total = machine.amount(field, flag.map(|flag| flag.total_of(disks)))?;
            Some(DiskAmount { disks, total })
        };
        Self {
            cores: machine.amount(Field::Cores, self.cores),
            memory: size(Field::Memory, self.memory),
            disk_space: of_disks(Field::DiskSpace, self.disk_space),
            disk_rate: of_disks(Field::DiskRate, self.disk_rate),
            disk_read_rate: self.disk_read_rate.map(|flag| DiskAmount {
                disks,
                total: flag.total_of(disks),
            }),
            disk_iops: of_disks(Field::DiskIops, self.disk_iops),
            nic: machine.amount(Field::Nic, self.nic),
            partitions_per_broker: machine.amount(Field::Partitions, self.partitions_per_broker),
            offer: Some(machine.offer()),
            ..self.clone()
        }
    }

    /// The name and disk count of each flag whose value includes a count, as `--disk-space 12x28TB` does.
    fn disk_counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let flags = [
            ("disk-space", self.disk_space),
            ("disk-rate", self.disk_rate),
            ("disk-read-rate", self.disk_read_rate),
            ("disk-iops", self.disk_iops),
        ];
        flags
            .into_iter()
            .filter_map(|(flag, amount)| Some((flag, amount?.disks?)))
    }

    pub fn disks(&self) -> Option<u64> {
        self.disk_counts().next().map(|(_, disks)| disks)
    }

    pub fn check_disks(&self) -> Result<(), SizeError> {
        let mut pairs = self.disk_counts().zip(self.disk_counts().skip(1));
        match pairs.find(|(first, second)| first.1 != second.1) {
            Some((first, second)) => Err(SizeError::DiskCountsDiffer { first, second }),
            None => Ok(()),
        }
    }

    /// Warns if a broker has several disks but `--disk-rate` has no disk count. The rate is then their total, which the user may not have meant.
    pub fn shared_rate_warning(&self) -> Option<String> {
        let disks = self.disks().filter(|disks| *disks > 1)?;
        let rate = self.disk_rate.filter(|rate| rate.disks.is_none())?.total;
        let rate = Resource::DiskBandwidth.flag_value(rate as f64);
        Some(format!(
            "--disk-rate is for all {disks} disks together. If each disk has that rate, write --disk-rate {disks}x{rate}."
        ))
    }

    /// The disk space of a broker. A volume that is sized to the load ignores the measured one.
    fn disk_bytes(&self, measured: &Measured) -> Option<Sourced<u64>> {
        let of_reports = measured.disk_bytes.clone().filter(|_| !self.sizes_volume());
        known(total(self.disk_space), &of_reports)
    }

    fn sizes_volume(&self) -> bool {
        self.offer.is_some_and(|offer| offer.space.is_some())
    }

    /// Fails if an input is missing that is too important for a default: the cost of TLS, a remote
    /// broker's hardware, or the disk of a listed machine that has no price to size it by.
    pub fn check(&self, measured: &Measured, demand: &Demand) -> Result<(), SizeError> {
        let lacks_space = demand.has_fixed_retention()
            && self.disk_bytes(measured).is_none()
            && !self.sizes_volume();
        if measured.is_remote {
            self.check_remote(measured, lacks_space)?;
        }
        if lacks_space && self.offer.is_some() {
            return Err(SizeError::Missing {
                flag: "disk-space",
                what: "the disk capacity of one broker, such as 20TB",
            });
        }
        if self.tls
            && self.unit_costs(measured, demand).tls_ns_per_gb.is_none()
            && !measured.includes_tls
        {
            return Err(SizeError::Missing {
                flag: "c-tls",
                what: "--tls needs a measured cost, such as from a report of `unit-costs --tls-bootstrap`",
            });
        }
        Ok(())
    }

    /// Builds the capacity of one broker. For each value, a flag takes precedence over a report, and a report over the default.
    pub fn capacity(&self, measured: &Measured, demand: &Demand) -> BrokerCapacity {
        let per_mb = |factor: f64| (factor * 1e6).round() as u64;
        let factor = |flag: Option<f64>, measured, source| {
            known(flag.map(per_mb), measured)
                .unwrap_or(Sourced::new(per_mb(demand.framing_factor.value), source))
        };
        // The write factor (disk bytes per payload byte) is derived from Corelog's write path, so for another product it is only a default.
        let written_source = if measured.is_other_product {
            Source::Default
        } else {
            Source::Derived
        };
        // Ignore the measured read rate if --disk-rate is set, because the plan is then for a different disk.
        let measured_reads = measured
            .disk_read_bytes_per_s
            .clone()
            .filter(|_| self.disk_rate.is_none());
        let measured_disks = measured
            .disk_count
            .clone()
            .filter(|_| self.disk_rate.is_none());
        let measured_quota = measured
            .cpu_quota_millicores
            .clone()
            .filter(|_| self.cores.is_none());
        BrokerCapacity {
            disk_count: chosen(self.disks(), &measured_disks, 1),
            disk_bytes_per_s: chosen(
                total(self.disk_rate),
                &measured.disk_bytes_per_s,
                DISK_BYTES_PER_S,
            ),
            disk_read_bytes_per_s: known(total(self.disk_read_rate), &measured_reads),
            disk_iops: known(total(self.disk_iops), &None),
            disk_bytes: self.disk_bytes(measured),
            stored_bytes_per_s_max: known(self.broker_rate, &measured.stored_bytes_per_s_max),
            saturated_millicores: measured
                .saturated_millicores
                .filter(|_| self.broker_rate.is_none() && self.c_lead.is_none()),
            cpu_quota_millicores: known(self.cpu_quota, &measured_quota),
            nic_bytes_per_s: Sourced::flag_or(self.nic, NIC_BYTES_PER_S),
            cores: chosen(self.cores, &measured.cores, CORES),
            memory_bytes: chosen(
                self.memory.map(|size| size.0),
                &measured.memory_bytes,
                MEMORY_BYTES,
            ),
            partitions_max: Sourced::flag_or(self.partitions_per_broker, PARTITIONS_PER_BROKER),
            partition_memory_bytes: chosen(
                self.partition_memory.map(|size| size.0),
                &measured.partition_memory_bytes,
                PARTITION_MEMORY_BYTES,
            ),
            ack_buffer_bytes: known(self.ack_buffer_bytes, &None),
            written_bytes_per_mb: factor(
                self.write_factor,
                &measured.written_bytes_per_mb,
                written_source,
            ),
            // The sizing model checks that a measured write factor came from disk writes of about the planned size. That check assumes
            // Corelog's write path, so 0 turns it off for other products.
            measured_gather_bytes: if measured.is_other_product {
                0
            } else {
                measured.gathered_bytes.unwrap_or(u64::MAX)
            },
            wire_bytes_per_mb: factor(
                self.wire_factor,
                &measured.wire_bytes_per_mb,
                Source::Derived,
            ),
            cost: self.unit_costs(measured, demand),
            offer: self.offer,
        }
    }

    /// Fails unless flags or reports give the remote broker's cores, memory and disks. Measured costs combined with default hardware would give
    /// a broker count that is right for neither machine.
    fn check_remote(&self, measured: &Measured, lacks_space: bool) -> Result<(), SizeError> {
        let lacking = [
            ("--cores", self.cores.is_none() && measured.cores.is_none()),
            (
                "--memory",
                self.memory.is_none() && measured.memory_bytes.is_none(),
            ),
            (
                "--disk-rate",
                self.disk_rate.is_none() && measured.disk_bytes_per_s.is_none(),
            ),
            ("--disk-space", lacks_space),
        ];
        let flags: Vec<_> = lacking
            .iter()
            .filter(|flag| flag.1)
            .map(|flag| flag.0)
            .collect();
        // The disk space alone can be solved for.
        if matches!(flags[..], [] | ["--disk-space"]) {
            return Ok(());
        }
        Err(SizeError::RemoteBroker {
            flags: flags.join(", "),
        })
    }

    fn unit_costs(&self, measured: &Measured, demand: &Demand) -> UnitCosts {
        // A given cost per byte includes its requests. A run's cost includes only as many as it had.
        let more_requests = measured.cost_request_bytes.map_or(0.0, |size| {
            1.0 - demand.sized_request_bytes() as f64 / size as f64
        });
        let per_request =
            |flag: Option<u64>, of_run: &Option<Sourced<u64>>, ns: u64| match (flag, of_run) {
                (Some(_), _) => IN_THE_BYTES,
                (None, Some(_)) => (ns as f64 * more_requests.max(0.0)) as u64,
                (None, None) => ns,
            };
        // A given cost per byte also includes the fan-out, and another product has no shards.
        let fan_out_factor = if self.c_lead.is_some() || measured.is_other_product {
            Sourced::new(0.0, Source::Derived)
        } else {
            chosen(None, &measured.fan_out_factor, 1.0)
        };
        let replicated =
            |ns: u64| (ns as f64 * replica_share(demand.stored_batch_bytes() as f64)) as u64;
        UnitCosts {
            fan_out_factor,
            curve: measured.cpu_curve.clone().filter(|_| self.c_lead.is_none()),
            lead_ns_per_gb: chosen(
                self.c_lead,
                &measured.lead_ns_per_gb,
                with_decompression(LEAD_NS_PER_GB, demand),
            ),
            fetch_ns_per_gb: chosen(self.c_fetch, &measured.fetch_ns_per_gb, FETCH_NS_PER_GB),
            send_ns_per_gb: chosen(
                self.c_send,
                &measured.send_ns_per_gb,
                replicated(FETCH_NS_PER_GB),
            ),
            follow_ns_per_gb: chosen(
                self.c_follow,
                &measured.follow_ns_per_gb,
                replicated(LEAD_NS_PER_GB),
            ),
            cold_ns_per_gb: chosen(self.c_cold, &measured.cold_ns_per_gb, FETCH_NS_PER_GB),
            tls_ns_per_gb: match self.c_tls {
                Some(flag) => Some(Sourced::new(flag, Source::Flag)),
                None => measured.tls_ns_per_gb.clone().filter(|_| self.tls),
            },
            request_ns: chosen(
                self.c_request,
                &measured.request_ns,
                per_request(self.c_lead, &measured.lead_ns_per_gb, REQUEST_NS),
            ),
            fetch_request_ns: chosen(
                self.c_fetch_request,
                &measured.fetch_request_ns,
                per_request(self.c_fetch, &measured.fetch_ns_per_gb, FETCH_REQUEST_NS),
            ),
            partition_ns_per_s: chosen(
                self.c_partition,
                &measured.partition_ns_per_s,
                IN_THE_BYTES,
            ),
        }
    }
}

/// Each replica needs a different broker, so the broker count must be at least the replication factor.
pub fn check_replication_factor(demand: &Demand, brokers: Option<u64>) -> Result<(), SizeError> {
    match brokers {
        Some(brokers) if brokers < demand.brokers_min() => {
            Err(SizeError::ReplicationFactorAboveBrokers {
                replication_factor: demand.brokers_min(),
                brokers,
            })
        }
        _ => Ok(()),
    }
}
