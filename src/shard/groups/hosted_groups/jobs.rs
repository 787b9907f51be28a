//! Runs the computations of consumer groups on a blocking thread: large assignments, and compiling and matching regexes.
//!
//! A shard's groups use one blocking thread at a time, so file operations always find a free one. A regex is matched against the topic names
//! in short slices, between which other groups' computations run.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::HostedGroups;
use crate::command::GroupReply;
use crate::reply_group::ReplySlot;
use corelog_base::config::BrokerConfig;
use corelog_base::model::TopicName;
use corelog_coordinator::group::{
    Caller, GroupError, GroupRequest, Job, MatchJob, TopicNames, TopicRegex,
};
use corelog_io::{blocking, executor};
use corelog_metadata::MetadataImage;
use corelog_metadata::authorizer::{Operation, Resource, allows};

/// The target duration of one slice of a regex match. The number of topic names per slice doubles while slices take less, and halves otherwise.
const SLICE_TIME: Duration = Duration::from_millis(5);

const SLICE_NAMES_FIRST: usize = 8;

/// A regex match that has taken this long pauses after each slice of topic names, so that it uses a quarter of a core at most.
const FULL_SPEED_TIME: Duration = Duration::from_secs(1);

const PAUSE_FACTOR: u32 = 3;

impl HostedGroups {
    /// Runs an assignment or a regex match, and passes the result to the coordinator. A group has at most one job of each kind at a time, so the
    /// number of these tasks is bounded.
    pub(super) async fn run_job(self: Rc<Self>, job: Job) {
        match job {
            Job::Assign(job) => {
                if let Ok((result, _)) = self.compute(move || job.run()).await {
                    self.run(|coordinator, now, wall| coordinator.on_assigned(result, now, wall));
                }
            }
            Job::Match(job) => {
                let matched = self.match_regex(&job).await;
                self.run(|coordinator, now, wall| coordinator.on_matched(job, matched, now, wall));
            }
        }
    }

    /// The regex in a ConsumerGroupHeartbeat request that must be validated. `None` if the request has none, or its group already uses that regex.
    pub(super) fn new_regex_in(&self, request: &GroupRequest) -> Option<String> {
        let GroupRequest::ConsumerHeartbeat(heartbeat) = request else {
            return None;
        };
        let regex = heartbeat.regex.as_ref().filter(|regex| !regex.is_empty())?;
        (!self.coordinator().uses_regex(&heartbeat.group, regex)).then(|| regex.clone())
    }

    /// Executes the heartbeat if its regex is valid. The limit on requests in flight bounds the number of these tasks.
    pub(super) async fn execute_with_regex(
        self: Rc<Self>,
        regex: String,
        request: GroupRequest,
        slot: ReplySlot<GroupReply>,
    ) {
        let checked = async {
            let (compiled, _) = self
                .compute(move || TopicRegex::compile(&regex).map(drop))
                .await?;
            compiled?;
            self.tenure.check_serving().map_err(GroupError::from)
        };
        match checked.await {
            Ok(()) => self.execute_for(None, request, slot),
            Err(error) => self.context.router().fill(slot, Err(error)),
        }
    }

    async fn match_regex(&self, job: &MatchJob) -> Result<TopicNames, GroupError> {
        let pattern = job.regex.clone();
        let (regex, _) = self.compute(move || TopicRegex::compile(&pattern)).await?;
        let mut scan = Scan {
            regex: regex?,
            caller: job.caller.clone(),
            image: self.context.committed_image(),
            config: self.context.config(),
            next: Some(String::new()),
            matched: Vec::new(),
        };
        let (mut name_count, mut spent) = (SLICE_NAMES_FIRST, Duration::ZERO);
        while scan.next.is_some() {
            if !self.coordinator().uses_regex(&job.group, &job.regex) {
                return Err(GroupError::UnknownMember);
            }
            let took;
            (scan, took) = self.compute(move || scan.advance(name_count)).await?;
            name_count = if took < SLICE_TIME {
                2 * name_count
            } else {
                name_count.div_ceil(2)
            };
            spent += took;
            if spent > FULL_SPEED_TIME {
                executor::sleep(PAUSE_FACTOR * took).await;
            }
        }
        Ok(scan.matched.into())
    }

    /// Runs `work` on a blocking thread. Returns its result and how long it took.
    async fn compute<R: Send + 'static>(
        &self,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Result<(R, Duration), GroupError> {
        let _lock = self.computations.take().await;
        self.check_running()?;
        let started = self.context.clock().monotonic();
        let result = blocking::run(work).await;
        self.check_running()?;
        Ok((result, self.context.clock().monotonic().since(started)))
    }

    fn check_running(&self) -> Result<(), GroupError> {
        if self.tenure.has_resigned() || self.context.is_stopping() {
            return Err(GroupError::NotCoordinator);
        }
        Ok(())
    }
}

/// A regex match in progress, which goes through the topics of one metadata image in the order of their names.
struct Scan {
    regex: TopicRegex,
    caller: Caller,
    image: Arc<MetadataImage>,
    config: Arc<BrokerConfig>,
    /// The topic name at which the match continues. `None` when all topics have been checked.
    next: Option<String>,
    matched: Vec<TopicName>,
}

impl Scan {
    fn advance(mut self, name_count: usize) -> Self {
        let image = self.image.clone();
        let first = self.next.take().unwrap_or_default();
        let mut topics = image.topics_from(&first);
        for topic in topics.by_ref().take(name_count) {
            let name = topic.name.as_str();
            if self.regex.matches(name) && self.may_describe(name) {
                self.matched.push(topic.name.clone());
            }
        }
        self.next = topics.next().map(|topic| topic.name.to_string());
        self
    }

    fn may_describe(&self, topic: &str) -> bool {
        allows(
            &self.image,
            &self.config.authorizer,
            &self.caller.principal,
            self.caller.address,
            Operation::Describe,
            Resource::Topic(topic),
        )
    }
}
