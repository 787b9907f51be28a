//! Randomized tests of a consumer group, with lost responses, refused writes, delayed assignment jobs and restarts from compacted logs. No
//! partition may have two owners, a restart must restore the replicated state, and the group must converge.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::consumer_stage::{Consumer, names, response_in};
use super::stage::{Logged, Stage, group, seconds};
use crate::group::{Cluster, GroupAnswer, GroupError, GroupRequest, GroupState, WriteRefused};
use corelog_base::config::Assignor;
use corelog_io::clock::Monotonic;

const SESSION_TIMEOUT: Duration = Duration::from_secs(45);

struct Client {
    consumer: Consumer,
    /// The request in flight, and when it was sent.
    asking: Option<(u32, Monotonic)>,
    /// The time at which the client stops consuming, because its session may have timed out by then.
    lease: Monotonic,
}

struct Schedule {
    stage: Stage,
    rng: StdRng,
    clients: Vec<Client>,
    /// The topics have so many partitions that target assignments are computed by background jobs.
    is_large: bool,
}

impl Schedule {
    fn new_client(&mut self, place: usize) -> Client {
        let mut consumer = Consumer::new(&format!("m{}", self.rng.random::<u32>()));
        consumer.request.rebalance_timeout_ms = Some(i32::MAX);
        consumer.request.rack =
            [None, Some("even"), Some("odd")][self.rng.random_range(0..3)].map(str::to_owned);
        consumer.request.assignor = self.rng.random_bool(0.1).then_some(Assignor::Range);
        if self.rng.random_bool(0.4) {
            consumer = consumer.with_instance(&format!("i{place}"));
        }
        Client {
            consumer,
            asking: None,
            lease: Monotonic::ZERO,
        }
    }

    fn ask(&mut self, place: usize) {
        let client = &mut self.clients[place];
        if client.asking.is_none() {
            client.asking = Some((self.stage.ask(client.consumer.heartbeat()), self.stage.now));
        }
    }

    fn receive(&mut self, place: usize, is_lost: bool) {
        let client = &mut self.clients[place];
        let Some((token, sent)) = client
            .asking
            .take_if(|(token, _)| self.stage.answers.contains_key(token))
        else {
            return;
        };
        match response_in(self.stage.take(token)) {
            _ if is_lost => {}
            Ok(response) => {
                assert!(response.epoch.0 >= client.consumer.epoch().max(1));
                client.consumer.adopt(response);
                client.lease = sent + SESSION_TIMEOUT;
            }
            Err(
                GroupError::CoordinatorNotAvailable
                | GroupError::CoordinatorLoading
                | GroupError::UnreleasedInstance,
            ) => {}
            Err(error) => {
                assert!(
                    error == GroupError::FencedMemberEpoch || client.lease <= self.stage.now,
                    "{error}"
                );
                client.consumer = client
                    .consumer
                    .at_epoch(0)
                    .with(|request| request.owned = Some([].into()));
            }
        }
    }

    /// The client leaves or crashes, and another takes its place.
    fn replace(&mut self, place: usize) {
        let new = self.new_client(place);
        let old = std::mem::replace(&mut self.clients[place], new).consumer;
        if self.rng.random_bool(0.8) {
            let epoch = if old.request.instance.is_some() {
                -2
            } else {
                -1
            };
            self.stage.ask(old.at_epoch(epoch).heartbeat());
        }
    }

    /// Simulates compaction: keeps only the last record of each key in a random prefix of the log, and drops the tombstones in a shorter prefix.
    fn compact(&mut self) {
        let end = self.rng.random_range(0..=self.stage.log.len());
        let tombstones_end = self.rng.random_range(0..=end);
        let mut seen = BTreeSet::new();
        for position in (0..end).rev() {
            if let Logged::Record(_, record) = &self.stage.log[position]
                && (!seen.insert(record.key.clone())
                    || (record.value.is_none() && position < tombstones_end))
            {
                self.stage.log.remove(position);
            }
        }
    }

    fn restart(&mut self) {
        let describe = |stage: &mut Stage| stage.call(GroupRequest::ConsumerDescribe(group()));
        let before = self
            .stage
            .writes
            .is_empty()
            .then(|| describe(&mut self.stage));
        // The next coordinator may find a write in the log that this one never saw committed.
        if self.rng.random_bool(0.5)
            && let Some(write) = self.stage.writes.pop_front()
        {
            self.stage.log.extend(
                write
                    .records
                    .into_iter()
                    .map(|record| Logged::Record(None, record)),
            );
        }
        self.compact();
        let bytes = self.stage.coordinator.bytes();
        self.stage.stop();
        self.stage.restart();
        assert!(self.stage.writes.is_empty(), "the log needs no repair");
        self.clients
            .iter_mut()
            .for_each(|client| client.asking = None);
        if let Some(before) = before {
            assert_eq!(
                (describe(&mut self.stage), self.stage.coordinator.bytes()),
                (before, bytes)
            );
        }
    }

