//! `corelog group describe` for a share group: members, start offsets, lag, redeliveries, and records that were rejected or reached the
//! delivery limit.

use std::fmt;

use corelog_base::model::counted;
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::lag;
use corelog_client::share::{self, ShareGroup, ShareGroupLag, SharePartitionLag};

use super::super::escape::printable;
use super::super::table::{Align, Table};
use super::describe::member_table;
use super::number;

pub(super) fn read(cluster: &mut Cluster, group: ShareGroup) -> Result<ShareGroupLag, ClientError> {
    let offsets = share::offsets(cluster, &group.group)?;
    let ends = lag::ends(cluster, &group.partitions(&offsets))?;
    Ok(ShareGroupLag::of(group, &offsets, &ends))
}

pub(super) fn write(f: &mut fmt::Formatter<'_>, group: &ShareGroupLag) -> fmt::Result {
    let (name, state) = (printable(&group.group), printable(&group.state));
    let members = counted(group.members.len(), "member");
    write!(f, "{name}: {state}, share, {members}, lag {}", group.lag)?;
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
    ]);
    for SharePartitionLag { offsets, share } in &group.partitions {
        table.push([
            offsets.topic.clone(),
            offsets.partition.to_string(),
            number(share.start_offset),
            number(offsets.end_offset),
            number(offsets.lag),
            number(share.totals.redeliveries),
            number(share.totals.given_up),
            share.member_ids.len().to_string(),
        ]);
    }
    write!(f, "\n{table}")
}
