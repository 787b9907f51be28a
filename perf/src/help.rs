//! What `-h` prints: one screen for each command, with its main flags and examples. `--help`, the
//! man pages and the command reference have every flag, and the same examples.

use clap::Command;

const PROGRAM: &str = "corelog-perf";

struct Page {
    name: &'static str,
    about: &'static str,
    /// The usage line after the command's name.
    operands: &'static str,
    rows: &'static [(&'static str, &'static str)],
    /// Command lines without the program's name.
    examples: &'static [&'static str],
}

const PAGES: &[Page] = &[
    Page {
        name: "run",
        about: "Run a load against a cluster, and check that no record was lost",
        operands: "[WORKLOAD] [OPTIONS]",
        rows: &[
            (
                "WORKLOAD",
                "A load file, an OMB file or a built-in workload",
            ),
            (
                "--bootstrap HOST:PORT",
                "The cluster [default: 127.0.0.1:9092]",
            ),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
            (
                "--rate RATE",
                "200MB/s, 5000msg/s, max or search; or several",
            ),
            (
                "--hold CONDITION",
                "The latency target of a search, such as p99:10ms",
            ),
            (
                "--duration TIME",
                "Measurement time at each rate [default: 20s]",
            ),
            ("--message-size SIZE", "Size of a record's value"),
            ("--partitions COUNT", "Partitions per topic"),
            ("--replication-factor COUNT", "Replicas per partition"),
            ("--acks 0|1|all", "The producers' acks"),
            (
                "--broker-metrics URL",
                "Metrics of remote brokers, for their CPU and disks",
            ),
            ("--out DIR", "Where to write the report"),
        ],
        examples: &[
            "run -b test:9092 --rate max --partitions 16",
            "run load.yaml -b test:9092 --out replay",
            "run -b test:9092 --rate search --hold p99:10ms",
        ],
    },
    Page {
        name: "local",
        about: "Run a load against temporary brokers on this machine",
        operands: "[WORKLOAD] [OPTIONS]",
        rows: &[
            (
                "WORKLOAD",
                "A load file, an OMB file or a built-in workload",
            ),
            ("--brokers COUNT", "From 1 to 5 [default: 1]"),
            (
                "--dir DIR",
                "A directory on the disk to measure [default: .]",
            ),
            ("--set NAME=VALUE", "A config of all brokers"),
            (
                "--rate RATE",
                "200MB/s, 5000msg/s, max or search; or several",
            ),
            (
                "--duration TIME",
                "Measurement time at each rate [default: 20s]",
            ),
            ("--out DIR", "Where to write the report"),
        ],
        examples: &[
            "local --out first-run",
            "local load.yaml --brokers 3 --dir /mnt/data",
        ],
    },
    Page {
        name: "baseline",
        about: "Measure this machine's disk, loopback network and memory",
        operands: "[OPTIONS]",
        rows: &[
            (
                "--dir DIR",
                "A directory on the disk to measure [default: .]",
            ),
            (
                "--baseline-seconds TIME",
                "Duration of each measurement [default: 1s]",
            ),
            ("--json FILE", "Also write the results as JSON"),
        ],
        examples: &["baseline --dir /mnt/data"],
    },
    Page {
        name: "capture",
        about: "Write the load of a running cluster to a load file",
        operands: "[OPTIONS]",
        rows: &[
            (
                "--bootstrap HOST:PORT",
                "The cluster [default: 127.0.0.1:9092]",
            ),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
            ("--duration TIME", "How long to watch [default: 60s]"),
            ("--topics REGEX", "Only these topics"),
            ("--budget RATE", "The most to fetch [default: 10MB/s]"),
            ("--anonymize", "Replace the topic names by numbers"),
            ("--out DIR", "Where to write workload.yaml and the details"),
        ],
        examples: &[
            "capture -b kafka:9092 --out capture",
            "capture -b kafka:9092 --topics 'orders.*' --duration 10m",
        ],
    },
    Page {
        name: "size",
        about: "Calculate how many brokers a load needs, and what limits them",
        operands: "[OPTIONS]",
        rows: &[
            ("--ingest RATE", "Average produce rate before compression"),
            (
                "--load PATH",
                "Or: a load file, or the directory of a capture",
            ),
            ("--retention TIME", "[default: 7d]"),
            (
                "--readers COUNT",
                "Consumer groups that read all records [default: 1]",
            ),
            (
                "--peak-factor FACTOR",
                "Peak rate divided by the average [default: 1]",
            ),
            (
                "--disk-space SIZE",
                "Disk capacity per broker [default: what it needs]",
            ),
            ("--brokers COUNT", "Say what this many brokers can carry"),
            (
                "--machines FILE",
                "Rank the machine types of a price list by cost",
            ),
            (
                "--from REPORT",
                "Use measured costs instead of assumed ones",
            ),
            ("--details", "Also show the calculation and every input"),
            ("--json", "Print JSON"),
            ("--html FILE", "Also write a page"),
        ],
        examples: &[
            "size --ingest 100MB/s --retention 3d --disk-space 28TB",
            "size --load load.yaml --from replay --machines prices.csv",
            "size --brokers 6 --disk-space 20TB --retention 3d",
        ],
    },
    Page {
        name: "unit-costs",
        about: "Measure a broker's CPU cost per byte, request and partition",
        operands: "[OPTIONS]",
        rows: &[
            (
                "--bootstrap HOST:PORT",
                "The cluster [default: 127.0.0.1:9092]",
            ),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
            ("--rate RATE", "The rate that you plan for one broker"),
            (
                "--broker-metrics URL",
                "Metrics of remote brokers, for their CPU and disks",
            ),
            ("--out DIR", "Where to write the report, for size --from"),
        ],
        examples: &["unit-costs -b test:9092 --out costs"],
    },
    Page {
        name: "reproduce",
        about: "Run the reference estimate of 1 GB/s on a cluster",
        operands: "[OPTIONS]",
        rows: &[
            (
                "--bootstrap HOST:PORT",
                "The cluster [default: 127.0.0.1:9092]",
            ),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
            (
                "--broker-metrics URL",
                "Metrics of remote brokers, for their CPU and disks",
            ),
            ("--workers ADDRESSES", "Generate the load on these workers"),
            ("--rate RATE", "A lower rate, for a smaller cluster"),
            ("--check", "Only check the cluster, and print the plan"),
            ("--out DIR", "Where to write the report"),
        ],
        examples: &["reproduce -b test:9092 --broker-metrics http://test:9644/metrics"],
    },
    Page {
        name: "commits",
        about: "Measure the rate, latency and CPU cost of offset commits",
        operands: "[OPTIONS]",
        rows: &[
            (
                "--bootstrap HOST:PORT",
                "The cluster [default: 127.0.0.1:9092]",
            ),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
            ("--groups COUNT", "Groups that commit"),
            (
                "--rate COUNT",
                "Commits per second [default: as many as possible]",
            ),
            ("--duration TIME", "Measurement time"),
            ("--json FILE", "Also write the results as JSON"),
        ],
        examples: &["commits -b test:9092 --groups 1000"],
    },
    Page {
        name: "workloads",
        about: "List the built-in workloads",
        operands: "",
        rows: &[],
        examples: &["workloads"],
    },
    Page {
        name: "show",
        about: "Print the text report of an earlier run",
        operands: "REPORT",
        rows: &[("REPORT", "Its directory or JSON file")],
        examples: &["show first-run"],
    },
    Page {
        name: "rerun",
        about: "Repeat the command that is stored in a report",
        operands: "REPORT [OPTIONS]",
        rows: &[
            ("REPORT", "Its directory or JSON file"),
            ("--bootstrap HOST:PORT", "Use this cluster instead"),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
            ("--out DIR", "Where to write the report"),
        ],
        examples: &["rerun first-run -b other:9092 --out second-run"],
    },
    Page {
        name: "compare",
        about: "Compare reports, allowing for the spread between runs",
        operands: "REPORT... [OPTIONS]",
        rows: &[
            (
                "REPORT",
                "One for each side; join a side's runs with commas",
            ),
            (
                "--fail-on METRIC:PERCENT%",
                "Exit with 3 if a metric is worse by more",
            ),
            ("--anyway", "Compare although hardware or workload differ"),
            ("--html FILE", "Also write a page"),
            ("--json FILE", "Also write JSON"),
        ],
        examples: &[
            "compare before after",
            "compare old-1,old-2 new-1,new-2 --fail-on p99:10%",
        ],
    },
    Page {
        name: "versus",
        about: "Run one load against two clusters in turn, and compare them",
        operands: "--a NAME=HOST:PORT --b NAME=HOST:PORT -- [RUN FLAGS]",
        rows: &[
            ("--a NAME=HOST:PORT", "The reference cluster"),
            ("--b NAME=HOST:PORT", "The cluster to compare with it"),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
            (
                "--a-metrics URL,...",
                "The metrics of A's brokers; --b-metrics of B's",
            ),
            ("--runs COUNT", "Runs on each cluster [default: 3]"),
            ("--set FILE", "Several cases, from a YAML file"),
            (
                "--sweep NAME=A,B,C",
                "Compare at each value of a flag of run",
            ),
            ("--out DIR", "Where to write the report"),
        ],
        examples: &[
            "versus --a kafka=k:9092 --b corelog=c:9092 -- load.yaml",
            "versus --a kafka=k:9092 --b corelog=c:9092 -- --rate max",
        ],
    },
    Page {
        name: "null-broker",
        about: "Run a broker that discards all records, to measure a client",
        operands: "[OPTIONS]",
        rows: &[
            ("--listen ADDRESS", "[default: 127.0.0.1:9095]"),
            (
                "--partitions COUNT",
                "Of automatically created topics [default: 16]",
            ),
        ],
        examples: &["null-broker --listen 127.0.0.1:9095"],
    },
    Page {
        name: "worker",
        about: "Generate load for a run on another machine; it has no login",
        operands: "--listen ADDRESS [OPTIONS]",
        rows: &[
            ("--listen ADDRESS", "Use it only on a trusted network"),
            ("--bootstrap HOST:PORT", "Connect only to this cluster"),
            (
                "--command-config FILE",
                "Kafka client properties, with TLS and SASL",
            ),
        ],
        examples: &["worker --listen 10.0.0.5:9096 -b test:9092"],
    },
    Page {
        name: "completions",
        about: "Print shell completions",
        operands: "SHELL",
        rows: &[("SHELL", "bash, elvish, fish, powershell or zsh")],
        examples: &["completions bash"],
    },
    Page {
        name: "man-pages",
        about: "Write a man page for each command",
        operands: "DIR",
        rows: &[("DIR", "It is created if needed")],
        examples: &["man-pages ~/.local/share/man/man1"],
    },
];

