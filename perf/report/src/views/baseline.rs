//! The baselines: what the machine's disk and network do without a broker.

use corelog_perf_engine::baseline::appends::PacedAppends;
use corelog_perf_engine::baseline::disk::DiskBaseline;
use corelog_perf_engine::plural::counted;
use corelog_perf_engine::probe::histogram::LatencySummary;

use crate::document::{Document, Table, View};
use crate::model::run::{Baseline, DiskOutcome, NullLoadOutcome};
use crate::notation::number;

impl View for Baseline {
    fn title(&self) -> String {
        "Baselines".to_owned()
    }

    fn lay_out(&self, out: &mut Document) {
        match &self.disk {
            DiskOutcome::NotMeasured { reason } => {
                out.line(format!("disk: not measured: {reason}"))
            }
            DiskOutcome::Measured(disk) => write_disk(out, disk),
        }
        if let Some(network) = &self.network {
            for rate in &network.streams {
                out.line(format!(
                    "loopback ({}), {}: {} MB/s, {} CPU-s/GB for both ends",
                    network.congestion_control,
                    counted(rate.streams, "stream"),
                    number(rate.mb_per_s),
                    number(rate.cpu_s_per_gb)
                ));
            }
        }
        match &self.null_broker {
            Some(NullLoadOutcome::Measured(null)) => out.line(format!("null broker, same requests from {}: {} MB/s, {} CPU-s/GB for the client, {} CPU-s/GB for the null broker",
                counted(null.producers, "producer"),
                number(null.mb_per_s),
                number(null.client_cpu_s_per_gb),
                number(null.null_broker_cpu_s_per_gb))),
            Some(NullLoadOutcome::NotMeasured { reason }) => {
                out.line(format!("null broker: not measured: {reason}"))
            }
            None => {}
        }
        out.line(format!(
            "memcpy {} GB/s, crc32c {} GB/s on one core",
            number(self.memory.memcpy_gb_per_s),
            number(self.memory.crc32c_gb_per_s)
        ))
    }
}

fn write_disk(out: &mut Document, disk: &DiskBaseline) {
    out.line(format!(
        "disk at {}: O_DIRECT {}; sequential overwrites and reads of a {} MB file, through {}",
        disk.directory.display(),
        if disk.o_direct {
            "on"
        } else {
            "NOT SUPPORTED, so this measures the page cache"
        },
        disk.file_bytes / 1_000_000,
        disk.method.name()
    ));
    let mut table = Table::of_numbers([
        "  block",
        "depth",
        "write MB/s",
        "read MB/s",
        "write p50",
        "write p99",
    ]);
    for (write, read) in disk.writes.iter().zip(&disk.reads) {
        let quantile = |of: fn(&LatencySummary) -> f64| match &write.latency {
            Some(latency) => format!("{} ms", number(of(latency))),
            None => String::new(),
        };
        table.row(
            format!("  {} KiB", write.block_bytes / 1024),
            [
                write.depth.to_string(),
                number(write.mb_per_s),
                number(read.mb_per_s),
                quantile(|latency| latency.p50_ms),
                quantile(|latency| latency.p99_ms),
            ],
        );
    }
    out.table(table);
    if let Some(sustained) = &disk.sustained_write {
        out.line(format!(
            "  sustained write to fresh space: {} MB/s ({} MB in {} s, including fdatasync)",
            number(sustained.mb_per_s),
            sustained.bytes / 1_000_000,
            number(sustained.seconds)
        ));
        for disk in &sustained.disks {
            let (directory, rate) = (disk.directory.display(), number(disk.mb_per_s));
            out.line(format!("    of that at {directory}: {rate} MB/s"));
        }
    }
    if let Some(sync) = &disk.fdatasync {
        out.line(format!("  fdatasync after 64 KiB: {}", quantiles(sync)));
    }
    write_appends(out, &disk.appends)
}

fn write_appends(out: &mut Document, appends: &PacedAppends) {
    out.line(format!(
        "  appends of {} KiB, {} per second, synced every {} KiB: {}",
        appends.append_bytes / 1024,
        appends.appends_per_s,
        appends.synced_every_bytes / 1024,
        quantiles(&appends.latency)
    ));
    if let Some(wake_up) = &appends.wake_up {
        out.line(format!(
            "  wake-up delay of a sleeping thread: {}",
            quantiles(wake_up)
        ));
    }
}

fn quantiles(of: &LatencySummary) -> String {
    format!(
        "p50 {} ms, p99 {} ms, p99.9 {} ms, max {} ms",
        number(of.p50_ms),
        number(of.p99_ms),
        number(of.p999_ms),
        number(of.max_ms)
    )
}
