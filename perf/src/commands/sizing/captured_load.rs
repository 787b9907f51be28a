//! Reads the load file or the capture that `--load` names, and takes the load's inputs from it.

use std::path::Path;
use std::rc::Rc;

use corelog_perf_engine::capture::{Capture, CapturedTopic, SCHEMA, SCHEMA_VERSION};
use corelog_sizing::defaults::{MESSAGE_BYTES, SEGMENT_BYTES};
use corelog_sizing::demand::{INGEST_BYTES_PER_S_MAX, TIME_S_MAX};
use corelog_sizing::groups::Groups;
use corelog_sizing::notation::{bytes, seconds};
use corelog_sizing::source::{Source, Sourced};
use corelog_sizing::topic_mix::TopicMix;
use serde::Deserialize;

use super::error::SizeError;
use super::load_flags::DemandArgs;
use super::measured_load::MeasuredLoad;
use crate::commands::capture::load_file_text;
use crate::input::text_file;
use crate::kafka::compression::Compression;
use crate::output::plural::counted;
use crate::setup::load_file::{LoadFile, NAME_IN_CAPTURE};

const PARTITIONS_MAX: u32 = 1_000_000;
const REPLICATION_FACTOR_MAX: u16 = 100;
/// Kafka's default `log.retention.check.interval.ms`, by which records can outlast their retention.
const RETENTION_CHECK_S: f64 = 300.0;

pub struct CapturedLoad {
    mix: Rc<TopicMix>,
    /// These two come only from a load file.
    peak_factor: Option<f64>,
    request_bytes: Option<f64>,
    /// What the capture lacks, and what the plan assumes instead.
    pub warnings: Vec<String>,
}

impl CapturedLoad {
    pub fn read(path: &Path, flags: &DemandArgs) -> Result<Self, SizeError> {
        let in_directory = ["capture.json", NAME_IN_CAPTURE].map(|name| path.join(name));
        let path = in_directory
            .into_iter()
            .find(|file| file.is_file())
            .unwrap_or_else(|| path.to_owned());
        let invalid = |reason: String| SizeError::Capture {
            path: path.clone(),
            reason,
        };
        if path.is_dir() {
            return Err(invalid(format!(
                "the directory has neither capture.json nor {NAME_IN_CAPTURE}"
            )));
        }
        let text = text_file::read(&path).map_err(|error| invalid(error.to_string()))?;
        let file = load_file(&path, &text)?;
        let mut capture = match &file {
            Some(file) => file.capture(|_| true),
            None => parse(&text).map_err(invalid)?,
        };
        let peak_factor = file.as_ref().and_then(|file| Some(file.peak_factor?.0));
        let flags = &DemandArgs {
            peak_factor: flags.peak_factor.or(peak_factor),
            ..flags.clone()
        };
        let has = |rate: fn(&CapturedTopic) -> Option<f64>| {
            capture.topics.values().any(|topic| rate(topic) > Some(0.0))
        };
        let (has_records, has_bytes) = (
            has(|topic| topic.traffic.records_per_s),
            has(|topic| topic.traffic.stored_bytes_per_s),
        );
        let lacks_bytes = capture
            .topics
            .values()
            .any(|topic| topic.traffic.stored_bytes_per_s.is_none());
        if lacks_bytes
            && !has_bytes
            && flags.ingest.is_none()
            && !(has_records && flags.message_size.is_some())
        {
            return Err(invalid("the byte rates are unknown; capture again with Read on the topics, or set --ingest or --message-size".to_owned()));
        }
        let record_bytes = flags.message_size.map_or(MESSAGE_BYTES, |size| size.0) as f64;
        let mut warnings = Vec::from_iter(match &file {
            Some(file) => missing_ratio(file).filter(|_| flags.compression_ratio.is_none()),
            None => changed_load_file(&path, &capture),
        });
        if flags.compression_ratio.is_none() && flags.batch_bytes.is_none() {
            warnings.extend(file.as_ref().and_then(ratio_of_small_batches));
        }
        warnings.extend(file.as_ref().and_then(assumed_producers));
        warnings.extend(gaps(&capture, file.as_ref(), flags, record_bytes));
        if !has_records && !has_bytes {
            warnings.insert(0, "The capture saw no traffic. Capture at a busy time, or set --ingest, which all partitions then share.".to_owned());
            for topic in capture
                .topics
                .values_mut()
                .filter(|_| flags.ingest.is_some())
            {
                topic.traffic = Default::default();
                topic.traffic.records_per_s = Some(topic.partitions.into());
            }
        }
        for topic in capture.topics.values_mut() {
            if let Some(rate) = earlier_bytes_per_s(topic) {
                topic.traffic.stored_bytes_per_s = Some(rate);
                topic.traffic.payload_bytes_per_s = Some(rate);
                topic.traffic.records_per_s = Some(rate / record_bytes);
            }
        }
        let mix = TopicMix::of(&capture, record_bytes);
        if !is_rate(mix.sum(|topic| topic.payload_bytes_per_s + topic.peak_bytes_per_s)) {
            return Err(invalid("its rates are too high".to_owned()));
        }
        Ok(Self {
            mix: Rc::new(mix),
            peak_factor,
            request_bytes: file.as_ref().and_then(LoadFile::request_bytes),
            warnings,
        })
    }

