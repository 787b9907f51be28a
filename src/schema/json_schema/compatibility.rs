//! Decides whether a reader's schema accepts every value that a writer's schema accepts. This file pairs up the conditions of the two
//! schemas, and `keywords.rs` compares one pair.

use std::collections::HashMap;

use indexmap::IndexSet;
use regex::Regex;

use super::documents::Documents;
use super::node::{Condition, Node, Types, branch_types, conditions, possible_types};
use super::sameness::Sameness;
use crate::error::SchemaError;
use crate::findings::{Checked, Finding, Findings};
use crate::model::Policy;

/// The addresses of a reader's and a writer's subschema, and the types for which they are compared.
type Pair = (usize, usize, Types);

pub(super) struct Comparison<'a> {
    pub(super) findings: &'a mut Findings,
    pub(super) policy: Policy,
    /// The compiled regular expressions of `patternProperties`. `None` for a pattern that the `regex` crate cannot compile.
    pub(super) patterns: HashMap<String, Option<Regex>>,
    /// The pairs that are compatible, or are still being compared and count as compatible meanwhile. That makes recursive schemas terminate.
    assumed: IndexSet<Pair>,
    failed: HashMap<Pair, Finding>,
    sameness: Sameness,
}

/// One way in which the writer's conditions can imply a reader's condition.
#[derive(Clone, Copy)]
enum Argument<'a> {
    /// These keywords of the writer are at least as strict.
    Keywords(Node<'a>, Types),
    /// Each branch of this union of the writer implies the condition.
    EachBranch {
        branches: Node<'a>,
        is_exclusive: bool,
    },
    /// The writer implies this branch of the reader's union.
    ReaderBranch(Node<'a>),
    /// The writer's keywords allow several types, and each type alone implies the reader's union.
    EachType(Node<'a>, Types),
}

pub(crate) fn check(
    reader: &Documents,
    writer: &Documents,
    policy: Policy,
    findings: &mut Findings,
) -> Checked {
    let mut comparison = Comparison {
        findings,
        policy,
        patterns: HashMap::new(),
        assumed: IndexSet::new(),
        failed: HashMap::new(),
        sameness: Sameness::default(),
    };
    if comparison
        .sameness
        .holds(Node::root(reader), Node::root(writer))
    {
        return Ok(());
    }
    comparison.schemas("#", &[Node::root(reader)], &[Node::root(writer)])
}

impl Comparison<'_> {
    /// Reports a finding unless every value that meets all schemas in `writer` also meets all schemas in `reader`.
    pub(super) fn schemas(
        &mut self,
        segment: &str,
        reader: &[Node<'_>],
        writer: &[Node<'_>],
    ) -> Checked {
        if self.findings.is_full() {
            return Ok(());
        }
        let outer = self.findings.enter(segment)?;
        let written = conditions(writer, self.findings)?;
        for (index, condition) in conditions(reader, self.findings)?.into_iter().enumerate() {
            self.implies(&written, condition, index)?;
        }
        self.findings.leave(outer);
        Ok(())
    }

    /// Like [`Self::schemas`], but only returns the verdict.
    pub(super) fn accepts(
        &mut self,
        reader: &[Node<'_>],
        writer: &[Node<'_>],
    ) -> Result<bool, SchemaError> {
        let trial = self.findings.begin_trial();
        self.schemas("", reader, writer)?;
        Ok(self.findings.end_trial(trial).is_none())
    }

    /// Reports a finding unless the writer's conditions, `written`, imply the reader's `condition`. `position` is the index of the condition or
    /// union branch to try first: the likely match if the schemas have the same order.
    fn implies(
        &mut self,
        written: &[Condition<'_>],
        condition: Condition<'_>,
        position: usize,
    ) -> Checked {
        let is_impossible =
            |written: &Condition<'_>| matches!(written, Condition::Keywords(_, Types::NONE));
        if self.findings.is_full()
            || written.iter().any(is_impossible)
            || self.has_same(written, condition)
        {
            return Ok(());
        }
        let outer = self.findings.enter("")?;
        let arguments = arguments(written, condition, position);
        let is_union = matches!(condition, Condition::Union { .. });
        match arguments[..] {
            [only] if !is_union => self.argue(written, condition, only)?,
            _ => self.argue_any(written, condition, &arguments)?,
        }
        self.findings.leave(outer);
        Ok(())
    }

    fn has_same(&mut self, written: &[Condition<'_>], condition: Condition<'_>) -> bool {
        written.iter().any(|written| match (condition, *written) {
            (Condition::Keywords(reader, _), Condition::Keywords(writer, _)) => {
                self.sameness.holds(reader, writer)
            }
            (
                Condition::Union {
                    branches: read,
                    is_exclusive: must_be_exclusive,
                },
                Condition::Union {
                    branches,
                    is_exclusive,
                },
            ) => (is_exclusive || !must_be_exclusive) && self.sameness.holds(read, branches),
            _ => false,
        })
    }

    /// Tries each of `arguments` until one succeeds. If all fail, reports the failure with the deepest path in the schema.
    fn argue_any(
        &mut self,
        written: &[Condition<'_>],
        condition: Condition<'_>,
        arguments: &[Argument<'_>],
    ) -> Checked {
        let is_union = matches!(condition, Condition::Union { .. });
        let mut nearest: Option<Finding> = None;
        for &argument in arguments {
            let trial = self.findings.begin_trial();
            self.argue(written, condition, argument)?;
            let Some(finding) = self.findings.end_trial(trial) else {
                return Ok(());
            };
            // The writer's `anyOf` cannot be spread over the branches of the reader's `oneOf`. It may still fit into one branch, so keep trying then.
            let is_exhaustive = matches!(argument, Argument::EachBranch { .. })
                && !(finding.rule == "COMBINED_TYPE_CHANGED"
                    && self.meets_one_branch_at_most(written, condition)?);
            let rank = |finding: &Finding| {
                (
                    finding.path.matches('/').count(),
                    finding.rule != "TYPE_CHANGED",
                )
            };
            if nearest
                .as_ref()
                .is_none_or(|nearest| rank(&finding) > rank(nearest))
            {
                nearest = Some(finding);
            }
            if is_union && is_exhaustive && written.len() == 1 {
                // Each of the writer's branches has been tried against each of the reader's.
                break;
            }
        }
        let is_other_branch = |finding: &Finding| {
            is_union && finding.rule == "TYPE_CHANGED" && self.findings.is_at(&finding.path)
        };
        match nearest.filter(|finding| !is_other_branch(finding)) {
            Some(finding) => self.findings.push(finding),
            None => {
                let types = written.iter().find_map(|written| match written {
                    Condition::Keywords(_, types) => Some(*types),
                    Condition::Union { .. } => None,
                });
                let explanation = format!(
                    "{} allows {}, for which the union in {} has no branch",
                    self.findings.writer,
                    types.unwrap_or(Types::ALL).describe(),
                    self.findings.reader
                );
                self.findings.report("SUM_TYPE_NARROWED", explanation);
            }
        }
        Ok(())
    }

    fn meets_one_branch_at_most(
        &mut self,
        written: &[Condition<'_>],
        condition: Condition<'_>,
    ) -> Result<bool, SchemaError> {
        let Condition::Union {
            branches,
            is_exclusive: true,
        } = condition
        else {
            return Ok(true);
        };
        let possible = possible_types(written, 0, self.findings)?;
        let read = branch_types(branches, 0, self.findings)?.into_iter();
        Ok(read.filter(|types| types.overlaps(possible)).count() <= 1)
    }

    /// Whether an `anyOf` in a branch of the writer's `oneOf` is accepted by a branch of the reader's `oneOf` that has an `anyOf` too.
    fn keeps_inner_union(
        &mut self,
        written: &[Condition<'_>],
        condition: Condition<'_>,
    ) -> Result<bool, SchemaError> {
        let is_any_of = |condition: &Condition<'_>| {
            matches!(
                condition,
                Condition::Union {
                    is_exclusive: false,
                    ..
                }
            )
        };
        if let Condition::Union {
            branches,
            is_exclusive: true,
        } = condition
            && written.iter().any(is_any_of)
        {
            for branch in branches.items() {
                if conditions(&[branch], self.findings)?.iter().any(is_any_of) {
                    let trial = self.findings.begin_trial();
                    self.argue(written, condition, Argument::ReaderBranch(branch))?;
                    if self.findings.end_trial(trial).is_none() {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    fn argue(
        &mut self,
        written: &[Condition<'_>],
        condition: Condition<'_>,
        argument: Argument<'_>,
    ) -> Checked {
        match argument {
            Argument::Keywords(writer, types) => {
                if let Condition::Keywords(reader, _) = condition {
                    self.pair(reader, writer, types)?;
                }
            }
            Argument::EachBranch {
                branches,
                is_exclusive,
            } => {
                let branches = branches.items();
                if let Condition::Union {
                    is_exclusive: true, ..
                } = condition
                    && !is_exclusive
                    && branches.len() > 1
                {
                    let explanation = format!(
                        "{} has oneOf where {} has anyOf",
                        self.findings.reader, self.findings.writer
                    );
                    self.findings.report("COMBINED_TYPE_CHANGED", explanation);
                }
                for (index, branch) in branches.into_iter().enumerate() {
                    let mut narrowed = conditions(&[branch], self.findings)?;
                    narrowed.extend(
                        written
                            .iter()
                            .filter(|written| matches!(written, Condition::Keywords(..))),
                    );
                    if !(is_exclusive && self.keeps_inner_union(&narrowed, condition)?) {
                        self.implies(&narrowed, condition, index)?;
                    }
                }
            }
            Argument::ReaderBranch(branch) => {
                for (index, condition) in conditions(&[branch], self.findings)?
                    .into_iter()
                    .enumerate()
                {
                    self.implies(written, condition, index)?;
                }
            }
            Argument::EachType(writer, types) => {
                for (_, single) in types.each() {
                    self.implies(&[Condition::Keywords(writer, single)], condition, 0)?;
                }
            }
        }
        Ok(())
    }

    fn pair(&mut self, reader: Node<'_>, writer: Node<'_>, types: Types) -> Checked {
        let pair = (reader.address(), writer.address(), types);
        if let Some(finding) = self.failed.get(&pair) {
            self.findings.push(finding.clone());
            return Ok(());
        }
        let (assumed_count, found_count) = (self.assumed.len(), self.findings.found().len());
        if self.assumed.insert(pair) {
            self.keywords(reader, writer, types)?;
            if let Some(finding) = self.findings.found().get(found_count) {
                // Forget this pair and all that were added after it: those may have passed only because this one was assumed to pass.
                self.assumed.truncate(assumed_count);
                // Cache no failure for the `true` that stands in for missing keywords.
                // It has one address everywhere, so the finding's path would be wrong.
                if writer.is_written() {
                    self.failed.insert(pair, finding.clone());
                }
            }
        }
        Ok(())
    }
}

/// The ways in which the writer's conditions, `written`, could imply the reader's `condition`. The likeliest comes first.
fn arguments<'a>(
    written: &[Condition<'a>],
    condition: Condition<'a>,
    position: usize,
) -> Vec<Argument<'a>> {
    let (mut keywords, mut unions) = (Vec::new(), Vec::new());
    for written in written {
        match *written {
            Condition::Keywords(node, types) => keywords.push((node, types)),
            Condition::Union {
                branches,
                is_exclusive,
            } => unions.push(Argument::EachBranch {
                branches,
                is_exclusive,
            }),
        }
    }
    let (Condition::Keywords(reader, _)
    | Condition::Union {
        branches: reader, ..
    }) = condition;
    if written.is_empty() {
        keywords.push((reader.anything(), Types::ALL));
    }
    let rotated = |mut arguments: Vec<Argument<'a>>| {
        let first = position % arguments.len().max(1);
        arguments.rotate_left(first);
        arguments
    };
    if let Condition::Keywords(..) = condition {
        let own = keywords
            .into_iter()
            .map(|(node, types)| Argument::Keywords(node, types));
        return [rotated(own.collect()), unions].concat();
    }
    let branches = rotated(
        reader
            .items()
            .into_iter()
            .map(Argument::ReaderBranch)
            .collect(),
    );
    let mixed = keywords
        .into_iter()
        .filter(|(_, types)| types.each().len() > 1);
    [
        unions,
        mixed
            .map(|(node, types)| Argument::EachType(node, types))
            .collect(),
        branches,
    ]
    .concat()
}
