//! The definitions of all topic configs. `docs/config-reference.md` is generated from them.

use super::check::{Check, parse_int};
use super::setting::{Setting, Synonym};
use super::share_settings::DEAD_LETTER_ENABLE;
use super::throttled_replicas;
use crate::model::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use crate::model::mirror::{MIRROR_CONFIG, MirrorConfig};

pub(super) const COMPRESSION_TYPES: Check =
    Check::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]);
pub(super) const GZIP_LEVELS: Check = Check::Form(|raw| match parse_int(raw)? {
    -1 | 1..=9 => Ok(()),
    _ => Err("must be from 1 to 9, or -1 for the default".into()),
});
pub(super) const LZ4_LEVELS: Check = Check::Between(1, 17);
pub(super) const ZSTD_LEVELS: Check = Check::Between(-131_072, 22);

/// The allowed range of `max.decompressed.message.bytes`. It starts at the broker's fixed limit, `DECOMPRESSED_BATCH_BYTES_MAX`, because a
/// lower value would not be enforced. The upper bound is Kafka's.
pub(super) const DECOMPRESSED_SIZES: Check =
    Check::Between(DECOMPRESSED_BATCH_BYTES_MAX as i64, 2_147_483_639);

/// Every topic config that Kafka 4.4 describes, plus Corelog's own, sorted by name. A value without effect is still accepted, unless a user
/// would rely on it for a guarantee. The reason is that MirrorMaker 2 drops all configs of a topic if one is refused.
pub const TOPIC_SETTINGS: &[Setting] = &[
    topic(Setting::list("cleanup.policy", "delete"))
        .check(Check::ElementsOf(&["compact", "delete"]))
        .synonyms(&[Synonym::of("log.cleanup.policy")])
        .doc(
            "What happens to old records. With delete, whole segments are removed by age and \
             size. With compact, the latest record of each key is kept, and records without a key \
             are rejected. Both can be combined. An empty list keeps everything.",
        ),
    topic(Setting::int("compression.gzip.level", "-1"))
        .check(GZIP_LEVELS)
        .synonyms(&[Synonym::of("compression.gzip.level")])
        .doc(
            "Level at which the broker recompresses with compression.type=gzip: 1 to 9, or -1 for \
             the codec's default.",
        ),
    topic(Setting::int("compression.lz4.level", "9"))
        .check(LZ4_LEVELS)
        .synonyms(&[Synonym::of("compression.lz4.level")])
        .doc(
            "Level at which the broker recompresses with compression.type=lz4. As in \
             Kafka, 9 selects the fast compressor.",
        ),
    topic(Setting::string("compression.type", "producer"))
        .check(COMPRESSION_TYPES)
        .synonyms(&[Synonym::of("compression.type")])
        .doc(
            "Codec of stored batches: gzip, snappy, lz4, zstd, uncompressed or producer. The \
             leader recompresses a batch only if the producer used a different codec. With \
             producer, every batch is stored as it was sent.",
        ),
    topic(Setting::int("compression.zstd.level", "3"))
        .check(ZSTD_LEVELS)
        .synonyms(&[Synonym::of("compression.zstd.level")])
        .doc("Level at which the broker recompresses with compression.type=zstd."),
    Setting::string(MIRROR_CONFIG, "")
        .check(Check::Form(|raw| match raw.parse::<MirrorConfig>() {
            Err(error) if !raw.is_empty() => Err(error.to_string()),
            _ => Ok(()),
        }))
        .doc(
            "State and source of a mirror topic. Only corelog mirror sets it, and it can be \
             deleted after the promotion. Kafka has no such config.",
        ),
    topic(Setting::string("corelog.record.validation", "full"))
        .check(Check::OneOf(&["full", "header"]))
        .synonyms(&[Synonym::of("corelog.record.validation")])
        .doc(
            "How compressed batches are validated before the append. With full, the broker \
             decompresses the batch and checks its records. With header, it checks only the \
             header and CRC, which saves CPU but lets malformed records reach consumers. \
             Uncompressed batches, recompressed batches and batches for compacted topics are \
             always fully validated. Kafka has no such config.",
        ),
    topic(Setting::long("delete.retention.ms", "86400000"))
        .at_least(0)
        .ms()
        .synonyms(&[Synonym::of("log.cleaner.delete.retention.ms")])
        .doc(
            "Time for which compaction keeps a tombstone, counted from the first compaction that \
             sees it.",
        ),
    topic(Setting::boolean(DEAD_LETTER_ENABLE, "false"))
        .doc("Whether share groups may write their dead letters to this topic."),
    topic(Setting::long("file.delete.delay.ms", "60000"))
        .at_least(0)
        .ms()
        .synonyms(&[Synonym::of("log.segment.delete.delay.ms")])
        .doc(
            "Time for which a deleted segment's files remain, renamed to .deleted, before they \
             are removed. The delay is shortened while the disk guard rejects produce requests.",
        ),
    topic(Setting::long("flush.messages", "9223372036854775807"))
        .at_least(1)
        .synonyms(&[Synonym::of("log.flush.interval.messages")])
        .doc(
            "Number of records after which a partition is synced with fdatasync. With 1, every \
             acknowledgement waits for a sync; concurrent acknowledgements share one sync.",
        ),
    topic(Setting::long("flush.ms", "1000"))
        .at_least(0)
        .ms()
        .synonyms(&[Synonym::of("log.flush.interval.ms")])
        .doc(
            "Maximum time until written records are synced with fdatasync in the background. \
             Kafka's default is never. See log.flush.interval.ms.",
        ),
    topic(Setting::boolean("flush.only.replica", "true"))
        .synonyms(&[Synonym::of("log.flush.only.replica")])
        .doc(
            "Whether a leader that is alone in the ISR syncs a batch with acks=all before it \
             acknowledges the batch. If false, a power loss can take such batches, as in Kafka. \
             write.caching=true implies false. Kafka has no such config.",
        ),
    topic(Setting::list("follower.replication.throttled.replicas", ""))
        .check(Check::Form(throttled_replicas::check))
        .doc(
            "Followers to which follower.replication.throttled.rate applies while they are out of \
             sync: a list of PARTITION:BROKER pairs, or * for all.",
        ),
    topic(Setting::int("index.interval.bytes", "4096"))
        .at_least(0)
        .bytes()
        .synonyms(&[Synonym::of("log.index.interval.bytes")])
        .doc("Approximate number of log bytes between two entries of the offset index."),
    topic(Setting::list("leader.replication.throttled.replicas", ""))
        .check(Check::Form(throttled_replicas::check))
        .doc(
            "Leaders to which leader.replication.throttled.rate applies while they send to a \
             follower that is out of sync: a list of PARTITION:BROKER pairs, or * for all.",
        ),
    topic(Setting::long("local.retention.bytes", "-2"))
        .at_least(-2)
        .bytes()
        .synonyms(&[Synonym::of("log.local.retention.bytes")])
        .doc(
            "With remote.storage.enable, the local size of a partition above which its oldest \
             uploaded segments are removed from disk. -2 means retention.bytes, and -1 no limit.",
        ),
    topic(Setting::long("local.retention.ms", "-2"))
        .at_least(-2)
        .ms()
        .synonyms(&[Synonym::of("log.local.retention.ms")])
        .doc(
            "With remote.storage.enable, an uploaded segment is removed from disk when its newest \
             record is older than this. An active segment of that age is rolled first. -2 means \
             retention.ms, and -1 no limit.",
        ),
    topic(Setting::long(
        "max.compaction.lag.ms",
        "9223372036854775807",
    ))
    .at_least(1)
    .ms()
    .synonyms(&[Synonym::of("log.cleaner.max.compaction.lag.ms")])
    .doc(
        "Maximum time for which a record stays ineligible for compaction. The active segment \
             of a compacted topic is rolled at this age.",
    ),
    topic(Setting::int("max.decompressed.message.bytes", "67108864"))
        .bytes()
        .check(DECOMPRESSED_SIZES)
        .synonyms(&[Synonym::of("max.decompressed.message.bytes")])
        .doc(
            "Maximum decompressed size of a batch that the broker has to decompress. A higher value \
             has no effect. In Kafka the limit applies to each record, and defaults to 2147483639.",
        ),
    topic(Setting::int("max.message.bytes", "1048588"))
        .at_least(0)
        .bytes()
        .synonyms(&[Synonym::of("message.max.bytes")])
        .doc("Maximum size of a record batch, both as produced and after recompression."),
    topic(Setting::long("message.timestamp.after.max.ms", "3600000"))
        .at_least(0)
        .ms()
        .synonyms(&[Synonym::of("log.message.timestamp.after.max.ms")])
        .doc(
            "Maximum time by which a record's timestamp may be ahead of the broker's clock. \
             Ignored with LogAppendTime.",
        ),
    topic(Setting::long(
        "message.timestamp.before.max.ms",
        "9223372036854775807",
    ))
    .at_least(0)
    .ms()
    .synonyms(&[Synonym::of("log.message.timestamp.before.max.ms")])
    .doc(
        "Maximum time by which a record's timestamp may be behind the broker's clock. Ignored \
             with LogAppendTime.",
    ),
    topic(Setting::string("message.timestamp.type", "CreateTime"))
        .check(Check::OneOf(&["CreateTime", "LogAppendTime"]))
        .synonyms(&[Synonym::of("log.message.timestamp.type")])
        .doc(
            "Whether a record's timestamp is set by the producer (CreateTime) or by the broker \
             (LogAppendTime).",
        ),
    topic(Setting::double("min.cleanable.dirty.ratio", "0.5"))
        .check(Check::RatioUpTo1)
        .synonyms(&[Synonym::of("log.cleaner.min.cleanable.ratio")])
        .doc("Fraction of uncompacted bytes above which a log is compacted."),
    topic(Setting::long("min.compaction.lag.ms", "0"))
        .at_least(0)
        .ms()
        .synonyms(&[Synonym::of("log.cleaner.min.compaction.lag.ms")])
        .doc("Minimum time for which a record stays uncompacted."),
    topic(Setting::int("min.insync.replicas", "1"))
        .at_least(1)
        .synonyms(&[Synonym::of("min.insync.replicas")])
        .doc(
            "Minimum ISR size for accepting writes with acks=all and for advancing the high \
             watermark. It is capped at the replication factor. If it is not set anywhere, it is \
             2 for topics with three or more replicas, and otherwise 1.",
        ),
    topic(Setting::boolean("preallocate", "false"))
        .synonyms(&[Synonym::of("log.preallocate")])
        .doc("Has no effect, because Corelog always preallocates space in steps, in the background."),
    topic(Setting::long("remote.copy.lag.bytes", "-1"))
        .at_least(-1)
        .bytes()
        .synonyms(&[Synonym::of("log.remote.copy.lag.bytes")])
        .doc(
            "A sealed segment is uploaded once this many newer bytes follow it, or at the age of \
             remote.copy.lag.ms. -1 means the local retention size.",
        ),
    topic(Setting::long("remote.copy.lag.ms", "0"))
        .at_least(-1)
        .ms()
        .synonyms(&[Synonym::of("log.remote.copy.lag.ms")])
        .doc(
            "A sealed segment is uploaded once its newest record is this old, or after \
             remote.copy.lag.bytes. 0 means at once, and -1 the local retention time.",
        ),
    topic(Setting::boolean("remote.log.copy.disable", "false")).doc(
        "Stops uploads. What is in the remote store stays readable until it expires, and \
         local.retention.bytes and local.retention.ms no longer apply.",
    ),
    topic(Setting::boolean("remote.log.delete.on.disable", "false")).doc(
        "Allows remote.storage.enable to be switched off, which deletes the topic's objects. The \
         log then starts at the first segment that any replica has.",
    ),
    topic(Setting::boolean("remote.storage.enable", "false"))
        .doc(
            "Whether sealed segments are uploaded to the remote store. It needs \
             remote.log.storage.system.enable, and cannot be combined with compaction.",
        ),
    topic(Setting::long("retention.bytes", "-1"))
        .bytes()
        .synonyms(&[Synonym::of("log.retention.bytes")])
        .doc(
            "With cleanup.policy=delete, the partition size above which the oldest segments are \
             deleted. A negative value means no limit.",
        ),
    topic(Setting::long("retention.ms", "604800000"))
        .at_least(-1)
        .ms()
        .synonyms(&[
            Synonym::of("log.retention.ms"),
            Synonym::in_minutes("log.retention.minutes"),
            Synonym::in_hours("log.retention.hours"),
        ])
        .doc(
            "With cleanup.policy=delete, a segment is deleted when its newest record is older \
             than this. -1 means no limit. A timestamp in the future delays the deletion of its \
             segment and all later segments. An expired active segment is rolled first.",
        ),
    topic(Setting::int("segment.bytes", "1073741824"))
        .at_least(1024 * 1024)
        .bytes()
        .synonyms(&[Synonym::of("log.segment.bytes")])
        .doc("Size at which the active segment is rolled."),
    topic(Setting::int("segment.index.bytes", "10485760"))
        .at_least(4)
        .bytes()
        .synonyms(&[Synonym::of("log.index.size.max.bytes")])
        .doc(
            "Maximum size of a segment's offset index. A segment is rolled when its index is full.",
        ),
    topic(Setting::long("segment.jitter.ms", "0"))
        .at_least(0)
        .ms()
        .synonyms(&[
            Synonym::of("log.roll.jitter.ms"),
            Synonym::in_hours("log.roll.jitter.hours"),
        ])
        .doc("Maximum random time that is subtracted from segment.ms for each segment."),
    topic(Setting::long("segment.ms", "604800000"))
        .at_least(1)
        .ms()
        .synonyms(&[
            Synonym::of("log.roll.ms"),
            Synonym::in_hours("log.roll.hours"),
        ])
        .doc(
            "Maximum time span of a segment, by record timestamps: a batch that is this much \
             newer than the segment's first batch starts a new segment. For records without \
             timestamps, the wall clock is used. Only an append causes this roll.",
        ),
    topic(Setting::boolean("unclean.leader.election.enable", "false"))
        .synonyms(&[Synonym::of("unclean.leader.election.enable")])
        .doc(
            "Whether an out-of-sync replica may become leader when no in-sync or eligible replica \
             is left. Such an election can lose acknowledged records.",
        ),
    topic(Setting::boolean("write.caching", "false")).doc(
        "Whether a batch is acknowledged as soon as it is in the memory of the replicas that acks requires. It is written within flush.ms, \
         and a killed broker loses what it had not written. Internal topics and flush.messages=1 ignore it. Kafka has no such config.",
    ),
];

