//! `corelog group reset-offsets`.

use std::collections::BTreeMap;

use serde::Serialize;

use corelog_base::model::{Offset, counted};
use corelog_client::cluster::Cluster;
use corelog_client::error::ErrorCode;
use corelog_client::groups::Committer;
use corelog_client::metadata::TopicPartition;
use corelog_client::offsets::OffsetAt;
use corelog_client::share::{self, AnyGroup};

use super::super::escape::printable;
use super::super::exit::{CliError, Outcome};
use super::super::partition_choice::PartitionChoice;
use super::super::table::{Align, Table};
use super::super::{print, to_json};
use super::{ResetArguments, Target};

/// A partition's current and new committed offset, as `corelog group reset-offsets --json` prints them.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Move {
    topic: String,
    partition: i32,
    /// `null` if the group has no committed offset.
    current: Option<i64>,
    new: i64,
}

/// A partition's offset range, and the group's committed offset in it.
#[derive(Clone, Copy, Debug)]
struct Span {
    start: Offset,
    end: Offset,
    committed: Option<Offset>,
    /// The offset of the first record at or after `--to-time`. `None` without that flag, or if there is no such record.
    at_time: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GroupKind {
    Consumer,
    /// A share group. Its share-partition start offsets are reset in place of committed offsets.
    Share,
}

pub(super) fn run(arguments: &ResetArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let group = &arguments.group;
    let kind = kind_of_empty_group(&mut cluster, arguments)?;
    let committed = match kind {
        GroupKind::Consumer => cluster.committed(group)?,
        GroupKind::Share => share::offsets(&mut cluster, group)?.starts(),
    };
    let partitions = match arguments.all_topics {
        true => committed.keys().cloned().collect(),
        false => PartitionChoice::resolve(&arguments.topic, &mut cluster)?,
    };
    let moves = moves(
        &mut cluster,
        arguments.target.target(),
        &partitions,
        &committed,
    )?;
    if arguments.yes && !moves.is_empty() {
        let offsets = moves
            .iter()
            .map(|row| {
                (
                    TopicPartition::new(&row.topic, row.partition),
                    Offset(row.new),
                )
            })
            .collect();
        match kind {
            GroupKind::Consumer => cluster.commit(group, &Committer::outsider(), &offsets)?,
            GroupKind::Share => share::alter_offsets(&mut cluster, group, &offsets)?,
        }
    }
    print(&if arguments.json {
        to_json(&moves)
    } else if moves.is_empty() {
        format!("{} has no committed offsets", printable(group))
    } else {
        let end = match arguments.yes {
            true => "done",
            false => "dry run: nothing was changed; add --yes to apply",
        };
        format!("{}\n{end}", table(&moves))
    })?;
    Ok(Outcome::Done)
}

/// Returns whether the group is a consumer group or a share group. Fails if it has members, because they would overwrite the new offsets.
/// A group that does not exist is accepted, because the reset creates it.
fn kind_of_empty_group(
    cluster: &mut Cluster,
    arguments: &ResetArguments,
) -> Result<GroupKind, CliError> {
    let group = &arguments.group;
    let (kind, state, members) = match share::describe_any(cluster, group) {
        Ok(AnyGroup::Consumer(..)) if arguments.share => {
            return Err(CliError::Input(format!(
                "group '{group}' exists and is not a share group"
            )));
        }
        Ok(AnyGroup::Consumer(found, _)) => (GroupKind::Consumer, found.state, found.members),
        Ok(AnyGroup::Share(found)) => (GroupKind::Share, found.state, found.members),
        Err(error) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
            return Err(error.into());
        }
        Err(_) if arguments.share => return Ok(GroupKind::Share),
        Err(_) => return Ok(GroupKind::Consumer),
    };
    if !members.is_empty() {
        return Err(CliError::Input(format!(
            "group '{group}' is {state} and has {}; offsets can be reset only when the group is empty",
            counted(members.len(), "member")
        )));
    }
    Ok(kind)
}

