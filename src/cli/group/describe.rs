//! `corelog group describe`: members, committed offsets and lag.

use std::fmt;

use serde::Serialize;

use corelog_base::model::counted;
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::lag::{GroupLag, MemberLag, Progress};
use corelog_client::share::{self, AnyGroup, ShareGroupLag};

use super::super::escape::printable;
use super::super::exit::{CliError, Outcome};
use super::super::print_described;
use super::super::table::{Align, Table};
use super::super::watch::watch;
use super::{DescribeArguments, describe_share, measure, number, time_lag, total_lag};

pub(super) fn run(arguments: &DescribeArguments) -> Result<Outcome, CliError> {
    let describe_all = |cluster: &mut Cluster| -> Result<Vec<_>, _> {
        let groups = arguments.groups.iter();
        groups.map(|group| describe(cluster, group)).collect()
    };
    if arguments.watch {
        return watch(
            &arguments.cluster,
            arguments.interval,
            arguments.json,
            describe_all,
        );
    }
    let described = describe_all(&mut arguments.cluster.connect()?)?;
    print_described(&described, arguments.json)?;
    Ok(Outcome::Done)
}

fn describe(cluster: &mut Cluster, name: &str) -> Result<Described, ClientError> {
    let (group, blockers) = match share::describe_any(cluster, name)? {
        AnyGroup::Consumer(group, blockers) => (group, blockers),
        AnyGroup::Share(group) => {
            return describe_share::read(cluster, group).map(Described::Share);
        }
    };
    let progress = Progress::of_consumers(cluster.committed(name)?, &group.members);
    let lags = &measure(cluster, &[progress])[0];
    Ok(Described::Consumer(GroupLag::of(group, &blockers, lags)))
}

#[derive(Serialize)]
#[serde(untagged)]
enum Described {
    Consumer(GroupLag),
    Share(ShareGroupLag),
}

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = match self {
            Self::Consumer(group) => group,
            Self::Share(group) => return describe_share::write(f, group),
        };
        write!(
            f,
            "{}: {}, {}",
            printable(&group.group),
            printable(&group.state),
            group.group_type
        )?;
        if !group.assignor.is_empty() {
            write!(f, ", {} assignor", printable(&group.assignor))?;
        }
        let members = counted(group.members.len(), "member");
        write!(f, ", {members}, lag {}", total_lag(group.lag))?;
        for member in group
            .members
            .iter()
            .filter(|member| member.holds_up_rebalance)
        {
            write!(
                f,
                "\nthe rebalance waits for member {} (client {} on {})",
                printable(member.name()),
                printable(&member.client_id),
                printable(&member.host)
            )?;
        }
        if !group.members.is_empty() {
            write!(f, "\n{}", member_table(&group.members))?;
        }
        if !group.partitions.is_empty() {
            let mut table = Table::new(&[
                ("TOPIC", Align::Left),
                ("PARTITION", Align::Right),
                ("COMMITTED", Align::Right),
                ("END", Align::Right),
                ("LAG", Align::Right),
                ("MEMBER", Align::Left),
                ("TIME-LAG", Align::Right),
            ]);
            for row in &group.partitions {
                table.push([
                    row.topic.clone(),
                    row.partition.to_string(),
                    number(row.committed),
                    number(row.end_offset),
                    number(row.lag.records),
                    row.member_id.clone().unwrap_or_else(|| "-".to_owned()),
                    time_lag(row.lag),
                ]);
            }
            write!(f, "\n{table}")?;
        }
        Ok(())
    }
}

pub(super) fn member_table(members: &[MemberLag]) -> Table {
    let mut table = Table::new(&[
        ("MEMBER", Align::Left),
        ("CLIENT", Align::Left),
        ("HOST", Align::Left),
        ("PARTITIONS", Align::Right),
        ("LAG", Align::Right),
        ("TIME-LAG", Align::Right),
    ]);
    for member in members {
        table.push([
            member.name().to_owned(),
            member.client_id.clone(),
            member.host.clone(),
            member.partitions.to_string(),
            number(member.lag.records),
            time_lag(member.lag),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_client::lag::{Lag, PartitionLag};

    #[test]
    fn lag_is_shown_for_the_group_each_member_and_each_partition() {
        let lag = Lag {
            records: Some(60),
            seconds: Some(7.2),
        };
        let known = PartitionLag {
            topic: "orders".to_owned(),
            partition: 0,
            committed: Some(40),
            end_offset: Some(100),
            lag,
            member_id: Some("c-1".to_owned()),
            is_deleted: false,
        };
        let offline = PartitionLag {
            partition: 1,
            end_offset: None,
            lag: Lag::default(),
            member_id: None,
            ..known.clone()
        };
        let group = GroupLag {
            group: "billing".to_owned(),
            state: "Stable".to_owned(),
            group_type: "classic",
            protocol_type: "consumer".to_owned(),
            assignor: "range".to_owned(),
            lag: Lag::default(),
            members: vec![MemberLag {
                member_id: "c-1".to_owned(),
                instance_id: None,
                client_id: "c".to_owned(),
                host: "/10.0.0.7".to_owned(),
                partitions: 1,
                lag,
                holds_up_rebalance: true,
            }],
            partitions: vec![known, offline],
        };
        let expected = "\
billing: Stable, classic, range assignor, 1 member, lag unknown
the rebalance waits for member c-1 (client c on /10.0.0.7)
MEMBER  CLIENT  HOST       PARTITIONS  LAG  TIME-LAG
c-1     c       /10.0.0.7           1   60        7s
TOPIC   PARTITION  COMMITTED  END  LAG  MEMBER  TIME-LAG
orders          0         40  100   60  c-1           7s
orders          1         40    -    -  -              -";
        assert_eq!(Described::Consumer(group).to_string(), expected);
    }
}
