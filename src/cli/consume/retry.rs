//! Retries a step of `corelog consume` while the cluster is unavailable.

use std::time::Duration;

use corelog_client::cluster::Cluster;
use corelog_client::outage::Outage;

use super::super::exit::CliError;
use super::super::print_notice;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    First,
    Retry,
}

/// Retries `step` while the cluster is unavailable: for at most `outage_limit`, and no longer than the current time limit of
/// `cluster.wait()`. Returns `None` if a signal interrupted it.
pub(super) fn retry<T>(
    cluster: &mut Cluster,
    outage_limit: Duration,
    mut step: impl FnMut(&mut Cluster, Attempt) -> Result<T, CliError>,
) -> Result<Option<T>, CliError> {
    let (wait, mut outage) = (cluster.wait().clone(), Outage::new(outage_limit));
    let is_final =
        |error: &CliError| !matches!(error, CliError::Client(error) if !error.is_final());
    let result = wait.step(is_final, || {
        let mut attempt = Attempt::First;
        loop {
            let error = match step(cluster, attempt) {
                Err(CliError::Client(error)) => error,
                result => return result,
            };
            outage.prepare_retry(cluster, error, |error| {
                let limit_s = outage_limit.as_secs_f64();
                print_notice(&format!("{error}; retrying for up to {limit_s} s"));
            })?;
            attempt = Attempt::Retry;
        }
    });
    match result {
        Ok(done) => {
            if outage.end() {
                print_notice("the cluster is reachable again");
            }
            Ok(Some(done))
        }
        Err(error) if wait.is_interrupted() && !is_final(&error) => Ok(None),
        Err(error) => Err(error),
    }
}
