//! `corelog-perf`: generates load on a Kafka-protocol broker and compares the results with the machine's own limits.

#![deny(unsafe_code)]

mod baseline;
mod cli;
mod commands;
mod help;
mod input;
mod output;
mod results;
mod setup;

use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::error::ErrorKind::DisplayHelp;
use clap::{CommandFactory, Parser};
use clap_complete::Shell;
use corelog_client::security::without_quoted_secret;
use corelog_perf_engine::{kafka, load, probe};
use corelog_report::analysis::compare::selection::Selection;
use corelog_report::document::View;
use corelog_report::document::columns::Columns;
use corelog_report::model::comparison::Comparison;
use corelog_report::model::run::{AuditOutcome, Report};
use corelog_report::store::collection::{Collection, stored_text};
use corelog_report::write::{write_files, write_json, write_text};

use crate::baseline::BaselinePlan;
use crate::cli::{BaselineArgs, Cli, Command, CompareArgs, NullBrokerArgs, ShowArgs};
use crate::commands::capture::{self, CaptureArgs};
use crate::commands::commits::{self, CommitsArgs};
use crate::commands::local::{self, LocalArgs, LocalError};
use crate::commands::reproduce::{self, ReproduceArgs};
use crate::commands::rerun::{self, RerunArgs};
use crate::commands::run::{self, Finished};
use crate::commands::series::{Series, SeriesError, Subcommand, VersusArgs};
use crate::commands::sizing::{self, SizeArgs};
use crate::commands::unit_costs::{self, UnitCostsArgs};
use crate::commands::worker::{Scope, Worker, WorkerArgs};
use crate::input::interrupt::Interrupt;
use crate::kafka::client::connection::SecurityScope;
use crate::kafka::null_broker::NullBroker;
use crate::output::escape::printable;
use crate::output::progress::Progress;
use crate::results::provenance::{WithTool, this_tool};
use crate::setup::run_flags::{ClientFileUse, RunArgs};

/// The run was measured but failed a check: records were lost, duplicated, reordered or changed, or a bound was exceeded.
const EXIT_NOT_GOOD: u8 = 3;
/// The arguments or input files are invalid.
const EXIT_USAGE: u8 = 2;
/// The measurement failed or did not finish, or no broker is reachable.
const EXIT_FAILED: u8 = 1;

fn main() -> ExitCode {
    let argv: Vec<_> = std::env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    match Cli::try_parse() {
        Ok(cli) => execute(cli.command, argv),
        Err(error) if error.kind() == DisplayHelp && argv.iter().any(|word| word == "-h") => {
            let short = help::shortened(Cli::command()).try_get_matches();
            short.err().unwrap_or(error).exit()
        }
        Err(error) => without_quoted_secret(error, &argv).exit(),
    }
}

fn execute(command: Command, argv: Vec<String>) -> ExitCode {
    match command {
        Command::Run(mut arguments) => {
            arguments.argv = argv;
            run(&arguments)
        }
        Command::Local(arguments) => local(*arguments, argv),
        Command::Baseline(arguments) => baseline(&arguments),
        Command::Capture(arguments) => capture(&arguments),
        Command::Size(arguments) => size(&arguments),
        Command::UnitCosts(mut arguments) => {
            arguments.argv = argv;
            unit_costs(&arguments)
        }
        Command::Reproduce(mut arguments) => {
            arguments.argv = argv;
            reproduce(&arguments)
        }
        Command::Commits(mut arguments) => {
            arguments.argv = argv;
            commits(&arguments)
        }
        Command::Workloads => workloads(),
        Command::Show(arguments) => show(&arguments),
        Command::Rerun(arguments) => rerun(&arguments),
        Command::Compare(arguments) => compare(&arguments),
        Command::Versus(mut arguments) => {
            arguments.argv = argv;
            versus(arguments)
        }
        Command::NullBroker(arguments) => null_broker(&arguments),
        Command::Worker(arguments) => worker(&arguments),
        Command::Completions { shell } => completions(shell),
        Command::ManPages { directory } => man_pages(&directory),
        Command::RenderOneBroker { directory } => match reproduce::one_broker::render(&directory) {
            Ok(text) => {
                print!("{text}");
                ExitCode::SUCCESS
            }
            Err(error) => fail(EXIT_FAILED, &error),
        },
    }
}

/// Prints the completion script for `shell`, generated from the same definitions as `--help`.
fn completions(shell: Shell) -> ExitCode {
    let mut command = Cli::command();
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, name, &mut script);
    print_last(&script)
}

