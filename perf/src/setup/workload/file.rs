//! A workload file in the OpenMessaging Benchmark's form.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::class::Class;
use super::keys::{Keys, OuterKeys};
use super::{Backlog, Workload, size_distribution};
use crate::input::quantity::Rate;
use crate::input::settings_file::{self, Count, FileError, Number};
use crate::load::keys::KeyDistributor;
use crate::load::payload::Payload;
use crate::setup::load_file::LoadFile;

/// The OpenMessaging Benchmark's default warm-up.
const WARMUP_DEFAULT: Duration = Duration::from_secs(60);

impl Workload {
    pub fn read(path: &Path) -> Result<Self, FileError> {
        Self::parse(path, &settings_file::read(path)?)
    }

    fn parse(path: &Path, text: &str) -> Result<Self, FileError> {
        let file = &path.display().to_string();
        if let Some(load) = LoadFile::parse(file, text)? {
            return Self::of_load_file(path, &load);
        }
        let keys: Keys = settings_file::parse(file, text)?;
        if keys.classes.is_some() {
            return Self::of_classes(file, settings_file::parse(file, text)?, path);
        }
        keys.check_for_file(file)?;
        Self::of(file, &keys, path)
    }

    pub(super) fn of_classes(file: &str, outer: OuterKeys, path: &Path) -> Result<Self, FileError> {
        let (mut classes, mut bytes_per_s) = (Vec::new(), 0.0);
        for (number, mut keys) in (1..).zip(outer.classes) {
            let entry = &format!("{file}: classes, entry {number}");
            keys.check_for_class(entry)?;
            let class = Class::of(entry, &keys)?;
            keys.producer_rate = None;
            let mut shape = Self::of(entry, &keys, path)?;
            if !keys.names_payload() {
                (shape.payload, shape.is_payload_default) = (Payload::default(), true);
            }
            bytes_per_s += class.records_per_s
                * shape
                    .size_mix
                    .as_ref()
                    .map_or(shape.message_size as f64, |mix| mix.mean_bytes());
            classes.push((shape, class));
        }
        let Some((first, _)) = classes
            .iter()
            .find(|(_, class)| class.records_per_s > 0.0)
            .cloned()
        else {
            return Err(FileError::NotSupported {
                file: file.to_owned(),
                key: "classes".to_owned(),
                reason: "has no traffic: one class needs a producerRate above 0".to_owned(),
            });
        };
        Ok(Self {
            name: outer.name.unwrap_or_else(|| first.name.clone()),
            producer_rate: Some(Rate::Bytes((bytes_per_s.round() as u64).max(1))),
            warmup: outer.warmup_duration_minutes.map(minutes).or(first.warmup),
            test_duration: outer.test_duration_minutes.map(minutes),
            not_applied: classes
                .iter()
                .flat_map(|(shape, _)| shape.not_applied.clone())
                .collect(),
            classes,
            ..first
        })
    }

