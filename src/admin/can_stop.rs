//! `/can-stop`: whether this node can be stopped without an outage.

use axum::http::StatusCode;

use super::cluster_state::cluster_state;
use super::connection_flags::connection_flags;
use super::viewer::Viewer;
use corelog_base::config::BrokerConfig;
use corelog_controller::ClusterView;
use corelog_io::pod;
use corelog_metadata::health::{self, NodeFault, Problem, ProblemKind};

/// Returns the status and the JSON body. `view` is `None` until the node has joined its cluster.
pub(super) fn respond(
    view: Option<&ClusterView>,
    faults: &[NodeFault],
    config: &BrokerConfig,
    viewer: &Viewer,
    query: Option<&str>,
) -> (StatusCode, String) {
    let failure =
        |status, error: String| (status, format!("{}\n", serde_json::json!({"error": error})));
    let allowed = match allowed_kinds(query.unwrap_or_default()) {
        Ok(allowed) => allowed,
        Err(error) => return failure(StatusCode::BAD_REQUEST, error),
    };
    let cluster = match view.map(|view| cluster_state(view, config)).transpose() {
        Ok(cluster) => viewer.hide_names(cluster.unwrap_or_default()),
        Err(error) => return failure(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    };
    let mut report = health::can_stop(&cluster, faults, config.node_id, &allowed);
    health::allow_for_own_fault(config.node_id, faults, &mut report.problems);
    health::add_connection_flags(&connection_flags(view, config), &mut report.problems);
    if let Some(brokers) = pod::stateful_set() {
        health::advise_kubectl(&brokers.namespace, &brokers.name, &mut report.problems);
    }
    if viewer.principal.is_none() {
        report.problems.iter_mut().for_each(keep_only_kind);
    }
    let status = if report.can_stop {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let body = serde_json::to_string(&report).expect("a report has only string keys");
    (status, body + "\n")
}

/// A caller without a login learns no more than a probe needs.
fn keep_only_kind(problem: &mut Problem) {
    *problem = Problem {
        kind: problem.kind,
        summary: "log in to see the details".to_owned(),
        nodes: Vec::new(),
        partitions: Vec::new(),
        ranges: Vec::new(),
        replicas: Vec::new(),
        remedies: Vec::new(),
    };
}

/// Parses `allow=KIND,KIND&allow=KIND`.
fn allowed_kinds(query: &str) -> Result<Vec<ProblemKind>, String> {
    let mut allowed = Vec::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let kinds = parameter
            .strip_prefix("allow=")
            .ok_or("the only parameter is allow=KIND,...")?;
        for kind in kinds.replace("%2C", ",").replace("%2c", ",").split(',') {
            allowed.push(ProblemKind::parse_allowed(kind)?);
        }
    }
    Ok(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn respond_alone(query: Option<&str>) -> (StatusCode, String) {
        let config = BrokerConfig::default();
        respond(
            None,
            &[],
            &config,
            &Viewer::anonymous(config.authorizer.clone()),
            query,
        )
    }

    #[test]
    fn a_node_that_has_not_joined_cannot_vouch_for_a_stop() {
        let (status, body) = respond_alone(None);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(body.contains("\"no_controller\""), "{body}");
    }

    #[test]
    fn only_known_kinds_can_be_allowed() {
        let allowed = allowed_kinds("allow=single_replica%2Cat_min_isr&allow=quorum_loss");
        assert_eq!(allowed.map(|kinds| kinds.len()), Ok(3));
        for query in ["allow=", "allow=offline", "allow=no_controller", "force=1"] {
            let (status, _) = respond_alone(Some(query));
            assert_eq!(status, StatusCode::BAD_REQUEST, "{query}");
        }
    }
}
