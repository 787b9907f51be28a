//! The flags of `size`, what is assumed without them, and what they must not say together.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use corelog_sizing::broker_capacity::BrokerCapacity;
use corelog_sizing::cpu::UnitCosts;
use corelog_sizing::defaults::{
    CACHED_S, CONSUMER_BYTES_PER_S, COPIES, CORES, DISK_BYTES_PER_S, FETCH_NS_PER_GB, IN_THE_BYTES,
    LEAD_NS_PER_GB, MEMORY_BYTES, MESSAGE_BYTES, NIC_BYTES_PER_S, PARTITION_MEMORY_BYTES,
    PARTITIONS_PER_BROKER, RACKS, REQUEST_BYTES, RETENTION_S, SEGMENT_BYTES, UTILISATION_MAX,
};
use corelog_sizing::demand::{Demand, INGEST_BYTES_PER_S_MAX, partitions_for};
use corelog_sizing::machines::{Field, Machine, TrafficPrice, traffic_price};
use corelog_sizing::measured::Measured;
use corelog_sizing::source::{Source, Sourced};

use super::error::SizeError;
use super::flag_values::seconds;
use super::tiering_flags::TieringArgs;
use crate::input::quantity::{self, Bytes, Percent, QuantityError, Rate};

/// Below this value, `--headroom` was probably meant as the share that stays free.
const HEADROOM_DOUBTFUL_MAX: Percent = Percent { hundredths: 5_000 };

#[derive(Args)]
pub struct SizeArgs {
    /// Print the reference estimate (1 million 1 KB messages per second, retained for 7 days, replication factor 3) line by line.
    /// With --from, also calculate it with measured inputs
    #[arg(long = "reference", alias = "walkthrough", conflicts_with_all = ["DemandArgs", "BrokerArgs"])]
    pub walkthrough: bool,
    #[command(flatten)]
    pub demand: DemandArgs,
    #[command(flatten)]
    pub broker: BrokerArgs,
    /// Read measured inputs from a report, or from all reports in a directory; may be repeated. A `run` report supplies the broker's
    /// throughput, machine and CPU costs. A `unit-costs` report supplies all CPU and partition costs, and the write factor
    /// for --batch-bytes. A `versus` report sizes both sides. Flags override reports
    #[arg(long, value_name = "PATH", help_heading = "Broker")]
    pub from: Vec<PathBuf>,
    /// The case of a `versus` report to size [default: its first case]
    #[arg(long, value_name = "NAME", requires = "from", help_heading = "Broker")]
    pub case: Option<String>,
    /// The most that a broker may use of each resource, also after the loss of a broker or a rack; 70% leaves 30% free [default: 70%]
    #[arg(long, alias = "max-utilisation", value_name = "PERCENT", value_parser = quantity::percent, allow_hyphen_values = true, help_heading = "Broker")]
    pub max_utilization: Option<Percent>,
    /// The same as --max-utilization: the share that may be used, not the share that stays free
    #[arg(long, conflicts_with = "max_utilization", value_name = "PERCENT", value_parser = quantity::percent, allow_hyphen_values = true, help_heading = "Broker")]
    pub headroom: Option<Percent>,
    /// Rank the machine types in this CSV or YAML file by monthly cost. Columns: name, price_per_month or price_per_hour, and optionally
    /// cores, memory, disk_space, disk_rate, disk_iops, nic, storage_price_per_gb_month and cross_rack_price_per_gb. Units go in the
    /// cells or in the headers, as in "memory (GiB)". Flags fill the file's gaps
    #[arg(
        long,
        value_name = "FILE",
        requires = "ingest",
        conflicts_with = "walkthrough",
        help_heading = "Cost"
    )]
    pub machines: Option<PathBuf>,
    /// Price of traffic between racks, such as 0.02/GB; add up the charges for both directions
    #[arg(long, value_name = "PRICE", requires = "machines", value_parser = traffic_price, allow_hyphen_values = true, help_heading = "Cost")]
    pub cross_rack_price: Option<TrafficPrice>,
    /// Print JSON instead of text
    #[arg(long)]
    pub json: bool,
    /// Also write an HTML report with a chart to this file
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    #[command(flatten)]
    pub tiering: TieringArgs,
}

