//! Measures the write factor (bytes written to disk per payload byte) for several batch sizes.
//!
//! Small batches reach their segment files only after they are acknowledged: within `flush.ms` from the ack buffer (a mapped file), and much
//! later from the journal (the shard's write-ahead log). A short run would miss those writes. Each run therefore ends with a "flush": it
//! produces to every partition a batch that is large enough to bypass the journal. A segment is written in order, so all earlier batches are
//! written when that batch is: before its ack or, with an ack buffer, within `flush.ms`. The flush's payload is subtracted from the written
//! bytes. Its framing and padding are not, which makes the factor slightly too high.

use std::time::Duration;

use corelog_report::model::run::Report;
use corelog_report::model::unit_costs::{Measurement, WriteFactor};

use super::error::UnitCostsError;
use super::flags::UnitCostsArgs;
use super::measurement::{self, Measures, Shape, run_arguments};
use super::quiet::Quiet;
use crate::commands::run;
use crate::input::interrupt::Interrupt;
use crate::input::quantity::Bytes;
use crate::kafka::client::cluster::{Cluster, Settings, Topic};

const BATCH_BYTES: [u64; 6] = [1_024, 4_096, 16_384, 32_768, 131_072, 1_000_000];

/// The runs use at least this many partitions. With fewer, each disk write is larger, so the factor would be too low for a larger topic.
const PARTITIONS_MIN: u32 = 100;

const FLUSH_BATCH_BYTES_MIN: u64 = 65_536;
/// Fits the default `message.max.bytes`, and exceeds the 512 KiB at which a broker always writes a partition's pending batches to its segment.
const FLUSH_BATCH_BYTES_MAX: u64 = 1_000_000;
const FLUSH_DURATION_MIN: Duration = Duration::from_millis(200);
/// How long to wait for the broker to write the log bytes that it still holds in its ack buffers (page-cache files): the default `flush.ms`.
pub const ACK_BUFFER_WAIT: Duration = Duration::from_secs(1);
/// The run that forces each partition's pending batches to disk is tried up to this many times, because it can miss a partition with a slow leader.
const FLUSH_ATTEMPTS_MAX: usize = 5;

pub struct DiskWrites<'a> {
    pub flags: &'a UnitCostsArgs,
    pub interrupt: &'a Interrupt,
    pub quiet: &'a Quiet<'a>,
    pub rate_bytes_per_s: u64,
}

/// The write factors from small batches to large ones, or the reason why they could not be measured.
pub type WriteFactors = Result<Vec<WriteFactor>, String>;

impl DiskWrites<'_> {
    /// Measures the write factors on a temporary topic. Also returns the measurement of each run.
    pub fn measure(&self) -> Result<(WriteFactors, Vec<Measurement>), UnitCostsError> {
        let name = format!("corelog-perf-writes-{:08x}", rand::random::<u32>());
        let cluster = Cluster::connect(&self.flags.bootstrap)?;
        self.quiet.wait()?;
        cluster.create_topic(&name, self.partitions(), 1, &[])?;
        let measured = self.with_topic(&cluster, &name);
        let deleted = cluster.delete_topic(&name);
        let outcome = outcome(measured)?;
        deleted?;
        Ok(outcome)
    }

    fn partitions(&self) -> u32 {
        self.flags.partitions.max(PARTITIONS_MIN)
    }

    fn with_topic(
        &self,
        cluster: &Cluster,
        name: &str,
    ) -> Result<(Vec<WriteFactor>, Vec<Measurement>), UnitCostsError> {
        let topic = cluster.await_topic(name, self.partitions())?;
        let brokers = cluster.brokers()?;
        let settings = brokers
            .first()
            .and_then(|(id, _)| cluster.broker_settings(*id).ok());
        let settings = settings.unwrap_or_default();
        let flush = self.flush_shape(name, flush_batch_bytes(&settings));
        let write_all = || {
            let flush_bytes = self.flush(cluster, &topic, &flush)?;
            if number(&settings, "log.ack.buffer.bytes") > 0 {
                std::thread::sleep(ACK_BUFFER_WAIT);
            }
            Ok::<_, UnitCostsError>(flush_bytes)
        };
        // Write to every partition before measuring. The first write creates a partition's files, which must not count in the write factor.
        write_all()?;
        let (mut table, mut measurements) = (Vec::new(), Vec::new());
        for batch_bytes in BATCH_BYTES {
            let shape = Shape {
                name: format!("write factor: batches of {}", Bytes(batch_bytes)),
                rate_bytes_per_s: Some(self.rate_bytes_per_s),
                duration: (self.flags.duration / 2).max(FLUSH_DURATION_MIN),
                batch_bytes,
                ..flush.clone()
            };
            let arguments = run_arguments(self.flags, &shape)?;
            let (ran, used) = run::metered(&arguments, &self.flags.bootstrap, || {
                let (measurement, report) = measurement::run(self.flags, &shape, self.interrupt)?;
                Ok::<_, UnitCostsError>((measurement, acked_bytes(&report), write_all()?))
            })?;
            let (measurement, payload_bytes, flush_bytes) = ran?;
            let written_bytes = used.broker.and_then(|broker| broker.disk_written_bytes);
            table.push(WriteFactor {
                batch_bytes,
                written_per_byte: factor(written_bytes.unwrap_or(0), flush_bytes, payload_bytes),
                partitions: shape.partitions,
                produced_mb_per_s: measurement.produced_mb_per_s,
            });
            measurements.push(measurement);
        }
        Ok((table, measurements))
    }

    /// The parameters of a flush run, which forces each partition's pending batches to disk by producing one large batch to it. The run sends one
    /// extra batch, because its last batch may not be full.
    fn flush_shape(&self, topic: &str, batch_bytes: u64) -> Shape {
        let bytes = (u64::from(self.partitions() + 1) * batch_bytes) as f64;
        let duration =
            Duration::from_secs_f64(bytes / self.rate_bytes_per_s as f64).max(FLUSH_DURATION_MIN);
        Shape {
            name: "write factor: flushing".to_owned(),
            rate_bytes_per_s: Some((bytes / duration.as_secs_f64()) as u64),
            duration,
            batch_bytes,
            has_consumer: false,
            partitions: self.partitions(),
            topic: Some(topic.to_owned()),
            reads_back: false,
            replication_factor: 1,
            measures: Measures::DiskWrites,
        }
    }

    /// Repeats the flush run until every partition has received a large batch. Returns the payload bytes that this produced.
    fn flush(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        shape: &Shape,
    ) -> Result<u64, UnitCostsError> {
        let before = cluster.end_offsets(topic)?;
        let mut payload_bytes = 0;
        for _ in 0..FLUSH_ATTEMPTS_MAX {
            let (_, report) = measurement::run(self.flags, shape, self.interrupt)?;
            payload_bytes += acked_bytes(&report);
            let records_min = shape.batch_bytes / 2 / report.workload.message_size as u64;
            let after = cluster.end_offsets(topic)?;
            let mut added = after.iter().zip(&before).map(|(end, start)| end - start);
            if added.all(|records| records >= records_min as i64) {
                return Ok(payload_bytes);
            }
        }
        Err(UnitCostsError::FlushIncomplete {
            attempts: FLUSH_ATTEMPTS_MAX,
        })
    }
}

