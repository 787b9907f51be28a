//! `corelog group list`.

use serde::Serialize;

use corelog_client::cluster::Cluster;
use corelog_client::groups::ListedGroup;
use corelog_client::lag::{Lag, Progress};
use corelog_client::share::{self, ShareOffsets, Totals};

use super::super::exit::{CliError, Outcome};
use super::super::table::{Align, Table};
use super::super::{print, print_notice, to_json};
use super::{ListArguments, measure, number, time_lag};

/// A group, as `corelog group list --json` prints it.
#[derive(Debug, Serialize)]
struct Listed {
    group: String,
    /// Empty if the broker is too old to report the state.
    state: String,
    /// `classic`, `consumer` or `share`. Empty if the broker is too old to report the type.
    #[serde(rename = "type")]
    group_type: String,
    protocol_type: String,
    #[serde(flatten)]
    lag: Lag,
    /// The counts of redeliveries and of records that were rejected or reached the delivery limit. Only share groups have them.
    #[serde(flatten)]
    totals: Option<Totals>,
}

pub(super) fn run(arguments: &ListArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let groups = cluster.groups()?;
    let listed = with_lags(&mut cluster, groups);
    print(&if arguments.json {
        to_json(&listed)
    } else {
        let mut table = Table::new(&[
            ("GROUP", Align::Left),
            ("STATE", Align::Left),
            ("TYPE", Align::Left),
            ("PROTOCOL", Align::Left),
            ("LAG", Align::Right),
            ("TIME-LAG", Align::Right),
        ]);
        for group in listed {
            table.push([
                group.group,
                group.state,
                group.group_type,
                // A group that only commits offsets has no protocol type. Print "-", because an empty cell would shift the lag column for a
                // script that splits at spaces.
                Some(group.protocol_type)
                    .filter(|name| !name.is_empty())
                    .unwrap_or_else(|| "-".to_owned()),
                number(group.lag.records),
                time_lag(group.lag),
            ]);
        }
        table.to_string()
    })?;
    Ok(Outcome::Done)
}

/// An error is only reported on stderr and leaves a lag unknown, because the list is useful without it.
fn with_lags(cluster: &mut Cluster, groups: Vec<ListedGroup>) -> Vec<Listed> {
    let mut first_error = None;
    let read = |group| match Progress::read(cluster, group) {
        Ok((progress, _)) => progress,
        Err(error) => {
            first_error.get_or_insert(error);
            Progress::default()
        }
    };
    let progress: Vec<_> = groups.iter().map(read).collect();
    if let Some(error) = first_error {
        print_notice(&format!("the lag of some groups is unknown: {error}"));
    }
    let lags = measure(cluster, &progress);
    let rows = groups.into_iter().zip(progress.iter().zip(lags));
    let listed = rows.map(|(group, (progress, lags))| Listed {
        totals: share::is_share_type(&group.group_type)
            .then(|| (progress.share_offsets().map(ShareOffsets::totals)).unwrap_or_default()),
        group: group.group,
        state: group.state,
        group_type: group.group_type,
        protocol_type: group.protocol_type,
        lag: lags.total(),
    });
    listed.collect()
}