    /// The capture overrides the load of the reports.
    pub fn over(&self, of_reports: MeasuredLoad) -> MeasuredLoad {
        let mix = &self.mix;
        let (payload, stored) = (
            mix.sum(|topic| topic.payload_bytes_per_s).max(1.0),
            mix.log_bytes_per_s,
        );
        let compressed = mix
            .sum(|topic| topic.payload_bytes_per_s.min(topic.log_bytes_per_s))
            .max(1.0);
        let whole = |value: f64| {
            value
                .is_finite()
                .then(|| captured((value.round() as u64).max(1)))
        };
        let kept_bytes = mix.sum(|topic| topic.kept_s().unwrap_or(0.0) * topic.log_bytes_per_s);
        let kept_s =
            kept_bytes / mix.sum(|topic| topic.kept_s().map_or(0.0, |_| topic.log_bytes_per_s));
        MeasuredLoad {
            topics: Some(Rc::clone(mix)),
            ingest_bytes_per_s: whole(payload),
            message_bytes: whole(payload / mix.sum(|topic| topic.records_per_s)),
            compression_ratio: Some(captured(payload / compressed)),
            framing_factor: Some(captured((stored / compressed).max(1.0))),
            batch_bytes: whole(stored / mix.sum(|topic| topic.log_bytes_per_s / topic.batch_bytes)),
            request_bytes: (of_reports.request_bytes.filter(|_| of_reports.is_replay))
                .or_else(|| whole(self.request_bytes?)),
            consumers_per_group: (mix.consumers_per_group.and_then(whole)).or(of_reports
                .consumers_per_group
                .filter(|_| of_reports.is_replay)),
            peak_factor: self.peak_factor.or(mix.peak_factor).map(captured),
            readers: mix.readers.map(|count| captured(Groups::nearest(count))),
            replication_factor: Some(captured(mix.main_replication_factor())),
            retention_s: whole(kept_s.clamp(1.0, TIME_S_MAX as f64)),
            ..MeasuredLoad::default()
        }
    }
}

/// The lowest mean rate that explains a paused topic's size. A segment of each partition can be
/// older than the retention.
fn earlier_bytes_per_s(topic: &CapturedTopic) -> Option<f64> {
    let configs = &topic.configs;
    let segment_bytes = configs
        .segment_bytes
        .map_or(SEGMENT_BYTES as f64, |bytes| bytes.max(0) as f64);
    let retained = topic.size_bytes? as f64 - f64::from(topic.partitions) * segment_bytes;
    let kept_s = configs.retention_ms? as f64 / 1e3 + RETENTION_CHECK_S;
    (topic.is_paused() && retained > 0.0).then(|| retained / kept_s)
}

fn captured<T>(value: T) -> Sourced<T> {
    Sourced::new(value, Source::Capture)
}

