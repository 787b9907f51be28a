//! The CPU, memory, disk and network use of brokers, client and machine.

use crate::document::columns::Column;
use crate::document::{Document, Table};
use crate::model::run::{CpuReport, NetworkReport, Report};
use crate::notation::{number, percent};

/// The number of busiest threads to show per process.
const THREADS_SHOWN: usize = 4;

/// The resource use of one load step or read benchmark.
struct Phase<'a> {
    name: String,
    seconds: f64,
    cpu: &'a CpuReport,
    network: &'a NetworkReport,
    write_amplification: Option<f64>,
}

fn phases(report: &Report) -> Vec<Phase<'_>> {
    let steps = report.steps.iter().map(|step| Phase {
        name: format!("produce, {}", step.rate),
        seconds: step.seconds,
        cpu: &step.cpu,
        network: &step.network,
        write_amplification: step.write_amplification,
    });
    let reads = report.reads.iter().map(|read| Phase {
        name: format!("fetch, {}", read.kind.name()),
        seconds: read.seconds,
        cpu: &read.cpu,
        network: &read.network,
        write_amplification: None,
    });
    steps.chain(reads).collect()
}

fn megabytes(bytes: u64) -> String {
    number(bytes as f64 / 1e6)
}

pub fn write(out: &mut Document, report: &Report) {
    let phases = phases(report);
    out.heading("CPU, memory, disk and network");
    out.table(processes(&phases));
    out.table(threads(&phases));
    out.table(traffic(&phases));
    write_workers(out, report);
}

const SWITCHES: [&str; 2] = ["voluntary context switches", "involuntary"];

fn processes(phases: &[Phase<'_>]) -> Table {
    let head = [
        "process",
        "CPU-s/GB",
        "user s",
        "system s",
        "RSS MB",
        "peak RSS MB",
        "disk written MB",
        "disk read MB",
    ];
    let mut table = Table::of_numbers(head.iter().chain(&SWITCHES));
    for Phase { name, cpu, .. } in phases {
        table.row(name, []);
        let each = cpu
            .brokers
            .iter()
            .filter(|_| cpu.brokers.len() > 1 || cpu.broker.is_none());
        let all = [("broker", cpu.broker_cpu_s_per_gb, &cpu.broker)]
            .into_iter()
            .chain(each.map(|broker| (broker.source.as_str(), None, &broker.used)))
            .chain([("client", cpu.client_cpu_s_per_gb, &cpu.client)]);
        for (who, cost, used) in all {
            let Some(used) = used else { continue };
            let times = [cost, used.user_s, used.system_s].map(|value| value.map(number));
            let bytes = [
                used.rss_bytes,
                used.rss_peak_bytes,
                used.disk_written_bytes,
                used.disk_read_bytes,
            ];
            let switches = [used.voluntary_switches, used.involuntary_switches];
            let cells = times
                .into_iter()
                .chain(bytes.map(|bytes| bytes.map(megabytes)))
                .chain(switches.map(|count| count.as_ref().map(u64::to_string)));
            table.row(format!("  {who}"), cells.map(Option::unwrap_or_default));
        }
    }
    table
}

fn threads(phases: &[Phase<'_>]) -> Table {
    let mut table = Table::of_numbers(
        ["busiest threads", "of a core", "user", "system"]
            .iter()
            .chain(&SWITCHES),
    );
    for phase in phases {
        table.row(&phase.name, []);
        for (who, used) in [("broker", &phase.cpu.broker), ("client", &phase.cpu.client)] {
            for thread in used
                .iter()
                .flat_map(|used| &used.threads)
                .take(THREADS_SHOWN)
            {
                let shares = [thread.total_s(), thread.user_s, thread.system_s]
                    .map(|used_s| percent(used_s / phase.seconds));
                let switches = [thread.voluntary_switches, thread.involuntary_switches]
                    .map(|count| count.to_string());
                table.row(
                    format!("  {who}: {}", thread.name),
                    shares.into_iter().chain(switches),
                );
            }
        }
    }
    table
}

fn traffic(phases: &[Phase<'_>]) -> Table {
    let mut table = Table::of_numbers([
        "step",
        "disk bytes / acked byte",
        "client sent MB",
        "client received MB",
        "interface",
        "sent MB",
        "received MB",
        "cores busy",
        "by other processes",
        "CPU steal",
    ]);
    for Phase {
        name,
        network,
        cpu,
        write_amplification,
        ..
    } in phases
    {
        let interface = network.interface.as_ref().map(|interface| {
            [
                interface.name.clone(),
                megabytes(interface.sent_bytes),
                megabytes(interface.received_bytes),
            ]
        });
        let cells = [write_amplification.map(number).unwrap_or_default()]
            .into_iter()
            .chain([network.client_sent_bytes, network.client_received_bytes].map(megabytes))
            .chain(interface.unwrap_or_default())
            .chain([cpu.machine.busy, cpu.machine.others, cpu.machine.steal].map(percent));
        table.row(name, cells);
    }
    table
}

fn write_workers(out: &mut Document, report: &Report) {
    let mut table = Table::of_numbers([
        "worker",
        "machine busy",
        "busiest threads (share of a core)",
    ])
    .with_column(2, Column::Prose);
    for step in &report.steps {
        for worker in &step.workers {
            let threads = worker
                .cpu
                .iter()
                .flat_map(|cpu| &cpu.threads)
                .take(THREADS_SHOWN);
            let threads = threads.map(|thread| {
                format!(
                    "{} {}",
                    thread.name,
                    percent(thread.total_s() / step.seconds)
                )
            });
            table.row(
                format!("{} at {}", worker.address, step.rate),
                [
                    percent(worker.machine.busy),
                    Vec::from_iter(threads).join(", "),
                ],
            );
        }
    }
    out.table(table);
}
