//! What a topic of the source accepts from a producer.

use corelog_base::model::TimestampMs;
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::record::Codec;
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::records::Record;

use crate::wire::topics::Configs;

/// The most uncompressed bytes in a batch of several records.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// An upper bound on what a record or one of its headers needs besides its own bytes.
const RECORD_OVERHEAD_BYTES: usize = 36;

/// The first version of Produce that allows zstd (Kafka 2.1).
const ZSTD_VERSION: i16 = 7;

/// From this version of Produce on (Kafka 2.8), an old `message.format.version` may have no effect.
const FORMAT_IGNORED_VERSION: i16 = 9;

/// Kafka 3.6 split this config into a limit for each direction.
const DIFFERENCE: &str = "message.timestamp.difference.max.ms";

/// A config's name and value.
type Limit = (&'static str, i64);

#[derive(Clone)]
pub(super) struct Limits {
    batch_bytes: Option<Limit>,
    before_ms: Option<Limit>,
    after_ms: Option<Limit>,
    is_compacted: bool,
    /// `message.format.version`, if it has no producer ids.
    old_format: Option<String>,
    /// The codec to which the source converts every batch.
    codec: Option<Codec>,
    has_zstd: bool,
}

/// An upper bound on the record's size in a batch.
pub(super) fn size_bytes(record: &Record<'_>) -> usize {
    let fields = record
        .headers
        .iter()
        .map(|(name, value)| (Some(name), value));
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let fields = fields.chain([(record.key, record.value)]);
    fields
        .map(|(key, value)| length(key) + length(value) + RECORD_OVERHEAD_BYTES)
        .sum()
}

pub(super) fn push(batch: &mut BatchBuilder, record: &Record<'_>) {
    let headers: Vec<_> = record.headers.iter().collect();
    batch.push_with_binary_names(record.timestamp, record.key, record.value, &headers);
}

impl Limits {
    pub(super) fn new(configs: &Configs, produce_version: i16) -> Self {
        let text = |name: &str| configs.get(name).map_or("", |(value, _)| value);
        let limit = |name: &'static str| {
            Some((
                name,
                text(name)
                    .parse::<i64>()
                    .ok()
                    .filter(|value| *value != i64::MAX)?,
            ))
        };
        let time_limit = |name| {
            limit(name)
                .or(limit(DIFFERENCE))
                .filter(|_| text("message.timestamp.type") != "LogAppendTime")
        };
        let format = text("message.format.version");
        let is_format =
            |prefixes: &[&str]| prefixes.iter().any(|prefix| format.starts_with(prefix));
        let has_format = produce_version < FORMAT_IGNORED_VERSION;
        let sizes = [limit("max.message.bytes"), limit("segment.bytes")];
        Self {
            batch_bytes: sizes.into_iter().flatten().min_by_key(|(_, bytes)| *bytes),
            before_ms: time_limit("message.timestamp.before.max.ms"),
            after_ms: time_limit("message.timestamp.after.max.ms"),
            is_compacted: text("cleanup.policy").contains("compact"),
            old_format: (has_format && is_format(&["0.8", "0.9", "0.10"]))
                .then(|| format.to_owned()),
            codec: match text("compression.type") {
                "uncompressed" => Some(Codec::None),
                name => Codec::ALL.into_iter().find(|codec| codec.name() == name),
            },
            has_zstd: produce_version >= ZSTD_VERSION && !is_format(&["0.", "1.", "2.0"]),
        }
    }

    pub(super) fn is_compacted(&self) -> bool {
        self.is_compacted
    }

    fn batch_bytes_max(&self) -> usize {
        self.batch_bytes
            .map_or(usize::MAX, |(_, bytes)| bytes as usize)
    }

    /// The most uncompressed bytes in a batch of several records. It leaves room for a codec that
    /// makes its input larger.
    pub(super) fn packed_bytes_max(&self) -> usize {
        self.batch_bytes_max().min(BATCH_BYTES_MAX) / 10 * 9
    }

    /// Builds the batch with `preferred`, or with another codec if only that makes it acceptable.
    /// If none does, the error has the smallest result.
    pub(super) fn build(
        &self,
        mut batch: BatchBuilder,
        preferred: Codec,
    ) -> Result<Vec<u8>, Vec<u8>> {
        let any = [
            preferred,
            Codec::Lz4,
            Codec::Zstd,
            Codec::Gzip,
            Codec::Snappy,
        ];
        let allowed = any
            .into_iter()
            .filter(|codec| self.has_zstd || *codec != Codec::Zstd);
        let mut smallest = Vec::new();
        for codec in self
            .codec
            .map_or_else(|| allowed.collect(), |codec| vec![codec])
        {
            batch = batch.codec(codec);
            let built = batch.build();
            if built.len() <= self.batch_bytes_max() {
                return Ok(built);
            }
            if smallest.is_empty() || built.len() < smallest.len() {
                smallest = built;
            }
        }
        Err(smallest)
    }

    /// The config for which the source would refuse the record, and what about the record.
    pub(super) fn refusal(
        &self,
        record: &Record<'_>,
        now: TimestampMs,
    ) -> Option<(&'static str, String)> {
        if let Some(format) = &self.old_format {
            return Some((
                "message.format.version",
                format!("needs a newer format than {format}"),
            ));
        }
        if self.is_compacted && record.key.is_none() {
            return Some((
                "cleanup.policy",
                "has no key, which compaction needs".to_owned(),
            ));
        }
        let age_ms = now.0.saturating_sub(record.timestamp.0);
        for (limit, distance_ms, side) in [
            (self.before_ms, age_ms, "past"),
            (self.after_ms, age_ms.saturating_neg(), "future"),
        ] {
            if let Some((name, limit_ms)) = limit
                && distance_ms > limit_ms
                && record.timestamp != TimestampMs::NONE
            {
                return Some((
                    name,
                    format!(
                        "has a timestamp {distance_ms} ms in the {side}, and the limit is {limit_ms}"
                    ),
                ));
            }
        }
        let (name, limit_bytes) = self.batch_bytes?;
        if RECORD_BATCH_HEADER_BYTES + size_bytes(record) <= self.batch_bytes_max() / 10 * 9 {
            return None;
        }
        let mut batch = BatchBuilder::new();
        push(&mut batch, record);
        let needed = self.build(batch, Codec::None).err()?.len();
        Some((
            name,
            format!("needs a batch of {needed} bytes, and the limit is {limit_bytes}"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use corelog_base::record::DecompressionLimits;
    use corelog_base::record::records::RecordReader;

    use super::*;
    use crate::wire::topics::Origin;

    /// The config that refuses a record without a key, of 5,000 equal bytes, at time 1,000.
    fn refusal(configs: &[(&str, &str)], timestamp: i64) -> Option<&'static str> {
        let configs = configs
            .iter()
            .map(|&(name, value)| (name.into(), (value.into(), Origin::Topic)));
        let batch = BatchBuilder::new()
            .record(TimestampMs(timestamp), None, Some(&[0; 5000]))
            .build();
        let mut reader = RecordReader::new(&batch, DecompressionLimits::WIDEST).unwrap();
        let record = reader.next_record().unwrap().unwrap();
        Some(
            Limits::new(&configs.collect(), 7)
                .refusal(&record, TimestampMs(1000))?
                .0,
        )
    }

    #[test]
    fn timestamps_are_judged_by_the_config_of_the_sources_version() {
        let (old, after) = ((DIFFERENCE, "100"), "message.timestamp.after.max.ms");
        assert_eq!(
            [0, 950, 2000, -1].map(|time| refusal(&[old], time)),
            [Some(DIFFERENCE), None, Some(DIFFERENCE), None]
        );
        assert_eq!(refusal(&[old, (after, "5000")], 2000), None);
        assert_eq!(refusal(&[(after, "10")], 2000), Some(after));
        assert_eq!(
            refusal(&[old, ("message.timestamp.type", "LogAppendTime")], 0),
            None
        );
    }

    #[test]
    fn a_record_is_too_large_only_if_no_allowed_codec_makes_it_fit() {
        let size = ("max.message.bytes", "1000");
        assert_eq!(refusal(&[size], 0), None);
        assert_eq!(
            refusal(&[size, ("compression.type", "uncompressed")], 0),
            Some(size.0)
        );
        assert_eq!(
            refusal(&[size, ("segment.bytes", "62")], 0),
            Some("segment.bytes")
        );
    }

    #[test]
    fn compaction_and_an_old_format_refuse_records() {
        for config in [
            ("cleanup.policy", "compact,delete"),
            ("message.format.version", "0.10.2-IV0"),
        ] {
            assert_eq!(refusal(&[config], 0), Some(config.0));
        }
    }
}