fn is_rate(value: f64) -> bool {
    (0.0..=INGEST_BYTES_PER_S_MAX as f64).contains(&value)
}

/// None for a JSON file whose topics are not a list, which may be a `capture.json`.
fn load_file(path: &Path, text: &str) -> Result<Option<LoadFile>, SizeError> {
    let json = corelog_base::checked_json::value(text.as_bytes());
    let has_json_name = path.extension().is_some_and(|end| end == "json");
    if json.map_or(has_json_name, |json| !json["topics"].is_array()) {
        return Ok(None);
    }
    let file = LoadFile::parse(&path.display().to_string(), text)?;
    let beside = path.with_file_name("capture.json");
    match file {
        Some(file) => Ok(Some(file)),
        // The workload of a capture up to release 0.5.0 lacks the retention and the sizes.
        None if beside.is_file() => Err(SizeError::Capture {
            path: path.to_owned(),
            reason: format!(
                "not a load file; size the capture with --load {}",
                beside.display()
            ),
        }),
        None => Err(SizeError::Capture {
            path: path.to_owned(),
            reason: "not a capture, and not a load file, whose topics are a list such as \
                     [{name: orders, rate: 20MB/s, partitions: 12}]"
                .to_owned(),
        }),
    }
}

fn missing_ratio(file: &LoadFile) -> Option<String> {
    let mut topics = file.topics.iter();
    let topic = topics
        .find(|topic| topic.codec() != Compression::None && topic.compression_ratio.is_none())?;
    Some(format!(
        "The plan counts no saving for compressed topics without a compressionRatio, such as {}.",
        topic.name
    ))
}

/// A codec finds repetitions only within a batch. Names the busiest such topic.
fn ratio_of_small_batches(file: &LoadFile) -> Option<String> {
    let topics = file.topics.iter();
    let (topic, batch_bytes) = topics
        .filter_map(|topic| Some((topic, topic.small_compressed_batch_bytes()?)))
        .max_by_key(|(topic, _)| topic.bytes_per_s() as u64)?;
    Some(format!(
        "The batches of {} have only {}, which may compress far less than its compressionRatio. Measure the ratio with such batches.",
        topic.name,
        bytes(batch_bytes)
    ))
}

fn assumed_producers(file: &LoadFile) -> Option<String> {
    let mut topics = file.topics.iter();
    let topic = topics.find(|topic| topic.lingers_with_assumed_producers())?;
    Some(format!(
        "The plan assumes {} for {}. More producers fill smaller requests within linger.ms, so set producers.",
        counted(topic.producers() as u64, "producer"),
        topic.name
    ))
}

/// A user who changed the load file of a capture expects the plan to follow it.
fn changed_load_file(path: &Path, capture: &Capture) -> Option<String> {
    let beside = path.with_file_name(NAME_IN_CAPTURE);
    let text = text_file::read(&beside).ok()?;
    let is_changed = text.contains("\ntopics:") && text != load_file_text(capture);
    is_changed.then(|| {
        format!("The plan is for capture.json. {NAME_IN_CAPTURE} differs from it, so give that file to --load to size your changes.")
    })
}

fn parse(text: &str) -> Result<Capture, String> {
    let value = corelog_base::checked_json::value(text.as_bytes());
    let capture = value
        .and_then(Capture::deserialize)
        .map_err(|error| format!("not a capture: {error}"))?;
    if (capture.schema.as_str(), capture.schema_version) != (SCHEMA, SCHEMA_VERSION) {
        return Err(format!(
            "not a capture: expected the schema {SCHEMA} version {SCHEMA_VERSION}"
        ));
    }
    if capture.topics.is_empty() {
        return Err("the capture has no topics".to_owned());
    }
    match capture.topics.iter().find(|(_, topic)| !is_possible(topic)) {
        Some((name, _)) => Err(format!(
            "topic '{name}' has a count, rate or share that is missing or out of range"
        )),
        None => Ok(capture),
    }
}

