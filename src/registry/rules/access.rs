//! The registry's ACL rules. Kafka has no resource type for subjects, so topic ACLs apply: those for the subject's name, and for a subject
//! `TOPIC-key` or `TOPIC-value` also those for `TOPIC`. For a subject in a schema context, each name is matched with and without the context prefix.

use crate::error::{ApiError, Code};
use crate::state::State;
use crate::state::subject::{self, GLOBAL, GLOBAL_CONTEXT};
use corelog_http::viewer::Viewer;
use corelog_metadata::ResourceType;
use corelog_metadata::authorizer::{Operation, Resource};

/// Whether the ACLs allow `operation` on `scope`: a subject, a context, or one of the two global scopes, for which the cluster's ACLs apply.
pub(crate) fn may(viewer: &Viewer, operation: Operation, scope: &str) -> bool {
    if matches!(scope, GLOBAL | GLOBAL_CONTEXT) {
        return viewer.may(operation, Resource::Cluster);
    }
    let bare = Some(subject::split(scope).1).filter(|name| !name.is_empty() && *name != scope);
    let (mut names, mut count) = ([scope; 4], 0);
    for subject in [scope].into_iter().chain(bare) {
        let topic = subject
            .strip_suffix("-value")
            .or(subject.strip_suffix("-key"));
        for name in [subject].into_iter().chain(topic) {
            names[count] = name;
            count += 1;
        }
    }
    viewer
        .rights_on(ResourceType::Topic, &names[..count])
        .includes(operation)
}

/// If `scope` is a context, requires AlterConfigs on each of its subjects, because the context's config and mode apply to them.
pub(crate) fn authorize_context(
    viewer: &Viewer,
    state: &State,
    scope: &str,
) -> Result<(), ApiError> {
    let is_context = scope != GLOBAL && subject::split(scope).1.is_empty();
    let operation = Operation::AlterConfigs;
    if is_context
        && !state
            .versions_under(scope)
            .all(|(subject, _)| may(viewer, operation, subject))
    {
        return Err(denial(
            viewer,
            operation,
            &format!("a subject of the context '{scope}'"),
        ));
    }
    Ok(())
}

pub(crate) fn authorize(
    viewer: &Viewer,
    operation: Operation,
    scope: &str,
) -> Result<(), ApiError> {
    if may(viewer, operation, scope) {
        return Ok(());
    }
    Err(match scope {
        GLOBAL | GLOBAL_CONTEXT => denial(viewer, operation, "the cluster"),
        subject => denial(viewer, operation, &format!("the subject '{subject}'")),
    })
}

pub(crate) fn denial(viewer: &Viewer, operation: Operation, resource: &str) -> ApiError {
    let principal = viewer
        .principal
        .as_ref()
        .map_or("The client", |principal| principal.as_str());
    Code::Denied.with(format!("{principal} lacks {operation} on {resource}."))
}