/// The first example of each of these commands is also on the program's own page.
const FIRST_STEPS: [&str; 2] = ["local", "size"];

impl Page {
    fn of(name: &str) -> Option<&'static Self> {
        PAGES.iter().find(|page| page.name == name)
    }

    fn text(&self) -> String {
        let Self {
            name,
            about,
            operands,
            ..
        } = self;
        let usage = format!("Usage: {PROGRAM} {name} {operands}");
        let mut parts = vec![format!("{about}\n{}\n", usage.trim_end())];
        parts.extend((!self.rows.is_empty()).then(|| table(self.rows)));
        parts.push(examples(self.examples));
        parts.push(format!("'{PROGRAM} {name} --help' describes every flag.\n"));
        parts.join("\n")
    }
}

fn table(rows: &[(&str, &str)]) -> String {
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let line = |(name, text): &(&str, &str)| format!("  {name:width$}  {text}\n");
    rows.iter().map(line).collect()
}

fn examples(lines: &[&str]) -> String {
    let lines = lines.iter().map(|line| format!("  {PROGRAM} {line}\n"));
    format!("Examples:\n{}", String::from_iter(lines))
}

/// Adds a subcommand's examples to its `--help`.
pub fn with_examples(command: Command) -> Command {
    match Page::of(command.get_name()) {
        Some(page) => command.after_help(examples(page.examples).trim_end().to_owned()),
        None => command,
    }
}

