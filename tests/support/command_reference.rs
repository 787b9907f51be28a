//! Generates one program's part of `docs/command-reference.md` from its clap definitions.
//!
//! The definitions are private, so a unit test of each program includes this file.

use std::fs;

use clap::{Arg, Args, Command};

const REGENERATE: &str =
    "CORELOG_UPDATE_DOCS=1 cargo test --workspace --lib --bins command_reference";
const SECOND_PART: &str = "## corelog-perf\n";
const INTRODUCTION: &str = "# Command reference

This page lists every command and flag of [`corelog`](#corelog) and [`corelog-perf`](#corelog-perf). `--help` and the man pages have the same text.
Every command takes `-h` and `--help`. `--version` prints the version and, after a `+`, the commit. `-V` is the same.
";

/// Flags that several commands take, and that the page lists once.
pub struct SharedFlags {
    title: &'static str,
    rows: Vec<String>,
}

impl SharedFlags {
    /// The flags of `T` that have this help heading.
    pub fn of<T: Args>(title: &'static str, heading: Option<&str>) -> Self {
        let mut command = T::augment_args(Command::new("shared"));
        command.build();
        let arguments =
            shown_arguments(&command).filter(|argument| argument.get_help_heading() == heading);
        let rows: Vec<String> = arguments.map(row).collect();
        assert!(!rows.is_empty(), "no flags for {title}");
        Self { title, rows }
    }
}

/// Compares the program's part of the page at `path`, or rewrites that part if `CORELOG_UPDATE_DOCS` is set. The first part lists `shared`.
pub fn check(path: &str, mut program: Command, shared: &[SharedFlags]) {
    program.build();
    let is_first = program.get_name() == "corelog";
    let mut part = Part {
        text: String::new(),
        shared,
        tables: Vec::new(),
    };
    part.add_command(&program, program.get_name());
    if is_first {
        for flags in shared {
            part.text += &format!("### {}\n\n{}", flags.title, table(&flags.rows));
        }
    }
    part.add_subcommands(&program, program.get_name());

    let page = fs::read_to_string(path).unwrap_or_default();
    let (first, second) = page.split_at(page.find(SECOND_PART).unwrap_or(page.len()));
    let current = if is_first {
        format!(
            "<!-- Generated; do not edit. To update, run: {REGENERATE} -->\n{INTRODUCTION}\n{}{second}",
            part.text
        )
    } else {
        format!("{first}{}\n", part.text.trim_end())
    };
    if std::env::var_os("CORELOG_UPDATE_DOCS").is_some() {
        fs::write(path, current).expect("the page is writable");
    } else {
        assert!(page == current, "{path} is out of date. Run: {REGENERATE}");
    }
}

struct Part<'a> {
    text: String,
    shared: &'a [SharedFlags],
    /// Each table under a help heading, with the first command that has it.
    tables: Vec<(String, String)>,
}

impl Part<'_> {
    fn add_subcommands(&mut self, command: &Command, name: &str) {
        for subcommand in shown_subcommands(command) {
            let name = format!("{name} {}", subcommand.get_name());
            self.add_command(subcommand, &name);
            self.add_subcommands(subcommand, &name);
        }
    }

    fn add_command(&mut self, command: &Command, name: &str) {
        let level = if name.contains(' ') { "###" } else { "##" };
        self.text += &format!("{level} {name}\n\n");
        if let Some(about) = command.get_long_about().or(command.get_about()) {
            self.text += &format!("{}\n\n", escaped(&about.to_string()));
        }
        let links = shown_subcommands(command)
            .map(|sub| link(sub.get_name(), &format!("{name} {}", sub.get_name())));
        let links: Vec<String> = links.collect();
        if links.is_empty() {
            let usage = command.clone().render_usage().to_string();
            let lines: Vec<&str> = usage
                .trim_start_matches("Usage:")
                .lines()
                .map(str::trim)
                .collect();
            self.text += &format!("```text\n{}\n```\n\n", lines.join("\n"));
        } else {
            self.text += &format!("Commands: {}.\n\n", links.join(", "));
        }
        self.add_flags(command, name);
        if let Some(more) = command.get_after_long_help().or(command.get_after_help()) {
            self.text += &format!("```text\n{}\n```\n\n", wrapped(&more.to_string()));
        }
    }

    fn add_flags(&mut self, command: &Command, name: &str) {
        let mut rows: Vec<_> = shown_arguments(command)
            .map(|argument| (argument.get_help_heading(), row(argument)))
            .collect();
        let mut elsewhere = Vec::new();
        for flags in self.shared {
            if flags
                .rows
                .iter()
                .all(|shared| rows.iter().any(|(_, row)| row == shared))
            {
                rows.retain(|(_, row)| !flags.rows.contains(row));
                elsewhere.push(link(flags.title, flags.title));
            }
        }
        // Flags without a heading come first, and the headings keep their order.
        let headings: Vec<_> = rows.iter().map(|(heading, _)| *heading).collect();
        rows.sort_by_key(|(heading, _)| {
            (
                heading.is_some(),
                headings.iter().position(|other| other == heading),
            )
        });
        for section in rows.chunk_by(|one, other| one.0 == other.0) {
            let table = table(
                &section
                    .iter()
                    .map(|(_, row)| row.clone())
                    .collect::<Vec<_>>(),
            );
            let earlier = self.tables.iter().find(|(earlier, _)| *earlier == table);
            match (section[0].0, earlier) {
                (None, _) => self.text += &table,
                (Some(heading), Some((_, owner))) => {
                    elsewhere.push(format!("\"{heading}\" of {}", link(owner, owner)))
                }
                (Some(heading), None) => {
                    self.text += &format!("**{heading}**\n\n{table}");
                    self.tables.push((table, name.to_owned()));
                }
            }
        }
        if !elsewhere.is_empty() {
            self.text += &format!("Also takes: {}.\n\n", elsewhere.join(", "));
        }
    }
}

