//! The report of `scripts/reproduce --one-broker`.

use corelog_perf_engine::load::timeline::Second;
use corelog_perf_engine::plural::counted;

use crate::analysis::reproduce::units::{amount, bytes, percent, rate};
use crate::document::bars::{Bar, Group, Scale, bars};
use crate::document::charts::{Axes, Line, lines};
use crate::document::series::Known;
use crate::document::{Document, Table, View};
use crate::model::reproduce::Advice;
use crate::model::run::Report;
use crate::model::scripts::{OneBroker, Phase};

/// The headings of the script's sentences, in the order of the text. The count follows the answer.
const OPENING: [&str; 2] = ["Question", "Answer"];

const RESULTS: [&str; 4] = ["Parts", "Probe", "Without replication", "Limit"];

const SET_UP: [&str; 2] = ["Real", "Not real"];

/// The stored report, and what follows from it.
pub struct OneBrokerView {
    pub stored: OneBroker,
    /// The steady phase's run of each topic. Empty if the runs are missing.
    pub steady_runs: Vec<(String, Report)>,
    /// The brokers for 1 GB/s. None if the report gives no plan, as after a failed audit.
    pub advice: Option<Advice>,
    /// What makes that count uncertain.
    pub warnings: Vec<String>,
}

impl View for OneBrokerView {
    fn title(&self) -> String {
        self.sentence("Question").to_owned()
    }

    fn lay_out(&self, out: &mut Document) {
        let (stored, runs) = (&self.stored, &self.stored.runs);
        let phases = [
            ("probe", &runs.probe),
            ("steady load", &runs.steady),
            ("without replication", &runs.unreplicated),
        ];
        out.in_text(|out| self.write_sentences(out, &OPENING));
        out.on_page(|out| out.answer(self.sentence("Answer")));
        if let Some(advice) = self.advice {
            out.line(format!(
                "Brokers: {}",
                advice.sentence("With brokers like this one")
            ));
        }
        out.chart(|| {
            bars(
                "What the broker stored, as leader and follower",
                &phases.map(group),
                Scale::Shared,
            )
        });
        self.warnings
            .iter()
            .for_each(|warning| out.remark(format!("Warning: {warning}")));
        out.page_heading("Results");
        self.write_sentences(out, &RESULTS);
        out.on_page(|out| {
            out.table(table(&phases));
            if !self.steady_runs.is_empty() {
                out.heading("The steady load, second by second");
            }
            self.steady_runs
                .iter()
                .for_each(|(topic, run)| write_timelines(out, topic, run));
        });
        out.page_heading("Set-up");
        self.write_sentences(out, &SET_UP);
        stored
            .failures
            .iter()
            .for_each(|failure| out.failure(format!("FAILED: {failure}")));
        out.blank();
        out.page_heading("Hardware");
        for (name, value) in self.hardware() {
            value
                .into_iter()
                .for_each(|value| out.line(format!("{name}: {value}")));
        }
        out.on_page(|out| {
            out.command_lines(stored.provenance.argv.iter().map(|argv| argv.join(" ")))
        });
    }
}

impl OneBrokerView {
    fn sentence(&self, heading: &str) -> &str {
        self.stored.summary.get(heading).map_or("", String::as_str)
    }

    fn write_sentences(&self, out: &mut Document, headings: &[&str]) {
        for heading in headings {
            out.line(format!("{heading}: {}", self.sentence(heading)));
        }
    }

    /// Only a run knows the memory, the disk and the shards.
    fn hardware(&self) -> [(&'static str, Option<String>); 8] {
        let script = self.stored.provenance.clone();
        let led = self.steady_runs.iter().find(|(topic, _)| topic == "led");
        let run = led.map(|(_, run)| &run.provenance);
        let cpu = script
            .cpu
            .zip(script.cores)
            .map(|(model, cores)| format!("{model}, {}", counted(cores, "core")));
        let disk = run.and_then(|run| run.storage.as_ref()).map(|disk| {
            format!(
                "{}, {} ({}), scheduler {}",
                disk.device, disk.file_system, disk.mount_options, disk.scheduler
            )
        });
        [
            ("CPU", cpu),
            (
                "Memory",
                run.map(|run| bytes(run.machine.memory_bytes as f64)),
            ),
            ("Disk", disk),
            ("Kernel", script.kernel),
            (
                "Shards per broker",
                run.and_then(|run| Some(run.broker.setting("shard.count")?.to_string())),
            ),
            ("Corelog's I/O backend", script.io_backend),
            ("Commit", script.commit),
            ("Started", script.started),
        ]
    }
}

fn group((name, phase): (&str, &Phase)) -> Group {
    let rates = [
        (Known::Offered, phase.offered_mb_per_s),
        (Known::Acknowledged, Some(phase.total_mb_per_s())),
    ];
    let bar = |(series, mb_per_s): (Known, Option<f64>)| {
        Some(Bar::new(series, mb_per_s?, rate(1e6 * mb_per_s?)))
    };
    Group {
        label: format!("{name}, {:.0} s", phase.seconds),
        bars: rates.into_iter().filter_map(bar).collect(),
    }
}

fn table(phases: &[(&str, &Phase)]) -> Table {
    let mut table = Table::of_numbers([""].into_iter().chain(phases.iter().map(|(name, _)| *name)));
    let mut row = |name: &str, cell: fn(&Phase) -> Option<String>| {
        table.row(
            name,
            phases
                .iter()
                .map(|(_, phase)| cell(phase).unwrap_or_else(|| "-".to_owned())),
        );
    };
    row("offered, MB/s", |phase| phase.offered_mb_per_s.map(amount));
    row("acknowledged, MB/s", |phase| {
        Some(amount(phase.total_mb_per_s()))
    });
    row("consumed, MB/s", |phase| {
        Some(amount(phase.consumed_mb_per_s))
    });
    row("ack p99 as leader, ms", |phase| {
        phase.offered_mb_per_s.and(phase.publish_p99_ms).map(amount)
    });
    row("cores of the broker", |phase| phase.cores().map(amount));
    row("all cores busy", |phase| Some(percent(phase.machine_busy)));
    table
}

fn write_timelines(out: &mut Document, topic: &str, run: &Report) {
    let Some(step) = run.steps.first() else {
        return;
    };
    // The timeline continues after the load, until the last acks arrive.
    let end_s = run.workload.warmup_seconds + step.seconds;
    let line = |series: Known, value: fn(&Second) -> Option<f64>| {
        let seconds = step
            .timeline
            .iter()
            .filter(|second| second.at_s.round() < end_s);
        Line::new(
            series,
            seconds.filter_map(|second| Some((second.at_s, value(second)?))),
        )
    };
    let axes = |y| Axes {
        x: "s",
        y,
        shaded: &[],
    };
    let rates = [
        line(Known::Offered, |second| second.offered_mb_per_s),
        line(Known::Acknowledged, |second| Some(second.acked_mb_per_s)),
    ];
    let latencies = [
        line(Known::ProduceP50, |second| second.p50_ms),
        line(Known::ProduceP99, |second| second.p99_ms),
    ];
    out.chart(|| lines(&format!("Topic {topic}: throughput"), axes("MB/s"), &rates));
    out.chart(|| lines(&format!("Topic {topic}: latency"), axes("ms"), &latencies));
}