/// Writes the command's final output to stdout. A broken pipe, as when piped into `head`, is not an error.
fn print_last(output: &[u8]) -> ExitCode {
    match std::io::stdout().write_all(output) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => fail(EXIT_FAILED, &error),
        _ => ExitCode::SUCCESS,
    }
}

/// Writes the man pages, from the same definitions as `--help`.
fn man_pages(directory: &Path) -> ExitCode {
    let written = std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), directory));
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let directory = directory.display();
            fail(
                EXIT_FAILED,
                &format!("cannot write man pages to {directory}: {error}"),
            )
        }
    }
}

fn run(arguments: &RunArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    if arguments.runs != 1 || !arguments.sweep.is_empty() {
        return run_series(Series::of_runs(Subcommand::Run, arguments), &interrupt);
    }
    let finished = match run::run_and_write(arguments, &interrupt) {
        Ok(finished) => finished,
        Err(error) if error.is_usage() => return fail(EXIT_USAGE, &error),
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    print_run(&finished)
}

/// Prints the report, and returns the exit code of its run.
fn print_run(finished: &Finished) -> ExitCode {
    print!("{}", finished.report.text(Columns::of_stdout()));
    if let Some(directory) = &finished.directory {
        println!("Report: {}", directory.join("report.html").display());
    }
    exit_code(&finished.report)
}

fn exit_code(report: &Report) -> ExitCode {
    match report.audit.outcome {
        AuditOutcome::Failed => ExitCode::from(EXIT_NOT_GOOD),
        _ if report.failure.is_some() => ExitCode::from(EXIT_FAILED),
        _ if !report.failed_conditions.is_empty() => ExitCode::from(EXIT_NOT_GOOD),
        _ => ExitCode::SUCCESS,
    }
}

fn local(mut arguments: LocalArgs, argv: Vec<String>) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    if arguments.supervisor {
        local::supervise(&arguments, &interrupt);
        return ExitCode::SUCCESS;
    }
    arguments.run.argv = argv;
    if !arguments.run.sweep.is_empty() {
        return run_series(
            Series::of_runs(Subcommand::Local, &arguments.run),
            &interrupt,
        );
    }
    let failed = |error: LocalError| {
        fail(
            if error.is_usage() {
                EXIT_USAGE
            } else {
                EXIT_FAILED
            },
            &error,
        )
    };
    let run = match local::run(arguments, &interrupt) {
        Ok(run) => run,
        Err(error) => return failed(error),
    };
    let exit = match run.finished {
        Ok(finished) => print_run_and_sizing(&finished).unwrap_or_else(failed),
        Err(error) => failed(error),
    };
    for problem in &run.problems {
        eprintln!("corelog-perf: {problem}");
    }
    if exit == ExitCode::SUCCESS && !run.problems.is_empty() {
        return ExitCode::from(EXIT_FAILED);
    }
    exit
}

/// Prints a summary of the run with its sizing estimate. If there is no estimate, it prints the whole report, which says what went wrong.
fn print_run_and_sizing(finished: &Finished) -> Result<ExitCode, LocalError> {
    let report = &finished.report;
    let is_good = report.complete && exit_code(report) == ExitCode::SUCCESS;
    let Some(directory) = finished.directory.as_ref().filter(|_| is_good) else {
        let exit = print_run(finished);
        eprintln!(
            "corelog-perf: no estimate, because the run failed, failed a check or was interrupted"
        );
        return Ok(exit);
    };
    let summary = local::size_and_summarize(report, directory).inspect_err(|_| {
        let _ = print_run(finished);
    })?;
    print!("\n{summary}");
    Ok(ExitCode::SUCCESS)
}

fn versus(arguments: VersusArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    run_series(Series::versus(arguments), &interrupt)
}

