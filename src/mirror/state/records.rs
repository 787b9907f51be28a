//! The keys and values of the state topic. Readers ignore unknown keys and fields.
//!
//! A key names a topic by its id on the target, so a deleted topic's records never apply to a new
//! topic of the same name. Only ACLs go by name, because they come before the topic.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use corelog_base::model::TopicId;
use corelog_client::acls::ResourceType;
use corelog_client::time::now;

use super::Problem;

pub(crate) enum Key<'a> {
    /// A [`RunReport`], by the source's cluster id and the topic pattern.
    Run(&'a str, &'a str),
    /// A [`TopicReport`].
    Report(TopicId),
    /// A [`CopiedCommit`] for each partition, of a group that was copied to the target.
    Group(TopicId, &'a str),
    /// A partition's last lost range. Unlike a report, it is written before the range is skipped,
    /// and a second mirror does not replace it.
    Lost(TopicId, i32),
    /// A [`Promotion`].
    Promotion(TopicId),
    /// A partition's [`ReturnProgress`].
    Return(TopicId, i32),
    /// Like `Group`, of a group that was copied back to the source.
    ReturnedGroup(TopicId, &'a str),
    /// The ACLs that the mirror has added for a topic or a group.
    Acls(ResourceType, &'a str),
}

impl Key<'_> {
    pub(crate) const RUNS: &'static str = "run/";
    pub(crate) const TOPICS: &'static str = "topic/";

    /// The topic id in the text of a `Report` key.
    pub(crate) fn reported_topic(key: &str) -> Option<&str> {
        let (id, kind) = key.strip_prefix(Self::TOPICS)?.split_once('/')?;
        (kind == "report").then_some(id)
    }

    /// For the text of a `Promotion` key, the prefix of that topic's `Group` keys.
    pub(crate) fn groups_of_promotion(key: &str) -> Option<String> {
        let (id, kind) = key.strip_prefix(Self::TOPICS)?.split_once('/')?;
        (kind == "promotion").then(|| format!("{}{id}/group/", Self::TOPICS))
    }
}

impl fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (runs, topics) = (Self::RUNS, Self::TOPICS);
        match self {
            Self::Run(cluster, pattern) => write!(f, "{runs}{cluster}/{pattern}"),
            Self::Report(topic) => write!(f, "{topics}{topic}/report"),
            Self::Group(topic, group) => write!(f, "{topics}{topic}/group/{group}"),
            Self::Lost(topic, partition) => write!(f, "{topics}{topic}/lost/{partition}"),
            Self::Promotion(topic) => write!(f, "{topics}{topic}/promotion"),
            Self::Return(topic, partition) => write!(f, "{topics}{topic}/back/{partition}"),
            Self::ReturnedGroup(topic, group) => write!(f, "{topics}{topic}/back-group/{group}"),
            Self::Acls(kind, name) => write!(f, "acls/{kind}/{name}"),
        }
    }
}

/// What a `mirror run` last said about itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunReport {
    pub(crate) source_cluster: String,
    pub(crate) source_addresses: Vec<String>,
    pub(crate) is_secured: bool,
    pub(crate) topics: String,
    pub(crate) groups: String,
    pub(crate) skips_acls: bool,
    pub(crate) reported_ms: i64,
    /// Without a newer report by this time, the process counts as dead.
    pub(crate) expires_ms: i64,
    /// The selected topics that have no mirror topic.
    pub(crate) unmirrored: BTreeMap<String, Problem>,
    /// Configs and groups that could not be copied.
    pub(crate) warnings: Vec<String>,
}

impl RunReport {
    pub(crate) fn is_current(&self) -> bool {
        now().0 < self.expires_ms
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicReport {
    pub(crate) topic: String,
    pub(crate) reported_ms: i64,
    pub(crate) expires_ms: i64,
    /// Applies to all partitions.
    pub(crate) problem: Option<Problem>,
    #[serde(flatten)]
    pub(crate) history: TopicHistory,
    pub(crate) partitions: Vec<PartitionReport>,
}

/// What a mirror has seen of a source topic, and cannot read from it again.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicHistory {
    /// The topic was missing or had other records, and has not shown a copied batch since.
    pub(crate) is_suspect: bool,
    /// Its `min.insync.replicas` at the last complete comparison of the configs.
    pub(crate) min_in_sync: Option<usize>,
}

/// How a worker asks the planner whether a source topic without an id is still the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum IdentityCheck {
    #[default]
    Unasked,
    Asked,
    Passed,
}

