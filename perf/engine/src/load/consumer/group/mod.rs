//! Consumer group members. In this mode, each subscription of the workload (a set of consumers that reads a topic once) is one group.
//!
//! This module owns the members of one thread group (the load threads of one process) and the offsets that they received. It learns about
//! members in other processes only through the group coordinator, and does not know how the records are used. Each member has one thread
//! that joins, commits and sends heartbeats, and one reader thread per leader of its partitions.

mod active_member;
mod assignor;
mod member;
mod member_positions;
mod protocol;
mod received_offsets;
mod rotation;
#[cfg(test)]
mod tests;

pub use assignor::Assignor;
pub use member::MemberResult;
pub use protocol::GroupProtocol;
pub use received_offsets::{Consumption, ReceivedOffsets};

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use self::member::Member;
use super::tail::{Begun, Following};
use crate::kafka::client::cluster::{BrokerAddress, Topic};
use crate::kafka::client::error::ClientError;
use crate::kafka::client::fetch::FetchLimits;

/// How long all members may take to join their groups before the load.
const GATHER_TIMEOUT: Duration = Duration::from_secs(60);

const TICK: Duration = Duration::from_millis(10);

/// How the members of a group behave.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupSettings {
    #[serde(default)]
    pub protocol: GroupProtocol,
    pub assignor: Assignor,
    /// Applies only to the classic protocol. With the consumer protocol (KIP-848), the broker sets the session timeout and heartbeat interval.
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// How long the coordinator waits for a member to rejoin.
    pub rebalance_timeout: Duration,
    /// The time between offset commits. Zero means a commit after each fetch, as soon as the previous commit has its response.
    pub commit_interval: Duration,
    /// At this interval, one member of each group leaves and rejoins.
    pub rebalance_every: Option<Duration>,
}

/// The settings of one consumer group member: its group, topic, start offsets and fetch configs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberPlan {
    pub group: String,
    /// The member's index in its consumer group, counted over all load generator processes.
    pub number: u32,
    pub members: u32,
    /// The index of `topic` in `LoadOrder::topics`.
    pub topic_place: usize,
    pub topic: Topic,
    /// The start offset of each partition, used if the group has no committed offset.
    pub starts: Vec<i64>,
    pub bootstrap: BrokerAddress,
    pub limits: FetchLimits,
    pub settings: GroupSettings,
    /// Whether the member also checks its records for the audit (the check for lost records). This has an effect only if the topic is
    /// audited while the load runs, because the broker may delete its records before the end.
    pub is_scanned: bool,
}

/// The state that all consumer group members of this process share during one load step.
struct Shared {
    /// Tells all members to leave.
    done: AtomicBool,
    /// Why a member gave up before the load began.
    failure: Mutex<Option<ClientError>>,
}

/// A group's position in each partition: the offset after the last record that a member in this process received.
struct Seen(Vec<AtomicI64>);

/// The consumer group members that this process runs for one load step, from before the load until they leave their groups.
pub struct Members {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<MemberResult>>,
    following: Following,
}

impl Members {
    /// Starts the members, and waits until each is in a generation with all members of its group, including those in other processes.
    pub fn gather(plans: Vec<MemberPlan>, following: Following) -> Result<Self, ClientError> {
        let shared = Arc::new(Shared {
            done: AtomicBool::new(false),
            failure: Mutex::new(None),
        });
        let mut members = Self {
            shared: Arc::clone(&shared),
            threads: Vec::new(),
            following: following.clone(),
        };
        let mut seen: BTreeMap<String, Arc<Seen>> = BTreeMap::new();
        let mut groups = Vec::new();
        for plan in plans {
            let of_group = || Arc::new(Seen(plan.starts.iter().map(|_| 0.into()).collect()));
            let seen = Arc::clone(seen.entry(plan.group.clone()).or_insert_with(of_group));
            let group = plan.group.clone();
            let name = format!("member-{}", members.threads.len());
            let member = Member::new(plan, following.clone(), seen, Arc::clone(&shared));
            groups.push((group, member.is_complete()));
            let thread = thread::Builder::new()
                .name(name)
                .spawn(move || member.run())
                .expect("the system has room for a thread");
            members.threads.push(thread);
        }
        let deadline = Instant::now() + GATHER_TIMEOUT;
        loop {
            if let Some(error) = members.failure() {
                return Err(error);
            }
            let Some((group, _)) = groups.iter().find(|(_, complete)| !complete.load(Relaxed))
            else {
                return Ok(members);
            };
            if Instant::now() > deadline {
                return Err(ClientError::Group {
                    group: group.clone(),
                    reason: format!(
                        "did not become stable with all members within {} s",
                        GATHER_TIMEOUT.as_secs()
                    ),
                });
            }
            sleep(TICK);
        }
    }

    fn failure(&self) -> Option<ClientError> {
        let mut failure = self.shared.failure.lock().expect("no member panics");
        failure.take()
    }

    /// Tells the members that the load has begun, and when its measured window is.
    pub fn begin(&self, begun: Begun) {
        self.following
            .begun
            .set(begun)
            .expect("a load begins only once");
    }

    /// Stops all members. Returns their results once all have committed their offsets and left their groups.
    pub fn leave(mut self) -> Vec<MemberResult> {
        self.shared.done.store(true, Relaxed);
        std::mem::take(&mut self.threads)
            .into_iter()
            .map(|thread| thread.join().expect("no member of a group panics"))
            .collect()
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        self.shared.done.store(true, Relaxed);
        for thread in std::mem::take(&mut self.threads) {
            drop(thread.join());
        }
    }
}
