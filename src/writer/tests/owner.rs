//! A minimal stand-in for the shard that owns a partition. It acts as a follower whose high watermark is always at its log end.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Deref;
use std::rc::{Rc, Weak};

use crate::partition::OpenPartition;
use crate::{
    AppendPriority, Appended, PartitionSetup, PartitionWriter, SyncNeed, WaitingAppend,
    WaitingAppends, WriteError, WriteEvents, Writer,
};
use corelog_base::model::{LeaderEpoch, NodeId, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_io::clock::Clock;
use corelog_io::oneshot::{OneshotSender, oneshot};
use corelog_partition::fetch_waiters::WaitsForBytes;
use corelog_partition::follower::Follower;
use corelog_partition::replica::Replica;
use corelog_storage::replicated_run::ReplicatedRun;

type Ack = OneshotSender<Result<Offset, WriteError>>;

pub enum NoFetch {}

impl WaitsForBytes for NoFetch {
    fn count(&mut self, _: u64) -> bool {
        match *self {}
    }

    fn is_over(&self) -> bool {
        match *self {}
    }
}

pub struct TestPartition {
    pub writer: PartitionWriter,
    replica: Rc<RefCell<Replica<(), NoFetch>>>,
    waiting: RefCell<VecDeque<(Vec<u8>, Ack)>>,
    pending: RefCell<VecDeque<(Offset, Ack)>>,
}

impl Deref for TestPartition {
    type Target = Rc<OpenPartition>;

    fn deref(&self) -> &Self::Target {
        &self.writer.partition
    }
}

impl TestPartition {
    pub fn open(
        writer: &Rc<Writer>,
        setup: PartitionSetup,
        mut replica: Replica<(), NoFetch>,
    ) -> Rc<Self> {
        replica.follow(Follower::new(NodeId(2), LeaderEpoch(0)));
        drop(replica.on_leader_high_watermark(0, Offset(i64::MAX)));
        let replica = Rc::new(RefCell::new(replica));
        Rc::new_cyclic(|events| Self {
            writer: PartitionWriter::open(writer, setup, replica.clone(), events.clone()),
            replica,
            waiting: RefCell::default(),
            pending: RefCell::default(),
        })
    }

    /// Appends or queues a batch of one record at once. The future is its ack.
    pub fn produce(
        self: &Rc<Self>,
        batch: Vec<u8>,
    ) -> impl Future<Output = Result<Offset, WriteError>> + use<> {
        let (ack, acknowledged) = oneshot();
        self.waiting.borrow_mut().push_back((batch, ack));
        let room = self.writer.log_dir().room();
        match self.check_usable() {
            Err(error) => self.refuse(error),
            Ok(()) if !room.takes(false) => self.refuse(WriteError::NoRoom(room)),
            Ok(()) => {
                self.append();
                self.writer.make_room(self.clone());
            }
        }
        async { acknowledged.await.unwrap() }
    }

    fn next_run(&self) -> Option<ReplicatedRun> {
        let mut batch = self.waiting.borrow().front()?.0.clone();
        // Set the base offset and the leader epoch. The CRC does not cover them, so it stays valid.
        batch[..8].copy_from_slice(&self.replica().log().end().offset.0.to_be_bytes());
        batch[12..16].fill(0);
        Some(ReplicatedRun {
            headers: vec![RecordBatchHeader::parse(&batch).unwrap()],
            head: batch.into(),
            chunks: Vec::new(),
            is_low_priority: false,
        })
    }
}

impl WaitingAppends for Rc<TestPartition> {
    fn first(&self) -> Option<WaitingAppend> {
        Some(WaitingAppend {
            extent: self.next_run()?.extent(),
            append_time: Clock::system().now(),
            needs_memory: true,
        })
    }

    fn append(&self) {
        while self.writer.has_memory(AppendPriority::Normal)
            && !self.writer.status().is_rolling
            && let Some(run) = self.next_run()
        {
            let (clock, header) = (Clock::system(), run.headers[0]);
            let held_bytes = self.replica().log().held_bytes();
            if self
                .replica
                .borrow_mut()
                .append_replicated(run, clock.now(), 0)
                .is_err()
            {
                return;
            }
            let (_, ack) = self.waiting.borrow_mut().pop_front().unwrap();
            self.pending
                .borrow_mut()
                .push_back((header.base_offset, ack));
            let allocated_bytes = self.replica().log().held_bytes().saturating_sub(held_bytes);
            self.writer.append(Appended {
                size_bytes: header.size_bytes(),
                allocated_bytes,
                at: clock.monotonic(),
            });
        }
    }

    fn refuse(&self, error: WriteError) {
        for (_, ack) in self.waiting.take() {
            ack.send(Err(error.clone()));
        }
    }
}

impl WriteEvents for Weak<TestPartition> {
    fn on_writing(&self) {}

    fn on_durable(&self) -> SyncNeed {
        let Some(partition) = self.upgrade() else {
            return SyncNeed::None;
        };
        let (mut replica, mut pending) = (
            partition.replica.borrow_mut(),
            partition.pending.borrow_mut(),
        );
        let needs_sync = replica.progress().needs_sync;
        let durable_count = pending.partition_point(|(offset, _)| *offset < replica.durable_end());
        for (offset, ack) in pending.drain(..durable_count) {
            ack.send(Ok(offset));
        }
        if needs_sync {
            SyncNeed::Now
        } else {
            SyncNeed::None
        }
    }

    fn on_failed(&self, error: WriteError) {
        if let Some(partition) = self.upgrade() {
            for (_, ack) in partition.pending.take() {
                ack.send(Err(error.clone()));
            }
            partition.refuse(error);
        }
    }
}
