//! `TopicConfig`: the parsed and validated configs of one topic.

use super::check::{parse_boolean, parse_double, parse_int, parse_list, parse_long};
use super::error::ConfigError;
use super::overrides::Overrides;
use super::topic_settings::{TOPIC_SETTINGS, topic_setting};
use super::topic_tiering::TopicTiering;

/// `cleanup.policy`. With neither flag set, the topic keeps all records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

/// The codec in which a topic stores its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// Keeps the codec that the producer used.
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    CreateTime,
    LogAppendTime,
}

/// How thoroughly the broker validates compressed batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordValidation {
    Full,
    Header,
}

/// The effective configs of one topic: its overrides applied to the broker's defaults, with every value parsed. A config that has no effect
/// in Corelog has no field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TopicConfig {
    pub cleanup_policy: CleanupPolicy,
    pub compression_gzip_level: i32,
    pub compression_lz4_level: i32,
    pub compression_type: CompressionType,
    pub compression_zstd_level: i32,
    pub delete_retention_ms: u64,
    pub file_delete_delay_ms: u64,
    /// `flush.messages`: fdatasync after this many records.
    pub flush_message_count: u64,
    pub flush_ms: u64,
    pub flush_only_replica: bool,
    pub index_interval_bytes: u64,
    pub max_compaction_lag_ms: u64,
    pub max_message_bytes: usize,
    pub message_timestamp_after_max_ms: u64,
    pub message_timestamp_before_max_ms: u64,
    pub message_timestamp_type: TimestampType,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: u64,
    /// `None`: `min.insync.replicas` is unset. See [`Self::min_in_sync_count`].
    pub min_insync_replica_count: Option<usize>,
    pub record_validation: RecordValidation,
    /// `retention.bytes`. `None` means no limit.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`. `None` means no limit.
    pub retention_ms: Option<u64>,
    pub segment_bytes: u64,
    pub segment_index_bytes: u64,
    pub segment_jitter_ms: u64,
    pub segment_ms: u64,
    pub tiering: TopicTiering,
    pub unclean_leader_election: bool,
    pub write_caching: bool,
}

impl TopicConfig {
    /// The value of `flush.messages` or `flush.ms` that means "never flush". It is Kafka's default for both.
    pub const NEVER: u64 = i64::MAX as u64;

    /// Applies a topic's overrides to the broker's defaults. The overrides were validated when they were stored, so an error means that a
    /// newer release stored an override that this release cannot parse.
    pub fn with_overrides(self, overrides: &Overrides) -> Result<Self, ConfigError> {
        let mut config = self.with_literal_overrides(overrides)?;
        // Tiered storage turns compaction off. The controller rejects a topic with both, but it does not know each broker's static defaults.
        config.cleanup_policy.compact &= !config.tiering.is_enabled;
        Ok(config)
    }

    pub(super) fn with_literal_overrides(
        mut self,
        overrides: &Overrides,
    ) -> Result<Self, ConfigError> {
        for (name, value) in overrides.iter() {
            check_topic_value(name, value)?;
            self.set(name, value)
                .map_err(|reason| ConfigError::invalid(name, value, reason))?;
        }
        Ok(self)
    }