impl SizeArgs {
    pub fn utilisation_max(&self) -> Percent {
        self.max_utilization
            .or(self.headroom)
            .unwrap_or(UTILISATION_MAX)
    }

    pub fn headroom_warning(&self) -> Option<String> {
        let used = self.headroom?;
        let hundredths = Percent::ALL.hundredths - used.hundredths;
        (used.hundredths < HEADROOM_DOUBTFUL_MAX.hundredths).then(|| {
            format!(
                "--headroom is the share that may be used. To keep {used} free, set --max-utilization {}%.",
                f64::from(hundredths) / 100.0
            )
        })
    }
}

#[derive(Args)]
#[command(next_help_heading = "Load")]
pub struct DemandArgs {
    /// Average produce rate before compression: 200MB/s, or 1Mmsg/s with --message-size [default with --brokers: the highest]
    #[arg(long, value_name = "RATE", value_parser = ingest, allow_hyphen_values = true)]
    pub ingest: Option<Ingest>,
    /// Size of a message [default: 1KB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub message_size: Option<Bytes>,
    /// Peak rate divided by the average rate, such as 1.5 [default: 1]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub peak_factor: Option<f64>,
    /// Size before compression divided by the size after it, such as 3 [default: 1]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub compression_ratio: Option<f64>,
    /// Replicas per partition, including the leader [default: 3]
    #[arg(long = "replication-factor", aliases = ["replication", "copies"], value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100), allow_hyphen_values = true)]
    pub copies: Option<u64>,
    /// Racks or availability zones that the brokers are spread over; 1 if they have no broker.rack [default: 3]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=10_000), allow_hyphen_values = true)]
    pub racks: Option<u64>,
    /// Retention time [default: 7d]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, allow_hyphen_values = true)]
    pub retention: Option<Duration>,
    /// Consumer groups that each read all records [default: 1]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(0..=10_000), allow_hyphen_values = true)]
    pub readers: Option<u64>,
    /// How many of the --readers lag behind and read from disk [default: 0]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(0..=10_000), allow_hyphen_values = true)]
    pub cold_readers: Option<u64>,
    /// Size of a Produce request before compression; affects disk IOPS, and CPU if c_request is set [default: 1MB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub request_size: Option<Bytes>,
    /// Typical size of a record batch after compression, which can be far below batch.size. Small batches are written to disk twice.
    /// Selects the write factor from the --from reports [default: large batches]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub batch_bytes: Option<Bytes>,
    /// Produce rate of the busiest topic [default: all of --ingest]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub topic_ingest: Option<u64>,
    /// Rate that one consumer can process [default: 50MB/s]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub consumer_rate: Option<u64>,
    /// Total partitions of all topics, not counting replicas [default: enough for --consumer-rate and for an even spread]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100_000_000), allow_hyphen_values = true)]
    pub partitions: Option<u64>,
    /// Size of a segment file [default: 1GB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub segment_bytes: Option<Bytes>,
    /// How much of the newest data stays in memory for consumers and followers [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, allow_hyphen_values = true)]
    pub cached: Option<Duration>,
}