/// Replaces the help of `program` and of its subcommands by their one screen.
pub fn shortened(program: Command) -> Command {
    let commands = Vec::from_iter(PAGES.iter().map(|page| (page.name, page.about)));
    let first_steps = FIRST_STEPS.into_iter().filter_map(Page::of);
    let text = format!(
        "Usage: {PROGRAM} COMMAND [OPTIONS]\n{}\n{}Each command has -h for its main flags, and --help for all.\n",
        table(&commands),
        examples(&Vec::from_iter(first_steps.map(|page| page.examples[0])))
    );
    program
        .override_help(text)
        .mut_subcommands(|command| match Page::of(command.get_name()) {
            Some(page) => command.override_help(page.text()),
            None => command,
        })
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn the_short_help_of_every_command_fits_24_lines_of_80_columns_and_has_examples() {
        let program = Cli::command();
        let shown = program
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        for name in shown.map(Command::get_name).chain([""]) {
            let line = format!("{PROGRAM} {name} -h");
            let help = shortened(Cli::command()).try_get_matches_from(line.split_whitespace());
            let text = help.unwrap_err().to_string();
            assert!(
                text.contains("Examples:") && text.lines().count() <= 24,
                "{text}"
            );
            assert!(text.lines().all(|line| line.len() <= 80), "{text}");
        }
    }

    #[test]
    fn every_flag_of_the_short_help_exists_and_every_example_is_accepted() {
        let program = Cli::command();
        for page in PAGES {
            let command = program.find_subcommand(page.name).unwrap();
            for flag in page
                .rows
                .iter()
                .filter_map(|(row, _)| row.strip_prefix("--"))
            {
                let mut known = command.get_arguments().map(clap::Arg::get_long);
                assert!(known.any(|long| long == flag.split(' ').next()), "{flag}");
            }
            for example in page.examples {
                let words = shlex::split(&format!("{PROGRAM} {example}")).unwrap();
                if let Err(error) = Cli::try_parse_from(words) {
                    panic!("{example}: {error}");
                }
            }
        }
    }
}
