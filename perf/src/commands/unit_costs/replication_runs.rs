//! Measures the CPU cost of replication: c_send (the leader's cost per follower) and c_follow (each follower's cost). The extra cost of
//! replication factor 3 over 1, with leaders spread evenly, gives their sum. To split that sum, one broker leads all partitions, first alone and
//! then with two followers. Brokers are busier in these two runs and so spend less CPU per byte, so the runs give only the ratio of the two costs.

use corelog_report::model::run::Report;
use corelog_report::model::unit_costs::{
    ByteCheck, Check, Costs, Measurement, Part, ReplicaCost, ReplicationCosts,
};

use super::disk_writes::ACK_BUFFER_WAIT;
use super::error::UnitCostsError;
use super::flags::UnitCostsArgs;
use super::measurement::{self, Shape, run_arguments};
use super::quiet::Quiet;
use crate::commands::run;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::connection::security;
use crate::probe::broker_metrics::MetricsUrl;

const REPLICATION_FACTOR: u16 = 3;
const FOLLOWERS: f64 = REPLICATION_FACTOR as f64 - 1.0;

pub struct ReplicationRuns<'a> {
    /// The flags, changed so that the broker that will lead all partitions is the bootstrap server and comes first in each report.
    flags: UnitCostsArgs,
    interrupt: &'a Interrupt,
    quiet: &'a Quiet<'a>,
    cluster: Cluster,
    brokers: Vec<i32>,
    /// The highest produce rate for the runs in which one broker leads all partitions.
    led_bytes_per_s_max: u64,
    measurements: Vec<Measurement>,
}

/// The resource use of one run, per GB of payload.
struct Used {
    first_cpu_s: f64,
    others_cpu_s: f64,
    written_gb: f64,
    between_brokers_gb: f64,
    framed_gb: f64,
}

impl<'a> ReplicationRuns<'a> {
    /// Prepares the runs. Returns None if there are too few brokers, if `--broker-pid` measures only one, or if no metrics endpoint identifies
    /// the leading broker's node. `cluster_bytes_per_s` is a produce rate that the cluster sustains easily.
    pub fn of(
        flags: &UnitCostsArgs,
        interrupt: &'a Interrupt,
        quiet: &'a Quiet<'a>,
        cluster_bytes_per_s: f64,
    ) -> Result<Option<Self>, UnitCostsError> {
        let cluster = Cluster::connect(&flags.bootstrap)?;
        let (brokers, addresses): (Vec<_>, Vec<_>) = cluster.brokers()?.into_iter().unzip();
        if brokers.len() < REPLICATION_FACTOR.into() || flags.broker_pid.is_some() {
            return Ok(None);
        }
        let (mut broker_metrics, mut led_bytes_per_s_max) =
            (flags.broker_metrics.clone(), u64::MAX);
        if !broker_metrics.is_empty() {
            let is_of_leader = |url: &MetricsUrl| matches!(url.machine(&security()), Ok(Some(machine)) if machine.node_id == brokers[0]);
            let Some(leader) = broker_metrics.iter().position(is_of_leader) else {
                return Ok(None);
            };
            broker_metrics.swap(0, leader);
            // Brokers on separate machines: a single leader can sustain only its share of the cluster's rate.
            led_bytes_per_s_max = cluster_bytes_per_s as u64 / brokers.len() as u64;
        }
        Ok(Some(Self {
            led_bytes_per_s_max,
            flags: UnitCostsArgs {
                bootstrap: addresses[0].0.clone(),
                broker_metrics,
                ..flags.clone()
            },
            interrupt,
            quiet,
            cluster,
            brokers,
            measurements: Vec::new(),
        }))
    }

    /// Measures the replication costs with three runs for each batch size in `fitted` (largest first), and validates them with one run of `mixed`.
    /// `known` has the costs without replication.
    pub fn measure(
        mut self,
        fitted: &[Shape],
        mixed: &Shape,
        known: &Costs,
    ) -> Result<(ReplicationCosts, Vec<Measurement>), UnitCostsError> {
        let costs = fitted
            .iter()
            .map(|it| self.cost_of(it, known))
            .collect::<Result<Vec<_>, _>>()?;
        let cost = ReplicaCost::at(&costs, mixed.batch_bytes).expect("several sizes are measured");
        let (used, measurement) = self.run_spread(mixed)?;
        let mut parts = known.parts(&measurement.load());
        let copied_gb_per_s = FOLLOWERS * measurement.load().produced_gb_per_s;
        parts.extend(
            [
                ("sent to followers", cost.send_cpu_s_per_gb),
                ("followed", cost.follow_cpu_s_per_gb),
            ]
            .map(|(what, cpu_s)| Part {
                what: what.to_owned(),
                cores: copied_gb_per_s * cpu_s,
            }),
        );
        let replication = ReplicationCosts {
            brokers: self.brokers.len(),
            costs,
            check: Check::of_parts(parts, measurement.broker_cores),
            byte_checks: vec![
                ByteCheck::of(
                    "written",
                    f64::from(REPLICATION_FACTOR) * cost.written_per_byte,
                    used.written_gb,
                ),
                ByteCheck::of(
                    "between brokers",
                    FOLLOWERS * cost.wire_per_byte,
                    used.between_brokers_gb,
                ),
            ],
        };
        Ok((replication, self.measurements))
    }

