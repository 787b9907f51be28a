//! Runs the controller on its executor. The executor performs the actions that the controller requests, and feeds it peer events, completed
//! saves, commands and the time. The controller never waits for a shard. Only its replies do.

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

/// Everything that the controller's thread is given.
pub struct ControllerSeat {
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
    /// `None` once it has failed.
    controller: RefCell<Option<Controller>>,
    failure: Cell<Option<ControllerError>>,
    /// Away while it saves.
    log: Cell<Option<MetadataLog>>,
    network: RefCell<PeerNetwork>,
    publisher: OnceCell<Rc<MetadataPublisher>>,
    clock: Clock,
    was_told: Signal,
    advanced: Event,
}

impl ControllerExecutor {
    pub fn start(seat: ControllerSeat) -> Rc<Self> {
        let this = Rc::new_cyclic(|this: &Weak<Self>| {
            let (this, identity) = (this.clone(), seat.controller.identity().clone());
            let network = PeerNetwork::start(
                identity,
                seat.listener,
                seat.transport,
                seat.peer_connections_max,
                seat.refusals,
                move |event| {
                    if let Some(this) = this.upgrade() {
                        this.try_tell(|it, now| it.on_peer(event, now));
                    }
                },
            );
            Self {
                controller: RefCell::new(Some(seat.controller)),
                failure: Cell::new(None),
                log: Cell::new(Some(seat.log)),
                network: RefCell::new(network),
                publisher: OnceCell::new(),
                clock: seat.clock,
                was_told: Signal::new(),
                advanced: Event::new(),
            }
        });
        executor::spawn_local(this.clone().advance()).detach();
        executor::spawn_local(this.clone().tick()).detach();
        executor::spawn_local(this.clone().take_commands(seat.commands)).detach();
        this
    }

    /// From now on images go to the shards, and so do the connections that are meant for them.
    pub fn attach_shards(
        &self,
        publisher: Rc<MetadataPublisher>,
        streams: Vec<ForeignSender<ShardStream>>,
    ) {
        assert!(self.publisher.set(publisher).is_ok(), "shards start once");
        self.network.borrow().set_shards(streams);
    }

    /// `None` if the controller has failed.
    pub fn tell<T>(&self, what: impl FnOnce(&mut Controller, Monotonic) -> T) -> Option<T> {
        self.was_told.raise();
        Some(what(
            self.controller.borrow_mut().as_mut()?,
            self.clock.monotonic(),
        ))
    }

    /// Completes with the first thing that `look` finds; never, if the controller fails before.
    pub async fn find<T>(&self, look: impl Fn(&Controller, Monotonic) -> Option<T>) -> T {
        loop {
            if let Some(found) = self
                .controller
                .borrow()
                .as_ref()
                .and_then(|it| look(it, self.clock.monotonic()))
            {
                return found;
            }
            self.advanced.wait().await;
        }
    }

    pub async fn until(&self, holds: impl Fn(&Controller, Monotonic) -> bool) {
        self.find(|it, now| holds(it, now).then_some(())).await;
    }

    /// Gives `work` up when the controller fails. The failure is handed out once.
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

    fn try_tell(
        &self,
        what: impl FnOnce(&mut Controller, Monotonic) -> Result<(), ControllerError>,
    ) {
        if let Some(Err(failure)) = self.tell(what) {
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
            self.was_told.wait().await;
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
        self.try_tell(|it, now| it.on_saved(result, now));
    }

    async fn tick(self: Rc<Self>) {
        while let Some(interval) = self.tell(Controller::tick) {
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
            self.tell(|it, now| it.submit(command, now));
            executor::yield_now().await;
        }
    }
}
