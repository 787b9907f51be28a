//! `corelog mirror back`.

use std::time::Instant;

use super::run::PROGRESS_INTERVAL;
use super::{BackArguments, outcome};
use crate::cli::exit::{CliError, Outcome};
use crate::cli::print_notice;
use crate::cli::table::{Align, Table};
use corelog_base::model::counted;
use corelog_mirror::back::{Options, Returned, back};

pub(super) fn run(arguments: &BackArguments) -> Result<Outcome, CliError> {
    let common = &arguments.common;
    let options = Options {
        source: common.source()?,
        target: common.cluster.endpoint()?,
        topics: common.topics(),
        groups: arguments.groups.clone(),
        allows_deleted_keys: arguments.allow_deleted_keys,
        skips_acls: arguments.skip_acls,
    };
    let mut shown = Instant::now();
    let returned = back(&options, |record_count| {
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            print_notice(&format!(
                "returned {} so far",
                counted(record_count, "record")
            ));
        }
    })?;
    common.print(
        &returned,
        || text(&returned),
        &[&returned.warnings[..], &returned.unfinished].concat(),
    )?;
    Ok(outcome(!returned.unfinished.is_empty()))
}

fn text(returned: &Returned) -> String {
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("PARTITION", Align::Right),
        ("RETURNED", Align::Right),
        ("TARGET-END", Align::Right),
        ("SOURCE-END", Align::Right),
        ("OFFSETS", Align::Left),
    ]);
    for row in &returned.partitions {
        let offsets = if row.has_equal_offsets {
            "equal".to_owned()
        } else {
            format!("translated from {} on", row.copied_end)
        };
        table.push([
            row.topic.clone(),
            row.partition.to_string(),
            row.record_count.to_string(),
            row.target_end.to_string(),
            row.source_end.to_string(),
            offsets,
        ]);
    }
    let mut text = format!(
        "{table}\n\nMoved the offsets of {}.\n",
        counted(returned.group_count, "group")
    );
    if returned.partitions.iter().any(|row| !row.has_equal_offsets) {
        text += "Some offsets differ, because only committed records are returned. The groups' offsets are translated, \
                 but offsets that an application stores itself are not.\n";
    }
    text + if returned.unfinished.is_empty() {
        "Restart the clients with the source's address."
    } else {
        "Repeat the command before the clients move."
    }
}
