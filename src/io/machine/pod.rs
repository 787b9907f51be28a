//! Whether the process runs in a Kubernetes pod.

use std::env;

/// The kubelet sets this variable in every container, even with `enableServiceLinks: false`.
const API_SERVER_VARIABLE: &str = "KUBERNETES_SERVICE_HOST";

pub fn is_in_pod() -> bool {
    env::var_os(API_SERVER_VARIABLE).is_some()
}
