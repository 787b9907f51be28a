//! Decides from the logs whether a source topic without an id is still the one that was copied.
//!
//! One batch that both clusters have proves it. Without such a batch, one partition that
//! contradicts the copy is enough to stop the whole topic. A source that has deleted every copied
//! batch looks like a recreated topic that has deleted its own. It is copied on, unless compaction
//! would then replace the copied records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use corelog_base::model::Offset;
use corelog_base::record::RecordBatchHeader;
use corelog_client::metadata::TopicPartition;

use crate::copy::{Comparison, compare, is_filler, is_same_batch};
use crate::deletions::Deletions;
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
    /// Nothing could be compared, and new records would delete no copied ones.
    Unknown,
    /// Nothing could be compared, the topic is compacted, and the copy has records.
    Replaceable,
}

impl Evidence {
    /// `is_suspect`: the topic was missing or different before.
    pub(crate) fn judge(&self, is_suspect: bool, deletions: Deletions) -> Result<(), Problem> {
        let remedy = "promote it with --force, or delete it to copy the topic again";
        let message = match self {
            Self::Same => return Ok(()),
            Self::Different(evidence) => {
                format!(
                    "the source topic was recreated or truncated: {evidence}; the copy is kept: {remedy}"
                )
            }
            _ if is_suspect => format!(
                "the source topic seems to be recreated: it was missing or different, and has none \
                 of the copied batches; the copy is kept: {remedy}"
            ),
            Self::Replaceable if deletions == Deletions::Held => format!(
                "the source topic may be recreated: it has no topic id and none of the copied \
                 batches, whose keys it could replace; the copy is kept: `corelog mirror trim` \
                 follows the source's log start, or {remedy}"
            ),
            Self::Unknown | Self::Replaceable => return Ok(()),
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

    fn has_records(&mut self, topic: &String) -> Result<bool, Failure> {
        for (name, _) in self.layout.routes([topic]) {
            if !self.has_only_fillers(&name)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// What this finds also holds for everything that was read from the source before the call.
/// `compacted` has the topics that either cluster compacts.
pub(crate) fn examine(
    (source, originals): (&mut Link, &Layout),
    (target, copies): (&mut Link, &Layout),
    names: &[&String],
    compacted: &BTreeSet<String>,
) -> BTreeMap<String, Result<Evidence, Failure>> {
    // The copy comes first, because it must not have grown beyond the source's ends.
    let mut target = Side::read(target, copies, names);
    let mut source = Side::read(source, originals, names);
    let mut evidence_of = |name: &String| {
        let evidence = of_topic(&mut source, &mut target, name)?;
        if evidence == Evidence::Unknown && compacted.contains(name) && target.has_records(name)? {
            return Ok(Evidence::Replaceable);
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
        _ if has_equal_ends && !has_records => Evidence::Same,
        _ => Evidence::Unknown,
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
        return Ok(Evidence::Unknown);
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
    Ok(Evidence::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_common_batch_a_topic_continues_only_if_that_replaces_no_record() {
        use Deletions::{Agreed, Held};
        for (evidence, is_suspect, deletions, continues) in [
            (Evidence::Same, true, Held, true),
            (Evidence::Unknown, false, Held, true),
            (Evidence::Unknown, true, Agreed, false),
            (Evidence::Replaceable, false, Held, false),
            (Evidence::Replaceable, false, Agreed, true),
            (Evidence::Different(String::new()), false, Agreed, false),
        ] {
            let verdict = evidence.judge(is_suspect, deletions);
            assert_eq!(verdict.is_ok(), continues, "{evidence:?}, {deletions:?}");
        }
    }
}
