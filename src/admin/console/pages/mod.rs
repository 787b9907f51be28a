//! The pages. Each is a struct that serializes to the page's JSON and renders its HTML, so both show the same data.
//!
//! Owns: what each page shows. The JSON field names are a released interface.
//! Must never know: sockets. A page gets the finished result of its survey, which queries the brokers for data that the metadata lacks.
//! Runs on: the console's worker thread.
//! After a crash: nothing survives.

pub(super) mod brokers;
pub(super) mod group;
pub(super) mod groups;
pub(super) mod hot;
mod latencies;
mod log_dirs;
pub(super) mod mirrors;
pub(super) mod moves;
pub(super) mod node;
mod node_summary;
pub(super) mod overview;
pub(super) mod partitions;
pub(super) mod records;
pub(super) mod subjects;
pub(super) mod topic;
pub(super) mod topics;

use std::sync::Arc;

use axum::http::StatusCode;
use maud::{Html, html};
use serde::Serialize;

use super::Console;
use super::html::parts;
use super::query::Query;
use super::survey::Coverage;
use crate::cluster_state::cluster_state;
use crate::connection_flags::connection_flags;
use crate::viewer::Viewer;
use corelog_base::config::ConfigError;
use corelog_base::model::NodeId;
use corelog_controller::ClusterView;
use corelog_metadata::Topic;
use corelog_metadata::authorizer::{Operation, Resource};
use corelog_metadata::health::{ClusterState, ConnectionFlags, TopicState};
use corelog_registry::{ApiError, Reader};

pub(super) trait Page: Serialize {
    fn title(&self) -> String;

    /// The markup at the top of the page, above the notices about brokers that have not answered.
    fn headline(&self) -> Html {
        html! {}
    }

    fn body(&self, query: &Query) -> Html;

    /// How old and how complete the page's data from other brokers is. `None` for a page that does not query them.
    fn coverage(&self) -> Option<&Coverage> {
        None
    }

    fn is_error(&self) -> bool {
        false
    }

    /// How often the browser reloads the page. A page with a search form must not reload, because that would discard what the user is typing.
    fn reload_seconds(&self) -> Option<u32> {
        None
    }
}

/// The inputs of one request.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) console: Arc<Console>,
    /// `None` until the node has joined its cluster.
    pub(super) view: Option<Arc<ClusterView>>,
    pub(super) query: Query,
    pub(super) viewer: Viewer,
    /// Whether the request has a header that a proxy adds.
    pub(super) is_forwarded: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct PageError {
    #[serde(skip)]
    pub(super) status: StatusCode,
    error: String,
}

impl Context {
    pub(super) fn view(&self) -> Result<&Arc<ClusterView>, PageError> {
        let view = self.view.as_ref();
        view.ok_or_else(|| PageError::unavailable("This node has not joined its cluster yet."))
    }

    pub(super) fn topic(&self, name: &str) -> Result<Arc<Topic>, PageError> {
        self.require(Operation::Describe, Resource::Topic(name))?;
        let topic = self.view()?.image.topic(name).cloned();
        topic.ok_or_else(|| PageError::not_found("There is no such topic."))
    }

    /// The schema registry as the viewer may see it.
    pub(super) async fn registry(&self) -> Result<Reader, PageError> {
        let Some(registry) = &self.console.node.registry else {
            return Err(PageError::not_found(
                "This node has no schema registry. Start it with schema.registry.listener=HOST:PORT.",
            ));
        };
        Ok(registry.read(&self.viewer).await?)
    }

    /// Fails unless the ACLs allow the viewer `operation` on `resource`. The error does not reveal whether the resource exists.
    pub(super) fn require(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), PageError> {
        if self.viewer.may(operation, resource) {
            return Ok(());
        }
        let (kind, _) = resource.type_and_name();
        Err(PageError::forbidden(&format!(
            "This page needs {operation:?} on the resource of type {kind:?}."
        )))
    }

    /// The topics that the viewer may describe.
    fn topic_states(&self) -> Result<Vec<TopicState>, PageError> {
        let mut topics = self.cluster_state()?.topics;
        topics.retain(|topic| self.viewer.sees_topic(&topic.name));
        Ok(topics)
    }

    fn connection_flags(&self) -> ConnectionFlags {
        connection_flags(self.view.as_deref(), &self.console.node.config)
    }

    fn cluster_state(&self) -> Result<ClusterState, PageError> {
        Ok(cluster_state(self.view()?, &self.console.node.config)?)
    }
}

impl PageError {
    pub(super) fn bad_request(error: &str) -> Self {
        Self {
            status: StatusCode::BAD_REQUEST,
            error: error.to_owned(),
        }
    }

    pub(super) fn forbidden(error: &str) -> Self {
        Self {
            status: StatusCode::FORBIDDEN,
            error: error.to_owned(),
        }
    }

    pub(super) fn not_found(error: &str) -> Self {
        Self {
            status: StatusCode::NOT_FOUND,
            error: error.to_owned(),
        }
    }

    pub(super) fn unavailable(error: &str) -> Self {
        Self {
            status: StatusCode::SERVICE_UNAVAILABLE,
            error: error.to_owned(),
        }
    }
}

impl From<ConfigError> for PageError {
    fn from(error: ConfigError) -> Self {
        Self {
            status: StatusCode::INTERNAL_SERVER_ERROR,
            error: error.to_string(),
        }
    }
}

impl From<ApiError> for PageError {
    fn from(error: ApiError) -> Self {
        match error.status() {
            401 | 403 => Self::forbidden(&error.message),
            404 => Self::not_found(&error.message),
            ..500 => Self::bad_request(&error.message),
            _ => Self::unavailable(&error.message),
        }
    }
}

impl Page for PageError {
    fn title(&self) -> String {
        self.status
            .canonical_reason()
            .unwrap_or_default()
            .to_owned()
    }

    fn body(&self, _: &Query) -> Html {
        html! { p.empty { (parts::name(&self.error)) } }
    }

    fn is_error(&self) -> bool {
        true
    }

    /// Reloads after a 503, so that one failed reload does not leave an unattended overview on the error page.
    fn reload_seconds(&self) -> Option<u32> {
        (self.status == StatusCode::SERVICE_UNAVAILABLE).then_some(10)
    }
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}
