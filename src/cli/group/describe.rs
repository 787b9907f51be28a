//! `corelog group describe`: members, committed offsets and lag.

use std::fmt;

use serde::Serialize;

use corelog_base::model::counted;
use corelog_client::cluster::Cluster;
use corelog_client::error::ClientError;
use corelog_client::lag::{self, GroupLag, MemberLag};
use corelog_client::share::{self, AnyGroup, ShareGroupLag};

use super::super::escape::printable;
use super::super::exit::{CliError, Outcome};
use super::super::print_described;
use super::super::table::{Align, Table};
use super::super::watch::watch;
use super::{DescribeArguments, describe_share, number};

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
    let committed = cluster.committed(name)?;
    let partitions = lag::partitions_of(&group, &committed);
    let ends = lag::ends(cluster, &partitions)?
        .into_iter()
        .filter_map(|(name, end)| Some((name, end?)))
        .collect();
    Ok(Described::Consumer(GroupLag::of(
        group,
        &blockers,
        &partitions,
        &committed,
        &ends,
    )))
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
        write!(f, ", {members}, lag {}", group.lag)?;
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
            ]);
            for row in &group.partitions {
                table.push([
                    row.topic.clone(),
                    row.partition.to_string(),
                    number(row.committed),
                    number(row.end_offset),
                    number(row.lag),
                    row.member_id.clone().unwrap_or_else(|| "-".to_owned()),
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
    ]);
    for member in members {
        table.push([
            member.name().to_owned(),
            member.client_id.clone(),
            member.host.clone(),
            member.partitions.to_string(),
            member.lag.to_string(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::Offset;
    use corelog_client::groups::{Group, GroupMember, GroupType};
    use corelog_client::metadata::TopicPartition;
    use std::collections::BTreeMap;

    #[test]
    fn lag_is_shown_for_the_group_each_member_and_each_partition() {
        let at = |topic: &str, partition| TopicPartition::new(topic, partition);
        let group = Group {
            group: "billing".to_owned(),
            state: "Stable".to_owned(),
            group_type: GroupType::Classic,
            protocol_type: "consumer".to_owned(),
            assignor: "range".to_owned(),
            members: vec![GroupMember {
                member_id: "c-1".to_owned(),
                instance_id: None,
                client_id: "c".to_owned(),
                host: "/10.0.0.7".to_owned(),
                assigned: vec![at("orders", 0), at("orders", 1)],
            }],
        };
        let offsets = |offsets: &[(TopicPartition, i64)]| -> BTreeMap<TopicPartition, Offset> {
            offsets
                .iter()
                .map(|(at, offset)| (at.clone(), Offset(*offset)))
                .collect()
        };
        let committed = offsets(&[(at("orders", 0), 40), (at("gone", 0), 7)]);
        let ends = offsets(&[(at("orders", 0), 100), (at("orders", 1), 5)]);
        let partitions = [at("gone", 0), at("orders", 0), at("orders", 1)].into();
        let described = GroupLag::of(group.clone(), &[].into(), &partitions, &committed, &ends);
        let expected = "\
billing: Stable, classic, range assignor, 1 member, lag 60
MEMBER  CLIENT  HOST       PARTITIONS  LAG
c-1     c       /10.0.0.7           2   60
TOPIC   PARTITION  COMMITTED  END  LAG  MEMBER
gone            0          7    -    -  -
orders          0         40  100   60  c-1
orders          1          -    5    -  c-1";
        assert_eq!(Described::Consumer(described).to_string(), expected);
        let blocked = GroupLag::of(
            group,
            &["c-1".into()].into(),
            &partitions,
            &committed,
            &ends,
        );
        assert_eq!(
            Described::Consumer(blocked).to_string().lines().nth(1),
            Some("the rebalance waits for member c-1 (client c on /10.0.0.7)")
        );
    }
}