impl TopicReport {
    pub(crate) fn is_current(&self) -> bool {
        now().0 < self.expires_ms
    }

    /// The topic's problem or the partition's. A stop comes before an outage.
    pub(crate) fn problem_of(&self, index: usize) -> Option<&Problem> {
        let own = self
            .partitions
            .get(index)
            .and_then(|partition| partition.problem.as_ref());
        self.problem
            .iter()
            .chain(own)
            .min_by_key(|problem| !problem.is_stop())
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PartitionReport {
    /// The acknowledged log end of the copy, once it has been compared with the source.
    pub(crate) copied_end: Option<i64>,
    /// Whether the reporting process itself has made that comparison, with no failure since.
    pub(crate) is_compared: bool,
    /// The source's leader epoch of the batch before `copied_end`.
    pub(crate) source_epoch: Option<i32>,
    pub(crate) source_end: Option<i64>,
    /// The copy has everything that the source had at this time.
    pub(crate) caught_up_ms: Option<i64>,
    /// Takes the place of `caught_up_ms` in the tombstone rule during the first copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) began_ms: Option<i64>,
    /// Whether this process has set one of those two times, with any of its workers.
    #[serde(skip)]
    pub(crate) is_running: bool,
    #[serde(skip)]
    pub(crate) identity_check: IdentityCheck,
    /// When this process sent the last fetch that continued the copy.
    #[serde(skip)]
    pub(crate) fetched_ms: Option<i64>,
    /// The end of the run that the tombstone rule has refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refused_end: Option<i64>,
    /// The source's log start when the copy began. Earlier offsets do not count as lost.
    pub(crate) first_start: Option<i64>,
    /// The last range of offsets that the source deleted before it was copied. The end is
    /// exclusive. It is stored under `Key::Lost`.
    #[serde(skip)]
    pub(crate) lost: Option<(i64, i64)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<Problem>,
}

impl PartitionReport {
    pub(crate) fn has_diverged(&self) -> bool {
        self.problem.as_ref().is_some_and(Problem::is_divergence)
    }

    pub(crate) fn set_problem(&mut self, problem: Option<Problem>) {
        if !self.has_diverged() {
            self.problem = problem;
        }
    }
}

/// The last commit that the mirror saw for a group and partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopiedCommit {
    pub(crate) seen: i64,
    pub(crate) metadata_crc: u32,
    /// The offset that the mirror last committed in the other cluster.
    pub(crate) written: Option<i64>,
    /// Whether that commit was made so that it does not expire.
    #[serde(default)]
    pub(crate) is_pinned: bool,
}

/// Written once, after the fence and before any local marker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Promotion {
    /// By partition index.
    pub(crate) copied_ends: Vec<i64>,
    pub(crate) aborted: Vec<AbortedTransaction>,
    #[serde(default)]
    pub(crate) promoted_ms: i64,
}

/// A copied transaction that was still open in one partition at the promotion.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AbortedTransaction {
    pub topic: String,
    pub partition: i32,
    pub producer_id: i64,
    pub start_offset: i64,
}

/// The last batch that `mirror back` was about to send. The source's log end shows if it arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReturnProgress {
    pub(crate) target_from: i64,
    pub(crate) target_to: i64,
    pub(crate) source_from: i64,
    pub(crate) source_to: i64,
    /// The producer's id and epoch. A batch that is sent again keeps them, so the source drops a duplicate.
    pub(crate) producer: Option<(i64, i16)>,
    /// The source's offset of that producer's first record. `None` means the copied end.
    #[serde(default)]
    pub(crate) producer_from: Option<i64>,
    /// The source's offsets for some of the target's, chiefly those that groups have committed.
    pub(crate) anchors: BTreeMap<i64, i64>,
}
