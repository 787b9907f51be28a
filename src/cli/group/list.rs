//! `corelog group list`.

use std::collections::BTreeMap;

use serde::Serialize;

use corelog_client::cluster::Cluster;
use corelog_client::groups::ListedGroup;
use corelog_client::lag;
use corelog_client::share::{self, Totals};

use super::super::exit::{CliError, Outcome};
use super::super::table::{Align, Table};
use super::super::{print, print_notice, to_json};
use super::{ListArguments, number};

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
    /// The group's total lag in records. `null` if the committed offsets or an end offset could not be read.
    lag: Option<i64>,
    /// The counts of redeliveries and of records that were rejected or reached the delivery limit. Only share groups have them.
    #[serde(flatten)]
    totals: Option<Totals>,
}

impl From<ListedGroup> for Listed {
    fn from(group: ListedGroup) -> Self {
        Self {
            group: group.group,
            state: group.state,
            group_type: group.group_type,
            protocol_type: group.protocol_type,
            lag: None,
            totals: None,
        }
    }
}

pub(super) fn run(arguments: &ListArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let mut listed: Vec<Listed> = cluster.groups()?.into_iter().map(Listed::from).collect();
    add_lag(&mut cluster, &mut listed);
    print(&if arguments.json {
        to_json(&listed)
    } else {
        let mut table = Table::new(&[
            ("GROUP", Align::Left),
            ("STATE", Align::Left),
            ("TYPE", Align::Left),
            ("PROTOCOL", Align::Left),
            ("LAG", Align::Right),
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
                number(group.lag),
            ]);
        }
        table.to_string()
    })?;
    Ok(Outcome::Done)
}

/// Fills in each group's lag. An error is only reported on stderr and leaves the lag unknown, because the list is useful without it.
fn add_lag(cluster: &mut Cluster, listed: &mut [Listed]) {
    let mut first_error = None;
    let mut committed = BTreeMap::new();
    for (index, group) in listed.iter_mut().enumerate() {
        if share::is_share_type(&group.group_type) {
            let offsets = share::offsets(cluster, &group.group).unwrap_or_else(|error| {
                first_error.get_or_insert(error);
                share::ShareOffsets::default()
            });
            (group.lag, group.totals) = (offsets.lag(), Some(offsets.totals()));
            continue;
        }
        match cluster.committed(&group.group) {
            Ok(offsets) => drop(committed.insert(index, offsets)),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    let partitions = committed
        .values()
        .flat_map(BTreeMap::keys)
        .cloned()
        .collect();
    match lag::ends(cluster, &partitions) {
        Ok(ends) => {
            for (index, offsets) in &committed {
                listed[*index].lag = lag::total(offsets, &ends);
            }
        }
        Err(error) => first_error = first_error.or(Some(error)),
    }
    if let Some(error) = first_error {
        print_notice(&format!("the lag of some groups is unknown: {error}"));
    }
}