#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Broker")]
pub struct BrokerArgs {
    /// Calculate the highest ingest and the longest retention of this many brokers; --ingest is then optional
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=1_000_000), allow_hyphen_values = true)]
    pub brokers: Option<u64>,
    /// Sequential write rate of a broker's disks [default: 500MB/s]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub disk_rate: Option<u64>,
    /// Read rate of a broker's disks, if reads have a limit of their own [default: from a --from run with replay consumers, or reads share --disk-rate]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub disk_read_rate: Option<u64>,
    /// Operations per second of a broker's disks, such as 3000 [default: unlimited]
    #[arg(long, alias = "iops", value_name = "COUNT", value_parser = value_parser!(u64).range(1..=1_000_000_000), allow_hyphen_values = true)]
    pub disk_iops: Option<u64>,
    /// The most that a broker stores as leader and follower together [default: what a saturated broker reached in the --from runs]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub broker_rate: Option<u64>,
    /// Disk capacity per broker; required, because it often decides the result
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub disk_space: Option<Bytes>,
    /// Network bandwidth per broker in each direction, such as 1GB/s or 10Gbit/s [default: 1GB/s]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub nic: Option<u64>,
    /// Cores per broker [default: 16]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100_000), allow_hyphen_values = true)]
    pub cores: Option<u64>,
    /// Memory per broker; half of it is the cache, which serves lagging consumers [default: 64GB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub memory: Option<Bytes>,
    /// Maximum replicas per broker [default: 4000]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=10_000_000), allow_hyphen_values = true)]
    pub partitions_per_broker: Option<u64>,
    /// Memory per replica [default: 1MB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub partition_memory: Option<Bytes>,

    /// Bytes that a replica writes to disk per produced byte, such as 1.02; overrides --batch-bytes [default: 1]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub write_factor: Option<f64>,

    /// Bytes sent to each follower per produced byte [default: 1]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub wire_factor: Option<f64>,
    /// Leader CPU time to receive and write produced data [default: 1.2s/GB]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_lead: Option<u64>,
    /// Leader CPU time to serve a consumer from memory [default: 0.5s/GB]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_fetch: Option<u64>,
    /// Leader CPU time to send data to one follower [default: 0.5s/GB]
    #[arg(long, value_name = "COST", value_parser = quantity::cpu_ns_per_gb, allow_hyphen_values = true)]
    pub c_send: Option<u64>,
    /// Follower CPU time to receive and write data [default: 1.2s/GB]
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
    /// CPU time per Produce request, in addition to c_lead, such as 40us [default: 0, included in c_lead]
    #[arg(long, value_name = "TIME", value_parser = quantity::cpu_ns, allow_hyphen_values = true)]
    pub c_request: Option<u64>,
    /// CPU time to deliver one Produce request's data to a consumer, in addition to c_fetch [default: 0, included in c_fetch]
    #[arg(long, value_name = "TIME", value_parser = quantity::cpu_ns, allow_hyphen_values = true)]
    pub c_fetch_request: Option<u64>,
    /// CPU time per replica and second [default: 0]
    #[arg(long, value_name = "TIME", value_parser = quantity::cpu_ns, allow_hyphen_values = true)]
    pub c_partition: Option<u64>,
}

/// What producers send, counted either way.
#[derive(Clone, Copy, Debug)]
pub enum Ingest {
    BytesPerS(u64),
    MessagesPerS(u64),
}

/// A rate without what only a run has: its own maximum.
fn ingest(text: &str) -> Result<Ingest, String> {
    match text.parse() {
        Ok(Rate::Bytes(bytes_per_s)) => Ok(Ingest::BytesPerS(bytes_per_s)),
        Ok(Rate::Records(messages_per_s)) => Ok(Ingest::MessagesPerS(messages_per_s)),
        Ok(Rate::Max | Rate::PercentOfMax(_))
        | Err(QuantityError::NoUnit { .. } | QuantityError::UnknownUnit { .. }) => {
            quantity::bytes_per_s(text)
                .map(Ingest::BytesPerS)
                .map_err(|_| {
                    format!(
                        "'{text}' is not an ingest rate; use a value such as 200MB/s or 1Mmsg/s"
                    )
                })
        }
        Err(error) => Err(error.to_string()),
    }
}

