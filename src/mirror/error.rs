//! Why a mirror command failed.

use std::io;

use corelog_client::error::ClientError;

use crate::wire::Failure;

/// The most items that one message names. The rest are counted.
const NAMED_MAX: usize = 5;

#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    #[error(transparent)]
    Request(#[from] Failure),
    #[error("cannot read the source: {0}")]
    Source(Failure),
    #[error(
        "the source's address is unknown or needs TLS or SASL; pass --source or --source-config"
    )]
    SourceUnknown,
    #[error(
        "the source's credentials go only to servers that you name; pass --source, or add bootstrap.servers to --source-config"
    )]
    SourceUnnamed,
    #[error("the source and the target are the same cluster, {0}")]
    SameCluster(String),
    #[error(
        "the source is cluster {found}, but the topic '{topic}' mirrors cluster {expected}; \
         correct --source, or leave that topic out with --topics"
    )]
    WrongSource {
        topic: String,
        expected: String,
        found: String,
    },
    #[error("the address of cluster {expected} now leads to cluster {found}; nothing was deleted")]
    ClusterReplaced { expected: String, found: String },
    #[error("the target does not accept mirror topics: {0}")]
    Unsupported(Failure),
    #[error("the cluster has no {0} that the user may describe and --topics matches")]
    NoTopics(&'static str),
    #[error("nothing was promoted: {}. --force promotes what has been copied", some_of(.0))]
    NotReady(Vec<String>),
    #[error("the promotion is incomplete, so repeat the command: {0}")]
    Incomplete(Failure),
    #[error("cannot go back: {}. --topics can leave a topic out", some_of(.0))]
    NoWayBack(Vec<String>),
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
}

impl From<ClientError> for MirrorError {
    fn from(error: ClientError) -> Self {
        Self::Request(error.into())
    }
}

pub(crate) fn some_of(items: &[String]) -> String {
    let named = items[..items.len().min(NAMED_MAX)].join("; ");
    match items.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named}; and {more} more"),
    }
}

/// A warning that names `items`, if there are any.
pub(crate) fn listing(what: &str, items: &[String]) -> Option<String> {
    (!items.is_empty()).then(|| format!("{what}: {}", some_of(items)))
}
