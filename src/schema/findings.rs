//! The state of one compatibility check: its current path in the schema, the incompatibilities (findings) so far, and the work it has done.

use std::fmt::Display;

use crate::error::{SchemaError, shortened};
use crate::limits;

/// A check records at most this many findings.
const FINDINGS_MAX: usize = 50;

/// A message shows only the end of a longer path.
const PATH_BYTES_MAX: usize = 400;

pub(crate) const NEW_SCHEMA: &str = "the new schema";
pub(crate) const OLD_SCHEMA: &str = "the old schema";

/// `Err` only if the check exceeds a limit.
pub(crate) type Checked = Result<(), SchemaError>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) rule: &'static str,
    pub(crate) path: String,
    explanation: String,
}

#[derive(Debug)]
pub(crate) struct Findings {
    /// The name that messages use for the schema that must read the other schema's data.
    pub(crate) reader: &'static str,
    pub(crate) writer: &'static str,
    found: Vec<Finding>,
    /// The length of `found` at which further comparisons are skipped.
    full_at: usize,
    path: String,
    step_count: usize,
    depth: usize,
}

/// The state that [`Findings::end_trial`] restores.
pub(crate) struct Trial {
    found_count: usize,
    full_at: usize,
}

impl Findings {
    pub(crate) fn new(reader: &'static str, writer: &'static str) -> Self {
        Self {
            reader,
            writer,
            found: Vec::new(),
            full_at: FINDINGS_MAX,
            path: String::new(),
            step_count: 0,
            depth: 0,
        }
    }

    pub(crate) fn step(&mut self) -> Checked {
        self.step_count += 1;
        limits::COMPARISON_STEPS.check(self.step_count)
    }

    /// Appends `segment` to the current path. Returns the path's previous length, for [`Self::leave`].
    pub(crate) fn enter(&mut self, segment: impl Display) -> Result<usize, SchemaError> {
        self.step()?;
        self.depth += 1;
        limits::COMPARISON_DEPTH.check(self.depth)?;
        let outer_path_bytes = self.path.len();
        self.path.push_str(&segment.to_string());
        Ok(outer_path_bytes)
    }

    pub(crate) fn leave(&mut self, outer_path_bytes: usize) {
        self.depth -= 1;
        self.path.truncate(outer_path_bytes);
    }

    pub(crate) fn report(&mut self, rule: &'static str, explanation: String) {
        self.report_at("", rule, explanation);
    }

    /// Reports at the current path plus `segment`.
    pub(crate) fn report_at(&mut self, segment: &str, rule: &'static str, explanation: String) {
        let path = format!("{}{segment}", self.path);
        let mut starts = path.len().saturating_sub(PATH_BYTES_MAX)..path.len();
        let path = match starts.find(|&start| path.is_char_boundary(start)) {
            Some(start) if start > 0 => format!("…{}", &path[start..]),
            _ => path,
        };
        self.push(Finding {
            rule,
            path,
            explanation: shortened(explanation),
        });
    }

    pub(crate) fn push(&mut self, finding: Finding) {
        if !self.is_full() {
            self.found.push(finding);
        }
    }

    pub(crate) fn is_at(&self, path: &str) -> bool {
        self.path == path
    }

    pub(crate) fn is_full(&self) -> bool {
        self.found.len() >= self.full_at
    }

    pub(crate) fn found(&self) -> &[Finding] {
        &self.found
    }

    /// Starts a tentative comparison, whose findings are not reported. It ends at its first finding.
    pub(crate) fn begin_trial(&mut self) -> Trial {
        let found_count = self.found.len();
        Trial {
            found_count,
            full_at: std::mem::replace(&mut self.full_at, found_count + 1),
        }
    }

    /// Returns why the trial failed, if it did.
    pub(crate) fn end_trial(&mut self, trial: Trial) -> Option<Finding> {
        self.full_at = trial.full_at;
        self.found.drain(trial.found_count..).next()
    }

    pub(crate) fn into_messages(self) -> Vec<String> {
        let mut messages = Vec::new();
        for finding in self.found {
            let place = if finding.path.is_empty() {
                "the top level"
            } else {
                &finding.path
            };
            let message = format!("{} at {place}: {}", finding.rule, finding.explanation);
            if !messages.contains(&message) {
                messages.push(message);
            }
        }
        messages
    }
}
