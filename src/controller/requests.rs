//! Commits the commands of this node's clients to the metadata log, one at a time.
//!
//! ```text
//! ask the leader what is committed -> apply that much -> plan on the image, version V -> propose -> see entry V + 1
//!                                                          ^------------------- it is another change ---------'
//! ```
//!
//! A proposal either becomes entry V + 1 or is dropped. The node can therefore resend it to any leader, and it is applied at most once. The
//! node reads the outcome from its own log, even if the leader died while handling the proposal.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use super::command::{COMMAND_ITEMS_MAX, ControllerCommand, Execution, Reply};
use super::error::NotStored;
use super::log::{CHANGE_BYTES_MAX, Change};
use super::plan::{Basis, Planner};
use super::quorum::Quorum;
use corelog_io::clock::Monotonic;
use corelog_io::random;
use corelog_metadata::{ImageVersion, MetadataImage, PartitionRequest, RemoteRequest};
use corelog_peer::Proposal;

/// A command fails with REQUEST_TIMED_OUT after waiting this long, unless another command succeeded during that time.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

const RESEND_AFTER: Duration = Duration::from_millis(250);

/// The maximum number of queued metadata commands. Further commands stay in the channel that carries them from the shards to the controller.
const QUEUED_MAX: usize = 1024;

/// Tiered storage requests are merged into one metadata change until it has this many. Further requests start another command.
const REMOTE_REQUESTS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Requests {
    planner: Planner,
    queue: VecDeque<(ControllerCommand, Monotonic)>,
    /// The progress of the first command in `queue`.
    step: Step,
    /// Another metadata change was appended before this node's proposed change, which made the proposal stale. The Raft leader keeps this node's
    /// place in its queue until the node sends a new proposal, or an empty one to give up the place.
    was_overtaken: bool,
    send_at: Monotonic,
    progressed_at: Monotonic,
    done: Vec<Execution>,
}

#[derive(Default)]
enum Step {
    #[default]
    New,
    Asking {
        question: u64,
    },
    CatchingUp(ImageVersion),
    Proposed {
        id: u64,
        change: Vec<u8>,
        basis: Basis,
    },
}

impl Requests {
    pub fn has_room(&self) -> bool {
        self.queue.len() < QUEUED_MAX
    }

    pub fn push(&mut self, command: ControllerCommand, basis: &Basis, now: Monotonic) {
        self.planner.drop_low_producer_ids(&basis.image);
        let item_count = command.item_count();
        if item_count > COMMAND_ITEMS_MAX {
            self.done
                .push(command.refuse(NotStored::TooMany(item_count)));
        } else if self.planner.needs_no_controller(&command) {
            self.done.push(
                self.planner
                    .conclude(command, basis, &Ok(basis.image.clone())),
            );
        } else if let ControllerCommand::AlterPartitions { requests, reply } = command {
            self.push_partition_requests(requests, reply, now);
        } else if let ControllerCommand::ChangeRemoteLogs { requests, reply } = command {
            self.push_remote_requests(requests, reply, now);
        } else {
            self.queue.push_back((command, now));
        }
    }

    /// Queues AlterPartition requests ahead of all commands that have not started, because producers wait for them. The requests of all shards
    /// are merged into one metadata change.
    fn push_partition_requests(
        &mut self,
        mut more: Vec<PartitionRequest>,
        also: Reply<()>,
        now: Monotonic,
    ) {
        let place = usize::from(!matches!(self.step, Step::New));
        if let Some((ControllerCommand::AlterPartitions { requests, reply }, _)) =
            self.queue.get_mut(place)
        {
            requests.append(&mut more);
            add_reply(reply, also);
        } else {
            self.queue.insert(
                place,
                (
                    ControllerCommand::AlterPartitions {
                        requests: more,
                        reply: also,
                    },
                    now,
                ),
            );
        }
    }

    /// Queues tiered storage requests. The requests that arrive from all shards while a metadata change is in flight are merged into one later
    /// change.
    fn push_remote_requests(
        &mut self,
        mut more: Vec<RemoteRequest>,
        also: Reply<()>,
        now: Monotonic,
    ) {
        let started_count = usize::from(!matches!(self.step, Step::New));
        for (command, _) in self.queue.iter_mut().skip(started_count) {
            if let ControllerCommand::ChangeRemoteLogs { requests, reply } = command
                && requests.len() < REMOTE_REQUESTS_MAX
            {
                requests.append(&mut more);
                return add_reply(reply, also);
            }
        }
        let command = ControllerCommand::ChangeRemoteLogs {
            requests: more,
            reply: also,
        };
        self.queue.push_back((command, now));
    }

    /// Advances the queued commands as far as possible. Returns the proposal to send to the leader, if any.
    pub fn advance(
        &mut self,
        quorum: &mut Quorum,
        basis: &Basis,
        now: Monotonic,
    ) -> Option<Proposal> {
        let taken_back = mem::take(&mut self.was_overtaken).then(|| Proposal {
            based_on: basis.image.version(),
            change: Vec::new(),
        });
        self.next_proposal(quorum, basis, now).or(taken_back)
    }

