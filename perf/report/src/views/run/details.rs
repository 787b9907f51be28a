//! What a reader needs to repeat a run: its baselines, settings and command lines.

use corelog_perf_engine::plural::counted;

use crate::document::columns::Column;
use crate::document::{Document, Table, View};
use crate::model::run::{Provenance, Report};

pub fn write(out: &mut Document, report: &Report) {
    for (when, baseline) in [
        ("before", &report.baseline_before),
        ("after", &report.baseline_after),
    ] {
        if let Some(baseline) = baseline {
            out.heading(format!("Baselines of this machine {when} the load"));
            baseline.lay_out(out);
        }
    }
    let (provenance, broker) = (&report.provenance, &report.provenance.broker);
    out.heading("Settings");
    out.table(settings(report));
    for (title, settings) in [
        ("Broker configs", &broker.settings),
        ("Topic configs", &broker.topic_settings),
    ] {
        let Some(settings) = settings else { continue };
        let row = |(name, value): (&String, &Option<String>)| {
            vec![
                name.clone(),
                value.as_deref().unwrap_or("not reported").to_owned(),
            ]
        };
        out.folded(title, |out| {
            out.table(Table::new(&[Column::Name, Column::Prose]).rows(settings.iter().map(row)))
        });
    }
    let brokers = broker.process.iter().map(|process| &process.argv);
    out.command_lines(
        [&provenance.argv]
            .into_iter()
            .chain(brokers)
            .map(|argv| argv.join(" ")),
    );
}

fn settings(report: &Report) -> Table {
    let Provenance {
        tool,
        machine,
        broker,
        storage,
        other_storage,
        ..
    } = &report.provenance;
    let gib = |bytes: u64| bytes as f64 / f64::from(1 << 30);
    let mut table = Table::new(&[Column::Name, Column::Prose]);
    let mut row = |name: &str, value: String| table.row(name, [value]);
    row(
        "corelog-perf",
        format!(
            "{} {}, {} build, opt-level {}, {} {}",
            tool.version, tool.commit, tool.profile, tool.opt_level, tool.target, tool.rustflags
        ),
    );
    row(
        "machine",
        format!(
            "{}, {} cores, {:.1} GiB, kernel {}, congestion control {}",
            machine.cpu_model,
            machine.cores,
            gib(machine.memory_bytes),
            machine.kernel,
            machine.congestion_control
        ),
    );
    for disk in storage.iter().chain(other_storage) {
        row(
            "storage",
            format!(
                "{} on {} ({}), device {}, scheduler {}",
                disk.file_system, disk.mount_point, disk.mount_options, disk.device, disk.scheduler
            ),
        );
    }
    for node in &broker.machines {
        let (cores, disk_gb) = (counted(node.cores, "core"), node.disk_bytes as f64 / 1e9);
        row(
            &match node.node_id {
                ..0 => "machine of a broker".to_owned(),
                id => format!("machine of broker {id}"),
            },
            format!(
                "{cores}, {:.1} GiB, disk of {disk_gb:.0} GB",
                gib(node.memory_bytes)
            ),
        );
    }
    if let Some(process) = &broker.process {
        row("cores of the broker process", process.cores.clone());
    }
    table
}