    fn cost_of(&mut self, shape: &Shape, known: &Costs) -> Result<ReplicaCost, UnitCostsError> {
        let (alone, followed) = (
            self.run_led_by_one(shape, 1)?,
            self.run_led_by_one(shape, REPLICATION_FACTOR)?,
        );
        let send = (followed.first_cpu_s - alone.first_cpu_s).max(0.0);
        let follow = (followed.others_cpu_s - alone.others_cpu_s).max(f64::MIN_POSITIVE);
        let (spread, measurement) = self.run_spread(shape)?;
        let more_cores = (measurement.broker_cores - known.cores(&measurement.load())).max(0.0);
        let both = more_cores / measurement.load().produced_gb_per_s / FOLLOWERS;
        Ok(ReplicaCost {
            batch_bytes: shape.batch_bytes,
            send_cpu_s_per_gb: both * (send / (send + follow)),
            follow_cpu_s_per_gb: both * (follow / (send + follow)),
            written_per_byte: spread.written_gb / f64::from(REPLICATION_FACTOR),
            wire_per_byte: spread.between_brokers_gb / FOLLOWERS,
            framed_per_byte: spread.framed_gb,
        })
    }

    fn run_spread(&mut self, shape: &Shape) -> Result<(Used, Measurement), UnitCostsError> {
        self.quiet.wait()?;
        let topic = temporary_name();
        (self.cluster).create_topic(&topic, shape.partitions, REPLICATION_FACTOR, &[])?;
        let used = self.run_and_delete(
            topic,
            Shape {
                name: format!("{}, replication factor {REPLICATION_FACTOR}", shape.name),
                replication_factor: REPLICATION_FACTOR,
                ..shape.clone()
            },
        )?;
        Ok((used, self.measurements.last().expect("it has run").clone()))
    }

    fn run_led_by_one(
        &mut self,
        shape: &Shape,
        replication_factor: u16,
    ) -> Result<Used, UnitCostsError> {
        self.quiet.wait()?;
        let topic = temporary_name();
        self.cluster.create_topic_on(
            &topic,
            shape.partitions,
            &self.brokers[..replication_factor.into()],
        )?;
        self.run_and_delete(
            topic,
            Shape {
                name: format!(
                    "{}, one leader, {} followers",
                    shape.name,
                    replication_factor - 1
                ),
                rate_bytes_per_s: shape
                    .rate_bytes_per_s
                    .map(|rate| rate.min(self.led_bytes_per_s_max)),
                replication_factor,
                ..shape.clone()
            },
        )
    }

    fn run_and_delete(&mut self, topic: String, mut shape: Shape) -> Result<Used, UnitCostsError> {
        shape.topic = Some(topic.clone());
        let used = self.run(&topic, &shape);
        let deleted = self.cluster.delete_topic(&topic);
        used.and_then(|used| Ok(deleted.map(|()| used)?))
    }

    /// Disk writes count over the whole run and until the ack buffers are empty. The measured window
    /// is only a few of their flushes long, so it would miss up to one flush in five.
    fn run(&mut self, topic: &str, shape: &Shape) -> Result<Used, UnitCostsError> {
        let topic = self.cluster.await_topic(topic, shape.partitions)?;
        let arguments = run_arguments(&self.flags, shape)?;
        let (ran, whole) = run::metered(&arguments, &self.flags.bootstrap, || {
            let ran = measurement::run(&self.flags, shape, self.interrupt);
            std::thread::sleep(ACK_BUFFER_WAIT);
            ran
        })?;
        let (measurement, report) = ran?;
        self.measurements.push(measurement);
        // The log also has the records of attempts that missed their rate.
        let record_count: i64 = self.cluster.end_offsets(&topic)?.iter().sum();
        let payload_bytes = record_count as f64 * report.workload.message_size as f64;
        let written_bytes = whole.broker.and_then(|used| used.disk_written_bytes);
        written_bytes
            .and_then(|bytes| Used::of(&report, self.brokers.len(), bytes as f64 / payload_bytes))
            .ok_or(UnitCostsError::NoCpu)
    }
}

fn temporary_name() -> String {
    format!("corelog-perf-copies-{:08x}", rand::random::<u32>())
}

impl Used {
    /// Extracts the resource use from a run's report. None unless all brokers were measured.
    fn of(report: &Report, broker_count: usize, written_gb: f64) -> Option<Self> {
        let step = report
            .steps
            .first()
            .filter(|it| it.cpu.brokers.len() == broker_count)?;
        let (cpu, network) = (&step.cpu, &step.network);
        let first_cpu_s = cpu.brokers[0].used.as_ref()?.cpu_s / cpu.payload_gb;
        let of_clients = network.client_sent_bytes + network.client_received_bytes;
        let between_bytes = match cpu.broker.as_ref()?.replication_sent_bytes {
            Some(bytes) => bytes,
            // No replication metric, so the brokers are local. Take the loopback interface's traffic minus the client's.
            None => network
                .interface
                .as_ref()?
                .sent_bytes
                .saturating_sub(of_clients),
        };
        Some(Self {
            first_cpu_s,
            others_cpu_s: cpu.broker_cpu_s_per_gb? - first_cpu_s,
            written_gb,
            between_brokers_gb: between_bytes as f64 / 1e9 / cpu.payload_gb,
            framed_gb: step.wire_mb_per_s / step.sent_mb_per_s,
        })
    }
}
