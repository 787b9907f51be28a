//! The CPU, memory, disk and network use of brokers, client and machine.

use maud::{Html, html};

use crate::probe::cpu::CpuUse;
use crate::results::report::{CpuReport, NetworkReport, Report, number};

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

pub fn resources(report: &Report) -> Html {
    let phases = phases(report);
    html! {
        h2 { "CPU, memory, disk and network" }
        div class="wide" { table {
            tr {
                th { "step" } th { "process" } th class="number" { "CPU-s/GB" } th class="number" { "user s" }
                th class="number" { "system s" } th class="number" { "RSS MB" } th class="number" { "peak RSS MB" }
                th class="number" { "disk written MB" } th class="number" { "disk read MB" }
                th class="number" { "voluntary context switches" } th class="number" { "involuntary" }
            }
            @for phase in &phases {
                @let cpu = phase.cpu;
                (row(phase, "broker", cpu.broker_cpu_s_per_gb, cpu.broker.as_ref()))
                @if cpu.brokers.len() > 1 || cpu.broker.is_none() {
                    @for broker in &cpu.brokers {
                        (row(phase, &broker.source, None, broker.used.as_ref()))
                        @if let Some(reason) = &broker.not_measured {
                            tr { td { (phase.name) } td { (broker.source) } td colspan="9" class="soft" { "not measured: " (reason) } }
                        }
                    }
                }
                (row(phase, "client", cpu.client_cpu_s_per_gb, cpu.client.as_ref()))
            }
        } }
        (threads(&phases))
        div class="wide" { table {
            tr {
                th { "step" } th class="number" { "disk bytes / acked byte" } th class="number" { "client sent MB" }
                th class="number" { "client received MB" } th { "interface" } th class="number" { "sent MB" }
                th class="number" { "received MB" } th class="number" { "cores busy" } th class="number" { "by other processes" }
                th class="number" { "CPU steal" }
            }
            @for phase in &phases {
                @let (network, machine) = (phase.network, &phase.cpu.machine);
                tr {
                    td { (phase.name) }
                    td class="number" { @if let Some(factor) = phase.write_amplification { (number(factor)) } }
                    td class="number" { (megabytes(network.client_sent_bytes)) }
                    td class="number" { (megabytes(network.client_received_bytes)) }
                    @match &network.interface {
                        Some(interface) => {
                            td { (interface.name) }
                            td class="number" { (megabytes(interface.sent_bytes)) }
                            td class="number" { (megabytes(interface.received_bytes)) }
                        },
                        None => { td {} td {} td {} },
                    }
                    @for share in [machine.busy, machine.others, machine.steal] {
                        td class="number" { (format!("{:.0} %", share * 100.0)) }
                    }
                }
            }
        } }
    }
}

fn row(phase: &Phase<'_>, who: &str, cost: Option<f64>, used: Option<&CpuUse>) -> Html {
    let Some(used) = used else {
        return html! {};
    };
    html! {
        tr {
            td { (phase.name) } td { (who) }
            @for value in [cost, used.user_s, used.system_s] {
                td class="number" { @if let Some(value) = value { (number(value)) } }
            }
            @for bytes in [used.rss_bytes, used.rss_peak_bytes, used.disk_written_bytes, used.disk_read_bytes] {
                td class="number" { @if let Some(bytes) = bytes { (megabytes(bytes)) } }
            }
            @for switches in [used.voluntary_switches, used.involuntary_switches] {
                td class="number" { @if let Some(switches) = switches { (switches) } }
            }
        }
    }
}

/// The CPU use of each process's busiest threads.
fn threads(phases: &[Phase<'_>]) -> Html {
    let share = |used_s: f64, seconds: f64| format!("{:.0}", used_s / seconds * 100.0);
    html! {
        div class="wide" { table {
            tr {
                th { "step" } th { "busiest threads" } th { "process" } th class="number" { "% of a core" } th class="number" { "user %" }
                th class="number" { "system %" } th class="number" { "voluntary context switches" } th class="number" { "involuntary" }
            }
            @for phase in phases {
                @for (who, used) in [("broker", &phase.cpu.broker), ("client", &phase.cpu.client)] {
                    @for thread in used.iter().flat_map(|used| &used.threads).take(THREADS_SHOWN) {
                        tr {
                            td { (phase.name) } td { (thread.name) } td { (who) }
                            td class="number" { (share(thread.total_s(), phase.seconds)) }
                            td class="number" { (share(thread.user_s, phase.seconds)) }
                            td class="number" { (share(thread.system_s, phase.seconds)) }
                            td class="number" { (thread.voluntary_switches) }
                            td class="number" { (thread.involuntary_switches) }
                        }
                    }
                }
            }
        } }
    }
}

fn megabytes(bytes: u64) -> String {
    number(bytes as f64 / 1e6)
}
