//! Verifies records during the load if the broker may delete them before the audit reads them back.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use corelog_report::model::run::Verifier;

use super::Run;
use crate::input::quantity::Rate;
use crate::kafka::client::cluster::{Cluster, Settings, Topic};
use crate::kafka::client::fetch::FetchLimits;
use crate::load::audit::{Retention, Scan};
use crate::load::consumer::{
    Assigned, Following, ReadPlan, ScanPlan, ScannedTopic, Scans, plans, tail,
};
use crate::setup::plan::LoadPlan;
use crate::setup::run_flags::AuditArg;

/// The produce rate that is assumed for a load step whose rate is not known in advance.
const BYTES_PER_S_MAX: f64 = 10e9;

/// The duration that is assumed for a rate search or a backlog step, whose real duration is not known in advance.
const OPEN_ENDED_DURATION: Duration = Duration::from_secs(24 * 3600);

/// The time added to the run's estimated duration for connecting, waiting for the last acks, and the read benchmarks.
const OVERHEAD_DURATION: Duration = Duration::from_secs(600);

/// An upper bound on a record's bytes other than its value: its key, its record header and a batch header.
const RECORD_OVERHEAD_BYTES: f64 = 200.0;

/// The fetch configs of the extra reader that only verifies records. It measures no latency, so it uses large fetches to load the broker less.
const READER_FETCH_BYTES_MIN: i32 = 256 * 1024;
const READER_FETCH_WAIT_MS_MAX: i32 = 20;

/// When verifying a step's remaining records, give up after this long without progress. The final audit reads the rest.
const STALL_MAX: Duration = Duration::from_secs(5);

const TICK: Duration = Duration::from_millis(20);

/// What the audit needs to handle deleted records: the topics' retention configs, and what was verified during the load.
pub struct Scanning {
    /// The retention configs of each topic. None if the broker does not report the topic's configs.
    pub retention: Vec<Option<Retention>>,
    /// Which readers verify records during the load. None if retention is not expected to delete any of the run's records.
    pub verifier: Option<Verifier>,
    /// By topic: whether it may lose records to retention, and has no consumer to verify them.
    has_extra_reader: Vec<bool>,
    /// The verification results of all load steps so far, by topic.
    pub scans: Vec<Vec<Scan>>,
}

impl Scanning {
    pub fn new(cluster: &Cluster, topics: &[Arc<Topic>], plan: &LoadPlan, mode: AuditArg) -> Self {
        let describe = |topic: &Arc<Topic>| match mode {
            AuditArg::Full => retention_of(cluster, topic),
            AuditArg::Watermark | AuditArg::Off => None,
        };
        let retention: Vec<_> = topics.iter().map(describe).collect();
        let requested = plan.topic_settings.iter().cloned();
        let requested: Settings = requested.map(|(name, value)| (name, Some(value))).collect();
        let (bytes, time) = extent(plan);
        let may_delete = retention.iter().map(|described| {
            let rules = described.unwrap_or_else(|| Retention::of(&requested));
            rules.may_delete(bytes, time)
        });
        let may_delete: Vec<bool> = may_delete.collect();
        let is_unread = |(part, may_delete): (&LoadPlan, &bool)| {
            *may_delete && part.producers > 0 && part.readings() == 0
        };
        let has_extra_reader: Vec<bool> =
            plan.of_topics().zip(&may_delete).map(is_unread).collect();
        let verifier = if !has_extra_reader.contains(&true) {
            Verifier::Consumers
        } else {
            Verifier::ExtraReader
        };
        Self {
            retention,
            verifier: (mode == AuditArg::Full && may_delete.contains(&true)).then_some(verifier),
            has_extra_reader,
            scans: topics.iter().map(|_| Vec::new()).collect(),
        }
    }

    /// Reads the topics' retention configs again, in case they changed during the run. The audit then accepts deleted records if either the old or
    /// the new configs explain them.
    pub fn describe_again(&mut self, cluster: &Cluster, topics: &[Arc<Topic>]) {
        for (rules, topic) in self.retention.iter_mut().zip(topics) {
            let now = retention_of(cluster, topic);
            *rules = rules.iter().copied().chain(now).reduce(Retention::or);
        }
    }
}

fn retention_of(cluster: &Cluster, topic: &Topic) -> Option<Retention> {
    let settings = cluster.topic_settings(&topic.name).ok()?;
    settings
        .contains_key("retention.ms")
        .then(|| Retention::of(&settings))
}

