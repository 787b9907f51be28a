//! Surveys: asks the brokers for the data that is not in the metadata image, such as sizes, offsets and groups.
//!
//! Owns: the cached results, and the limits on the time and the requests that a survey may take.
//! Must never know: HTTP or HTML.
//! Runs on: the threads of `cached.rs`. Only the waiting runs on the admin thread.
//! After a crash: nothing survives.

mod brokers;
mod groups;
mod lag_totals;
mod logs;
mod nodes;

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::cached::{Aged, Cached};
use crate::cluster_state::controller;
pub(super) use brokers::Peers;
use corelog_base::config::BrokerConfig;
use corelog_client::skew::{self, Skew};
use corelog_controller::ClusterView;
use corelog_mirror::Pattern;
use corelog_mirror::status::Status;
pub(super) use groups::{GroupDetail, GroupSummary};
pub(super) use logs::Logs;
pub(super) use nodes::Nodes;

/// How long a page waits for a survey's result. It is longer than the survey's timeout for a broker that does not answer.
const PATIENCE: Duration = Duration::from_secs(4);

/// The shorter wait of the pages that show cluster problems, which are needed most when a broker does not answer.
const SHORT_PATIENCE: Duration = Duration::from_millis(500);

/// The minimum pause between two surveys of a single group's details.
const GROUP_REST: Duration = Duration::from_millis(500);

/// The search for hot keys samples about this many bytes of records, and then pauses for `SKEW_REST`.
const SKEW_SAMPLE_BYTES: u64 = 16_000_000;
const SKEW_SAMPLE_TIME: Duration = Duration::from_secs(2);
const SKEW_REST: Duration = Duration::from_secs(3);

pub(super) struct Surveys {
    /// The static config, which says how to reach the inter-broker listeners.
    config: Arc<BrokerConfig>,
    nodes: Cached<Answers<Nodes>>,
    logs: Cached<Answers<Logs>>,
    groups: Cached<Answers<Vec<GroupSummary>>>,
    group: Cached<Answers<Result<GroupDetail, Failure>>>,
    skew: Cached<Answers<Result<Skew, String>>>,
    mirrors: Cached<Answers<Result<Status, String>>>,
}

struct Answers<T> {
    data: T,
    silent: Vec<SilentBroker>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct SilentBroker {
    pub(super) broker: i32,
    pub(super) error: String,
}

/// Why a survey of one group has no result.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    NotFound,
    Unanswered(String),
}

/// The latest result of a survey, if there is one.
pub(super) struct Surveyed<T>(Option<Aged<Answers<T>>>);

/// How old a page's data from the brokers is, and which brokers did not answer.
#[derive(Debug, Serialize)]
pub(super) struct Coverage {
    /// `null`: the survey has not finished yet.
    pub(super) age_seconds: Option<f64>,
    pub(super) silent_brokers: Vec<SilentBroker>,
}

impl<T> Surveyed<T> {
    pub(super) fn data(&self) -> Option<&T> {
        self.0.as_ref().map(|aged| &aged.value.data)
    }

    pub(super) fn coverage(&self) -> Coverage {
        let aged = self.0.as_ref();
        Coverage {
            age_seconds: aged.map(|aged| aged.age().as_secs_f64()),
            silent_brokers: aged.map_or_else(Vec::new, |aged| aged.value.silent.clone()),
        }
    }
}

impl Surveys {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        Self {
            config: Arc::new(config.clone()),
            nodes: Cached::new(Duration::ZERO),
            logs: Cached::new(Duration::ZERO),
            groups: Cached::new(Duration::ZERO),
            group: Cached::new(GROUP_REST),
            skew: Cached::new(SKEW_REST),
            mirrors: Cached::new(Duration::ZERO),
        }
    }

    pub(super) async fn nodes(&self, view: &Arc<ClusterView>) -> Surveyed<Nodes> {
        let has_tls = self
            .config
            .admin_security()
            .is_ok_and(|admin| admin.tls.is_some());
        let work = move |peers: &Peers, _: Option<&Nodes>| nodes::survey(peers, has_tls);
        // What the brokers answered before the controller was lost says nothing about them now.
        let key = controller(view).map_or("no controller", |_| "");
        self.run(&self.nodes, key, SHORT_PATIENCE, view, work).await
    }

    pub(super) async fn logs(&self, view: &Arc<ClusterView>) -> Surveyed<Logs> {
        self.run(&self.logs, "", PATIENCE, view, logs::survey).await
    }

    pub(super) async fn groups(&self, view: &Arc<ClusterView>) -> Surveyed<Vec<GroupSummary>> {
        let work = |peers: &Peers, _: Option<&Vec<_>>| groups::survey_all(peers);
        self.run(&self.groups, "", PATIENCE, view, work).await
    }

    pub(super) async fn group(
        &self,
        view: &Arc<ClusterView>,
        id: &str,
    ) -> Surveyed<Result<GroupDetail, Failure>> {
        let group = id.to_owned();
        let work = move |peers: &Peers, _: Option<&_>| groups::survey_one(peers, &group);
        self.run(&self.group, id, PATIENCE, view, work).await
    }

    pub(super) async fn skew(
        &self,
        view: &Arc<ClusterView>,
        topic: &str,
    ) -> Surveyed<Result<Skew, String>> {
        let name = topic.to_owned();
        let work = move |peers: &Peers, _: Option<&_>| {
            let options = skew::Options {
                sample_bytes: SKEW_SAMPLE_BYTES,
                sample_time: SKEW_SAMPLE_TIME,
                ..skew::Options::default()
            };
            skew::measure(&mut peers.connect_to_any()?, &name, &options)
                .map_err(|error| error.to_string())
        };
        self.run(&self.skew, topic, PATIENCE, view, work).await
    }

    /// Never contacts a source: its ends come from the mirror's reports.
    pub(super) async fn mirrors(
        &self,
        view: &Arc<ClusterView>,
    ) -> Surveyed<Result<Status, String>> {
        let work = |peers: &Peers, _: Option<&_>| {
            Status::read(&peers.endpoint()?, None, &Pattern::default())
                .map_err(|error| error.to_string())
        };
        self.run(&self.mirrors, "", PATIENCE, view, work).await
    }

    async fn run<T: Send + Sync + 'static>(
        &self,
        cached: &Cached<Answers<T>>,
        key: &str,
        patience: Duration,
        view: &Arc<ClusterView>,
        work: impl FnOnce(&Peers, Option<&T>) -> T + Send + 'static,
    ) -> Surveyed<T> {
        let (view, config) = (view.clone(), self.config.clone());
        let work = move |previous: Option<Arc<Answers<T>>>| {
            let peers = Peers::new(view, &config);
            let data = work(&peers, previous.as_ref().map(|answers| &answers.data));
            Answers {
                data,
                silent: peers.into_silent(),
            }
        };
        Surveyed(cached.get(key, patience, work).await)
    }
}