/// The acknowledged payload of the whole run, including acks that arrived after the measured window.
fn acked_bytes(report: &Report) -> u64 {
    report.audit.records_acked * report.workload.message_size as u64
}

/// The value of the broker's numeric config `name`, or 0 if the broker does not report it.
fn number(broker: &Settings, name: &str) -> u64 {
    let value = broker
        .get(name)
        .and_then(|value| value.as_ref()?.parse().ok());
    value.unwrap_or(0)
}

fn flush_batch_bytes(broker: &Settings) -> u64 {
    number(broker, "log.journal.bypass.bytes")
        .saturating_mul(2)
        .clamp(FLUSH_BATCH_BYTES_MIN, FLUSH_BATCH_BYTES_MAX)
}

fn factor(written_bytes: u64, flush_bytes: u64, payload_bytes: u64) -> f64 {
    match payload_bytes {
        0 => 0.0,
        _ => written_bytes.saturating_sub(flush_bytes) as f64 / payload_bytes as f64,
    }
}

/// Turns a `FlushIncomplete` error into missing write factors, so that the other measured costs are still reported.
fn outcome(
    measured: Result<(Vec<WriteFactor>, Vec<Measurement>), UnitCostsError>,
) -> Result<(WriteFactors, Vec<Measurement>), UnitCostsError> {
    match measured {
        Ok((table, measurements)) => Ok((if_complete(table), measurements)),
        Err(error @ UnitCostsError::FlushIncomplete { .. }) => {
            Ok((Err(error.to_string()), Vec::new()))
        }
        Err(error) => Err(error),
    }
}

/// Rejects the whole table if any factor is below 1. A broker writes each byte at least once, so some disk writes were not counted.
fn if_complete(table: Vec<WriteFactor>) -> WriteFactors {
    if table.iter().any(|row| row.written_per_byte < 1.0) {
        return Err("fewer disk writes were visible than bytes produced; needs read access to /proc/PID/io of all brokers, \
                    and logs on a disk"
            .to_owned());
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_back_that_the_flush_causes_counts_but_its_payload_does_not() {
        let (journal, write_back, flush) = (1_100, 1_000, 300);
        assert_eq!(factor(journal + write_back + flush, flush, 1_000), 2.1);
        assert_eq!(factor(0, flush, 1_000), 0.0);
        assert_eq!(factor(flush, 0, 0), 0.0);
    }

    #[test]
    fn the_flush_bypasses_the_journal_of_the_measured_broker() {
        let with = |value: &str| {
            let setting = (
                "log.journal.bypass.bytes".to_owned(),
                Some(value.to_owned()),
            );
            flush_batch_bytes(&Settings::from([setting]))
        };
        assert_eq!(
            ["24576", "100000", "999999999"].map(with),
            [65_536, 200_000, 1_000_000]
        );
        assert_eq!(flush_batch_bytes(&Settings::new()), 65_536);
    }

    #[test]
    fn a_factor_below_one_discards_the_table() {
        let table = |factors: [f64; 2]| {
            let rows = factors.map(|written_per_byte| WriteFactor {
                batch_bytes: 1_024,
                written_per_byte,
                partitions: 100,
                produced_mb_per_s: 50.0,
            });
            if_complete(rows.into())
        };
        assert_eq!(table([2.1, 1.02]).unwrap().len(), 2);
        assert!(table([1.05, 0.51]).is_err());
    }

    #[test]
    fn a_failed_flush_loses_only_the_write_factors() {
        let (table, _) = outcome(Err(UnitCostsError::FlushIncomplete { attempts: 5 })).unwrap();
        assert!(table.unwrap_err().contains("lower --rate"));
        assert!(outcome(Err(UnitCostsError::Interrupted)).is_err());
    }
}
