//! The text that announces deletions from the remote store.

use indicatif::DecimalBytes;

use super::extent::{Cause, Extent, RemoteDeletion};
use corelog_base::model::counted;

/// The warning lists at most this many partitions, and only counts the rest.
const PARTITIONS_MAX: usize = 20;

pub(super) fn lines(deletions: &[RemoteDeletion]) -> Vec<String> {
    let Some(first) = deletions.first() else {
        return Vec::new();
    };
    let partitions = counted(deletions.len(), "partition");
    let mut lines = vec![format!(
        "warning: this deletes records of {partitions} from the remote store, and cannot be undone:"
    )];
    for deletion in deletions.iter().take(PARTITIONS_MAX) {
        lines.push(format!(
            "  {}-{}: {}",
            deletion.topic,
            deletion.partition,
            describe(deletion)
        ));
    }
    if let more @ 1.. = deletions.len().saturating_sub(PARTITIONS_MAX) {
        lines.push(format!("  and {more} more (--json lists all)"));
    }
    let alternative = match first.cause {
        Cause::RecordsBefore(_) | Cause::Retention { .. } => {
            "a lower local.retention.bytes frees disk space without losing records, once the store is reachable"
        }
        Cause::TieringOff => {
            "remote.log.copy.disable=true stops the uploads of a tiered topic without losing records"
        }
        Cause::TopicDeleted => "`corelog topic restore` cannot bring a deleted topic back",
    };
    lines.push(alternative.to_owned());
    lines
}

fn describe(deletion: &RemoteDeletion) -> String {
    let Some(records) = deletion.records else {
        return "possibly all that the store has; no leader has answered".to_owned();
    };
    let offsets = |end: i64| format!("offsets {} to {}", records.start_offset, end - 1);
    let deleted = offsets(records.end_offset);
    let amount = match (deletion.extent, records.bytes.map(DecimalBytes)) {
        (Extent::All, Some(size)) => format!("{deleted} ({size}), which is all that the store has"),
        (Extent::All, None) => format!("{deleted}, which is all that the store has"),
        (Extent::AtMost, Some(size)) => format!("at most the oldest {size} of {deleted}"),
        (Extent::AtMost, None) => format!("at most {deleted}"),
        (Extent::Part | Extent::Unknown, _) => deleted,
    };
    let local_start = records.local_start_offset;
    match deletion.cause {
        Cause::RecordsBefore(offset) if offset.0 <= local_start => {
            format!("{amount}; this frees nothing on the leader's disk")
        }
        Cause::TieringOff if local_start > records.start_offset => {
            format!(
                "{amount}; {} are not on the leader's disk, and are lost",
                offsets(local_start)
            )
        }
        Cause::TieringOff => format!("{amount}; the leader's disk keeps these records"),
        _ => amount,
    }
}
