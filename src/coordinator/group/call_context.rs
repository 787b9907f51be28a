//! The context and the outputs of one call to the coordinator.

use super::answer::{GroupAnswer, GroupError, JoinRefused};
use super::cluster::Cluster;
use super::coordinator::LossReports;
use super::id::{GroupId, MemberId};
use super::job::JobId;
use super::pending_writes::{Awaited, PendingWrites};
use super::rules::GroupRules;
use super::timers::Timers;
use super::write::{Effects, GroupRecord, GroupWrite};
use corelog_base::model::TimestampMs;
use corelog_io::clock::Monotonic;

/// The coordinator state that a group may use during one call, and the effects that the call produces.
pub struct CallContext<'a, T> {
    pub rules: &'a GroupRules,
    pub cluster: Option<&'a dyn Cluster>,
    pub losses: Option<&'a dyn LossReports>,
    pub last_job_id: &'a mut JobId,
    pub now: Monotonic,
    /// The wall clock time of this call, used as the timestamp in records.
    pub wall: TimestampMs,
    pub timers: &'a mut Timers,
    pub writes: &'a mut PendingWrites<T>,
    pub effects: &'a mut Effects<T>,
    /// What is left of the memory for groups. It limits state that `Group::growth` cannot foresee.
    pub room_bytes: usize,
    /// The number of writes to `__consumer_offsets` that this call has started.
    pub written: usize,
    /// Whether one of those writes contains the metadata record of a classic group.
    pub is_logged: bool,
}

impl<'a, T> CallContext<'a, T> {
    pub fn cluster(&self) -> &'a dyn Cluster {
        self.cluster
            .expect("a coordinator without a cluster has no consumer group")
    }

    pub fn next_job_id(&mut self) -> JobId {
        self.last_job_id.0 += 1;
        *self.last_job_id
    }

    pub fn answer(&mut self, token: T, answer: GroupAnswer) {
        self.effects.answers.push((token, answer));
    }

    pub fn refuse_join(&mut self, token: T, error: GroupError, member: MemberId) {
        self.answer(token, GroupAnswer::Join(Err(JoinRefused { error, member })));
    }

    pub fn write(&mut self, group: &GroupId, records: Vec<GroupRecord>, awaited: Awaited<T>) {
        self.written += 1;
        self.is_logged |= awaited.has_group_record();
        let id = self.writes.begin(group.clone(), awaited);
        self.effects.writes.push(GroupWrite { id, records });
    }
}