/// Upper bounds on the bytes that one partition receives, and on the time until the audit has read them back.
fn extent(plan: &LoadPlan) -> (u64, Duration) {
    if plan.backlog.is_some() || plan.offer.search().is_some() {
        return (u64::MAX, OPEN_ENDED_DURATION);
    }
    let message_bytes = plan.mean_message_bytes();
    let record_bytes = message_bytes + RECORD_OVERHEAD_BYTES;
    let bytes_per_s = |rate: &Rate| match *rate {
        Rate::Bytes(bytes) => bytes as f64 / message_bytes * record_bytes,
        Rate::Records(per_s) => per_s * record_bytes,
        Rate::Max | Rate::PercentOfMax(_) => BYTES_PER_S_MAX,
    };
    let (rates, step) = (plan.offer.rates(), plan.warmup + plan.duration);
    let bytes = rates.iter().map(bytes_per_s).sum::<f64>() * step.as_secs_f64();
    // Double the time, because reading the records back may take as long as the load.
    let time = step.saturating_mul(2 * rates.len() as u32);
    (bytes as u64, time.saturating_add(OVERHEAD_DURATION))
}

impl Run<'_> {
    /// Plans how records are verified during a load step. `starts` holds the step's start offsets by topic and partition.
    pub(super) fn scan_plan(&self, starts: &[Vec<i64>]) -> ScanPlan {
        let mut plan = ScanPlan {
            topics: self.scanned_topics(),
            readers: Vec::new(),
        };
        if self.scanning.verifier == Some(Verifier::ExtraReader) {
            let limits = FetchLimits {
                response_bytes_min: READER_FETCH_BYTES_MIN,
                wait_ms_max: READER_FETCH_WAIT_MS_MAX,
                ..self.plan.fetch.of_audit()
            };
            let topics = self
                .topics
                .iter()
                .zip(starts)
                .zip(&self.scanning.has_extra_reader);
            for ((topic, starts), _) in topics.filter(|(_, has_reader)| **has_reader) {
                let ranges: Vec<_> = starts.iter().map(|start| (*start, i64::MAX)).collect();
                let readers = plans(topic, 1, &ranges, limits).into_iter();
                plan.readers.extend(readers.map(ReadPlan::scanned));
            }
        }
        plan
    }

    fn scanned_topics(&self) -> Vec<ScannedTopic> {
        let topics = self.topics.iter().zip(&self.scanning.retention);
        topics
            .filter(|_| self.scanning.verifier.is_some())
            .map(|(topic, retention)| ScannedTopic {
                name: topic.name.clone(),
                partition_count: topic.leaders.len(),
                is_compacted: retention.is_some_and(|rules| rules.is_compacted),
            })
            .collect()
    }

    pub(super) fn keep_scans(&mut self, scans: Vec<Scan>) {
        for scan in scans {
            if let Some(place) = self.topics.iter().position(|of| of.name == scan.topic()) {
                self.scanning.scans[place].push(scan);
            }
        }
    }

    /// Verifies the records that no reader reached during the last step, before the next step's writes make retention delete them. `starts`
    /// holds that step's start offsets.
    pub(super) fn scan_rest(&mut self, starts: &[Vec<i64>]) {
        if self.scanning.verifier.is_none() || self.interrupt.is_asked() {
            return;
        }
        // Ignore an unreachable broker here. If it stays down, the final audit reports that.
        let Ok(ends) = self.end_offsets() else {
            return;
        };
        let mut rests = Vec::new();
        for (place, topic) in self.topics.iter().enumerate() {
            let offsets = starts[place].iter().zip(&ends[place]);
            let mut ranges: Vec<_> = offsets.map(|(start, end)| (*start, *end)).collect();
            for scan in &self.scanning.scans[place] {
                if let Some((start, _)) = ranges.get_mut(scan.partition()) {
                    *start = scan.next_offset().max(*start);
                }
            }
            rests.extend(plans(
                topic,
                self.readers(),
                &ranges,
                self.plan.fetch.of_audit(),
            ));
        }
        let following = Following {
            run: self.id,
            clock: self.clock,
            live: Arc::default(),
            begun: Arc::default(),
            scans: Arc::new(Scans::new(self.id, &self.scanned_topics())),
        };
        let live = &following.live;
        thread::scope(|scope| {
            let read = |plan: ReadPlan| {
                scope.spawn(|| tail(plan.scanned(), &following, &Assigned, &|| live.is_stopped()))
            };
            let readers: Vec<_> = rests.into_iter().map(read).collect();
            let (mut read_before, mut advanced_at) = (0, Instant::now());
            while !readers.iter().all(|reader| reader.is_finished()) {
                thread::sleep(TICK);
                let read = live.totals().passed_records();
                if read > read_before {
                    (read_before, advanced_at) = (read, Instant::now());
                }
                if self.interrupt.is_asked() || advanced_at.elapsed() > STALL_MAX {
                    live.stop();
                }
            }
        });
        self.keep_scans(following.scans.started());
    }
}
