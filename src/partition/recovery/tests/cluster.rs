//! Three replicas and a controller. The decisions are the product's. This file only executes them,
//! and checks the rules against what it knows to be committed.

use std::time::Duration;

use super::model_log::{ModelLog, Record};
use crate::recovery::action::{Action, Skip, Subscribe};
use crate::recovery::divergence::{self, Verdict};
use crate::recovery::facts::{Configs, Damage, Disk, Facts, Metadata, Stream};
use crate::recovery::removal::{self, Cause, Remainder};
use crate::recovery::step::{Role, Step, next_step, request_of_closed};
use crate::recovery::{bounds, standing};
use corelog_base::model::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicPartition,
};
use corelog_metadata::{
    ClusterId, Ending, IsrChange, Loss, MetadataImage, MetadataRecord, NodeRecord, Partition,
    PartitionRequest, Registration, RequestedChange,
};
use corelog_peer::replication_message::{Position, Span, Truncation};

pub const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

const ID: TopicPartition = TopicPartition {
    topic: TopicId(uuid::Uuid::from_u128(7)),
    partition: PartitionIndex(0),
};

pub const TIMEOUT: Duration = Duration::from_secs(300);

/// A cluster that still changes after this many rounds never settles.
const ROUNDS_MAX: usize = 40;

#[derive(Clone, Debug, Default)]
pub struct Replica {
    pub log: ModelLog,
    pub is_running: bool,
    /// Its log lacks its first segments, and stays closed while the replica can be elected.
    is_lost: bool,
    pub damage: Option<Damage>,
    stream: Stream,
    /// The leader epoch to which `stream` belongs.
    epoch: Option<LeaderEpoch>,
}

#[derive(Clone)]
pub struct Cluster {
    /// Has the brokers. `state` is the partition.
    image: MetadataImage,
    pub state: Partition,
    pub replicas: [Replica; 3],
    pub configs: Configs,
    pub committed: Vec<Record>,
    pub waited: Duration,
    /// What has happened, if that is recorded.
    pub transcript: Option<Vec<String>>,
    change_count: usize,
}

macro_rules! note {
    ($cluster:expr, $($text:tt)*) => {{
        let line = $cluster.transcript.is_some().then(|| format!($($text)*));
        $cluster.change_count += 1;
        $cluster.transcript.iter_mut().for_each(|lines| lines.extend(line.clone()));
    }};
}

fn slot(node: NodeId) -> usize {
    node.0 as usize - 1
}

impl Cluster {
    /// All brokers are down, and all replicas are empty and out. `committed` is the log of the
    /// last leader, whose records below `bounds[0]` are deleted, and below `bounds[1]` compacted.
    pub fn new(committed: &str, bounds: [i64; 2]) -> Self {
        let committed = ModelLog::parse(committed).records;
        let mut state = Partition::new(NODES.into());
        state.leader_epoch = committed
            .last()
            .map_or(LeaderEpoch::FIRST, |record| record.epoch);
        let mut records =
            Vec::from_iter(NODES.map(|node| {
                NodeRecord::BrokerRegistered(Registration::example(node, None)).into()
            }));
        records.push(MetadataRecord::TopicCreated {
            topic_id: ID.topic.0.as_u128(),
            name: "t".into(),
            partitions: vec![(&state).into()],
            settings: Vec::new(),
        });
        let image = MetadataImage::new(ClusterId::from_bits(1));
        let mut cluster = Self {
            image: image.apply(&records).unwrap(),
            state,
            replicas: Default::default(),
            configs: Configs {
                allows_unclean_election: false,
                unclean_recovery_timeout: Some(TIMEOUT),
                min_in_sync_count: 1,
                is_compacted: false,
            },
            committed,
            waited: Duration::ZERO,
            transcript: None,
            change_count: 0,
        };
        cluster.ask(NODES[0], RequestedChange::RaiseStart(Offset(bounds[0])));
        cluster.ask(
            NODES[0],
            RequestedChange::RaiseCompactedEnd(Offset(bounds[1])),
        );
        let epoch = cluster.state.leader_epoch;
        NODES.into_iter().for_each(|node| cluster.fence(node, true));
        cluster.state.elr.clear();
        cluster.state.leader_epoch = LeaderEpoch(epoch.0 + 1);
        cluster
    }

    pub fn replica(&self, node: NodeId) -> &Replica {
        &self.replicas[slot(node)]
    }

    pub fn replica_mut(&mut self, node: NodeId) -> &mut Replica {
        &mut self.replicas[slot(node)]
    }