const fn topic(setting: Setting) -> Setting {
    setting.online()
}

pub fn topic_setting(name: &str) -> Option<&'static Setting> {
    let found = TOPIC_SETTINGS.binary_search_by(|setting| setting.name.cmp(name));
    found.ok().map(|index| &TOPIC_SETTINGS[index])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker_table::broker_setting;

    #[test]
    fn every_default_passes_its_own_check() {
        for setting in TOPIC_SETTINGS {
            let default = setting.default.expect(setting.name);
            assert_eq!(setting.check_value(default), Ok(()), "{}", setting.name);
        }
    }

    #[test]
    fn the_table_is_sorted_by_name_and_every_config_is_documented() {
        assert!(TOPIC_SETTINGS.is_sorted_by(|a, b| a.name < b.name));
        for setting in TOPIC_SETTINGS {
            assert!(setting.doc.ends_with('.'), "{}", setting.name);
            assert_eq!(
                setting.is_read_only(),
                setting.name == MIRROR_CONFIG,
                "{}",
                setting.name
            );
        }
    }

    #[test]
    fn a_topic_default_equals_the_default_of_its_broker_synonym() {
        for setting in TOPIC_SETTINGS {
            let synonyms = setting.synonyms.iter();
            let inherited = synonyms.filter_map(|synonym| {
                let broker = broker_setting(synonym.name).expect(synonym.name);
                assert!(
                    synonym.factor != 1 || broker.value_type == setting.value_type,
                    "{}",
                    setting.name
                );
                let default = broker.default?;
                Some(match synonym.factor {
                    1 => default.to_owned(),
                    factor => (default.parse::<i64>().unwrap() * factor).to_string(),
                })
            });
            let inherited: Vec<String> = inherited.collect();
            assert!(
                inherited
                    .iter()
                    .all(|value| Some(value.as_str()) == setting.default),
                "{}",
                setting.name
            );
        }
    }
}
