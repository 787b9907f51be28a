//! One seed of `--shares`: share groups read the three topics under the faults of the replicated scenario. Once the faults have ended,
//! further groups read everything again, and no lock may end early. No dead letter may be lost.

use std::rc::Rc;

use corelog_base::config::share_settings::DEAD_LETTER_ENABLE;
use corelog_io::simulation::Running;
use rand::RngExt;

use super::Scenario;
use crate::copies::load::{Load, Topic, think};
use crate::copies::shares::ledger::Ledger;
use crate::copies::shares::member::{Group, Member, dead_letter_topic};
use crate::copies::{admin, group};

/// The lock duration and the delivery limit are the ledger's.
pub const SETTINGS: [(&str, &str); 6] = [
    ("errors.deadletterqueue.auto.create.topics.enable", "true"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.record.lock.duration.ms", "1000"),
    ("group.share.max.delivery.count.limit", "25"),
    ("group.share.delivery.count.limit", "25"),
    ("group.share.partition.max.record.locks", "400"),
];

/// The groups that read during the faults.
const STRESSED: &str = "stressed";

const MEMBER_COUNT: usize = 3;
const DRAINS_WITHIN_MS: u64 = 300_000;

type Groups = Vec<Rc<Group>>;

impl Scenario {
    pub(super) fn play_shares(&mut self, compacts_letters: bool) -> Option<()> {
        let mut clients = if self.load.uses_transactions.get() {
            self.create_transaction_topics()?;
            self.start_transactions(false)?
        } else {
            self.finish("topics are made", vec![self.spawn(admin::create_topics)])?;
            self.watch()?;
            let mut clients = self.spawn_tiered_clients();
            clients.push(self.spawn(|load| group::Member::new(load).run()));
            clients
        };
        let is_tiered = self.stage.store.is_some();
        if let Some(store) = self.stage.store.clone() {
            let _first = self.load.store.set(store);
            self.enable_tiering()?;
        }
        // The first dead letters must wait, because their topic does not take them yet.
        let name = dead_letter_topic(STRESSED);
        let created =
            self.spawn(|load| async move { admin::create_plain_topic(&load, &name).await });
        self.finish("a topic is created", vec![created])?;
        if compacts_letters {
            self.finish("it is compacted", vec![self.spawn(compact_dead_letters)])?;
        }
        let (groups, members) = self.start_groups(STRESSED, |_, _| Ledger::default())?;
        self.stage.run_for(1_000)?;
        self.finish(
            "dead letters are enabled",
            vec![self.spawn(enable_dead_letters)],
        )?;
        self.vary_moves(5)?;
        if self.stage.rng.random_bool(0.2) {
            self.outlast_group_writes()?;
        }
        for _ in 0..self.stage.rng.random_range(3..8) {
            self.vary_moves(20)?;
            if is_tiered {
                self.disturb_store()?;
            }
            self.inject_fault_and_restart()?;
        }
        self.load.moves.pause_count.set(1);
        self.heal()?;
        self.load.is_over.set(true);
        if is_tiered {
            self.stage
                .run_for(super::tiered::READ_HANGS_FOR.as_millis() as u64)?;
        }
        clients.append(&mut self.move_steps);
        self.finish("every request is answered", clients)?;
        self.drain(&groups, members)?;

        self.settle_stalls()?;
        let (groups, members) = self.start_groups("calm", Ledger::calm)?;
        self.drain(&groups, members)
    }

    /// One group for each topic. Returns them and their members.
    fn start_groups(
        &mut self,
        name: &str,
        ledger: fn(&Load, Topic) -> Ledger,
    ) -> Option<(Groups, Vec<Running<()>>)> {
        let groups = Topic::ALL.map(|topic| {
            let ledger = ledger(&self.load, topic);
            Group::new(&self.load, name, topic, ledger, &mut self.stage.rng)
        });
        let configuring = groups
            .clone()
            .map(|group| self.spawn(|_| group.configure()));
        self.finish("groups are configured", configuring.into())?;
        // Every broker must know the configs before the first fetch.
        self.stage.run_for(500)?;
        let members = (0..MEMBER_COUNT).flat_map(|number| {
            groups
                .clone()
                .map(|group| self.spawn(move |_| Member::run(group, number)))
        });
        let members = members.collect();
        Some((groups.into(), members))
    }

    fn drain(&mut self, groups: &[Rc<Group>], mut clients: Vec<Running<()>>) -> Option<()> {
        for group in groups {
            let group = group.clone();
            clients.push(self.spawn(|_| group.drain()));
        }
        self.stage.expect(
            "every share group finishes its log",
            DRAINS_WITHIN_MS,
            |stage| {
                stage.start_all();
                clients.iter().all(Running::is_finished)
            },
        )
    }
}

async fn enable_dead_letters(load: Rc<Load>) {
    let name = dead_letter_topic(STRESSED);
    while admin::set_config_of(&load, Some(&name), DEAD_LETTER_ENABLE, "true").await != Some(0) {
        think(200).await;
    }
}

/// The cleaner must not run, because records with the same key each need their dead letter.
async fn compact_dead_letters(load: Rc<Load>) {
    let name = dead_letter_topic(STRESSED);
    for (config, value) in [
        ("min.compaction.lag.ms", "31536000000000"),
        ("cleanup.policy", "compact"),
    ] {
        while admin::set_config_of(&load, Some(&name), config, value).await != Some(0) {
            think(200).await;
        }
    }
}