    pub fn start(&mut self, node: NodeId) {
        let log = &self.replica(node).log;
        let first_epoch = log.epochs.epoch_of(log.start);
        let missing_from = bounds::missing_from(&self.state, log.start, first_epoch, Offset::ZERO);
        let from = missing_from.or(log.unreadable);
        let found_in = self.state.leader_epoch;
        *self.replica_mut(node) = Replica {
            log: log.clone(),
            is_running: true,
            is_lost: missing_from.is_some(),
            damage: from.map(|from| Damage { from, found_in }),
            ..Replica::default()
        };
        self.fence(node, false);
    }

    pub fn start_after_kill(&mut self, node: NodeId) {
        let registration = Registration {
            ending: Ending::Killed,
            served_epoch: BrokerEpoch(0),
            is_fenced: true,
            ..Registration::example(node, None)
        };
        self.apply(NodeRecord::BrokerRegistered(registration));
        self.start(node);
    }

    pub fn stop(&mut self, node: NodeId) {
        self.replica_mut(node).is_running = false;
        self.fence(node, true);
    }

    pub fn elect_uncleanly(&mut self) {
        if self.state.leader.is_none()
            && let Some(state) = self.state.after_unclean_election(self.image.nodes())
        {
            self.set_state(state);
        }
    }