    fn of(file: &str, keys: &Keys, path: &Path) -> Result<Self, FileError> {
        let needed = |key, count: Option<Count>| {
            let file = file.to_owned();
            count
                .map(|count| count.0)
                .ok_or(FileError::Missing { file, key })
        };
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let mut not_applied = Vec::new();
        let size_mix = size_distribution::read(file, keys, &mut not_applied)?;
        let is_mixed = size_mix.is_some();
        let (payload, backlog) = (payload(keys, path, is_mixed), backlog(keys));
        let has_file = matches!(payload, Payload::File(_));
        let is_not_random = has_file || (is_mixed && !keys.is_randomized());
        for (is_unused, note) in [
            (
                is_mixed && keys.message_size.is_some(),
                "messageSize (messageSizeDistribution sets the sizes)",
            ),
            (
                !has_file && keys.payload_file.is_some(),
                "payloadFile (the payloads are generated)",
            ),
            (
                is_not_random && keys.random_bytes_ratio.is_some(),
                "randomBytesRatio (needs useRandomizedPayloads)",
            ),
            (
                is_not_random && keys.randomized_payload_pool_size.is_some(),
                "randomizedPayloadPoolSize (needs useRandomizedPayloads)",
            ),
            (
                backlog.is_none() && keys.backlog_drain_ratio.is_some(),
                "backlogDrainRatio (the file has no backlog)",
            ),
            (
                keys.backlog_producer_rate.is_some(),
                "backlogProducerRate (each step has one rate)",
            ),
            (
                keys.warmup_producer_rate.is_some(),
                "warmupProducerRate (each step has one rate)",
            ),
            (
                keys.warmup_producer_rate_separation_minutes.is_some(),
                "warmupProducerRateSeparationMinutes (each step has one rate)",
            ),
        ] {
            not_applied.extend(is_unused.then(|| note.to_owned()));
        }
        // Ignore `sampleRateMillis`, because the report's timeline always has one entry per second.
        let sample_rate = keys
            .sample_rate_millis
            .map(|_| "sampleRateMillis".to_owned());
        Ok(Self {
            not_applied,
            without_effect: Vec::from_iter(sample_rate),
            warnings: Vec::new(),
            name: keys.name.clone().unwrap_or_else(|| stem.into_owned()),
            topics: needed("topics", keys.topics)?,
            partitions_per_topic: needed("partitionsPerTopic", keys.partitions_per_topic)?,
            message_size: match &size_mix {
                Some(mix) => mix.mean_bytes().round() as u64,
                None => u64::from(needed("messageSize", keys.message_size)?),
            },
            is_payload_default: !is_mixed && !keys.names_payload(),
            classes: Vec::new(),
            size_mix,
            payload,
            key_distributor: key_distributor(file, keys)?,
            producers_per_topic: needed("producersPerTopic", keys.producers_per_topic)?,
            subscriptions_per_topic: needed("subscriptionsPerTopic", keys.subscriptions_per_topic)?,
            consumer_per_subscription: keys.consumer_per_subscription.map_or(1, |count| count.0),
            in_groups: true,
            producer_rate: keys
                .producer_rate
                .filter(|rate| rate.0 > 0.0)
                .map(|rate| Rate::records(rate.0)),
            warmup: Some(keys.warmup_duration_minutes.map_or(WARMUP_DEFAULT, minutes)),
            test_duration: keys.test_duration_minutes.map(minutes),
            backlog,
            batch_bytes: None,
        })
    }
}

/// The consumer backlog to build. In `consumerBacklogSizeGB`, a GB is 2^30 bytes, and the size is summed over all subscriptions.
fn backlog(keys: &Keys) -> Option<Backlog> {
    let bytes = (keys.consumer_backlog_size_gb?.0 * f64::from(1 << 30)).round() as u64;
    let drain_ratio = keys
        .backlog_drain_ratio
        .map_or(Backlog::DRAIN_RATIO_DEFAULT, |ratio| ratio.0);
    (bytes > 0).then_some(Backlog { bytes, drain_ratio })
}

fn minutes(Number(minutes): Number) -> Duration {
    Duration::from_secs_f64(minutes.min(1e6) * 60.0)
}

fn payload(keys: &Keys, path: &Path, is_mixed: bool) -> Payload {
    if let Some(Number(compression_ratio)) = keys.compression_ratio {
        return Payload::Text { compression_ratio };
    }
    let randomized = keys.is_randomized();
    match &keys.payload_file {
        // As in the OpenMessaging Benchmark, payloads are all zeros by default if the file has a `messageSizeDistribution`.
        _ if is_mixed && !randomized => Payload::Random {
            random_bytes_ratio: 0.0,
            pool_size: Payload::POOL_SIZE_DEFAULT,
        },
        Some(payload_file) if !randomized => Payload::File(beside(Path::new(payload_file), path)),
        _ => Payload::Random {
            random_bytes_ratio: keys
                .random_bytes_ratio
                .map_or(Payload::RANDOM_BYTES_RATIO_DEFAULT, |ratio| ratio.0),
            pool_size: keys
                .randomized_payload_pool_size
                .map_or(Payload::POOL_SIZE_DEFAULT, |count| count.0),
        },
    }
}

/// Looks for a payload file in the working directory, the workload file's directory, and that directory's parent. The OpenMessaging Benchmark's
/// own workloads name their payload files relative to that parent.
fn beside(payload_file: &Path, workload: &Path) -> PathBuf {
    let near = workload
        .ancestors()
        .skip(1)
        .take(2)
        .map(|directory| directory.join(payload_file));
    std::iter::once(payload_file.to_owned())
        .chain(near)
        .find(|candidate| candidate.is_file())
        .unwrap_or_else(|| payload_file.to_owned())
}

