//! Decides from the logs whether a source topic without an id is still the one that was copied.
//!
//! One batch that both clusters have proves it. Without such a batch, one partition that
//! contradicts the copy is enough to stop the whole topic. A source that has deleted every copied
//! batch looks like a recreated topic that has deleted its own, so only a mirror that has watched
//! the deletion may follow it.

use std::collections::BTreeMap;
use std::ops::Range;

use corelog_base::model::{Offset, TimestampMs};
use corelog_base::record::RecordBatchHeader;
use corelog_client::metadata::TopicPartition;

use crate::copy::{Comparison, compare, is_filler, is_same_batch};
use crate::state::{Problem, ProblemKind};
use crate::wire::partitions::{self, Mark, Offsets, Results};
use crate::wire::{Failure, Layout, Link};

/// The most batches that one search reads of a partition. A search that reaches this limit has
/// shown nothing, so the copy is kept.
const SEARCHED_BATCHES_MAX: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    Same,
    /// Says what contradicts the copy.
    Different(String),
    /// The copy has no records, or its retention deletes them all anyway.
    NothingToKeep,
    /// The source has deleted every batch that could be compared.
    Deleted,
}

/// What a mirror knows about a source topic besides its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// The topic was missing or different before.
    Suspect,
    Unwatched,
    /// A worker has followed the topic without a gap since it was known to be the same.
    Watched,
}

impl Evidence {
    /// `retention_changes`: the source's configs that delete records and differ from the copy's.
    pub(crate) fn judge(&self, trust: Trust, retention_changes: &[String]) -> Result<(), Problem> {
        let remedy = "promote it with --force, or delete it to copy the topic again";
        let message = match self {
            Self::Same => return Ok(()),
            Self::Different(evidence) => {
                format!(
                    "the source topic was recreated or truncated: {evidence}; the copy is kept: {remedy}"
                )
            }
            _ if trust == Trust::Suspect => format!(
                "the source topic seems to be recreated: it was missing or different, and has none \
                 of the copied batches; the copy is kept: {remedy}"
            ),
            Self::Deleted if trust == Trust::Unwatched => format!(
                "the source topic may be recreated: it has no topic id, and after a pause or a slow \
                 fetch it has none of the copied batches; the copy is kept: {remedy}"
            ),
            // After a pause of the whole process, a worker may not have noticed its gap yet.
            Self::Deleted if !retention_changes.is_empty() => format!(
                "the source topic may be recreated: it has none of the copied batches, and now has \
                 {}; the copy is kept: {remedy}",
                retention_changes.join(", ")
            ),
            Self::Deleted | Self::NothingToKeep => return Ok(()),
        };
        Err(Problem::new(ProblemKind::SourceRecreated, message))
    }
}

struct Side<'a> {
    link: &'a mut Link,
    layout: &'a Layout,
    logs: Results<Range<Offset>>,
}

impl<'a> Side<'a> {
    fn read(link: &'a mut Link, layout: &'a Layout, names: &[&String]) -> Self {
        let routes = layout.routes(names.iter().copied());
        let starts = partitions::offsets(link, &routes, Mark::LogStart);
        let ends = partitions::offsets(link, &routes, Mark::HighWatermark);
        let logs = starts.into_iter().zip(ends.into_values());
        let logs = logs.map(|((name, start), end)| (name, start.and_then(|start| Ok(start..end?))));
        Self {
            link,
            layout,
            logs: logs.collect(),
        }
    }

    fn batch_at(
        &mut self,
        name: &TopicPartition,
        offset: Offset,
    ) -> Result<Option<RecordBatchHeader>, Failure> {
        let wanted = Offsets::from([(name.clone(), offset)]);
        let found = partitions::batches_at(self.link, &[self.layout.route(name)], &wanted);
        partitions::take_result(&mut Ok(found), name)
    }

    fn has_only_fillers(&mut self, name: &TopicPartition) -> Result<bool, Failure> {
        let mut rest = self.logs[name].clone()?;
        for _ in 0..SEARCHED_BATCHES_MAX {
            if rest.is_empty() {
                break;
            }
            let Some(filler) = self.batch_at(name, rest.start)?.filter(is_filler) else {
                break;
            };
            rest.start = filler.next_offset();
        }
        Ok(rest.is_empty())
    }

    /// Whether the topic has a record that its retention does not delete.
    fn keeps_records(
        &mut self,
        topic: &String,
        expired_before: Option<TimestampMs>,
    ) -> Result<bool, Failure> {
        let mut routes = Vec::new();
        for route in self.layout.routes([topic]) {
            if !self.has_only_fillers(&route.0)? {
                routes.push(route);
            }
        }
        let Some(time) = expired_before else {
            return Ok(!routes.is_empty());
        };
        let newest = partitions::all(partitions::max_timestamps(self.link, &routes))?;
        let past = TimestampMs(0)..time;
        Ok(newest.values().any(|timestamp| !past.contains(timestamp)))
    }
}

