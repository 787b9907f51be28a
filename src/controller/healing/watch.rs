//! The part of self-healing that other threads see: its state for the metrics, and this broker's disk usage report.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::healer::Healer;
use super::state::HealingState;
use crate::action::Action;
use corelog_base::config::HostPort;
use corelog_io::clock::Monotonic;
use corelog_metadata::Nodes;
use corelog_peer::{DiskReport, Identity, PeerMessage};

/// A thread-safe handle to the shared state of self-healing. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct HealingWatch(Arc<Mutex<Shared>>);

#[derive(Debug, Default)]
struct Shared {
    state: HealingState,
    /// The address of the controller that has asked for this broker's disk usage report. A later request replaces an earlier one.
    asked_by: Option<HostPort>,
    report: Option<DiskReport>,
}

impl HealingWatch {
    pub fn state(&self) -> HealingState {
        self.shared().state
    }

    /// Whether a controller waits for this broker's disk report.
    pub fn wants_report(&self) -> bool {
        let shared = self.shared();
        shared.asked_by.is_some() && shared.report.is_none()
    }

    pub fn set_report(&self, report: DiskReport) {
        self.shared().report = Some(report);
    }

    pub(crate) fn on_question(&self, from: &HostPort) {
        self.shared().asked_by = Some(from.clone());
    }

    /// Publishes the self-healing state for the metrics, and adds messages to `actions`: the healer's requests for disk usage reports, and this
    /// broker's own report if it is ready. `healer` is `None` unless this node is the active controller.
    pub(crate) fn exchange(
        &self,
        healer: Option<(&mut Healer, &Nodes)>,
        me: &Identity,
        now: Monotonic,
        actions: &mut Vec<Action>,
    ) {
        let mut shared = self.shared();
        let mut own_report = None;
        if let Some(report) = shared.report.take()
            && let Some(address) = shared.asked_by.take()
        {
            if address == me.address {
                own_report = Some(report);
            } else {
                actions.push(Action::Send(address, PeerMessage::DiskReport(report)));
            }
        }
        let Some((healer, nodes)) = healer else {
            shared.state = HealingState::Off;
            return;
        };
        shared.state = healer.state();
        if let Some(report) = own_report {
            healer.on_report(me.node, report, now);
        }
        for node in healer.take_questions() {
            if node == me.node {
                shared.asked_by = Some(me.address.clone());
            } else if let Some(member) = nodes.member(node) {
                actions.push(Action::Send(
                    member.address.clone(),
                    PeerMessage::DiskQuestion,
                ));
            }
        }
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