fn run_series(series: Result<Series, SeriesError>, interrupt: &Interrupt) -> ExitCode {
    let series = match series {
        Ok(series) => series,
        Err(error) => return fail(EXIT_USAGE, &error),
    };
    match series.make_ready() {
        Ok(()) => {}
        Err(error) if error.is_usage() => return fail(EXIT_USAGE, &error),
        Err(error) => return fail(EXIT_FAILED, &error),
    }
    let report = match series.run(interrupt) {
        Ok(report) => report,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    print!("{}", report.text(Columns::of_stdout()));
    println!(
        "\nReport: {}",
        series.directory.join("report.html").display()
    );
    match report.failure_count() {
        _ if report.audit_failed() => ExitCode::from(EXIT_NOT_GOOD),
        0 if report.failed_conditions.is_empty() => ExitCode::SUCCESS,
        0 => ExitCode::from(EXIT_NOT_GOOD),
        _ => ExitCode::from(EXIT_FAILED),
    }
}

fn baseline(arguments: &BaselineArgs) -> ExitCode {
    let plan = BaselinePlan {
        directories: std::slice::from_ref(&arguments.dir),
        file_bytes: arguments.baseline_bytes,
        each: arguments.baseline_seconds,
        sustained: arguments.baseline_sustained,
        load: None,
    };
    let mut progress = Progress::new();
    progress.phase("baseline", None);
    let baseline = baseline::measure(&plan, |what| progress.doing(what));
    progress.finish();
    print!("{}", baseline.text(Columns::of_stdout()));
    match &arguments.json {
        Some(path) => write_json(&WithTool::new(&baseline), path)
            .map_or_else(|error| fail(EXIT_FAILED, &error), |()| ExitCode::SUCCESS),
        None => ExitCode::SUCCESS,
    }
}

fn capture(arguments: &CaptureArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    let (captured, directory) = match capture::run(arguments, &interrupt) {
        Ok(finished) => finished,
        Err(error) if error.is_usage() => return fail(EXIT_USAGE, &error),
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    let text = capture::text(&captured, Columns::of_stdout());
    let exit = print_last(format!("{text}\n{}", capture::next_steps(&directory)).as_bytes());
    if !captured.complete && !interrupt.is_asked() {
        return fail(
            EXIT_FAILED,
            &"the cluster stopped answering, so the capture is partial",
        );
    }
    exit
}

fn size(arguments: &SizeArgs) -> ExitCode {
    let sizing = match sizing::size(arguments) {
        Ok(sizing) => sizing,
        Err(error) => return fail(EXIT_USAGE, &error),
    };
    if let Some(path) = &arguments.html
        && let Err(error) = write_text(&sizing.html(), path)
    {
        return fail(EXIT_FAILED, &error);
    }
    if arguments.json {
        let json = serde_json::to_string_pretty(&WithTool::new(&sizing));
        return print_last((json.expect("a sizing is plain data") + "\n").as_bytes());
    }
    let mut text = if arguments.details {
        sizing.text(Columns::of_stdout())
    } else {
        sizing.answer(Columns::of_stdout())
    };
    if let Some(path) = &arguments.html {
        text += &format!("\nPage: {}\n", path.display());
    }
    print_last(text.as_bytes())
}

fn unit_costs(arguments: &UnitCostsArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    let report = match unit_costs::measure(arguments, &interrupt) {
        Ok(report) => report,
        Err(error) if error.is_usage() => return fail(EXIT_USAGE, &error),
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    print!("{}", report.text(Columns::of_stdout()));
    if let Some(path) = &arguments.json
        && let Err(error) = write_json(&report, path)
    {
        return fail(EXIT_FAILED, &error);
    }
    if let Some(directory) = &arguments.out {
        if let Err(error) = write_files(&report, &report, &report.provenance.tool, directory) {
            return fail(EXIT_FAILED, &error);
        }
        println!("Report: {}", directory.join("report.html").display());
    }
    match report.valid {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(EXIT_NOT_GOOD),
    }
}

fn reproduce(arguments: &ReproduceArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    let (report, directory) = match reproduce::run(arguments, &interrupt) {
        Ok(Some(finished)) => finished,
        Ok(None) => return ExitCode::SUCCESS,
        Err(error) if error.is_usage() => return fail(EXIT_USAGE, &error),
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    print!("{}", report.terminal_text(Columns::of_stdout()));
    println!("Report: {}", directory.join("report.html").display());
    if report.partial.is_some() {
        ExitCode::from(EXIT_FAILED)
    } else if report.failures.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(EXIT_NOT_GOOD)
    }
}

fn commits(arguments: &CommitsArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    let report = match commits::measure(arguments, &interrupt) {
        Ok(report) => report,
        Err(error) if error.is_usage() => return fail(EXIT_USAGE, &error),
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    print!("{}", report.text(Columns::of_stdout()));
    if let Some(path) = &arguments.json
        && let Err(error) = write_json(&report, path)
    {
        return fail(EXIT_FAILED, &error);
    }
    match report.audit.wrong {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::from(EXIT_NOT_GOOD),
    }
}

fn workloads() -> ExitCode {
    print!("{}", commands::workloads::workloads_text());
    ExitCode::SUCCESS
}

/// Prints the text report that was stored with a report's JSON. If there is only JSON, it prints a table of the report's metrics.
fn show(arguments: &ShowArgs) -> ExitCode {
    let path = &arguments.directory;
    let table = || {
        let metrics = Comparison::within(&Collection::open(path)?, None);
        metrics.map(|metrics| metrics.text(Columns::of_stdout()))
    };
    match stored_text(path).map_or_else(table, Ok) {
        Ok(text) => {
            print!("{}", printable(&text));
            ExitCode::SUCCESS
        }
        Err(error) => fail(EXIT_USAGE, &error),
    }
}

fn rerun(arguments: &RerunArgs) -> ExitCode {
    rerun::withhold_login_unless_named(arguments);
    match rerun::other_command_line(arguments) {
        Ok(None) => {}
        Ok(Some(argv)) => {
            return match Cli::try_parse_from(&argv).map(|cli| cli.command) {
                Ok(
                    command @ (Command::Run(_)
                    | Command::Local(_)
                    | Command::Versus(_)
                    | Command::UnitCosts(_)
                    | Command::Commits(_)
                    | Command::Reproduce(_)),
                ) => execute(command, argv),
                Ok(_) => fail(
                    EXIT_USAGE,
                    &"the report's command line is not that of its measurement",
                ),
                Err(error) => fail(EXIT_USAGE, &without_quoted_secret(error, &argv)),
            };
        }
        Err(error) => return fail(EXIT_USAGE, &error),
    }
    if let Ok((_, argv)) = rerun::command_line(arguments)
        && argv.get(1).is_some_and(|name| name == local::SUBCOMMAND)
    {
        // Drop `--binary`, so that a stored report cannot choose a program to execute.
        let argv = rerun::without(argv, &["--binary"]);
        match Cli::try_parse_from(&argv).map(|cli| cli.command) {
            Ok(Command::Local(mut again)) => {
                again.run.embedding.client_file_use = ClientFileUse::Recorded;
                return local(*again, argv);
            }
            Ok(_) => unreachable!("the subcommand is local"),
            Err(error) => return fail(EXIT_USAGE, &error),
        }
    }
    match rerun::run_again(arguments) {
        Ok(again) => run(&again),
        Err(error) => fail(EXIT_USAGE, &error),
    }
}

fn compare(arguments: &CompareArgs) -> ExitCode {
    let selection = Selection {
        case: arguments.case.as_deref(),
        side: arguments.side.as_deref(),
    };
    let comparison = match Comparison::select(&arguments.reports, selection, arguments.anyway) {
        Ok(comparison) => comparison,
        Err(error) => return fail(EXIT_USAGE, &error),
    };
    print!("{}", comparison.text(Columns::of_stdout()));
    let pages = [
        arguments
            .html
            .as_ref()
            .map(|path| write_text(&comparison.html(this_tool().label()), path)),
        arguments
            .json
            .as_ref()
            .map(|path| write_json(&comparison, path)),
    ];
    if let Some(Err(error)) = pages.into_iter().flatten().find(Result::is_err) {
        return fail(EXIT_FAILED, &error);
    }
    let mut exit = ExitCode::SUCCESS;
    for failure in comparison.failures(&arguments.fail_on) {
        eprintln!(
            "corelog-perf: {}: {} ({}) is {:.1} % worse",
            failure.side,
            failure.row.metric,
            failure.row.phase,
            failure.worse_by * 100.0
        );
        exit = ExitCode::from(EXIT_NOT_GOOD);
    }
    match comparison.check_bounds(&arguments.fail_on) {
        Err(error) if exit == ExitCode::SUCCESS => fail(EXIT_USAGE, &error),
        Err(error) => {
            eprintln!("corelog-perf: {error}");
            exit
        }
        Ok(()) => exit,
    }
}

fn null_broker(arguments: &NullBrokerArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    let broker = match NullBroker::start(arguments.listen, arguments.partitions) {
        Ok(broker) => broker,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    println!(
        "null broker listening on {}: it acknowledges and discards all records; press Ctrl-C to stop",
        broker.address()
    );
    broker.run(&interrupt);
    println!("{}", broker.totals());
    ExitCode::SUCCESS
}

fn worker(arguments: &WorkerArgs) -> ExitCode {
    let interrupt = match Interrupt::install() {
        Ok(interrupt) => interrupt,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    let (security, scope) = match Scope::of(arguments) {
        Ok(loaded) => loaded,
        Err(error) => return fail(EXIT_USAGE, &error),
    };
    let _security = SecurityScope::enter(security);
    let worker = match Worker::start(arguments.listen, scope) {
        Ok(worker) => worker,
        Err(error) => return fail(EXIT_FAILED, &error),
    };
    println!(
        "worker listening on {}, {}; press Ctrl-C to stop",
        worker.address(),
        worker.version()
    );
    worker.run(&interrupt);
    println!("stopped");
    ExitCode::SUCCESS
}

fn fail(code: u8, error: &dyn std::fmt::Display) -> ExitCode {
    eprintln!("corelog-perf: {}", printable(&error.to_string()));
    ExitCode::from(code)
}
