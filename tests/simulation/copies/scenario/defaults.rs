//! One seed of `--defaults`: brokers with several disks, topics and groups, all without the configs
//! that make the other scenarios convenient. A queue of jobs gains partitions and moves between disks.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::model::internal_topic::OFFSETS_TOPIC;
use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use corelog_io::simulation::Running;
use rand::RngExt;
use rand::seq::SliceRandom;

use super::{HARMLESS_FAULT_KIND_COUNT, Scenario};
use crate::copies::consumer::Consumer;
use crate::copies::load::{Connection, Load, Topic};
use crate::copies::shares::queue::{GROUP, Queue, Session, TOPIC};
use crate::copies::{admin, group, producer::Producer};
use crate::{disk_moves, disk_set};

/// The only configs that a node keeps: they say who it is.
pub const KEPT_SETTINGS: [&str; 5] = [
    "node.id",
    "peer.listener",
    "process.roles",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
];

/// Four times the default lock duration.
const DRAINS_WITHIN_MS: u64 = 120_000;

/// Far below the default lock duration.
const HELD_FOR: Duration = Duration::from_secs(6);
const HELD_JOB_COUNT: i64 = 150;

const TURN_COUNT: usize = 3;

impl Scenario {
    pub(super) fn play_defaults(&mut self) -> Option<()> {
        let created = self.spawn(|load| async move {
            for name in Topic::ALL.map(Topic::name).into_iter().chain([TOPIC]) {
                admin::create_plain_topic(&load, name).await;
            }
            // The checks of this topic must know its stored bytes.
            let kept = Some(Topic::Kept);
            admin::insist_on_config(&load, kept, "compression.type", "uncompressed").await;
        });
        self.finish("topics are made", vec![created])?;
        self.watch()?;
        let queue = Queue::new(&self.load);
        // In half of the seeds, the group does not fetch from one partition until more are added.
        let fetched = [0..2, 0..2, 0..1, 1..2][self.stage.rng.random_range(0..4)].clone();
        self.with_queue(&queue, "a share group starts", |queue| async move {
            queue.grow(1).await;
            for partition in 0..2 {
                queue.produce(partition, 3).await;
            }
            for partition in fetched {
                queue.start_in(partition).await;
            }
        })?;
        let mut clients = vec![
            self.spawn(|load| group::Member::new(load).run()),
            self.spawn(|load| Producer::new(load, Topic::Kept).run_idempotent()),
            self.spawn(|load| Consumer::new(load, Topic::Kept).run()),
        ];
        // Enough for two partitions on some broker.
        let broker_count = self.load.image().nodes().brokers().count();
        self.add_partitions(&queue, broker_count as i32 + 2)?;
        self.load.is_over.set(true);
        clients.append(&mut self.move_steps);
        self.finish("every request is answered", clients)?;

        let mut steps = [Self::serve_in_turn, Self::hold_jobs_during_moves];
        steps.shuffle(&mut self.stage.rng);
        for step in steps {
            self.await_calm()?;
            step(self, &queue)?;
        }
        self.add_partitions(&queue, 1)?;
        let reader = self.spawn(|load| Consumer::new(load, Topic::Kept).inspect());
        self.finish("every log is read", vec![reader])
    }

    /// The topic grows and gets jobs at once, while the workers run or are stopped.
    fn add_partitions(&mut self, queue: &Rc<Queue>, added_count: i32) -> Option<()> {
        let running = (self.stage.rng.random_bool(0.5)).then(|| self.start_workers(queue));
        self.disturb_queue()?;
        self.with_queue(queue, "partitions are added", move |queue| async move {
            queue.grow(added_count).await;
            for partition in queue.read_partitions().into_iter().rev() {
                queue.produce(partition, 3).await;
            }
        })?;
        self.disturb_queue()?;
        let workers = running.unwrap_or_else(|| self.start_workers(queue));
        let what = "every job of an added partition is delivered";
        self.stage.expect(what, DRAINS_WITHIN_MS, |stage| {
            stage.start_all();
            queue.is_drained()
        })?;
        queue.are_workers_stopped.set(true);
        self.finish("the workers stop", workers)
    }

    fn start_workers(&mut self, queue: &Rc<Queue>) -> Vec<Running<()>> {
        queue.are_workers_stopped.set(false);
        let workers = ["a", "b"].map(|member| (member, queue.clone()));
        (workers.map(|(member, queue)| self.spawn(move |_| queue.work(member)))).into()
    }

    fn disturb_queue(&mut self) -> Option<()> {
        match self.stage.rng.random_range(0..5) {
            0 => return Some(()),
            1 => coordinator(&self.load)
                .into_iter()
                .for_each(|(broker, _)| self.stage.kill(broker as usize)),
            2 => (0..self.stage.machines.len()).for_each(|at| self.stage.kill(at)),
            _ => self.inject_fault_among(HARMLESS_FAULT_KIND_COUNT)?,
        }
        self.stage.pause(3_000)?;
        self.heal()
    }

    /// Waits until no fault and no move between disks is left.
    fn await_calm(&mut self) -> Option<()> {
        self.settle_stalls()?;
        let mut calm_since = self.stage.world.now();
        self.stage
            .expect("every move ends", DRAINS_WITHIN_MS, |stage| {
                let is_moving = stage.machines.iter().any(|machine| {
                    (stage.world)
                        .with_files(machine.host, |files| !disk_set::futures(&files).is_empty())
                });
                if is_moving {
                    calm_since = stage.world.now();
                }
                stage.world.now() > calm_since + Duration::from_millis(1_500)
            })
    }