    fn next_proposal(
        &mut self,
        quorum: &mut Quorum,
        basis: &Basis,
        now: Monotonic,
    ) -> Option<Proposal> {
        loop {
            let (command, since) = self.queue.front()?;
            // A sole voter waits only for its own disk, so its commands do not time out.
            if now.since(self.progressed_at.max(*since)) >= COMMAND_TIMEOUT
                && !quorum.is_only_voter()
            {
                self.conclude(basis, Err(NotStored::Unconfirmed), now);
                continue;
            }
            match &self.step {
                Step::New if self.planner.needs_no_controller(command) => {
                    self.conclude(basis, Ok(basis.image.clone()), now)
                }
                // Skip the ReadIndex step for AlterPartition and tiered storage requests. The shards derived them from this node's current metadata
                // image or an older one, so the node need not catch up with the Raft leader first.
                Step::New
                    if matches!(
                        command,
                        ControllerCommand::AlterPartitions { .. }
                            | ControllerCommand::ChangeRemoteLogs { .. }
                    ) =>
                {
                    self.plan(basis, now)
                }
                Step::New => (self.step, self.send_at) = (Step::Asking { question: new_id() }, now),
                Step::CatchingUp(version) if basis.image.version() >= *version => {
                    self.plan(basis, now)
                }
                Step::Asking { question }
                    if now >= self.send_at && quorum.ask_committed(*question) =>
                {
                    self.send_at = now + RESEND_AFTER
                }
                Step::Proposed { change, basis, .. } if now >= self.send_at => {
                    self.send_at = now + RESEND_AFTER;
                    return Some(Proposal {
                        based_on: basis.image.version(),
                        change: change.clone(),
                    });
                }
                Step::Asking { .. } | Step::CatchingUp(_) | Step::Proposed { .. } => return None,
            }
        }
    }

    pub fn on_committed(&mut self, answered: u64, version: ImageVersion) {
        if matches!(self.step, Step::Asking { question } if question == answered) {
            self.step = Step::CatchingUp(version);
        }
    }

    /// Resolves this node's proposed metadata change once a new image is applied. `change` is the id of the change that produced the image. If that
    /// is the proposal's id, the command has succeeded. With another id, the command is planned again. `None` means that the image came from a
    /// snapshot, so the command fails with an unknown outcome.
    pub fn on_applied(&mut self, image: &Arc<MetadataImage>, change: Option<u64>, now: Monotonic) {
        let Step::Proposed { id, basis, .. } = &self.step else {
            return;
        };
        match change {
            Some(applied) if applied == *id => {
                self.conclude(&basis.clone(), Ok(image.clone()), now)
            }
            Some(_) => (self.step, self.was_overtaken) = (Step::CatchingUp(image.version()), true),
            None => self.conclude(&basis.clone(), Err(NotStored::Unconfirmed), now),
        }
    }

    /// Handles a failed metadata log write on a sole voter. If the write had a command's change, only that command fails, because a smaller
    /// change may still fit on the disk. Otherwise no change will fit, so all queued commands fail.
    pub fn on_not_stored(&mut self, why: &NotStored, basis: &Basis, now: Monotonic) {
        let count = if matches!(self.step, Step::Proposed { .. }) {
            1
        } else {
            self.queue.len()
        };
        for _ in 0..count {
            self.conclude(basis, Err(why.clone()), now);
        }
    }

    pub fn take_done(&mut self) -> Vec<Execution> {
        mem::take(&mut self.done)
    }

    fn plan(&mut self, basis: &Basis, now: Monotonic) {
        let (command, _) = &self.queue[0];
        let (id, records) = (new_id(), Planner::plan(command, basis));
        if records.is_empty() || command.is_validate_only() {
            let would_be = basis
                .image
                .apply(&records)
                .expect("a change applies to the image that it was planned on");
            return self.conclude(basis, Ok(Arc::new(would_be)), now);
        }
        let change = Change { id, records };
        if let Err(violation) = change.check_level(basis.image.level()) {
            return self.conclude(basis, Err(violation.into()), now);
        }
        let change = change.encode();
        if change.len() > CHANGE_BYTES_MAX {
            return self.conclude(basis, Err(NotStored::TooLarge(change.len())), now);
        }
        (self.step, self.send_at) = (
            Step::Proposed {
                id,
                change,
                basis: basis.clone(),
            },
            now,
        );
    }

    fn conclude(
        &mut self,
        basis: &Basis,
        outcome: Result<Arc<MetadataImage>, NotStored>,
        now: Monotonic,
    ) {
        let (command, _) = self
            .queue
            .pop_front()
            .expect("every step belongs to a command");
        if outcome.is_ok() {
            self.progressed_at = now;
        }
        self.step = Step::New;
        self.done.push(match outcome {
            Err(NotStored::Unconfirmed) => command.refuse(NotStored::Unconfirmed),
            outcome => self.planner.conclude(command, basis, &outcome),
        });
    }
}

fn add_reply(reply: &mut Reply<()>, also: Reply<()>) {
    let first = mem::replace(reply, Box::new(drop));
    *reply = Box::new(|()| {
        first(());
        also(());
    });
}

/// Returns a random id. It is never 0, because this half of a UUID contains the variant bits.
fn new_id() -> u64 {
    random::uuid().as_u64_pair().1
}
