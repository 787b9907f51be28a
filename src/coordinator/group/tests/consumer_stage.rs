//! Members of the consumer protocol, for the test fixture.

use std::net::Ipv4Addr;
use std::time::Duration;

use super::stage::{Stage, group};
use crate::group::consumer::sorted;
use crate::group::{
    Caller, ConsumerHeartbeat, ConsumerHeartbeatRequest, DescribedConsumerGroup, GroupAnswer,
    GroupError, GroupRequest, GroupState, InstanceId, Job, ListRequest, MemberEpoch, MemberId,
    Partitions, TopicNames, TopicRegex,
};
use corelog_base::model::{Principal, TopicName};

/// A client that sends every field in each heartbeat, and adopts each assignment at once.
#[derive(Clone, Debug)]
pub struct Consumer {
    pub request: ConsumerHeartbeatRequest,
    /// The heartbeat interval in the last response.
    pub interval: Duration,
}

pub fn names(topics: &[&str]) -> TopicNames {
    sorted(
        topics
            .iter()
            .map(|name| TopicName::new(name).unwrap())
            .collect(),
    )
}

impl Consumer {
    /// Creates a consumer that subscribes to `t` and has not joined yet.
    pub fn new(id: &str) -> Self {
        let request = ConsumerHeartbeatRequest {
            group: group(),
            member: MemberId::new(id),
            epoch: MemberEpoch::JOIN,
            instance: None,
            rack: None,
            rebalance_timeout_ms: Some(20_000),
            topics: Some(names(&["t"])),
            regex: None,
            assignor: None,
            owned: Some(Partitions::default()),
            client_id: "client".into(),
            client_host: "/127.0.0.1".into(),
            caller: Caller {
                principal: Principal::anonymous(),
                address: Ipv4Addr::LOCALHOST.into(),
            },
        };
        Self {
            request,
            interval: Duration::ZERO,
        }
    }

    pub fn with(mut self, change: impl FnOnce(&mut ConsumerHeartbeatRequest)) -> Self {
        change(&mut self.request);
        self
    }

    pub fn with_instance(self, instance: &str) -> Self {
        self.with(|request| request.instance = Some(InstanceId::new(instance)))
    }

    pub fn at_epoch(&self, epoch: i32) -> Self {
        self.clone()
            .with(|request| request.epoch = MemberEpoch(epoch))
    }

    /// The same member, with a heartbeat that has no optional field.
    pub fn bare(&self) -> Self {
        self.clone().with(|request| {
            (request.rebalance_timeout_ms, request.topics, request.owned) = (None, None, None);
        })
    }

    pub fn epoch(&self) -> i32 {
        self.request.epoch.0
    }

    pub fn owned(&self) -> Partitions {
        self.request.owned.clone().unwrap_or_default()
    }

    pub fn indexes(&self) -> Vec<i32> {
        self.owned().iter().map(|id| id.partition.0).collect()
    }

    pub fn heartbeat(&self) -> GroupRequest {
        GroupRequest::ConsumerHeartbeat(Box::new(self.request.clone()))
    }

    pub fn adopt(&mut self, response: ConsumerHeartbeat) {
        (self.request.epoch, self.interval) = (response.epoch, response.interval);
        self.request.owned = response.assignment.or(self.request.owned.take());
    }
}

pub fn response_in(answer: Option<GroupAnswer>) -> Result<ConsumerHeartbeat, GroupError> {
    match answer {
        Some(GroupAnswer::ConsumerHeartbeat(result)) => result,
        other => panic!("{other:?}"),
    }
}

impl Stage {
    /// Sends the consumer's heartbeat and returns the response without applying it to `consumer`, as if the response were lost.
    pub fn send(&mut self, consumer: &Consumer) -> Result<ConsumerHeartbeat, GroupError> {
        response_in(Some(self.call(consumer.heartbeat())))
    }

    pub fn beat(&mut self, consumer: &mut Consumer) {
        let response = self.send(consumer).expect("the heartbeat is accepted");
        consumer.adopt(response);
    }

    pub fn finish_job(&mut self) -> bool {
        let (now, wall) = (self.now, self.wall);
        let effects = match self.jobs.pop_front() {
            None => return false,
            Some(Job::Assign(job)) => self.coordinator.on_assigned(job.run(), now, wall),
            Some(Job::Match(job)) => {
                let matched = TopicRegex::compile(&job.regex).map(|regex| {
                    let names = self.cluster.names().into_iter();
                    names.filter(|name| regex.matches(name.as_str())).collect()
                });
                self.coordinator.on_matched(job, matched, now, wall)
            }
        };
        self.absorb(effects);
        true
    }

    /// Runs heartbeats and background jobs until the group is stable. The clock does not advance.
    pub fn converge<const N: usize>(&mut self, mut consumers: [Consumer; N]) -> [Consumer; N] {
        for _ in 0..5 {
            consumers
                .iter_mut()
                .for_each(|consumer| self.beat(consumer));
            while self.finish_job() {}
        }
        assert_eq!(self.described().state, GroupState::Stable);
        consumers
    }

    pub fn described(&mut self) -> DescribedConsumerGroup {
        match self.call(GroupRequest::ConsumerDescribe(group())) {
            GroupAnswer::ConsumerDescribe(Ok(described)) => described,
            other => panic!("{other:?}"),
        }
    }

    pub fn member_ids(&mut self) -> Vec<String> {
        let members = self.described().members.into_iter();
        members.map(|member| member.member.to_string()).collect()
    }

    pub fn is_classic(&mut self) -> bool {
        self.commit_all_writes();
        match self.call(GroupRequest::List(ListRequest { states: None })) {
            GroupAnswer::List(groups) => groups[0].is_classic,
            other => panic!("{other:?}"),
        }
    }

    /// The types of the records from position `first` on, negative for tombstones.
    pub fn record_types(&self, first: usize) -> Vec<i16> {
        let records = self.records().skip(first);
        records
            .map(|record| i16::from(record.key[1]) * if record.value.is_some() { 1 } else { -1 })
            .collect()
    }
}