fn is_possible(topic: &CapturedTopic) -> bool {
    let traffic = &topic.traffic;
    let rates = [
        traffic.records_per_s,
        traffic.batches_per_s,
        traffic.transactions_per_s,
        traffic.stored_bytes_per_s,
        traffic.payload_bytes_per_s,
        topic.offsets_per_s,
        topic.readers,
        topic.consumers_per_group,
    ];
    let hours = topic
        .history
        .iter()
        .flat_map(|history| &history.hourly_offsets_per_s);
    rates
        .iter()
        .chain(&topic.partition_offsets_per_s)
        .flatten()
        .chain(hours)
        .all(|rate| is_rate(*rate))
        && topic
            .hottest_partition_share
            .is_none_or(|share| (0.0..=1.0).contains(&share))
        && (1..=PARTITIONS_MAX).contains(&topic.partitions)
        && (1..=REPLICATION_FACTOR_MAX).contains(&topic.replication_factor)
}

fn gaps(
    capture: &Capture,
    file: Option<&LoadFile>,
    flags: &DemandArgs,
    record_bytes: f64,
) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut warn = |what: &str, lacks: &dyn Fn(&CapturedTopic) -> bool, instead: &str| {
        let names = Vec::from_iter(
            capture
                .topics
                .iter()
                .filter(|(_, topic)| lacks(topic))
                .map(|(name, _)| name),
        );
        let topics = match names[..] {
            [] => return,
            [name] => name.clone(),
            _ => format!("{} topics", names.len()),
        };
        warnings.push(format!("The {what} of {topics} is unknown. {instead}."));
    };
    let is_active = |topic: &CapturedTopic| topic.traffic.records_per_s > Some(0.0);
    let is_sized_as_it_is = |topic: &CapturedTopic| {
        let configs = &topic.configs;
        let is_unlimited = configs.retention_ms == Some(-1) && configs.retention_bytes < Some(0);
        !is_active(topic) || is_unlimited || configs.compacted == Some(true)
    };
    warn(
        "traffic",
        &|topic| topic.traffic.records_per_s.is_none(),
        "The plan lacks it, so capture again",
    );
    let assumed = format!(
        "The plan assumes records of {} (--message-size)",
        bytes(record_bytes)
    );
    warn(
        "byte rate",
        &|topic| is_active(topic) && topic.traffic.stored_bytes_per_s.is_none(),
        &assumed,
    );
    if flags.retention.is_none() {
        warn(
            "retention",
            &|topic| is_active(topic) && topic.configs.retention_ms.is_none(),
            "The plan assumes 7 days (--retention)",
        );
    }
    warn(
        "present size",
        &|topic| topic.size_bytes.is_none() && (file.is_none() || is_sized_as_it_is(topic)),
        "The plan lacks idle topics, and has 7 days of compacted and unlimited ones",
    );
    if flags.readers.is_none() {
        warn(
            "number of readers",
            &|topic| is_active(topic) && topic.readers.is_none(),
            "The plan assumes 1 (--readers)",
        );
    }
    let is_measured =
        file.is_none_or(|file| file.topics.iter().any(|topic| topic.measured.is_some()));
    if flags.peak_factor.is_none() && is_measured {
        let rate = file.map_or_else(
            || format!("captured {}", seconds(capture.seconds)),
            |_| "file".to_owned(),
        );
        let instead = format!("The plan has the rate of the {rate} (--peak-factor)");
        warn(
            "peak",
            &|topic| is_active(topic) && topic.history.is_none(),
            &instead,
        );
    }
    warn(
        "peak",
        &CapturedTopic::is_paused,
        "No records arrived during the capture, so the plan has only the lowest mean rate that explains the present size. Capture at a busy time",
    );
    warn(
        "remote size",
        &|topic| topic.configs.tiered == Some(true),
        "The plan counts the local size, or the captured rate over a limited retention, so it can omit remote records",
    );
    warnings
        .extend((!capture.complete).then(|| "The capture is partial: it ended early.".to_owned()));
    warnings.extend(
        capture
            .warnings
            .iter()
            .map(|warning| format!("From the capture: {warning}")),
    );
    warnings
}