    fn step(&mut self) {
        let place = self.rng.random_range(0..self.clients.len());
        match self.rng.random_range(0..100) {
            0..30 => self.ask(place),
            30..60 => self.receive(place, false),
            60..63 => self.receive(place, true),
            63..80 => _ = self.stage.commit_one_write(),
            80..82 => _ = self.stage.refuse_one(WriteRefused::Unavailable),
            82 => _ = self.stage.time_out_one(),
            83..88 => _ = self.stage.finish_job(),
            88..93 => self
                .stage
                .advance(Duration::from_millis(self.rng.random_range(0..5_000))),
            93..95 => self.replace(place),
            95..97 => {
                let request = &mut self.clients[place].consumer.request;
                request.topics = Some(names(
                    [&["t"][..], &["u"], &["t", "u"]][self.rng.random_range(0..3)],
                ));
                request.regex = Some(["", "", "u|v"][self.rng.random_range(0..3)].into());
            }
            97 => {
                let old_count = self
                    .stage
                    .cluster
                    .topics()
                    .find("u")
                    .map_or(0, |(_, count)| count);
                let grown = old_count.max(usize::from(self.is_large) * 2_000) + 2;
                self.stage
                    .cluster
                    .set_topic("u", if self.rng.random_bool(0.2) { 0 } else { grown });
            }
            _ => self.restart(),
        }
    }

    /// Asserts that no partition has two owners, and returns how many partitions have an owner.
    fn check_owners(&self) -> usize {
        let consuming = self
            .clients
            .iter()
            .filter(|client| self.stage.now < client.lease);
        let mut owned: Vec<_> = consuming
            .flat_map(|client| client.consumer.owned().to_vec())
            .collect();
        owned.sort();
        assert!(
            owned.is_sorted_by(|left, right| left < right),
            "a partition has two owners"
        );
        owned.len()
    }

    fn converge(&mut self) {
        for _ in 0..20 {
            for place in 0..self.clients.len() {
                self.ask(place);
                self.stage.commit_all_writes();
                self.receive(place, false);
                while self.stage.finish_job() {}
            }
            self.check_owners();
            self.stage.advance(seconds(5));
        }
        let described = self.stage.described();
        assert_eq!(
            (described.state, described.members.len()),
            (GroupState::Stable, self.clients.len())
        );
        let is_wanted = |name: &str| {
            described.members.iter().any(|member| {
                member.topics.contains(&names(&[name])[0])
                    || (name == "u" && member.regex.is_some())
            })
        };
        let wanted = ["t", "u"].into_iter().filter(|name| is_wanted(name));
        let counts = wanted.filter_map(|name| self.stage.cluster.topics().find(name));
        assert_eq!(
            self.check_owners(),
            counts.map(|(_, count)| count).sum::<usize>()
        );
    }
}

fn run(seed: u64) {
    println!("seed {seed}");
    let mut schedule = Schedule {
        stage: Stage::new(),
        rng: StdRng::seed_from_u64(seed),
        clients: Vec::new(),
        is_large: seed.is_multiple_of(20),
    };
    schedule
        .stage
        .cluster
        .rules
        .borrow_mut()
        .timing
        .assignment_interval = seconds(seed % 3);
    schedule.clients = (0..4).map(|place| schedule.new_client(place)).collect();
    for _ in 0..600 {
        schedule.step();
        schedule.check_owners();
    }
    schedule.converge();
    let stage = &mut schedule.stage;
    stage.advance(SESSION_TIMEOUT);
    stage.commit_all_writes();
    assert_eq!(
        stage.call(GroupRequest::DeleteGroup(group())),
        GroupAnswer::DeleteGroup(Ok(()))
    );
    assert_eq!(
        (stage.coordinator.bytes(), stage.coordinator.next_deadline()),
        (0, None)
    );
    stage.stop();
    stage.restart();
    assert_eq!(stage.coordinator.group_count(), 0);
}

#[test]
fn no_partition_has_two_owners_and_the_group_converges() {
    let first = corelog_io::random::test_seed();
    (0..40).for_each(|index| run(first.wrapping_add(index)));
}
