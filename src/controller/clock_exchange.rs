//! Decides when this node compares its clock with the other members' reports, and sends its own.

use std::time::Duration;

use super::action::Action;
use super::clock::ClockWatch;
use super::contacts::Contacts;
use corelog_base::config::{BrokerConfig, HostPort};
use corelog_base::model::NodeId;
use corelog_io::clock::{Clock, Monotonic};
use corelog_metadata::Nodes;
use corelog_peer::{ClockReport, PeerMessage};

const COMPARE_INTERVAL: Duration = Duration::from_millis(150);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct ClockExchange {
    /// This node's times at its last comparison.
    own: Option<(ClockReport, Monotonic)>,
    compare_at: Monotonic,
    report_at: Monotonic,
}

impl ClockExchange {
    /// Makes a comparison due: a starting node must act on it before its shards read the time.
    pub fn on_report(&mut self, now: Monotonic) {
        self.compare_at = now;
    }

    /// Compares the clocks if that is due. `nodes` is `None` until this node has joined.
    pub fn compare(
        &mut self,
        watch: &ClockWatch,
        clock: &Clock,
        config: &BrokerConfig,
        nodes: Option<&Nodes>,
        contacts: &Contacts,
    ) {
        let now = clock.monotonic();
        if now < self.compare_at {
            return;
        }
        let members = nodes.into_iter().flat_map(Nodes::members);
        let others = members.filter_map(|member| contacts.of_member(member)?.clock);
        let others = others.map(|other| carried_to(now, other));
        let hold = Duration::from_millis(config.clock_jump_hold_ms);
        self.own = Some((watch.compare(clock, hold, others), now));
        self.compare_at = now + COMPARE_INTERVAL;
    }

    pub fn report_to(&self, to: &HostPort, now: Monotonic) -> Option<Action> {
        let report = carried_to(now, self.own?);
        Some(Action::Send(to.clone(), PeerMessage::Clock(report)))
    }

    /// Sends the periodic reports, to the nodes that this node exchanges heartbeats with.
    pub fn report_if_due(
        &mut self,
        me: NodeId,
        contacts: &Contacts,
        now: Monotonic,
        actions: &mut Vec<Action>,
    ) {
        if now < self.report_at {
            return;
        }
        self.report_at = now + REPORT_INTERVAL;
        let others = contacts.iter().filter(|other| other.identity.node != me);
        let present = others.filter(|other| other.is_present(now));
        actions.extend(present.filter_map(|other| self.report_to(&other.identity.address, now)));
    }
}

fn carried_to(now: Monotonic, (report, at): (ClockReport, Monotonic)) -> ClockReport {
    report.plus(now.since(at).as_millis() as i64)
}
