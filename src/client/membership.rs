//! Consumer group membership with the classic protocol and the range assignor: join, receive an assignment, heartbeat, commit, leave.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use corelog_base::model::Offset;

use super::cluster::{Cluster, Topics};
use super::consumer_protocol::Assignment;
use super::error::ClientError;
use super::group_member::{GroupMember, MemberSettings, Versions};
use super::metadata::TopicPartition;
use super::range_assignor::{Subscriber, assign};

const ASSIGNOR: &str = "range";

/// How long the coordinator waits for a heartbeat. This is Kafka's default for consumers.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);

/// How long the coordinator waits for members to rejoin. It is shorter than Kafka's default of five minutes, which allows for slow processing.
pub const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The backoff before rejoining a group that started another rebalance before this member received its assignment.
const REJOIN_INTERVAL: Duration = Duration::from_millis(100);

/// Whether the member's assignment is still valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssignmentStatus {
    Holds,
    /// The group is rebalancing or has removed this member. The caller should commit the processed records and then rejoin.
    MustRejoin,
}

/// A group member and its assignment in the current generation.
pub struct Membership {
    member: GroupMember,
    assigned: Vec<TopicPartition>,
    heartbeat_at: Instant,
}

impl Membership {
    /// Joins the group, and returns once the member has its assignment.
    pub fn join(
        cluster: &mut Cluster,
        group: &str,
        topics: &[String],
    ) -> Result<Self, ClientError> {
        let mut membership = Self::new(group, topics);
        membership.rejoin(cluster)?;
        Ok(membership)
    }

    /// A member that has not joined yet. Unlike with `join`, the caller can still leave after a `rejoin` that failed.
    pub fn new(group: &str, topics: &[String]) -> Self {
        Self {
            member: GroupMember::new(MemberSettings {
                group: group.to_owned(),
                topics: topics.to_vec(),
                assignor: ASSIGNOR,
                session_timeout: SESSION_TIMEOUT,
                rebalance_timeout: REBALANCE_TIMEOUT,
                versions: Versions::Newest,
            }),
            assigned: Vec::new(),
            heartbeat_at: Instant::now(),
        }
    }

    pub fn group(&self) -> &str {
        self.member.group()
    }

    pub fn assigned(&self) -> &[TopicPartition] {
        &self.assigned
    }

    /// Takes part in a rebalance. This revokes the current assignment, so commit its offsets first.
    pub fn rejoin(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.assigned.clear();
        cluster.step(|cluster| {
            cluster
                .wait()
                .set_purpose(format!("to join group '{}'", self.group()));
            // Limit how long transient errors are retried. A coordinator that cannot store the assignment accepts every JoinGroup and fails
            // every SyncGroup, so the loop would never end.
            let mut failing_since = None;
            loop {
                let error = match self.join_once(cluster) {
                    Ok(assigned) => {
                        self.assigned = assigned;
                        self.heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
                        return Ok(());
                    }
                    Err(error) => error,
                };
                let may_retry = if error.is_transient() {
                    cluster.forget_routes();
                    let since = failing_since.get_or_insert_with(Instant::now);
                    since.elapsed() < cluster.options().response_timeout
                } else {
                    self.member.must_rejoin_after(&error)
                };
                if !may_retry || !cluster.wait().back_off(&error, REJOIN_INTERVAL) {
                    return Err(error);
                }
            }
        })
    }

    fn join_once(&mut self, cluster: &mut Cluster) -> Result<Vec<TopicPartition>, ClientError> {
        let coordinator = cluster.coordinator(self.group())?;
        let subscribers = cluster.ask(&coordinator, |broker| self.member.join(broker))?;
        let assignments = assign_all(cluster, &subscribers)?;
        let coordinator = cluster.coordinator(self.group())?;
        let own = cluster.ask(&coordinator, |broker| {
            self.member.sync(broker, &assignments)
        })?;
        Ok(own.partitions)
    }

    /// Sends a heartbeat if one is due, and returns whether the assignment is still valid.
    pub fn heartbeat(&mut self, cluster: &mut Cluster) -> Result<AssignmentStatus, ClientError> {
        if Instant::now() < self.heartbeat_at {
            return Ok(AssignmentStatus::Holds);
        }
        if self.member.identity().is_none() {
            return Ok(AssignmentStatus::MustRejoin);
        }
        let beat = cluster.until_ready(|cluster| {
            let coordinator = cluster.coordinator(self.group())?;
            cluster.ask(&coordinator, |broker| self.member.heartbeat(broker))
        });
        let standing = self.standing(beat)?;
        self.heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
        Ok(standing)
    }

    /// Commits offsets. `MustRejoin` means that the group has rebalanced, and the commit may have been rejected.
    pub fn commit(
        &mut self,
        cluster: &mut Cluster,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<AssignmentStatus, ClientError> {
        // Never commit without a member id. An empty group would accept that commit, which could overwrite offsets that an operator has just reset.
        match self.member.identity() {
            None => Ok(AssignmentStatus::MustRejoin),
            Some(committer) => {
                let committed = cluster.commit(self.group(), committer, offsets);
                self.standing(committed)
            }
        }
    }

    fn standing(
        &mut self,
        answer: Result<(), ClientError>,
    ) -> Result<AssignmentStatus, ClientError> {
        match answer {
            Ok(()) => Ok(AssignmentStatus::Holds),
            Err(error) if self.member.must_rejoin_after(&error) => Ok(AssignmentStatus::MustRejoin),
            Err(error) => Err(error),
        }
    }

    /// Leaves the group, so that the other members need not wait for the session timeout.
    pub fn leave(mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        if self.member.identity().is_none() {
            return Ok(());
        }
        let coordinator = cluster.coordinator(self.group())?;
        cluster.ask(&coordinator, |broker| self.member.leave(broker))
    }
}

/// Assigns the partitions to all members with the range assignor. `subscribers` is empty unless this member is the group leader.
fn assign_all(
    cluster: &mut Cluster,
    subscribers: &[Subscriber],
) -> Result<Vec<(String, Assignment)>, ClientError> {
    if subscribers.is_empty() {
        return Ok(Vec::new());
    }
    let wanted: BTreeSet<&String> = subscribers.iter().flat_map(|s| &s.topics).collect();
    let wanted: Vec<String> = wanted.into_iter().cloned().collect();
    let counts: BTreeMap<String, i32> = cluster
        .metadata(Topics::Named(&wanted))?
        .topics
        .into_iter()
        .filter(|topic| topic.error.is_ok())
        .map(|topic| (topic.name, topic.partitions.len() as i32))
        .collect();
    let assignment = |partitions| Assignment {
        partitions,
        user_data: None,
    };
    let assigned = assign(subscribers, &counts).into_iter();
    Ok(assigned.map(|(id, own)| (id, assignment(own))).collect())
}