impl DemandArgs {
    /// Fills in what is assumed and refuses what contradicts itself. With `has_brokers`, the ingest may be left open.
    pub fn demand(&self, has_brokers: bool) -> Result<Demand, SizeError> {
        let message_bytes = Sourced::flag_or(self.message_size.map(|size| size.0), MESSAGE_BYTES);
        let (ingest, ingest_source) = match (self.ingest, self.topic_ingest) {
            (None, None) if has_brokers => (1, Source::Derived),
            _ => (self.ingest_bytes_per_s()?, Source::Flag),
        };
        let readers = Sourced::flag_or(self.readers, 1);
        let peak_factor = Sourced::flag_or(self.peak_factor, 1.0);
        let segment_bytes = Sourced::flag_or(self.segment_bytes.map(|size| size.0), SEGMENT_BYTES);
        if message_bytes.value > segment_bytes.value {
            return Err(SizeError::MessageAboveSegment);
        }
        let topic_ingest = match self.topic_ingest {
            Some(topic) if topic > ingest => return Err(SizeError::TopicAboveIngest),
            Some(topic) => Sourced::new(topic, Source::Flag),
            None => Sourced::new(ingest, Source::Derived),
        };
        let consumer = Sourced::flag_or(self.consumer_rate, CONSUMER_BYTES_PER_S);
        let needed = partitions_for(topic_ingest.value, peak_factor.value, consumer.value);
        let partitions = match self.partitions {
            Some(got) if got < needed && readers.value > 0 => {
                return Err(SizeError::TooFewPartitions { got, needed });
            }
            Some(partitions) => Sourced::new(partitions, Source::Flag),
            None => Sourced::new(
                partitions_for(ingest, peak_factor.value, consumer.value),
                Source::Derived,
            ),
        };
        let cold_readers = Sourced::flag_or(self.cold_readers, 0);
        if cold_readers.value > readers.value {
            return Err(SizeError::ColdAboveReaders {
                cold: cold_readers.value,
                readers: readers.value,
            });
        }
        Ok(Demand {
            ingest_bytes_per_s: Sourced::new(ingest, ingest_source),
            message_bytes,
            peak_factor,
            compression_ratio: Sourced::flag_or(self.compression_ratio, 1.0),
            copies: Sourced::flag_or(self.copies, COPIES),
            racks: Sourced::flag_or(self.racks, RACKS),
            retention_s: Sourced::flag_or(seconds("retention", self.retention)?, RETENTION_S),
            reader_groups: readers,
            cold_reader_groups: cold_readers,
            request_bytes: Sourced::flag_or(self.request_size.map(|size| size.0), REQUEST_BYTES),
            batch_bytes: self
                .batch_bytes
                .map(|size| Sourced::new(size.0, Source::Flag)),
            topic_ingest_bytes_per_s: topic_ingest,
            consumer_bytes_per_s: consumer,
            partitions,
            segment_bytes,
            cached_s: Sourced::flag_or(seconds("cached", self.cached)?, CACHED_S),
            tiering: None,
        })
    }

    fn ingest_bytes_per_s(&self) -> Result<u64, SizeError> {
        let ingest = match (self.ingest, self.message_size) {
            (None, _) => {
                return Err(SizeError::Missing {
                    flag: "ingest",
                    what: "the produce rate, such as 200MB/s, or 1Mmsg/s with --message-size",
                });
            }
            (Some(Ingest::MessagesPerS(_)), None) => {
                return Err(SizeError::Missing {
                    flag: "message-size",
                    what: "--ingest is in messages per second, so give their size, such as 1KB",
                });
            }
            (Some(Ingest::MessagesPerS(messages)), Some(size)) => messages.saturating_mul(size.0),
            (Some(Ingest::BytesPerS(bytes_per_s)), _) => bytes_per_s,
        };
        if ingest > INGEST_BYTES_PER_S_MAX {
            return Err(SizeError::TooLarge {
                flag: "ingest",
                most: "1000TB/s",
            });
        }
        Ok(ingest)
    }
}

impl BrokerArgs {
    /// The values of a machine list replace the flags, which fill its gaps.
    pub fn with_machine(&self, machine: &Machine) -> Self {
        let listed = |field| machine.resources.get(&field).copied();
        Self {
            cores: listed(Field::Cores).or(self.cores),
            memory: listed(Field::Memory).map(Bytes).or(self.memory),
            disk_space: listed(Field::DiskSpace).map(Bytes).or(self.disk_space),
            disk_rate: listed(Field::DiskRate).or(self.disk_rate),
            disk_iops: listed(Field::DiskIops).or(self.disk_iops),
            nic: listed(Field::Nic).or(self.nic),
            ..self.clone()
        }
    }