fn key_distributor(file: &str, keys: &Keys) -> Result<KeyDistributor, FileError> {
    let Some(name) = &keys.key_distributor else {
        return Ok(KeyDistributor::NoKey);
    };
    KeyDistributor::named(name).ok_or_else(|| FileError::Value {
        file: file.to_owned(),
        key: "keyDistributor".to_owned(),
        expected: KeyDistributor::NAMES,
        got: name.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(text: &str) -> Result<Workload, FileError> {
        Workload::parse(Path::new("load.yaml"), text)
    }

    const SHAPE: &str = "topics: 1\npartitionsPerTopic: 100\nmessageSize: 1024\nsubscriptionsPerTopic: 1\n\
                         producersPerTopic: 4\n";

    #[test]
    fn a_workload_file_of_the_openmessaging_benchmark_is_read_whole() {
        let text = format!(
            "name: 200k rate\n{SHAPE}useRandomizedPayloads: true\nrandomBytesRatio: 0.25\n\
             randomizedPayloadPoolSize: 100\nconsumerPerSubscription: 4\nproducerRate: 200000\n\
             consumerBacklogSizeGB: 0\ntestDurationMinutes: 5\nkeyDistributor: \"NO_KEY\"\n"
        );
        let load = workload(&text).unwrap();
        assert_eq!((load.name.as_str(), load.topics), ("200k rate", 1));
        assert_eq!((load.partitions_per_topic, load.message_size), (100, 1024));
        assert_eq!(
            load.payload,
            Payload::Random {
                random_bytes_ratio: 0.25,
                pool_size: 100
            }
        );
        assert_eq!(
            (load.producers_per_topic, load.consumer_per_subscription),
            (4, 4)
        );
        assert!(load.in_groups);
        assert_eq!(load.producer_rate, Some(Rate::Records(200_000.0)));
        assert_eq!(load.test_duration, Some(Duration::from_secs(300)));
        assert_eq!(load.warmup, Some(Duration::from_secs(60)));
    }

    #[test]
    fn a_workload_without_a_name_is_named_after_its_file() {
        assert_eq!(workload(SHAPE).unwrap().name, "load");
    }

    #[test]
    fn a_rate_of_zero_asks_for_a_search() {
        let text = format!("{SHAPE}producerRate: 0\n");
        assert_eq!(workload(&text).unwrap().producer_rate, None);
    }

    #[test]
    fn a_backlog_is_counted_in_powers_of_two_and_drained_whole_unless_the_file_says_otherwise() {
        let backlog = |lines: &str| workload(&format!("{SHAPE}{lines}")).unwrap().backlog;
        assert_eq!(backlog("consumerBacklogSizeGB: 0\n"), None);
        let expected = |drain_ratio| {
            Some(Backlog {
                bytes: 2 << 30,
                drain_ratio,
            })
        };
        assert_eq!(backlog("consumerBacklogSizeGB: 2\n"), expected(1.0));
        let ratio = "consumerBacklogSizeGB: 2\nbacklogDrainRatio: 0.9\n";
        assert_eq!(backlog(ratio), expected(0.9));
    }

    #[test]
    fn a_key_in_the_wrong_place_is_refused() {
        let message = |text: &str| workload(text).unwrap_err().to_string();
        assert_eq!(
            message(&format!("{SHAPE}replicationFactor: 3")),
            "load.yaml: replicationFactor is allowed only in a class"
        );
        assert_eq!(
            message("classes: [{testDurationMinutes: 1}]"),
            "load.yaml: classes, entry 1: testDurationMinutes is not allowed in a class"
        );
        assert!(message("topics: 1\nclasses: []").contains("unknown key 'topics'"));
    }

    #[test]
    fn unsupported_settings_are_refused_and_not_ignored() {
        let message = |line: &str| {
            workload(&format!("{SHAPE}{line}\n"))
                .unwrap_err()
                .to_string()
        };
        assert!(message("backlogDrainRatio: 2").contains("from 0 to 1"));
        assert!(message("keyDistributor: HOT").contains("NO_KEY"));
        assert!(message("randomBytesRatio: 50").contains("from 0 to 1"));
        assert!(message("partitionPerTopic: 1").contains("did you mean 'partitionsPerTopic'?"));
        assert_eq!(
            workload("topics: 1").unwrap_err().to_string(),
            "load.yaml: partitionsPerTopic is missing"
        );
    }
}
