//! Tests of the offsets that a group gets after its partition may have lost records.

use std::cell::{Cell, RefCell};
use std::mem;
use std::rc::Rc;

use super::stage::*;
use crate::group::{CommitRequest, Coordinator, LossReports};
use corelog_base::model::losses::{Losses, LostTail};
use corelog_base::model::{LeaderEpoch, Offset, TimestampMs, TopicPartition};

#[derive(Debug, Default)]
struct Reports {
    losses: RefCell<Losses>,
    epoch: Cell<i32>,
    high_watermark: Cell<Option<Offset>>,
}

impl LossReports for Reports {
    fn losses(&self, _: TopicPartition) -> Option<Rc<Losses>> {
        Some(Rc::new(self.losses.borrow().clone()))
    }

    fn leader_epoch(&self, _: TopicPartition) -> Option<LeaderEpoch> {
        Some(LeaderEpoch(self.epoch.get()))
    }

    fn awaits_report(&self, _: TopicPartition) -> bool {
        false
    }

    fn high_watermark(&self, _: TopicPartition) -> Option<Offset> {
        self.high_watermark.get()
    }
}

impl Reports {
    /// The log ends at `end` after the reboot.
    fn reboot(&self, end: i64, found_at: TimestampMs) {
        let epoch = LeaderEpoch(self.epoch.replace(self.epoch.get() + 2) + 1);
        let end = Offset(end);
        self.losses.borrow_mut().tails.push(LostTail {
            found_at,
            epoch,
            end,
        });
    }
}

/// Loads the coordinator from its log.
fn load(stage: &mut Stage, reports: &Rc<Reports>) {
    stage.restart();
    let loaded = mem::replace(
        &mut stage.coordinator,
        Coordinator::new(stage.rules.clone()),
    );
    stage.coordinator = loaded.with_losses(reports.clone());
}

fn commit_of(offset: i64, epoch: i32, retention_ms: Option<i64>) -> CommitRequest {
    let mut request = simple_commit(0, offset);
    (request.offsets[0].leader_epoch, request.retention_ms) = (LeaderEpoch(epoch), retention_ms);
    request
}

#[test]
fn only_a_loss_after_the_commit_rewinds_it_whatever_the_clocks_and_the_clients_epoch_say() {
    for epoch in [-1, 0, 1, 2] {
        for retention_ms in [None, Some(60_000)] {
            for found_at in [0, i64::MAX].map(TimestampMs) {
                let (mut stage, reports) = (Stage::new(), Rc::new(Reports::default()));
                reports.reboot(20, found_at);
                load(&mut stage, &reports);
                stage.commit(commit_of(40, epoch, retention_ms)).unwrap();
                assert_eq!(stage.fetch(0), Some(40));
                reports.reboot(40, found_at);
                load(&mut stage, &reports);
                assert_eq!(stage.fetch(0), Some(40));
                stage.commit(commit_of(60, epoch, retention_ms)).unwrap();
                reports.reboot(50, found_at);
                reports.reboot(55, found_at);
                load(&mut stage, &reports);
                assert_eq!(stage.fetch(0), Some(50));
            }
        }
    }
}

#[test]
fn a_commit_beyond_the_high_watermark_refers_to_the_newest_loss() {
    for (offset, expected) in [(32, 32), (33, 30)] {
        let (mut stage, reports) = (Stage::new(), Rc::new(Reports::default()));
        reports.reboot(20, stage.wall);
        reports.reboot(30, stage.wall);
        load(&mut stage, &reports);
        let request = commit_of(offset, 0, None);
        assert_eq!(stage.coordinator.possibly_late(&request).len(), 1);
        reports.high_watermark.set(Some(Offset(32)));
        stage.commit(request.clone()).unwrap();
        assert_eq!(stage.fetch(0), Some(expected));
        assert_eq!(
            stage.coordinator.possibly_late(&request).is_empty(),
            offset == expected
        );
    }
}

#[test]
fn a_record_of_an_older_release_is_ordered_by_its_time() {
    for (found_after_ms, expected) in [(0, 40), (1, 20)] {
        let reports = Rc::new(Reports::default());
        // Without reports, the coordinator stores no epoch of the commit, like release 0.4.0.
        let mut stage = Stage::new();
        stage.commit(commit_of(40, -1, Some(60_000))).unwrap();
        let value = stage.records().last().unwrap().value.clone().unwrap();
        assert_eq!(value[..2], [0, 1], "version 1");
        reports.reboot(20, TimestampMs(stage.wall.0 + found_after_ms));
        load(&mut stage, &reports);
        assert_eq!(stage.fetch(0), Some(expected));
    }
}
