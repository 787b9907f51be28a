//! Runs the controller's state machine on its own executor (event loop thread). The executor performs the actions that the controller
//! requests, and feeds it peer events, completed writes of the metadata log, commands and the time. The controller never waits for a shard,
//! although the reply to a command may be delayed until the shards have applied the change.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use futures_lite::future;

use corelog_controller::{
    Action, Controller, ControllerCommand, ControllerError, Followed, MetadataLog, Save,
};
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::event::{Event, Signal};
use corelog_io::mesh::{ForeignReceiver, ForeignSender};
use corelog_io::net::BoundListener;
use corelog_io::{blocking, executor};
use corelog_metadata::MetadataImage;
use corelog_peer::{PeerNetwork, PeerTransport, RefusalCounts, ShardStream};

use super::metadata_publisher::MetadataPublisher;

/// The inputs for starting the controller's executor.
pub struct ControllerInputs {
    pub controller: Controller,
    pub log: MetadataLog,
    pub clock: Clock,
    pub listener: Option<BoundListener>,
    pub transport: PeerTransport,
    pub peer_connections_max: usize,
    pub refusals: RefusalCounts,
    pub commands: ForeignReceiver<ControllerCommand>,
}

pub struct ControllerExecutor {
    /// `None` once the controller has failed.
    controller: RefCell<Option<Controller>>,
    failure: Cell<Option<ControllerError>>,
    /// The metadata log. `None` while a write to it is in progress.
    log: Cell<Option<MetadataLog>>,
    network: RefCell<PeerNetwork>,
    publisher: OnceCell<Rc<MetadataPublisher>>,
    clock: Clock,
    has_input: Signal,
    advanced: Event,
}

impl ControllerExecutor {
    pub fn start(inputs: ControllerInputs) -> Rc<Self> {
        let this = Rc::new_cyclic(|this: &Weak<Self>| {
            let (this, identity) = (this.clone(), inputs.controller.identity().clone());
            let network = PeerNetwork::start(
                identity,
                inputs.listener,
                inputs.transport,
                inputs.peer_connections_max,
                inputs.refusals,
                move |event| {
                    if let Some(this) = this.upgrade() {
                        this.try_update(|it, now| it.on_peer(event, now));
                    }
                },
            );
            Self {
                controller: RefCell::new(Some(inputs.controller)),
                failure: Cell::new(None),
                log: Cell::new(Some(inputs.log)),
                network: RefCell::new(network),
                publisher: OnceCell::new(),
                clock: inputs.clock,
                has_input: Signal::new(),
                advanced: Event::new(),
            }
        });
        executor::spawn_local(this.clone().advance()).detach();
        executor::spawn_local(this.clone().tick()).detach();
        executor::spawn_local(this.clone().take_commands(inputs.commands)).detach();
        this
    }

    /// Starts forwarding two things to the shards: metadata images, and incoming replication connections from other nodes.
    pub fn attach_shards(
        &self,
        publisher: Rc<MetadataPublisher>,
        streams: Vec<ForeignSender<ShardStream>>,
    ) {
        assert!(self.publisher.set(publisher).is_ok(), "shards start once");
        self.network.borrow().set_shards(streams);
    }

    /// Calls `what` on the controller, and wakes the task that performs the resulting actions. Returns `None` if the controller has failed.
    pub fn update<T>(&self, what: impl FnOnce(&mut Controller, Monotonic) -> T) -> Option<T> {
        self.has_input.raise();
        Some(what(
            self.controller.borrow_mut().as_mut()?,
            self.clock.monotonic(),
        ))
    }

    /// Calls `check` after each step of the controller, until it returns `Some`. Never completes if the controller fails first.
    pub async fn find<T>(&self, check: impl Fn(&Controller, Monotonic) -> Option<T>) -> T {
        loop {
            if let Some(found) = self
                .controller
                .borrow()
                .as_ref()
                .and_then(|it| check(it, self.clock.monotonic()))
            {
                return found;
            }
            self.advanced.wait().await;
        }
    }

    pub async fn until(&self, holds: impl Fn(&Controller, Monotonic) -> bool) {
        self.find(|it, now| holds(it, now).then_some(())).await;
    }

    /// Runs `work`, but cancels it and returns the error if the controller fails. Only one call receives that error.
    pub async fn unless_failed<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T, ControllerError> {
        let failure = async {
            loop {
                if let Some(failure) = self.failure.take() {
                    return Err(failure);
                }
                self.advanced.wait().await;
            }
        };
        future::or(failure, async { Ok(work.await) }).await
    }

    fn try_update(
        &self,
        what: impl FnOnce(&mut Controller, Monotonic) -> Result<(), ControllerError>,
    ) {
        if let Some(Err(failure)) = self.update(what) {
            self.fail(failure);
        }
    }

    fn fail(&self, failure: ControllerError) {
        self.failure.set(Some(failure));
        drop(self.controller.take());
        self.advanced.notify();
    }

    async fn advance(self: Rc<Self>) {
        loop {
            self.has_input.wait().await;
            let now = self.clock.monotonic();
            let advanced = self.controller.borrow_mut().as_mut().map(|controller| {
                self.network
                    .borrow_mut()
                    .set_identity(controller.identity());
                controller.advance(now)
            });
            match advanced {
                Some(Ok(actions)) => actions.into_iter().for_each(|it| self.act(it, now)),
                Some(Err(failure)) => return self.fail(failure),
                None => return,
            }
            if let Some(publisher) = self.publisher.get() {
                publisher.send_next();
            }
            self.advanced.notify();
        }
    }

    fn act(self: &Rc<Self>, action: Action, now: Monotonic) {
        if let Action::Publish(image) = &action {
            let brokers = image.nodes().brokers();
            let shard_count = brokers.map(|broker| usize::from(broker.shard_count)).sum();
            let network = self.network.borrow();
            network.set_cluster_shard_count(shard_count);
            network.set_broker_count(image.nodes().brokers().count());
        }
        match (action, self.publisher.get()) {
            (Action::Send(to, message), _) => self.network.borrow_mut().send(to, &message, now),
            (Action::Save(save, image), _) => {
                executor::spawn_local(self.clone().save(save, image)).detach()
            }
            (Action::Publish(image), Some(publisher)) => publisher.offer(&image),
            (Action::Publish(_), None) => {}
            (Action::Reply(execution), Some(publisher)) if execution.awaits_shards => {
                publisher.reply_when_followed(execution.reply)
            }
            (Action::Reply(execution), _) => (execution.reply)(Followed::default()),
        }
    }

    async fn save(self: Rc<Self>, save: Save, image: Arc<MetadataImage>) {
        let mut log = self.log.take().expect("one save at a time");
        let (result, log) = blocking::run(move || (log.save(save, &image), log)).await;
        self.log.set(Some(log));
        self.try_update(|it, now| it.on_saved(result, now));
    }

    async fn tick(self: Rc<Self>) {
        let tick = |controller: &mut Controller, now| {
            controller.compare_clocks(&self.clock);
            controller.tick(now)
        };
        while let Some(interval) = self.update(tick) {
            self.network
                .borrow_mut()
                .close_unused(self.clock.monotonic());
            executor::sleep(interval).await;
        }
    }

    async fn take_commands(self: Rc<Self>, mut commands: ForeignReceiver<ControllerCommand>) {
        while let Some(command) = commands.recv().await {
            while self
                .controller
                .borrow()
                .as_ref()
                .is_some_and(|it| !it.has_room())
            {
                self.advanced.wait().await;
            }
            self.update(|it, now| it.submit(command, now));
            executor::yield_now().await;
        }
    }
}