fn shown_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set() && subcommand.get_name() != "help")
}

fn shown_arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| {
        !argument.is_hide_set() && !["help", "version"].contains(&argument.get_id().as_str())
    })
}

fn table(rows: &[String]) -> String {
    format!("| Argument | Description |\n|---|---|\n{}\n", rows.concat())
}

fn row(argument: &Arg) -> String {
    let short = argument
        .get_short()
        .map(|letter| format!("-{letter}, "))
        .unwrap_or_default();
    let help = argument
        .get_long_help()
        .or(argument.get_help())
        .map(ToString::to_string);
    let mut sentences = Vec::from_iter(help.map(|help| escaped(&help)));
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values = values
            .iter()
            .filter(|value| !value.is_hide_set())
            .map(|value| {
                let help = value
                    .get_help()
                    .map(|help| format!(" ({})", escaped(help.to_string().trim_end_matches('.'))));
                format!("`{}`{}", value.get_name(), help.unwrap_or_default())
            });
        sentences.extend(listed("Values", values));
        let defaults = argument
            .get_default_values()
            .iter()
            .filter(|_| !argument.is_hide_default_value_set());
        sentences.extend(listed(
            "Default",
            defaults.map(|value| format!("`{}`", value.display())),
        ));
    }
    sentences.extend(
        argument
            .get_env()
            .map(|name| format!("Environment: `{}`", name.display())),
    );
    let sentences = sentences
        .iter()
        .map(|sentence| format!("{}.", sentence.trim_end_matches('.')));
    let description = sentences.collect::<Vec<_>>().join(" ");
    let cells = [
        format!("`{short}{argument}`"),
        description.split_whitespace().collect::<Vec<_>>().join(" "),
    ];
    format!(
        "| {} |\n",
        cells.map(|cell| cell.replace('|', "\\|")).join(" | ")
    )
}

fn listed(label: &str, items: impl Iterator<Item = String>) -> Option<String> {
    let items: Vec<String> = items.collect();
    (!items.is_empty()).then(|| format!("{label}: {}", items.join(", ")))
}

fn link(text: &str, heading: &str) -> String {
    format!("[{text}](#{})", heading.to_lowercase().replace(' ', "-"))
}

/// Escapes what Markdown would read as markup, except between backticks.
fn escaped(text: &str) -> String {
    let parts = text
        .split('`')
        .enumerate()
        .map(|(index, part)| match index % 2 {
            0 => part
                .replace('<', "\\<")
                .replace('*', "\\*")
                .replace("__", "\\_\\_"),
            _ => part.to_owned(),
        });
    parts.collect::<Vec<_>>().join("`")
}

/// A code block does not wrap its lines. Indented lines are tables or commands, and stay as they are.
fn wrapped(text: &str) -> String {
    const COLUMNS: usize = 110;
    let mut lines = Vec::new();
    for mut line in text.lines() {
        while !line.starts_with(' ')
            && line.len() > COLUMNS
            && let Some(space) = line.as_bytes()[..=COLUMNS]
                .iter()
                .rposition(|byte| *byte == b' ')
        {
            lines.push(&line[..space]);
            line = line[space..].trim_start();
        }
        lines.push(line);
    }
    lines.join("\n")
}