    /// A flag comes before a report, a report before what is assumed.
    pub fn capacity(
        &self,
        measured: &Measured,
        demand: &Demand,
    ) -> Result<BrokerCapacity, SizeError> {
        let disk_bytes = known(self.disk_space.map(|size| size.0), &measured.disk_bytes);
        let needs_space = demand.has_fixed_retention();
        let lacks_space = needs_space && disk_bytes.is_none();
        if measured.is_remote {
            self.check_remote(measured, lacks_space)?;
        }
        if lacks_space {
            return Err(SizeError::Missing {
                flag: "disk-space",
                what: "the disk capacity of one broker, such as 20TB",
            });
        }
        let cost = self.unit_costs(measured);
        if self.tls && cost.tls_ns_per_gb.is_none() && !measured.includes_tls {
            return Err(SizeError::Missing {
                flag: "c-tls",
                what: "--tls needs a measured cost, such as from a report of `unit-costs --tls-bootstrap`",
            });
        }
        let per_mb = |factor: Option<f64>, measured| {
            chosen(
                factor.map(|it| (it * 1e6).round() as u64),
                measured,
                1_000_000,
            )
        };
        // --disk-rate describes another disk than the measured one.
        let measured_reads = measured
            .disk_read_bytes_per_s
            .clone()
            .filter(|_| self.disk_rate.is_none());
        Ok(BrokerCapacity {
            disk_bytes_per_s: chosen(self.disk_rate, &measured.disk_bytes_per_s, DISK_BYTES_PER_S),
            disk_read_bytes_per_s: known(self.disk_read_rate, &measured_reads),
            disk_iops: known(self.disk_iops, &None),
            disk_bytes,
            stored_bytes_per_s_max: known(self.broker_rate, &measured.stored_bytes_per_s_max),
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
            written_bytes_per_mb: per_mb(self.write_factor, &measured.written_bytes_per_mb),
            wire_bytes_per_mb: per_mb(self.wire_factor, &measured.wire_bytes_per_mb),
            cost,
        })
    }

    /// Measured costs and an assumed machine would give a count that fits neither, so nothing of the machine may be assumed.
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
        if flags.is_empty() {
            return Ok(());
        }
        Err(SizeError::RemoteBroker {
            flags: flags.join(", "),
        })
    }

    pub fn unit_costs(&self, measured: &Measured) -> UnitCosts {
        UnitCosts {
            lead_ns_per_gb: chosen(self.c_lead, &measured.lead_ns_per_gb, LEAD_NS_PER_GB),
            fetch_ns_per_gb: chosen(self.c_fetch, &measured.fetch_ns_per_gb, FETCH_NS_PER_GB),
            send_ns_per_gb: chosen(self.c_send, &measured.send_ns_per_gb, FETCH_NS_PER_GB),
            follow_ns_per_gb: chosen(self.c_follow, &measured.follow_ns_per_gb, LEAD_NS_PER_GB),
            cold_ns_per_gb: chosen(self.c_cold, &measured.cold_ns_per_gb, FETCH_NS_PER_GB),
            tls_ns_per_gb: match self.c_tls {
                Some(flag) => Some(Sourced::new(flag, Source::Flag)),
                None => measured.tls_ns_per_gb.clone().filter(|_| self.tls),
            },
            request_ns: chosen(self.c_request, &measured.request_ns, IN_THE_BYTES),
            fetch_request_ns: chosen(
                self.c_fetch_request,
                &measured.fetch_request_ns,
                IN_THE_BYTES,
            ),
            partition_ns_per_s: chosen(
                self.c_partition,
                &measured.partition_ns_per_s,
                IN_THE_BYTES,
            ),
        }
    }
}

fn known(flag: Option<u64>, measured: &Option<Sourced<u64>>) -> Option<Sourced<u64>> {
    let flag = flag.map(|value| Sourced::new(value, Source::Flag));
    flag.or_else(|| measured.clone())
}

fn chosen(flag: Option<u64>, measured: &Option<Sourced<u64>>, default: u64) -> Sourced<u64> {
    known(flag, measured).unwrap_or(Sourced::new(default, Source::Default))
}

/// Copies are on different brokers, so there are at least as many brokers.
pub fn check_copies(demand: &Demand, brokers: Option<u64>) -> Result<(), SizeError> {
    match brokers {
        Some(brokers) if brokers < demand.copies.value => Err(SizeError::CopiesAboveBrokers {
            copies: demand.copies.value,
            brokers,
        }),
        _ => Ok(()),
    }
}