    /// The leader, if it accepts writes.
    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.state.leader?;
        (self.step_of(leader)?.action == Action::Serve).then_some(leader)
    }

    pub fn write(&mut self) {
        let Some(leader) = self.leader() else { return };
        let (state, end) = (&self.state, self.replica(leader).log.end());
        assert!(
            end >= state.log_start && end >= state.bounds.compacted_end(),
            "a new record counts as deleted or compacted"
        );
        self.replicas[slot(leader)].log.append(state.leader_epoch);
    }

    /// DeleteRecords up to the high watermark.
    pub fn delete(&mut self) {
        if let Some(leader) = self.leader() {
            let start = self.replica(leader).log.high_watermark;
            self.ask(leader, RequestedChange::RaiseStart(start));
        }
    }

    /// `None` unless the replica is open.
    pub fn step_of(&self, node: NodeId) -> Option<Step> {
        let replica = self.replica(node);
        (replica.is_running && !replica.is_lost)
            .then(|| next_step(&self.facts(node), self.metadata(), self.waited))
    }

    pub fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let before = self.change_count;
            NODES.into_iter().for_each(|node| self.execute(node));
            if self.change_count == before {
                return;
            }
        }
        panic!("the replicas never settle");
    }

    fn facts(&self, me: NodeId) -> Facts<'_> {
        let replica = self.replica(me);
        let is_current = replica.epoch == Some(self.state.leader_epoch);
        Facts {
            me,
            log: replica.log.facts(replica.damage.map(|damage| damage.from)),
            damage: replica.damage,
            disk: Disk::Free,
            leads_in: replica
                .epoch
                .filter(|_| is_current && self.state.leader == Some(me)),
            stream: Stream {
                is_accepted: replica.stream.is_accepted && is_current,
                leader_epoch_end: replica.stream.leader_epoch_end.filter(|_| is_current),
                ..replica.stream
            },
            configs: self.configs,
            is_stopping: false,
        }
    }

    fn metadata(&self) -> Metadata<'_> {
        Metadata {
            state: &self.state,
            nodes: self.image.nodes(),
            remote: None,
        }
    }

    fn execute(&mut self, node: NodeId) {
        let replica = &mut self.replicas[slot(node)];
        if replica.is_running && replica.is_lost {
            replica.is_lost = standing::is_counted_on(&self.state, node);
            match request_of_closed(node, Loss::Everything, false, self.metadata()) {
                Some(request) => return self.ask(node, request),
                None => self.change_count += 1,
            }
        }
        if !self.replica(node).is_running {
            return;
        }
        let (facts, metadata) = (self.facts(node), self.metadata());
        let (stream, start) = (facts.stream, bounds::start_to_adopt(&facts, metadata));
        let deleted_below = bounds::damage_deleted_below(&facts, metadata).unwrap_or_default();
        let replica = &mut self.replicas[slot(node)];
        let before = (replica.log.start, replica.damage);
        (replica.stream, replica.epoch) = (stream, Some(self.state.leader_epoch));
        replica.log.raise_start(start.unwrap_or_default());
        replica
            .damage
            .take_if(|damage| damage.from < deleted_below && replica.log.unreadable.is_none());
        self.change_count += usize::from(before != (replica.log.start, replica.damage));

        let step = self.step_of(node).expect("it is open");
        match (step.role, step.action, step.request) {
            (_, _, Some(request)) => self.ask(node, request),
            (Role::Leader, Action::Serve, _) => self.lead(node),
            (Role::FollowerOf(_), Action::Subscribe(purpose), _) => self.subscribe(node, purpose),
            (Role::None, Action::Skip(Skip::Restart(start)), _) => {
                self.remove(node, Cause::AllDeletedBelow(start))
            }
            (Role::None, Action::Skip(Skip::Fill(to)), _) => {
                let log = &mut self.replicas[slot(node)].log;
                (log.end().0..to.0).for_each(|_| log.append(self.state.leader_epoch));
                note!(self, "{node}: fills the gap: {}", self.replica(node).log);
            }
            (_, Action::Wait(_), _) => {}
            step => panic!("{step:?} does not fit together"),
        }
    }

    fn lead(&mut self, leader: NodeId) {
        let end = self.replica(leader).log.end();
        let has_caught_up = |node: &NodeId| {
            let replica = self.replica(*node);
            *node == leader
                || replica.is_running
                    && self.facts(*node).stream.is_accepted
                    && replica.log.end() == end
        };
        let joining = NODES
            .into_iter()
            .filter(|node| !self.state.isr.contains(node));
        let change = IsrChange {
            partition_epoch: self.state.partition_epoch,
            joining: joining
                .filter(has_caught_up)
                .map(|node| (node, BrokerEpoch(1)))
                .collect(),
            leaving: Vec::new(),
            min_in_sync_count: self.configs.min_in_sync_count,
        };
        let is_enough = self.state.isr.len() >= change.min_in_sync_count;
        let has_others = !self.state.elr.is_empty() || !self.state.last_known.is_empty();
        if !change.joining.is_empty() || is_enough && has_others {
            return self.ask(leader, RequestedChange::ChangeIsr(change));
        }
        if is_enough && self.state.isr.iter().all(has_caught_up) {
            let log = &mut self.replicas[slot(leader)].log;
            let newly_committed = &log.records[log.high_watermark.since(log.start) as usize..];
            self.committed.extend(newly_committed);
            self.change_count += newly_committed.len();
            log.high_watermark = end;
        }
        if let Some(request) =
            bounds::start_request(&self.facts(leader), self.metadata(), Offset::ZERO)
        {
            self.ask(leader, request);
        }
    }

    fn subscribe(&mut self, node: NodeId, purpose: Subscribe) {
        let Some(leader) = self.leader() else { return };
        let (facts, theirs) = (self.facts(node), &self.replica(leader).log);
        let position = match purpose {
            Subscribe::Repair(span) => return self.repair(node, leader, span),
            Subscribe::EpochEnd(epoch) => divergence::past_end_of(epoch),
            Subscribe::Records | Subscribe::CheckThenWithdraw => Position {
                end: facts.log.end,
                high_watermark: facts.log.high_watermark,
            },
        };
        let (held, is_eligible) = (theirs.start..theirs.end(), self.state.is_eligible(node));
        match (
            divergence::judge(&theirs.epochs, held, position, is_eligible),
            purpose,
        ) {
            (Verdict::Truncate(Truncation::Diverged(end)), Subscribe::EpochEnd(epoch)) => {
                self.replica_mut(node).stream.leader_epoch_end = Some(end);
                note!(
                    self,
                    "{node}: learns that its epoch {epoch} ends at {} on the leader",
                    end.offset
                );
            }
            (Verdict::Truncate(Truncation::Diverged(common)), _) => {
                self.remove(node, Cause::Diverged(common))
            }
            (Verdict::Truncate(Truncation::StartOver(at)), _) => {
                self.remove(node, Cause::LeaderStartsAt(at))
            }
            (Verdict::LeaderLacks(from), _) => self.report_damage(leader, from.max(theirs.start)),
            (Verdict::Prefix, Subscribe::CheckThenWithdraw) => {
                self.report_damage(node, facts.log.start)
            }
            (Verdict::Prefix, Subscribe::Records) => self.copy(node, leader),
            other => panic!("a leader cannot answer {other:?}"),
        }
    }

    fn repair(&mut self, node: NodeId, leader: NodeId, span: Span) {
        let theirs = &self.replica(leader).log;
        if bounds::has_lost_start(&self.facts(leader), self.metadata(), span.from) {
            self.remove(node, Cause::LeaderStartsAt(theirs.start));
        } else if !theirs
            .unreadable
            .is_some_and(|offset| (span.from..span.end).contains(&offset))
        {
            self.remove(node, Cause::Repair(span.from));
        }
    }

    fn copy(&mut self, node: NodeId, leader: NodeId) {
        let (theirs, epoch) = (self.replica(leader).log.clone(), self.state.leader_epoch);
        let Replica { log, stream, .. } = self.replica_mut(node);
        let before = (log.end(), log.high_watermark, stream.is_accepted);
        (stream.is_accepted, stream.leader_epoch_end) = (true, None);
        stream.last_subscribed_epoch = Some(epoch);
        let next = &theirs.records[log.end().since(theirs.start) as usize..];
        for record in next.iter().take_while(|record| theirs.can_read(**record)) {
            log.append(record.epoch);
        }
        log.high_watermark = log.high_watermark.max(theirs.high_watermark.min(log.end()));
        let after = (log.end(), log.high_watermark, true);
        self.change_count += usize::from(before != after);
    }

    fn report_damage(&mut self, node: NodeId, from: Offset) {
        let (found_in, damage) = (
            self.state.leader_epoch,
            &mut self.replicas[slot(node)].damage,
        );
        if damage.is_none() {
            *damage = Some(Damage { from, found_in });
            note!(self, "{node}: counts as damaged from offset {from}");
        }
    }

    fn remove(&mut self, node: NodeId, cause: Cause) {
        let removal = removal::plan(cause, &self.facts(node), self.metadata());
        let before = self.replica(node).log.clone();
        let mut log = before.clone();
        match removal.remainder {
            Remainder::Below { to, .. } if to >= log.end() => panic!("{node} removes nothing"),
            Remainder::Below { to, .. } => log.truncate(to),
            Remainder::NothingAt(start) => log = ModelLog::empty_at(start),
            other => panic!("{other:?} needs tiered storage"),
        }
        let is_deleted = |record: &&Record| {
            !log.records.contains(record)
                && removal
                    .set_aside_from
                    .is_none_or(|from| record.offset < from)
        };
        let leader = self.state.leader.filter(|leader| *leader != node);
        for &record in before.records.iter().filter(is_deleted) {
            let is_needless = record.offset < self.state.log_start
                || !self.committed.contains(&record)
                || !before.can_read(record)
                || leader.is_some_and(|leader| self.replica(leader).log.can_read(record));
            assert!(
                is_needless,
                "{node} deletes {record:?} with {:?}",
                removal.proofs
            );
        }
        let saved = removal
            .set_aside_from
            .map(|from| format!(", set aside from offset {from}"));
        note!(
            self,
            "{node}: {before} becomes {log}, proofs {:?}{}",
            removal.proofs,
            saved.unwrap_or_default()
        );
        let replica = self.replica_mut(node);
        replica
            .damage
            .take_if(|damage| log.records.is_empty() || log.end() <= damage.from);
        (replica.log, replica.stream) = (log, Stream::default());
    }

    fn ask(&mut self, from: NodeId, change: RequestedChange) {
        let request = PartitionRequest {
            partition: ID,
            from,
            broker_epoch: BrokerEpoch(1),
            leader_epoch: self.state.leader_epoch,
            change,
        };
        if let Some(state) = request.grant(&self.state, self.image.nodes()) {
            note!(self, "{from}: {}", describe(&request.change, &state));
            self.set_state(state);
        }
    }

    fn fence(&mut self, node: NodeId, is_fenced: bool) {
        let epoch = BrokerEpoch(1);
        self.apply(NodeRecord::FencingChanged {
            node,
            epoch,
            is_fenced,
        });
    }

    fn apply(&mut self, record: NodeRecord) {
        let mut records = Vec::from_iter(MetadataRecord::setting(ID, &self.state));
        records.push(record.into());
        self.image = self.image.apply(&records).unwrap();
        self.set_state(self.image.partition(ID).unwrap().clone());
    }

    fn set_state(&mut self, state: Partition) {
        let bounds = |state: &Partition| [state.log_start, state.bounds.compacted_end()];
        let (old, new) = (bounds(&self.state), bounds(&state));
        assert!(new[0] >= old[0] && new[1] >= old[1], "a bound falls");
        if let Some(leader) = state.leader.filter(|_| state.leader != self.state.leader) {
            note!(
                self,
                "controller: elects {leader} in epoch {}",
                state.leader_epoch
            );
        }
        self.state = state;
    }
}

fn describe(request: &RequestedChange, granted: &Partition) -> String {
    match request {
        RequestedChange::ReportLogEnd(end) => format!("reports its log end {}", end.offset),
        RequestedChange::ElectUnclean => "asks for an unclean election".into(),
        RequestedChange::Withdraw(_) | RequestedChange::Forfeit => "withdraws".into(),
        RequestedChange::RaiseStart(start) => format!("raises the log start offset to {start}"),
        RequestedChange::ChangeIsr(_) => {
            let isr = Vec::from_iter(granted.isr.iter().map(|node| node.0));
            format!("changes the ISR to {isr:?}")
        }
        other => format!("{other:?}"),
    }
}