    /// Some partitions of one broker have a backlog. A worker takes one job at a time, and sends
    /// further requests between its fetches.
    fn serve_in_turn(&mut self, queue: &Rc<Queue>) -> Option<()> {
        self.with_queue(queue, "a worker takes turns", |queue| async move {
            let led = queue.by_leader(&queue.read_partitions()).await;
            let (broker, mut busy) = (led.into_iter())
                .max_by_key(|(_, led)| led.len())
                .expect("a calm cluster has leaders");
            let mut session = Session::new(&queue, "single", broker, busy.clone());
            for _ in 0..20 {
                let left_over = session.fetch(500).await.unwrap_or_default();
                session.accept(&left_over).await;
            }
            busy.truncate(2 + up_to(busy.len() as u64) as usize);
            for partition in busy.repeat(TURN_COUNT * busy.len()) {
                queue.produce(partition, 1).await;
            }
            let (extra_count, mut turns) = (up_to(busy.len() as u64), BTreeMap::<_, usize>::new());
            for _ in 0..TURN_COUNT * busy.len() {
                let jobs = session.fetch(1).await.unwrap_or_default();
                (jobs.iter()).for_each(|(partition, _)| *turns.entry(*partition).or_default() += 1);
                session.accept(&jobs).await;
                for _ in 0..extra_count {
                    session.accept(&[]).await;
                }
            }
            assert!(
                !leads(&queue.load, broker, &busy)
                    || busy
                        .iter()
                        .all(|partition| turns.get(partition) == Some(&TURN_COUNT)),
                "a partition misses its turn: {turns:?} of {busy:?}"
            );
        })
    }

    /// One worker holds jobs and accepts one after another, while their replicas and the group's
    /// state move between disks. A second worker waits for jobs.
    fn hold_jobs_during_moves(&mut self, queue: &Rc<Queue>) -> Option<()> {
        let machines = self.stage.machines.iter();
        let log_dirs: Vec<_> = machines
            .map(|machine| {
                Vec::from_iter(
                    machine
                        .disks
                        .iter()
                        .flat_map(|disks| disks.log_dirs().to_vec()),
                )
            })
            .collect();
        self.with_queue(queue, "a worker holds jobs", |queue| async move {
            let led = queue.by_leader(&queue.read_partitions()).await;
            let (broker, mut led) = (led.into_iter())
                .max_by_key(|(broker, _)| log_dirs[*broker as usize].len())
                .expect("a calm cluster has leaders");
            led.truncate(2);
            for partition in &led {
                queue.produce(*partition, HELD_JOB_COUNT).await;
            }
            let (load, mut held) = (&queue.load, Vec::new());
            let [mut holder, mut other] =
                ["holder", "other"].map(|member| Session::new(&queue, member, broker, led.clone()));
            for _ in 0..20 {
                held.extend(holder.fetch(500).await.unwrap_or_default());
            }
            let until = load.now() + HELD_FOR;
            while load.now() < until && !held.is_empty() {
                let job = held.swap_remove(up_to(held.len() as u64 - 1) as usize);
                if up_to(10) == 0 {
                    let (topic, (at, partition)) = match coordinator(load) {
                        Some(place) if up_to(3) == 0 => (OFFSETS_TOPIC, place),
                        _ => (TOPIC, (broker, job.0)),
                    };
                    let targets = &log_dirs[at as usize];
                    let target = targets[up_to(targets.len() as u64 - 1) as usize];
                    disk_moves::request(&mut Connection::to(at).client, topic, partition, target)
                        .await;
                }
                let (is_confirmed, taken) = (holder.accept(&[job]).await, other.fetch(500).await);
                if !leads(load, broker, &led) {
                    return;
                }
                assert!(
                    is_confirmed,
                    "a move between disks fails the acceptance of {job:?}"
                );
                assert!(
                    taken.is_some_and(|jobs| jobs.is_empty()),
                    "a move between disks gives a held job to a second worker"
                );
                sleep(Duration::from_millis(up_to(10))).await;
            }
        })
    }

    fn with_queue<F: Future<Output = ()> + 'static>(
        &mut self,
        queue: &Rc<Queue>,
        what: &str,
        client: impl FnOnce(Rc<Queue>) -> F + 'static,
    ) -> Option<()> {
        let queue = queue.clone();
        self.finish(what, vec![self.spawn(|_| client(queue))])
    }
}

/// The group's coordinator, and its partition of `__consumer_offsets`.
fn coordinator(load: &Load) -> Option<(i32, i32)> {
    let image = load.image();
    let id = image.coordinator_partition(OFFSETS_TOPIC, GROUP)?;
    Some((image.partition(id)?.leader?.0, id.partition.0))
}

/// Even a calm cluster returns partitions to their preferred leaders.
fn leads(load: &Load, broker: i32, partitions: &[i32]) -> bool {
    let image = load.image();
    let states = &image.topic(TOPIC).expect("it was made").partitions;
    (partitions.iter()).all(|index| {
        states[*index as usize]
            .leader
            .is_some_and(|node| node.0 == broker)
    })
}
