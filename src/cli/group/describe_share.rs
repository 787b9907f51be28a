//! `corelog group describe` for a share group: members, start offsets, lag, redeliveries, and records that were rejected or reached the
//! delivery limit.

use std::fmt;

use corelog_base::model::counted;
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::lag::Progress;
use corelog_client::share::{self, ShareGroup, ShareGroupLag, SharePartitionLag};

use super::super::escape::printable;
use super::super::table::{Align, Table};
use super::describe::member_table;
use super::{measure, number, time_lag, total_lag};

pub(super) fn read(cluster: &mut Cluster, group: ShareGroup) -> Result<ShareGroupLag, ClientError> {
    let offsets = share::offsets(cluster, &group.group)?;
    let progress = Progress::of_share_group(offsets.clone(), &group.members);
    let lags = &measure(cluster, &[progress])[0];
    Ok(ShareGroupLag::of(group, &offsets, lags))
}

pub(super) fn write(f: &mut fmt::Formatter<'_>, group: &ShareGroupLag) -> fmt::Result {
    let (name, state) = (printable(&group.group), printable(&group.state));
    let members = counted(group.members.len(), "member");
    let lag = total_lag(group.lag);
    write!(f, "{name}: {state}, share, {members}, lag {lag}")?;
    if let (Some(redeliveries), Some(given_up)) = (group.totals.redeliveries, group.totals.given_up)
    {
        write!(f, ", redeliveries {redeliveries}, given up {given_up}")?;
    }
    if !group.members.is_empty() {
        write!(f, "\n{}", member_table(&group.members))?;
    }
    if group.partitions.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("PARTITION", Align::Right),
        ("START", Align::Right),
        ("END", Align::Right),
        ("LAG", Align::Right),
        ("REDELIVERIES", Align::Right),
        ("GIVEN-UP", Align::Right),
        ("MEMBERS", Align::Right),
        ("TIME-LAG", Align::Right),
    ]);
    for SharePartitionLag { offsets, share } in &group.partitions {
        table.push([
            offsets.topic.clone(),
            offsets.partition.to_string(),
            number(share.start_offset),
            number(offsets.end_offset),
            number(offsets.lag.records),
            number(share.totals.redeliveries),
            number(share.totals.given_up),
            share.member_ids.len().to_string(),
            time_lag(offsets.lag),
        ]);
    }
    write!(f, "\n{table}")
}
