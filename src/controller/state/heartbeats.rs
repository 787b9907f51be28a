//! What a node's controller does at each heartbeat interval.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Controller, HEARTBEAT_INTERVAL, Stage};
use crate::action::Action;
use crate::quorum::Quorum;
use corelog_io::clock::Monotonic;
use corelog_metadata::QuorumRole;
use corelog_peer::PeerMessage;

/// How often a node that cannot finish starting logs what it is waiting for.
const WAITING_LOG_INTERVAL: Duration = Duration::from_secs(5);

impl Controller {
    /// Sends a heartbeat to all voters, so that the next Raft leader knows immediately which nodes are gone. While the cluster level (metadata
    /// version) can rise, all nodes get one, so that any broker can check an UpdateFeatures request against every node's supported levels.
    pub(super) fn send_heartbeats(&mut self, now: Monotonic) {
        self.heartbeat_at = now + HEARTBEAT_INTERVAL;
        self.heartbeat.version = self
            .quorum()
            .map(|it| it.image().version())
            .unwrap_or_default();
        self.heartbeat.sent_ns = now.as_ns();
        if let Stage::Member(it) = &mut self.stage {
            // Skip the check for a hung disk during startup. The check does not count log recovery's I/O as progress, so a disk that is
            // only busy with recovery could look hung.
            if !self.is_starting {
                let (contacts, actions) = (&mut self.contacts, &mut self.actions);
                self.disk.check(&self.me, it, contacts, now, actions);
            }
            it.on_heard(
                &self.me,
                &it.heard(&self.me, self.heartbeat, &self.contacts, now),
                now,
            );
        }
        let mut addresses: BTreeSet<_> = self
            .admission
            .addresses()
            .iter()
            .cloned()
            .chain(self.leader_hint.take())
            .collect();
        if let Some(membership) = self.membership() {
            let can_rise = membership.nodes().level().number() < self.me.levels.newest;
            addresses.extend(
                membership
                    .nodes()
                    .members()
                    .filter(|member| can_rise || member.role == QuorumRole::Voter)
                    .filter(|it| it.directory != self.me.directory)
                    .map(|it| it.address.clone()),
            );
            addresses.extend(
                membership
                    .leader(&self.contacts, now)
                    .map(|(_, at)| at.clone()),
            );
        }
        addresses.remove(&self.me.address);
        let heartbeat = self.disk.restrict(self.heartbeat);
        self.actions.extend(
            addresses
                .into_iter()
                .map(|to| Action::Send(to, PeerMessage::Heartbeat(heartbeat))),
        );
    }

    pub(super) fn log_startup_wait(&mut self, now: Monotonic) {
        // Do not log "waiting" while the broker is registered but not serving yet: it is recovering its logs, and recovery logs its own progress.
        if self.me.epoch.is_some() && self.heartbeat.serves_in.is_none() {
            self.waiting_logged_at = now;
        }
        if !self.is_starting || now.since(self.waiting_logged_at) < WAITING_LOG_INTERVAL {
            return;
        }
        self.waiting_logged_at = now;
        if self.awaits_migration() {
            return tracing::warn!(
                "waiting for a majority of the voters to run this release and raise the cluster level"
            );
        }
        if self.quorum().and_then(Quorum::leader).is_some() {
            if self.me.epoch.is_none() {
                tracing::warn!("waiting for the controller to register this node");
            }
            return;
        }
        if self.me.cluster.is_some() {
            return tracing::warn!("waiting for a majority of the voters to elect a controller");
        }
        tracing::warn!("{}", self.admission.awaited(&self.me, now));
    }
}
