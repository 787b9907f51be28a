//! The Prometheus metrics of `corelog mirror run`.

use super::status::count_in;
use crate::cli::exit::CliError;
use corelog_admin::tool_metrics::MetricsPage;
use corelog_base::config::HostPort;
use corelog_mirror::status::{PartitionStatus, State, Status};

/// The page has no login, so beside a cluster with logins the operator must name its address.
pub(super) fn serve(address: &HostPort, has_logins: bool) -> Result<MetricsPage, CliError> {
    if has_logins && address.host.is_empty() {
        let port = address.port;
        return Err(CliError::Usage(format!(
            "--metrics :{port} would show topic names on every address without a login; pass \
             --metrics 127.0.0.1:{port}, or open the page with --metrics 0.0.0.0:{port}"
        )));
    }
    MetricsPage::serve(address, render(&Status::default(), 0))
        .map_err(|error| CliError::Input(format!("cannot serve metrics at {address}: {error}")))
}

/// Series are per topic, so that their number does not grow with the partitions.
pub(super) fn render(status: &Status, copied_bytes: u64) -> String {
    let per_topic =
        |value: fn(&PartitionStatus) -> Option<f64>, combine: fn(f64, f64) -> f64| -> Vec<_> {
            let topics = status
                .partitions
                .chunk_by(|left, right| left.topic == right.topic);
            // A valid topic name needs no escapes.
            topics
                .filter_map(|rows| {
                    Some((
                        format!("{{topic=\"{}\"}}", rows[0].topic),
                        rows.iter().filter_map(value).reduce(combine)?,
                    ))
                })
                .collect()
        };
    let single = |value: f64| vec![(String::new(), value)];
    let sum = |left, right| left + right;
    let states = State::ALL.map(|state| {
        (
            format!("{{state=\"{}\"}}", state.name()),
            count_in(status, state) as f64,
        )
    });
    let families = [
        (
            "copied_bytes_total",
            "Bytes of batches that the target has acknowledged.",
            single(copied_bytes as f64),
        ),
        ("partitions", "Mirror partitions by state.", states.to_vec()),
        (
            "unmirrored_topics",
            "Selected topics that have no mirror topic.",
            single(status.unmirrored_topics.len() as f64),
        ),
        (
            "warnings",
            "Current failures to copy configs or groups, or to reach a cluster.",
            single(status.warnings.len() as f64),
        ),
        (
            "lag_offsets",
            "Offsets that are not copied yet.",
            per_topic(|row| Some(row.lag? as f64), sum),
        ),
        (
            "lag_seconds",
            "The copy has everything that the source had this long ago.",
            per_topic(|row| row.lag_seconds, f64::max),
        ),
        (
            "lost_offsets",
            "Offsets that the source last deleted before they were copied.",
            per_topic(
                |row| row.lost_range.map(|(from, to)| (to - from) as f64),
                sum,
            ),
        ),
    ];
    let mut page = String::new();
    for (name, help, series) in families {
        let kind = if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        page +=
            &format!("# HELP corelog_mirror_{name} {help}\n# TYPE corelog_mirror_{name} {kind}\n");
        page.extend(
            series
                .iter()
                .map(|(labels, value)| format!("corelog_mirror_{name}{labels} {value}\n")),
        );
    }
    page
}
