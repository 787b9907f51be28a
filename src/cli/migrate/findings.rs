//! The result of `corelog migrate check`, as text and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use crate::cli::escape::printable;

/// The text output lists at most this many subjects (topics, groups and so on) of one finding, and only counts the rest.
const SUBJECTS_SHOWN_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Verdict {
    Refused,
    Unread,
    Differs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Area {
    Brokers,
    Topics,
    Groups,
    Acls,
    Users,
    Quotas,
    Features,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Finding {
    verdict: Verdict,
    area: Area,
    problem: String,
    remedy: String,
}

/// All findings of a check, the most serious first. Subjects (topics, groups and so on) with the same problem share one finding.
#[derive(Debug, Default)]
pub(super) struct Findings {
    subjects: BTreeMap<Finding, BTreeSet<String>>,
    /// How many items of each area were read.
    checked: BTreeMap<Area, usize>,
}

#[derive(Serialize)]
pub(super) struct Document<'a> {
    version: &'static str,
    commit: &'static str,
    checked: &'a BTreeMap<Area, usize>,
    refused: usize,
    unread: usize,
    differs: usize,
    findings: Vec<Listed<'a>>,
}

#[derive(Serialize)]
struct Listed<'a> {
    #[serde(flatten)]
    finding: &'a Finding,
    subjects: &'a BTreeSet<String>,
}

impl Findings {
    pub(super) fn add(
        &mut self,
        verdict: Verdict,
        area: Area,
        subject: &str,
        problem: &str,
        remedy: &str,
    ) {
        let finding = Finding {
            verdict,
            area,
            problem: problem.to_owned(),
            remedy: remedy.to_owned(),
        };
        self.subjects
            .entry(finding)
            .or_default()
            .insert(subject.to_owned());
    }

    /// Adds a `Refused` finding for `subject` if `amount` exceeds Corelog's `limit`. `what` names the things counted, such as "partitions".
    pub(super) fn limit(
        &mut self,
        area: Area,
        subject: &str,
        what: &str,
        amount: usize,
        limit: usize,
    ) {
        if amount > limit {
            let problem = format!("{amount} {what}, but Corelog allows {limit}");
            let remedy = "get below the limit before you migrate";
            self.add(Verdict::Refused, area, subject, &problem, remedy);
        }
    }

    pub(super) fn checked(&mut self, area: Area, count: usize) {
        *self.checked.entry(area).or_default() += count;
    }

    pub(super) fn count(&self, verdict: Verdict) -> usize {
        self.subjects
            .keys()
            .filter(|finding| finding.verdict == verdict)
            .count()
    }

    pub(super) fn document(&self) -> Document<'_> {
        let listed = self
            .subjects
            .iter()
            .map(|(finding, subjects)| Listed { finding, subjects });
        Document {
            version: env!("CARGO_PKG_VERSION"),
            commit: env!("CORELOG_BUILD_COMMIT"),
            checked: &self.checked,
            refused: self.count(Verdict::Refused),
            unread: self.count(Verdict::Unread),
            differs: self.count(Verdict::Differs),
            findings: listed.collect(),
        }
    }
}

fn name_of(variant: impl fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (finding, subjects) in &self.subjects {
            let (verdict, area) = (name_of(finding.verdict), name_of(finding.area));
            writeln!(f, "{verdict:<8} {area}: {}", printable(&finding.problem))?;
            for subject in subjects.iter().take(SUBJECTS_SHOWN_MAX) {
                writeln!(f, "           {}", printable(subject))?;
            }
            if subjects.len() > SUBJECTS_SHOWN_MAX {
                writeln!(
                    f,
                    "           and {} more; --json lists all",
                    subjects.len() - SUBJECTS_SHOWN_MAX
                )?;
            }
            writeln!(f, "         remedy: {}\n", finding.remedy)?;
        }
        let checked = self
            .checked
            .iter()
            .map(|(area, count)| format!("{} {count}", name_of(area)));
        writeln!(f, "Checked: {}", checked.collect::<Vec<_>>().join(", "))?;
        write!(
            f,
            "Findings: refused {}, unread {}, differs {}",
            self.count(Verdict::Refused),
            self.count(Verdict::Unread),
            self.count(Verdict::Differs),
        )
    }
}
