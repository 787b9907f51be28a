//! Notices a broker that restarted without being asked to. systemd and Kubernetes restart a crashed broker within seconds.

use std::collections::BTreeMap;

use super::error::StepError;
use super::survey::Survey;
use crate::kafka::client::connection::security;

/// When the process of each running broker started, by node id.
#[derive(Default)]
pub struct StartTimes(BTreeMap<i32, Option<f64>>);

impl StartTimes {
    /// Fails if a broker that should be running does not answer, or has restarted since the last check.
    pub fn check_all(&mut self, survey: &Survey, down: &[i32]) -> Result<(), StepError> {
        for (node, broker) in &survey.brokers {
            if !down.contains(node) {
                self.check(*node, broker.page.scrape(&security())?.start_s)?;
            }
        }
        Ok(())
    }

    pub fn check(&mut self, node: i32, start_s: Option<f64>) -> Result<(), StepError> {
        if *self.0.entry(node).or_insert(start_s) == start_s {
            Ok(())
        } else {
            Err(StepError::Restarted(node))
        }
    }

    pub fn expect_restart(&mut self, nodes: &[i32]) {
        self.0.retain(|node, _| !nodes.contains(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_killed_broker_may_restart_and_only_once() {
        let mut starts = StartTimes::default();
        for node in [1, 2, 1] {
            starts.check(node, Some(10.0)).unwrap();
        }
        starts.expect_restart(&[2]);
        starts.check(2, Some(20.0)).unwrap();
        for node in [1, 2] {
            let error = starts.check(node, Some(30.0)).unwrap_err();
            assert!(matches!(error, StepError::Restarted(found) if found == node));
        }
    }
}
