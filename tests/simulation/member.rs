//! Members of one consumer group. They join, check that they get the group leader's assignment, send heartbeats, and then leave or go silent.

use std::time::Duration;

use bytes::Bytes;
use corelog_io::executor;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;

use crate::admin::text;
use crate::commits::find_coordinator;
use crate::load::Load;
use crate::wire::{Client, Lost};

struct Member {
    load: Load,
    client: Client,
    group: GroupId,
    /// The member id. Empty until the coordinator assigns it.
    id: StrBytes,
}

pub async fn run(load: Load) {
    let mut client = load.client("member");
    while !find_coordinator(&load, &mut client).await {
        load.think().await;
    }
    let mut member = Member {
        load: load.clone(),
        client,
        group: GroupId(text("members")),
        id: StrBytes::default(),
    };
    while !load.is_ending() {
        load.think().await;
        let _busy = load.busy();
        if let Err(lost) = member.take_part().await {
            load.check_lost(lost, "a request of a group's member");
        }
    }
}

impl Member {
    /// Takes part in one generation of the group.
    async fn take_part(&mut self) -> Result<(), Lost> {
        let Some(generation) = self.join().await? else {
            return Ok(());
        };
        let beat = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(generation);
        for _ in 0..self.load.one_of(10) {
            executor::sleep(Duration::from_millis(300)).await;
            let code = self.client.ask(4, &beat).await?.error_code;
            if !self.is_fine(code) {
                return Ok(());
            }
        }
        let id = std::mem::take(&mut self.id);
        if self.load.chance(0.8) {
            let leave = LeaveGroupRequest::default()
                .with_group_id(self.group.clone())
                .with_member_id(id);
            let code = self.client.ask(2, &leave).await?.error_code;
            self.is_fine(code);
        }
        Ok(())
    }

    /// Joins and syncs. Returns the generation in which the member got its assignment.
    async fn join(&mut self) -> Result<Option<i32>, Lost> {
        let join = JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(6_000)
            .with_rebalance_timeout_ms(2_000)
            .with_protocol_type(text("test"))
            .with_protocols(vec![
                JoinGroupRequestProtocol::default().with_name(text("named")),
            ]);
        let joined = self.client.ask(5, &join).await?;
        if joined.error_code == ResponseError::MemberIdRequired.code() {
            self.id = joined.member_id;
            return Ok(None);
        }
        if !self.is_fine(joined.error_code) {
            return Ok(None);
        }
        let generation = joined.generation_id;
        let share_of = |id: &str| Bytes::from(format!("{id} in {generation}"));
        let assignments = joined.members.into_iter().map(|it| {
            SyncGroupRequestAssignment::default()
                .with_assignment(share_of(&it.member_id))
                .with_member_id(it.member_id)
        });
        let sync = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(generation)
            .with_assignments(assignments.collect());
        let synced = self.client.ask(3, &sync).await?;
        if !self.is_fine(synced.error_code) {
            return Ok(None);
        }
        let (given, due) = (synced.assignment, share_of(&self.id));
        self.load.with(|it| {
            it.assignment_count += 1;
            if given != due {
                it.violation(format!("a member is assigned {given:?} instead of {due:?}"));
            }
        });
        Ok(Some(generation))
    }

    /// Returns whether `code` is a success. Any error that a client cannot handle by rejoining is a violation.
    fn is_fine(&mut self, code: i16) -> bool {
        match ResponseError::try_from_code(code) {
            None => return true,
            Some(ResponseError::UnknownMemberId) => self.id = StrBytes::default(),
            Some(
                ResponseError::RebalanceInProgress
                | ResponseError::IllegalGeneration
                | ResponseError::NotCoordinator
                | ResponseError::CoordinatorLoadInProgress
                | ResponseError::CoordinatorNotAvailable,
            ) => {}
            Some(fatal) => self
                .load
                .with(|it| it.violation(format!("a member is told {fatal:?}"))),
        }
        false
    }
}