fn moves(
    cluster: &mut Cluster,
    target: Target,
    partitions: &[TopicPartition],
    committed: &BTreeMap<TopicPartition, Offset>,
) -> Result<Vec<Move>, CliError> {
    let starts = cluster.offsets(partitions, OffsetAt::Earliest)?;
    let ends = cluster.offsets(partitions, OffsetAt::Latest)?;
    let times = match target {
        Target::Time(time) => cluster.offsets(partitions, OffsetAt::Time(time))?,
        _ => BTreeMap::new(),
    };
    partitions
        .iter()
        .map(|at| {
            let end = ends[at].unwrap_or(Offset::ZERO);
            let span = Span {
                start: starts[at].unwrap_or(end).min(end),
                end,
                committed: committed.get(at).copied(),
                at_time: times.get(at).copied().flatten(),
            };
            let new = goal(target, span)
                .ok_or_else(|| CliError::Input(format!("{at} has no committed offset to shift")))?;
            Ok(Move {
                topic: at.topic.clone(),
                partition: at.partition,
                current: span.committed.map(|offset| offset.0),
                new: new.0,
            })
        })
        .collect::<Result<Vec<_>, CliError>>()
}

/// Returns the new offset, clamped to the partition's start and end offsets. Returns `None` for a shift without a committed offset.
fn goal(target: Target, span: Span) -> Option<Offset> {
    let wanted = match target {
        Target::Earliest => span.start,
        Target::Latest => span.end,
        Target::Current => span.committed.unwrap_or(span.end),
        Target::Offset(offset) => offset,
        Target::Time(_) => span.at_time.unwrap_or(span.end),
        Target::Shift(count) => Offset(span.committed?.0.saturating_add(count)),
    };
    Some(wanted.clamp(span.start, span.end))
}

fn table(moves: &[Move]) -> Table {
    let mut table = Table::new(&[
        ("TOPIC", Align::Left),
        ("PARTITION", Align::Right),
        ("CURRENT", Align::Right),
        ("NEW", Align::Right),
    ]);
    for row in moves {
        table.push([
            row.topic.clone(),
            row.partition.to_string(),
            row.current
                .map_or("-".to_owned(), |offset| offset.to_string()),
            row.new.to_string(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;

    const SPAN: Span = Span {
        start: Offset(10),
        end: Offset(100),
        committed: Some(Offset(40)),
        at_time: Some(Offset(70)),
    };

    #[test]
    fn each_target_has_its_offset_and_none_lies_outside_the_partition() {
        let cases = [
            (Target::Earliest, 10),
            (Target::Latest, 100),
            (Target::Current, 40),
            (Target::Offset(Offset(50)), 50),
            (Target::Offset(Offset(5)), 10),
            (Target::Offset(Offset(500)), 100),
            (Target::Time(TimestampMs(1)), 70),
            (Target::Shift(-10), 30),
            (Target::Shift(-100), 10),
            (Target::Shift(i64::MAX), 100),
        ];
        for (target, expected) in cases {
            assert_eq!(goal(target, SPAN), Some(Offset(expected)), "{target:?}");
        }
    }

    #[test]
    fn a_missing_offset_resets_to_the_end_and_a_shift_needs_a_committed_offset() {
        let span = Span {
            committed: None,
            at_time: None,
            ..SPAN
        };
        assert_eq!(goal(Target::Current, span), Some(Offset(100)));
        assert_eq!(goal(Target::Time(TimestampMs(1)), span), Some(Offset(100)));
        assert_eq!(goal(Target::Shift(1), span), None);
    }

    #[test]
    fn a_reset_is_shown_with_the_offsets_before_and_after() {
        let row = |partition, current, new| Move {
            topic: "orders".to_owned(),
            partition,
            current,
            new,
        };
        let expected = "\
TOPIC   PARTITION  CURRENT  NEW
orders          0     1200    0
orders          1        -   17";
        let table = table(&[row(0, Some(1200), 0), row(1, None, 17)]);
        assert_eq!(table.to_string(), expected);
    }
}