    /// The age at which the active segment rolls. Compaction works only on sealed segments, so for a compacted topic `max.compaction.lag.ms`
    /// also limits this age, as in Kafka.
    pub fn roll_ms(&self) -> u64 {
        if self.cleanup_policy.compact {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }

    /// The effective `min.insync.replicas` of a partition with `replica_count` replicas.
    pub fn min_in_sync_count(&self, replica_count: usize) -> usize {
        let unset = if replica_count >= 3 { 2 } else { 1 };
        self.min_insync_replica_count
            .unwrap_or(unset)
            .min(replica_count)
    }

    /// Parses an already validated value into the field for the config `name`. A name without a field is ignored: that config has no effect,
    /// or is a list of throttled replicas, which `ThrottleSide::lists` reads from the overrides.
    pub(super) fn set(&mut self, name: &str, raw: &str) -> Result<(), String> {
        let raw = raw.trim();
        match name {
            "cleanup.policy" => {
                let has = |policy| parse_list(raw).any(|element| element == policy);
                self.cleanup_policy = CleanupPolicy {
                    delete: has("delete"),
                    compact: has("compact"),
                };
            }
            "compression.gzip.level" => self.compression_gzip_level = parse_int(raw)?,
            "compression.lz4.level" => self.compression_lz4_level = parse_int(raw)?,
            "compression.type" => {
                self.compression_type = match raw {
                    "uncompressed" => CompressionType::Uncompressed,
                    "gzip" => CompressionType::Gzip,
                    "snappy" => CompressionType::Snappy,
                    "lz4" => CompressionType::Lz4,
                    "zstd" => CompressionType::Zstd,
                    _ => CompressionType::Producer,
                };
            }
            "compression.zstd.level" => self.compression_zstd_level = parse_int(raw)?,
            "corelog.record.validation" => {
                self.record_validation = match raw {
                    "header" => RecordValidation::Header,
                    _ => RecordValidation::Full,
                };
            }
            "delete.retention.ms" => self.delete_retention_ms = unsigned(raw)?,
            "file.delete.delay.ms" => self.file_delete_delay_ms = unsigned(raw)?,
            "flush.messages" => self.flush_message_count = unsigned(raw)?,
            "flush.ms" => self.flush_ms = unsigned(raw)?,
            "flush.only.replica" => self.flush_only_replica = parse_boolean(raw)?,
            "index.interval.bytes" => self.index_interval_bytes = unsigned(raw)?,
            "max.compaction.lag.ms" => self.max_compaction_lag_ms = unsigned(raw)?,
            "max.message.bytes" => self.max_message_bytes = size(raw)?,
            "message.timestamp.after.max.ms" => {
                self.message_timestamp_after_max_ms = unsigned(raw)?
            }
            "message.timestamp.before.max.ms" => {
                self.message_timestamp_before_max_ms = unsigned(raw)?
            }
            "message.timestamp.type" => {
                self.message_timestamp_type = match raw {
                    "CreateTime" => TimestampType::CreateTime,
                    _ => TimestampType::LogAppendTime,
                };
            }
            "min.cleanable.dirty.ratio" => self.min_cleanable_dirty_ratio = parse_double(raw)?,
            "min.compaction.lag.ms" => self.min_compaction_lag_ms = unsigned(raw)?,
            "min.insync.replicas" => self.min_insync_replica_count = Some(size(raw)?),
            "retention.bytes" => self.retention_bytes = limit(raw)?,
            "retention.ms" => self.retention_ms = limit(raw)?,
            "segment.bytes" => self.segment_bytes = unsigned(raw)?,
            "segment.index.bytes" => self.segment_index_bytes = unsigned(raw)?,
            "segment.jitter.ms" => self.segment_jitter_ms = unsigned(raw)?,
            "unclean.leader.election.enable" => self.unclean_leader_election = parse_boolean(raw)?,
            "write.caching" => self.write_caching = parse_boolean(raw)?,
            "segment.ms" => self.segment_ms = unsigned(raw)?,
            _ => self.tiering.set(name, raw)?,
        }
        Ok(())
    }
}

impl Default for TopicConfig {
    /// The configs of a topic if neither the topic nor the broker sets any.
    fn default() -> Self {
        let mut config = Self {
            cleanup_policy: CleanupPolicy {
                delete: true,
                compact: false,
            },
            compression_gzip_level: 0,
            compression_lz4_level: 0,
            compression_type: CompressionType::Producer,
            compression_zstd_level: 0,
            delete_retention_ms: 0,
            file_delete_delay_ms: 0,
            flush_message_count: 0,
            flush_ms: 0,
            flush_only_replica: false,
            index_interval_bytes: 0,
            max_compaction_lag_ms: 0,
            max_message_bytes: 0,
            message_timestamp_after_max_ms: 0,
            message_timestamp_before_max_ms: 0,
            message_timestamp_type: TimestampType::CreateTime,
            min_cleanable_dirty_ratio: 0.0,
            min_compaction_lag_ms: 0,
            min_insync_replica_count: None,
            record_validation: RecordValidation::Full,
            retention_bytes: None,
            retention_ms: None,
            segment_bytes: 0,
            segment_index_bytes: 0,
            segment_jitter_ms: 0,
            segment_ms: 0,
            tiering: TopicTiering::default(),
            unclean_leader_election: false,
            write_caching: false,
        };
        for setting in TOPIC_SETTINGS {
            let default = setting.default.expect("every topic config has a default");
            config
                .set(setting.name, default)
                .expect("every default is valid");
        }
        Self {
            min_insync_replica_count: None,
            ..config
        }
    }
}

/// Validates the name and value of one topic config.
pub fn check_topic_value(name: &str, value: &str) -> Result<(), ConfigError> {
    let setting = topic_setting(name).ok_or_else(|| {
        ConfigError::unknown(name, TOPIC_SETTINGS.iter().map(|setting| setting.name))
    })?;
    setting.check_value(value)
}

fn unsigned(raw: &str) -> Result<u64, String> {
    u64::try_from(parse_long(raw)?).map_err(|_| "must not be negative".into())
}

fn size(raw: &str) -> Result<usize, String> {
    usize::try_from(parse_int(raw)?).map_err(|_| "must not be negative".into())
}

/// Parses a retention limit. A negative value means no limit, and becomes `None`.
fn limit(raw: &str) -> Result<Option<u64>, String> {
    Ok(u64::try_from(parse_long(raw)?).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overridden(entries: &[(&str, &str)]) -> Result<TopicConfig, ConfigError> {
        TopicConfig::default().with_overrides(&entries.iter().copied().collect())
    }

    #[test]
    fn the_defaults_match_kafka_except_for_flush_ms() {
        let config = TopicConfig::default();
        assert_eq!(
            config.cleanup_policy,
            CleanupPolicy {
                delete: true,
                compact: false
            }
        );
        assert_eq!(config.segment_bytes, 1 << 30);
        assert_eq!(config.max_message_bytes, 1_048_588);
        assert_eq!(config.retention_ms, Some(7 * 24 * 3_600_000));
        assert_eq!(config.retention_bytes, None);
        assert_eq!(config.flush_ms, 1000);
        assert_eq!(config.flush_message_count, TopicConfig::NEVER);
        assert_eq!(
            [1, 2, 3, 5].map(|it| config.min_in_sync_count(it)),
            [1, 1, 2, 2]
        );
    }

    /// Topic configs that have no field in `TopicConfig`, each with a value that Kafka accepts and that changes no guarantee in Corelog.
    const WITHOUT_EFFECT: [(&str, &str); 2] = [
        ("max.decompressed.message.bytes", "2147483639"),
        ("preallocate", "true"),
    ];

    #[test]
    fn a_value_that_changes_no_guarantee_is_accepted_without_effect() {
        assert_eq!(overridden(&WITHOUT_EFFECT), Ok(TopicConfig::default()));
    }

    /// A config that is not in `WITHOUT_EFFECT` must change a field of `TopicConfig`. Otherwise it would be ignored by mistake.
    #[test]
    fn every_setting_with_a_choice_changes_the_typed_view() {
        for setting in TOPIC_SETTINGS {
            // `ThrottleSide::lists` reads the throttled replicas from the overrides, `MirrorState` the mirror config, and share groups theirs.
            if WITHOUT_EFFECT.iter().any(|(name, _)| *name == setting.name)
                || setting.name.ends_with(".throttled.replicas")
                || setting.name == crate::model::mirror::MIRROR_CONFIG
                || setting.name == crate::config::share_settings::DEAD_LETTER_ENABLE
            {
                continue;
            }
            let other = match setting.name {
                "cleanup.policy" => "compact",
                "compression.gzip.level" | "compression.lz4.level" | "compression.zstd.level" => {
                    "5"
                }
                "compression.type" => "zstd",
                "corelog.record.validation" => "header",
                "flush.only.replica" => "false",
                "message.timestamp.type" => "LogAppendTime",
                "min.cleanable.dirty.ratio" => "0.75",
                "remote.log.copy.disable"
                | "remote.log.delete.on.disable"
                | "remote.storage.enable"
                | "unclean.leader.election.enable"
                | "write.caching" => "true",
                _ => "123456789",
            };
            let changed = overridden(&[(setting.name, other)]).unwrap();
            assert_ne!(changed, TopicConfig::default(), "{}", setting.name);
        }
    }

    #[test]
    fn minus_one_is_no_limit() {
        let config = overridden(&[("retention.ms", "-1"), ("retention.bytes", "77")]).unwrap();
        assert_eq!(
            (config.retention_ms, config.retention_bytes),
            (None, Some(77))
        );
    }

    #[test]
    fn an_empty_cleanup_policy_keeps_everything() {
        let policy = overridden(&[("cleanup.policy", "")])
            .unwrap()
            .cleanup_policy;
        assert_eq!(
            policy,
            CleanupPolicy {
                delete: false,
                compact: false
            }
        );
        let policy = overridden(&[("cleanup.policy", "compact,delete")])
            .unwrap()
            .cleanup_policy;
        assert_eq!(
            policy,
            CleanupPolicy {
                delete: true,
                compact: true
            }
        );
    }

    #[test]
    fn the_compaction_lag_rolls_only_a_compacted_topic() {
        let lag = ("max.compaction.lag.ms", "5000");
        assert_eq!(overridden(&[lag]).unwrap().roll_ms(), 7 * 24 * 3_600_000);
        assert_eq!(
            overridden(&[lag, ("cleanup.policy", "compact")])
                .unwrap()
                .roll_ms(),
            5000
        );
    }

    #[test]
    fn unsupported_values_are_rejected_with_the_reason() {
        let name = "max.decompressed.message.bytes";
        let error = overridden(&[(name, "1000")]).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("{name}=1000: must be from 67108864")),
            "{error}"
        );
    }

    #[test]
    fn compression_and_jitter_accept_the_values_that_kafka_accepts() {
        for (name, accepted, refused) in [
            (
                "compression.type",
                &["uncompressed", "snappy"],
                &["none", "GZIP", ""],
            ),
            ("compression.gzip.level", &["-1", "9"], &["0", "10", "-2"]),
            ("compression.lz4.level", &["1", "17"], &["0", "18", "x"]),
            (
                "compression.zstd.level",
                &["-131072", "22"],
                &["-131073", "23", ""],
            ),
            (
                "segment.jitter.ms",
                &["0", "9223372036854775807"],
                &["-1", "1.5", ""],
            ),
        ] {
            for value in accepted {
                assert!(overridden(&[(name, value)]).is_ok(), "{name}={value}");
            }
            for value in refused {
                assert!(overridden(&[(name, value)]).is_err(), "{name}={value}");
            }
        }
    }

    #[test]
    fn an_unknown_setting_is_refused_with_the_likely_name() {
        let error = overridden(&[("retention.mss", "1")]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "unknown config \"retention.mss\"; did you mean retention.ms?"
        );
    }
}
