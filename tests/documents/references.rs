//! Generates the config and metric references, and fails if the pages in `docs/` differ.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use corelog_base::config::{BROKER_SETTINGS, GROUP_SETTINGS, Setting, TOPIC_SETTINGS};

const CORELOG: &str = env!("CARGO_BIN_EXE_corelog");
const REGENERATE: &str = "CORELOG_UPDATE_DOCS=1 cargo test --workspace --test documents";

/// Turns a broker that never shows its metrics into a failure instead of a hang.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Compares the page with `text`, or rewrites the page if `CORELOG_UPDATE_DOCS` is set.
fn check_page(name: &str, text: &str) {
    let path = super::root().join(name);
    let text = format!("<!-- Generated; do not edit. To update, run: {REGENERATE} -->\n{text}");
    if std::env::var_os("CORELOG_UPDATE_DOCS").is_some() {
        fs::write(&path, &text).expect("the page is writable");
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|page| page == text);
    assert!(is_current, "{name} is out of date. Run: {REGENERATE}");
}

/// Escapes what Markdown would read as markup inside a table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|")
        .replace('<', "\\<")
        .replace("__", "\\_\\_")
}

fn config_table(settings: &[Setting], has_broker_defaults: bool) -> String {
    let mut table =
        "| Config | Type | Default | Dynamic | Description |\n|---|---|---|---|---|\n".to_owned();
    for setting in settings {
        let default = match setting.default {
            None => "unset".to_owned(),
            Some("") => "empty".to_owned(),
            Some(value) => format!("`{value}` {}", setting.unit.name()),
        };
        let mut description = cell(setting.doc);
        if let Some(values) = setting.valid_values() {
            description += &format!(" Valid values: {}.", cell(&values));
        }
        let fallbacks: Vec<String> = (setting.synonyms.iter())
            .map(|synonym| format!("`{}`", synonym.name))
            .collect();
        if has_broker_defaults && !fallbacks.is_empty() {
            description += &format!(" Broker default: {}.", fallbacks.join(", then "));
        }
        table += &format!(
            "| `{}` | {} | {} | {} | {description} |\n",
            setting.name,
            setting.value_type.name(),
            default.trim_end(),
            if setting.is_read_only() { "no" } else { "yes" },
        );
    }
    table
}

#[test]
fn the_config_reference_matches_the_definitions() {
    let text = format!(
        "# Config reference

This page lists every [broker config](#broker-configs), [topic config](#topic-configs) and [group config](#group-configs) that Corelog implements.
A dynamic config can be changed at run time; the others need a restart. [Configuration](configuration.md) explains how to set configs, and what happens to Kafka's other configs.

## Broker configs

{}
## Topic configs

{}
## Group configs

{}",
        config_table(BROKER_SETTINGS, false),
        config_table(TOPIC_SETTINGS, true),
        config_table(GROUP_SETTINGS, true),
    );
    check_page("docs/config-reference.md", &text);
}

/// A broker process that is killed when the test ends.
struct Broker(Child);

impl Drop for Broker {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the `/metrics` page of a real broker, so that the reference cannot miss a metric.
fn metrics_page() -> String {
    let data = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a data directory");
    let configs = [
        "cores.pinned=false",
        "listeners=PLAINTEXT://127.0.0.1:0",
        "peer.listener=127.0.0.1:0",
        "admin.listener=127.0.0.1:0",
        "schema.registry.listener=127.0.0.1:0",
    ];
    let process = Command::new(CORELOG)
        .args(["broker", "--data"])
        .arg(data.path())
        .args(configs.iter().flat_map(|config| ["--set", config]))
        .env_remove("RUST_LOG")
        .stderr(Stdio::piped())
        .spawn();
    let mut broker = Broker(process.expect("the broker starts"));
    let mut log = BufReader::new(broker.0.stderr.take().expect("stderr is piped"));
    let mut logged = String::new();
    while !logged.contains("ready: ") {
        let read_bytes = log.read_line(&mut logged).expect("the log is text");
        assert!(read_bytes > 0, "the broker exited:\n{logged}");
    }
    let ready = logged.lines().last().expect("a line was read");
    let mut addresses = ready.split("127.0.0.1:").skip(1).map(|rest| {
        let port: String = rest.chars().take_while(char::is_ascii_digit).collect();
        format!("127.0.0.1:{port}")
    });
    let clients = addresses.next().expect("the line has the client listener");
    let admin = addresses.last().expect("the line has the admin listener");

    // The request metrics have series, and so show their labels, only after a request.
    let listed = Command::new(CORELOG)
        .args(["topic", "list", "--timeout", "1m", "--bootstrap", &clients])
        .output()
        .expect("the command starts");
    assert!(listed.status.success(), "{listed:?}");

    let late_series = ["requests_total{", "broker_epoch{", "node_image_version{"];
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let page = scrape(&admin);
        if late_series.iter().all(|series| page.contains(series)) {
            return page;
        }
        assert!(Instant::now() < deadline, "series are missing:\n{page}");
        thread::sleep(Duration::from_millis(50));
    }
}

fn scrape(admin: &str) -> String {
    let mut stream = TcpStream::connect(admin).expect("the admin listener accepts");
    stream
        .set_read_timeout(Some(WAIT_MAX))
        .expect("a valid timeout");
    let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).expect("the request is sent");
    let mut page = String::new();
    stream.read_to_string(&mut page).expect("the page is text");
    page
}

/// Returns the label names of a sample line such as `name{shard="0",le="1"} 3`, without the bucket bound.
fn label_names(sample: &str) -> Vec<String> {
    let labels = sample.split(['{', '}']).nth(1).unwrap_or_default();
    labels
        .split(',')
        .filter_map(|label| Some(label.split_once('=')?.0))
        .filter(|name| *name != "le")
        .map(|name| format!("`{name}`"))
        .collect()
}

#[test]
fn the_metric_reference_matches_the_metrics_page() {
    let page = metrics_page();
    let mut rows = BTreeMap::new();
    for family in page.split("# HELP ").skip(1) {
        let mut lines = family.lines();
        let mut next_line = || lines.next().unwrap_or_default();
        let (name, help) = next_line().split_once(' ').expect("a name and a help text");
        let kind = next_line().rsplit(' ').next().expect("a type");
        let labels = match name {
            // These two have no series until something fails.
            "corelog_peer_refusals_total" => "`reason`".to_owned(),
            "corelog_request_errors_total" => "`shard`, `api`, `code`, `error`".to_owned(),
            // These have no series until there are topics and groups.
            "corelog_consumer_group_members" => "`group`".to_owned(),
            "corelog_consumer_group_rebalance_blocker" => "`group`, `member`".to_owned(),
            _ if name.starts_with("corelog_consumer_group_lag_") => "`group`, `topic`".to_owned(),
            _ if name.starts_with("corelog_topic_") => "`topic`".to_owned(),
            _ => label_names(next_line()).join(", "),
        };
        let row = format!("| `{name}` | {kind} | {labels} | {} |\n", cell(help));
        rows.insert(name, row);
    }
    let text = format!(
        "# Metric reference

This page lists every metric on `/metrics`. [Monitoring](monitoring.md#alerts-and-dashboard) says which ones to alert on. A metric with the label `shard` has one series
per shard; sum the series, or take their maximum, for the whole broker.

| Metric | Type | Labels | Description |
|---|---|---|---|
{}",
        rows.into_values().collect::<String>()
    );
    check_page("docs/metric-reference.md", &text);
}
