//! Maps each console path to its page and to the survey (queries to the brokers) that the page needs, and renders the page as HTML or JSON.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};

use super::pages::{
    Context, Page, PageError, brokers, group, groups, hot, mirrors, moves, node, overview,
    partitions, records, subjects, topic, topics,
};
use super::query::Query;
use super::records::{Selection, VISIBLE_CONFIG};
use super::{Console, html};
use crate::viewer::Viewer;
use corelog_base::model::Principal;
use corelog_metadata::authorizer::{Operation, Resource};

/// No scripts, no inline styles, and nothing from another origin. The icon is a `data:` URL.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

#[derive(Clone, Copy)]
enum Format {
    Html,
    Json,
}

pub(crate) fn routes(console: Arc<Console>) -> Router {
    let style = async || respond(StatusCode::OK, "text/css; charset=utf-8", html::STYLE);
    Router::new()
        .route(html::STYLE_PATH, get(style))
        .fallback(get(serve))
        .with_state(console)
}

async fn serve(
    State(console): State<Arc<Console>>,
    Extension(viewer): Extension<Viewer>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let (format, path) = match uri.path() {
        "/api/overview" => (Format::Json, "/"),
        path if path.starts_with("/api/") => (Format::Json, &path["/api".len()..]),
        path => (Format::Html, path),
    };
    let context = Context {
        // Take the cluster view on the admin thread. Shards take the same lock, and the low-priority worker thread could hold it for long.
        view: console.node.cluster.view(),
        query: Query::parse(path, uri.query().unwrap_or_default()),
        viewer,
        is_forwarded: (headers.keys())
            .any(|name| name == header::FORWARDED || name.as_str().starts_with("x-forwarded-")),
        console,
    };
    let response = match context.console.requests.try_acquire() {
        Ok(_permit) => dispatch(context.clone(), format).await,
        Err(_) => Err(busy()),
    };
    response.unwrap_or_else(|error| render(&context, format, error.status, &error))
}

/// The page for a request that the listener does not admit.
pub(crate) fn refusal_page(status: StatusCode, reason: &str, user: Option<&Principal>) -> Response {
    let document = html::refusal(status, reason, user).into_string();
    respond(status, "text/html; charset=utf-8", document)
}

fn busy() -> PageError {
    PageError::unavailable("The console is busy. Try again.")
}

async fn dispatch(context: Context, format: Format) -> Result<Response, PageError> {
    let (surveys, query) = (&context.console.surveys, &context.query);
    let segments: Vec<_> = query.path().split('/').skip(1).collect();
    if html::CLUSTER_PATHS.contains(&query.path()) {
        context.require(Operation::Describe, Resource::Cluster)?;
    }
    match segments[..] {
        [""] if !context.viewer.sees_cluster() => {
            build(&context, format, overview::build_for_user).await
        }
        [""] => {
            let nodes = match &context.view {
                Some(view) => Some(surveys.nodes(view).await),
                None => None,
            };
            build(&context, format, move |context| {
                overview::build(context, nodes.as_ref())
            })
            .await
        }
        ["node"] => build(&context, format, node::build).await,
        ["brokers"] => {
            let nodes = surveys.nodes(context.view()?).await;
            build(&context, format, move |context| {
                brokers::build(context, &nodes)
            })
            .await
        }
        ["topics"] => {
            let logs = surveys.logs(context.view()?).await;
            build(&context, format, move |context| {
                topics::build(context, &logs)
            })
            .await
        }
        ["topics", name] => {
            let topic = context.topic(name)?;
            let logs = surveys.logs(context.view()?).await;
            build(&context, format, move |context| {
                topic::build(context, &topic, &logs)
            })
            .await
        }
        ["topics", name, "hot"] => {
            let topic = context.topic(name)?;
            context.require(Operation::Read, Resource::Topic(name))?;
            let skew = surveys.skew(context.view()?, name).await;
            build(&context, format, move |context| {
                hot::build(context, &topic, &skew)
            })
            .await
        }
        ["topics", name, "records"] => browse(&context, format, name).await,
        ["partitions"] => {
            let logs = surveys.logs(context.view()?).await;
            build(&context, format, move |context| {
                partitions::build(context, &logs)
            })
            .await
        }
        ["groups"] => {
            let groups = surveys.groups(context.view()?).await;
            build(&context, format, move |context| {
                Ok(groups::build(context, &groups))
            })
            .await
        }
        ["group"] => {
            context.require(Operation::Describe, Resource::Group(query.get("id")))?;
            let group = surveys.group(context.view()?, query.get("id")).await;
            build(&context, format, move |context| {
                group::build(context, &group)
            })
            .await
        }
        ["subjects"] => {
            let reader = context.registry().await?;
            build(&context, format, move |context| {
                Ok(subjects::list(context, &reader))
            })
            .await
        }
        ["subject"] => {
            let reader = context.registry().await?;
            build(&context, format, move |context| {
                subjects::one(context, &reader)
            })
            .await
        }
        ["mirrors"] => {
            let status = surveys.mirrors(context.view()?).await;
            build(&context, format, move |context| {
                mirrors::build(context, &status)
            })
            .await
        }
        ["moves"] => {
            let view = context.view()?;
            let logs = if moves::has_moves(&view.image) {
                Some(surveys.logs(view).await)
            } else {
                None
            };
            build(&context, format, move |context| {
                moves::build(context, logs.as_ref())
            })
            .await
        }
        _ => Err(PageError::not_found("There is no such page.")),
    }
}

/// Serves a topic's records. The brokers see only the console's own client, so this is the only check of the viewer's Read permission.
async fn browse(context: &Context, format: Format, name: &str) -> Result<Response, PageError> {
    let topic = context.topic(name)?;
    let reader = &context.console.records;
    if !reader.are_visible_to(&context.viewer, context.is_forwarded) {
        return Err(PageError::forbidden(&format!(
            "Records are user data, so they are hidden. Start this node with {VISIBLE_CONFIG}=true to show them."
        )));
    }
    context.require(Operation::Read, Resource::Topic(name))?;
    let selection = Selection::parse(&context.query, topic.partition_count())?;
    let read = reader
        .read(context.view()?, &topic, &selection, &context.viewer)
        .await;
    let read = read.map_err(|error| PageError::unavailable(&error.to_string()))?;
    let page = move |_: &Context| records::build(&topic, &selection, read);
    build(context, format, page).await
}

/// Builds and renders a page on the worker's thread.
async fn build<P: Page>(
    context: &Context,
    format: Format,
    page: impl FnOnce(&Context) -> Result<P, PageError> + Send + 'static,
) -> Result<Response, PageError> {
    let owned = context.clone();
    let work = move || Ok(render(&owned, format, StatusCode::OK, &page(&owned)?));
    let response = context.console.worker.run(work).await;
    response.unwrap_or_else(|| Err(busy()))
}

fn render(context: &Context, format: Format, status: StatusCode, page: &impl Page) -> Response {
    match format {
        Format::Html => {
            let document = html::document(context, page).into_string();
            respond(status, "text/html; charset=utf-8", document)
        }
        Format::Json => {
            let json = serde_json::to_string(page).expect("a page has only string keys");
            respond(status, "application/json", json + "\n")
        }
    }
}

fn respond(status: StatusCode, content_type: &'static str, body: impl IntoResponse) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
        // Disable keep-alive: the listener limits a connection's lifetime, so a reused connection could be closed in the middle of a later page.
        (header::CONNECTION, "close"),
    ];
    (status, headers, body).into_response()
}