/// What this finds also holds for everything that was read from the source before the call.
/// `expired_before` has the time before which retention deletes a copy's records, if it does.
pub(crate) fn examine(
    (source, originals): (&mut Link, &Layout),
    (target, copies): (&mut Link, &Layout),
    names: &[&String],
    expired_before: &BTreeMap<String, TimestampMs>,
) -> BTreeMap<String, Result<Evidence, Failure>> {
    // The copy comes first, because it must not have grown beyond the source's ends.
    let mut target = Side::read(target, copies, names);
    let mut source = Side::read(source, originals, names);
    let mut evidence_of = |name: &String| {
        let evidence = of_topic(&mut source, &mut target, name)?;
        let expired_before = expired_before.get(name).copied();
        if evidence == Evidence::Deleted && !target.keeps_records(name, expired_before)? {
            return Ok(Evidence::NothingToKeep);
        }
        Ok(evidence)
    };
    let examined = names.iter().map(|&name| (name.clone(), evidence_of(name)));
    examined.collect()
}

fn of_topic(
    source: &mut Side<'_>,
    target: &mut Side<'_>,
    topic: &String,
) -> Result<Evidence, Failure> {
    let mut copies = Vec::new();
    for (name, _) in target.layout.routes([topic]) {
        let log = target.logs[&name]
            .clone()
            .map_err(|failure| failure.about(&name))?;
        copies.push((name, log));
    }
    if copies.is_empty() {
        return Err(Failure::retriable("the target does not list the topic"));
    }
    // Nothing was copied to such a partition, so any log continues it.
    copies.retain(|(_, log)| log.end > Offset::ZERO);
    let has_records = copies.iter().any(|(_, log)| !log.is_empty());
    let (mut difference, mut failure, mut has_equal_ends) = (None, None, true);
    for (name, copy) in copies {
        match of_partition(source, target, &name, &copy) {
            Ok(Evidence::Same) => return Ok(Evidence::Same),
            Ok(Evidence::Different(evidence)) => drop(difference.get_or_insert(evidence)),
            Ok(_) => has_equal_ends &= source.logs[&name].as_ref().is_ok_and(|log| *log == copy),
            Err(cause) => failure = Some(cause.about(name)),
        }
    }
    Ok(match (failure, difference) {
        (Some(failure), _) => return Err(failure),
        (None, Some(evidence)) => Evidence::Different(evidence),
        _ if has_records => Evidence::Deleted,
        _ if has_equal_ends => Evidence::Same,
        _ => Evidence::NothingToKeep,
    })
}

fn of_partition(
    source: &mut Side<'_>,
    target: &mut Side<'_>,
    name: &TopicPartition,
    copy: &Range<Offset>,
) -> Result<Evidence, Failure> {
    let Some(original) = source.logs.get(name).cloned().transpose()? else {
        return Ok(Evidence::Different(format!("it lacks {name}")));
    };
    if original.end < copy.end {
        let evidence = format!(
            "{name} ends at offset {}, and the copy at {}",
            original.end, copy.end
        );
        return Ok(Evidence::Different(evidence));
    }
    let (first, last) = (copy.start.max(original.start), copy.end.plus(-1));
    if last < first {
        return Ok(Evidence::Deleted);
    }
    let lasts = target
        .batch_at(name, last)?
        .zip(source.batch_at(name, last)?);
    if let Some((copy, original)) = lasts {
        if compare(&copy, &original) == Comparison::Different {
            let evidence = format!("{name} has another batch at offset {last}");
            return Ok(Evidence::Different(evidence));
        }
        if is_same_batch(&copy, &original) {
            return Ok(Evidence::Same);
        }
    }
    // Compaction has removed the last batch. Each side compacts alone, so each skips to the
    // other's next batch.
    let mut offset = first;
    for _ in 0..SEARCHED_BATCHES_MAX {
        let original = source.batch_at(name, offset)?;
        let Some(original) = original.filter(|original| original.base_offset <= last) else {
            break;
        };
        let Some(copy) = target.batch_at(name, original.base_offset.max(offset))? else {
            break;
        };
        if is_same_batch(&copy, &original) {
            return Ok(Evidence::Same);
        }
        offset = original.next_offset().max(if is_filler(&copy) {
            copy.next_offset()
        } else {
            copy.base_offset
        });
        if offset > last {
            break;
        }
    }
    Ok(Evidence::Deleted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_common_batch_only_a_watched_topic_with_the_same_retention_deletes_records() {
        use Trust::{Suspect, Unwatched, Watched};
        let (same, shorter) = (&[][..], &["retention.ms=5000".to_owned()][..]);
        for (evidence, trust, changes, continues) in [
            (Evidence::Same, Suspect, shorter, true),
            (Evidence::Deleted, Watched, same, true),
            (Evidence::Deleted, Watched, shorter, false),
            (Evidence::Deleted, Unwatched, same, false),
            (Evidence::Deleted, Suspect, same, false),
            (Evidence::NothingToKeep, Unwatched, shorter, true),
            (Evidence::NothingToKeep, Suspect, same, false),
            (Evidence::Different(String::new()), Watched, same, false),
        ] {
            let verdict = evidence.judge(trust, changes);
            assert_eq!(verdict.is_ok(), continues, "{evidence:?}, {trust:?}");
        }
    }
}
