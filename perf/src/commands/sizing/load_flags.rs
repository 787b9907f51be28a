//! The flags of `size` that describe the load.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum, value_parser};
use corelog_sizing::defaults::{
    BATCH_BYTES, CACHED_S, CONSUMER_BYTES_PER_S, MESSAGE_BYTES, QUIET_GAP_MS, RACKS,
    REPLICATION_FACTOR, RETENTION_S, SEGMENT_BYTES,
};
use corelog_sizing::demand::QuietPartitions;
use corelog_sizing::demand::{
    Demand, INGEST_BYTES_PER_S_MAX, LostBroker, WritePath, partitions_for,
};
use corelog_sizing::fan_out::keyed_batches;
use corelog_sizing::groups::Groups;
use corelog_sizing::record_batch::HEADER_BYTES;
use corelog_sizing::source::{Source, Sourced};

use super::error::SizeError;
use super::flag_values::{chosen, known, seconds};
use super::measured_load::MeasuredLoad;
use crate::input::quantity::{self, Bytes, QuantityError, Rate};

#[derive(Args, Clone)]
#[command(next_help_heading = "Load")]
pub struct DemandArgs {
    /// Size the topics of this load file, or of this directory of `corelog-perf capture`. The flags below override them, and --ingest
    /// scales them
    #[arg(long, value_name = "PATH")]
    pub load: Option<PathBuf>,
    /// Average produce rate before compression: 200MB/s, or 1Mmsg/s with --message-size [default with --brokers: the highest]
    #[arg(long, value_name = "RATE", value_parser = ingest, allow_hyphen_values = true)]
    pub ingest: Option<Ingest>,
    /// Size of a message with its key and headers [default: that of the --from run, or 1KB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub message_size: Option<Bytes>,
    /// Peak rate divided by the average rate, such as 1.5 [default: 1]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub peak_factor: Option<f64>,
    /// Size before compression divided by the size after it, such as 3 [default: that of the --from run, or 1]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub compression_ratio: Option<f64>,
    /// Replicas per partition, including the leader [default: 3]
    #[arg(long = "replication-factor", value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100), allow_hyphen_values = true)]
    pub replication_factor: Option<u64>,
    /// Racks or availability zones that the brokers are spread over; 1 if they have no broker.rack [default: 3]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=10_000), allow_hyphen_values = true)]
    pub racks: Option<u64>,
    /// Retention time [default: the longest that fits --brokers and --disk-space, or 7d]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, allow_hyphen_values = true)]
    pub retention: Option<Duration>,
    /// Consumer groups that each read all records; a group that reads half of them counts as 0.5 [default: 1]
    #[arg(long, value_name = "COUNT", allow_hyphen_values = true)]
    pub readers: Option<Groups>,
    /// How many of the --readers lag behind and read from disk [default: 0]
    #[arg(long, value_name = "COUNT", allow_hyphen_values = true)]
    pub cold_readers: Option<Groups>,
    /// Consumers in each group; a request with keys wakes many of them [default: those of --load or of the --from run, or enough for --consumer-rate]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100_000_000), allow_hyphen_values = true)]
    pub consumers: Option<u64>,
    /// Record keys. With uniform keys, a request has a small batch for each of many partitions, which replaces --batch-bytes
    #[arg(long, value_name = "KEYS", num_args = 0..=1, default_missing_value = "uniform", requires_if("uniform", "partitions"), conflicts_with_all = ["batch_bytes", "load"])]
    pub keys: Option<Keys>,
    /// Size of a Produce request before compression; without --batch-bytes, a request is one batch [default: that of the --from run,
    /// or one batch, and at least 16KiB of them without --load]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub request_size: Option<Bytes>,
    /// Typical size of a record batch after compression, which can be far below batch.size. Small batches have more framing, and
    /// --write-path decides whether they are written twice [default: that of the --from run, or Java's 16KiB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub batch_bytes: Option<Bytes>,
    /// Bytes of record batches per byte of compressed payload [default: from the sizes of messages and batches; 1.01 for 1KB messages]
    #[arg(long, value_name = "FACTOR", value_parser = quantity::factor, allow_hyphen_values = true)]
    pub framing_factor: Option<f64>,
    /// How batches reach the disk. ack-buffer writes them once. journal (log.ack.buffer.bytes=0) writes batches below
    /// 24KiB twice, and flush (flush.messages=1, or acks=all with one replica) those below 192KiB
    /// [default: that of the --from run; otherwise ack-buffer, or flush with one replica]
    #[arg(long, value_name = "PATH", value_parser = write_path())]
    pub write_path: Option<WritePath>,
    /// Time between two transaction commits that reach a partition, such as 100ms; each makes it write and sync [default: that of
    /// the --from run, or no transactions]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, allow_hyphen_values = true)]
    pub transaction_interval: Option<Duration>,
    /// What becomes of a lost broker's replicas: they wait for a replacement, or the other brokers take them over, as with
    /// self.healing.enable=true [default: wait]
    #[arg(long, value_name = "POLICY", value_parser = lost_broker())]
    pub lost_broker: Option<LostBroker>,
    /// Brokers that may be lost at the same time; the plan also allows for the loss of a rack
    /// instead [default: 1]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=63), allow_hyphen_values = true)]
    pub lost_brokers: Option<u64>,
    /// Deadline for a lost broker's replacement to catch up while the load continues, such as 12h
    /// [default: none, with a warning above 1d]
    #[arg(long, alias = "rebuild-deadline", value_name = "TIME", value_parser = quantity::duration, allow_hyphen_values = true)]
    pub rebuild_within: Option<Duration>,
    /// Produce rate of the busiest topic [default: all of --ingest]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub topic_ingest: Option<u64>,
    /// Rate that one consumer can process [default: 50MB/s]
    #[arg(long, value_name = "RATE", value_parser = quantity::bytes_per_s, allow_hyphen_values = true)]
    pub consumer_rate: Option<u64>,
    /// Total partitions of all topics, not counting replicas [default: enough for --consumer-rate and for an even spread]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..=100_000_000), allow_hyphen_values = true)]
    pub partitions: Option<u64>,
    /// How many of the --partitions get only single messages, seconds or minutes apart; the others share the rest of --ingest [default: 0]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(0..=100_000_000), requires = "partitions", conflicts_with = "load", allow_hyphen_values = true)]
    pub quiet_partitions: Option<u64>,
    /// Mean time between two messages of a quiet partition [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, requires = "quiet_partitions", allow_hyphen_values = true)]
    pub quiet_gap: Option<Duration>,
    /// Size of a segment file [default: 1GB]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes_with_unit, allow_hyphen_values = true)]
    pub segment_bytes: Option<Bytes>,
    /// How much of the newest data stays in memory for consumers and followers [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = quantity::duration, allow_hyphen_values = true)]
    pub cached: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Keys {
    None,
    Uniform,
}

fn write_path() -> impl TypedValueParser<Value = WritePath> {
    const ALL: [WritePath; 3] = [WritePath::AckBuffer, WritePath::Journal, WritePath::Flush];
    let named = |name: String| ALL.into_iter().find(|path| path.name() == name);
    PossibleValuesParser::new(ALL.map(WritePath::name))
        .map(move |name| named(name).expect("clap has checked the name"))
}

fn lost_broker() -> impl TypedValueParser<Value = LostBroker> {
    PossibleValuesParser::new(["wait", "heal"]).map(|name| match name.as_str() {
        "heal" => LostBroker::Heal,
        _ => LostBroker::Wait,
    })
}

/// The produce rate, in bytes or in messages.
#[derive(Clone, Copy, Debug)]
pub enum Ingest {
    BytesPerS(u64),
    MessagesPerS(f64),
}

/// Parses an absolute rate. `max` and percentages are rejected, because only a run knows its maximum.
fn ingest(text: &str) -> Result<Ingest, String> {
    match text.parse() {
        Ok(Rate::Bytes(bytes_per_s)) => Ok(Ingest::BytesPerS(bytes_per_s)),
        Ok(Rate::Records(messages_per_s)) => Ok(Ingest::MessagesPerS(messages_per_s)),
        Ok(Rate::Max | Rate::PercentOfMax(_))
        | Err(QuantityError::NoUnit { .. } | QuantityError::UnknownUnit { .. }) => {
            quantity::bytes_per_s(text)
                .map(Ingest::BytesPerS)
                .map_err(|_| {
                    format!(
                        "'{text}' is not an ingest rate; use a value such as 200MB/s or 1Mmsg/s"
                    )
                })
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Without `brokers`, assumes the smallest cluster, whose batches are the smallest.
fn keyed_batch_bytes(demand: &Demand, brokers: Option<u64>) -> Sourced<u64> {
    let request_bytes = demand.sized_request_bytes() as f64;
    let led = demand.busy_partitions() as f64 / brokers.unwrap_or(demand.brokers_min()) as f64;
    let batches = keyed_batches(request_bytes / demand.message_bytes.value as f64, led);
    let payload_bytes = request_bytes / demand.compression_ratio.value / batches;
    Sourced::new(payload_bytes as u64 + HEADER_BYTES, Source::Derived)
}

impl DemandArgs {
    /// Builds the load to size for: fills in defaults and rejects contradictory flags. With `brokers`, `--ingest` is optional.
    pub fn demand(
        &self,
        brokers: Option<u64>,
        measured: &MeasuredLoad,
    ) -> Result<Demand, SizeError> {
        let message_size = self.message_size.map(|size| size.0);
        let message_bytes = chosen(message_size, &measured.message_bytes, MESSAGE_BYTES);
        let (ingest, ingest_source) =
            match (self.ingest, self.topic_ingest, &measured.ingest_bytes_per_s) {
                (None, _, Some(captured)) => (captured.value, Source::Capture),
                (None, None, None) if brokers.is_some() => (1, Source::Derived),
                _ => (self.ingest_bytes_per_s(&message_bytes)?, Source::Flag),
            };
        let readers = chosen(self.readers, &measured.readers, Groups::ONE);
        let peak_factor = chosen(self.peak_factor, &measured.peak_factor, 1.0);
        let segment_bytes = Sourced::flag_or(self.segment_bytes.map(|size| size.0), SEGMENT_BYTES);
        if message_bytes.value > segment_bytes.value {
            return Err(SizeError::MessageAboveSegment);
        }
        let topic_ingest = match self.topic_ingest {
            Some(topic) if topic > ingest => return Err(SizeError::TopicAboveIngest),
            Some(topic) => Sourced::new(topic, Source::Flag),
            None => Sourced::new(
                ((ingest as f64 * measured.busiest_topic_share()) as u64).max(1),
                Source::Derived,
            ),
        };
        let consumer = Sourced::flag_or(self.consumer_rate, CONSUMER_BYTES_PER_S);
        let needed = partitions_for(topic_ingest.value, peak_factor.value, consumer.value);
        let needed = needed.saturating_add(self.quiet_partitions.unwrap_or(0));
        let quiet = self.quiet()?;
        let partitions = match self.partitions {
            Some(got) if got < needed && readers.value > Groups::NONE => {
                return Err(SizeError::TooFewPartitions { got, needed });
            }
            Some(partitions) => Sourced::new(partitions, Source::Flag),
            None => measured.topics.as_ref().map_or(
                Sourced::new(
                    partitions_for(ingest, peak_factor.value, consumer.value),
                    Source::Derived,
                ),
                |mix| Sourced::new(mix.partitions, Source::Capture),
            ),
        };
        let cold_readers = Sourced::flag_or(self.cold_readers, Groups::NONE);
        if cold_readers.value > readers.value {
            return Err(SizeError::ColdAboveReaders {
                cold: cold_readers.value,
                readers: readers.value,
            });
        }
        let compression_ratio = chosen(self.compression_ratio, &measured.compression_ratio, 1.0);
        let (batch_bytes, request_bytes) =
            self.batch_and_request(measured, compression_ratio.value);
        let interval_ms = self
            .transaction_interval
            .map(|time| (time.as_millis() as u64).max(1));
        let replication_factor = chosen(
            self.replication_factor,
            &measured.replication_factor,
            REPLICATION_FACTOR,
        );
        // Clients default to acks=all, which an only replica syncs.
        let usual_path = if replication_factor.value == 1 {
            measured.only_replica_write_path.unwrap_or(WritePath::Flush)
        } else {
            WritePath::AckBuffer
        };
        let mut demand = Demand {
            ingest_bytes_per_s: Sourced::new(ingest, ingest_source),
            message_bytes,
            peak_factor,
            compression_ratio,
            framing_factor: Sourced::new(1.0, Source::Derived),
            write_path: chosen(self.write_path, &measured.write_path, usual_path),
            lost_broker: Sourced::flag_or(self.lost_broker, LostBroker::Wait),
            lost_broker_count: Sourced::flag_or(self.lost_brokers, 1),
            rebuild_s_max: known(seconds("rebuild-within", self.rebuild_within)?, &None),
            replication_factor,
            racks: Sourced::flag_or(self.racks, RACKS),
            retention_s: chosen(
                seconds("retention", self.retention)?,
                &measured.retention_s,
                RETENTION_S,
            ),
            reader_groups: readers,
            cold_reader_groups: cold_readers,
            consumers_per_group: known(self.consumers, &measured.consumers_per_group),
            request_bytes,
            batch_bytes,
            topic_ingest_bytes_per_s: topic_ingest,
            consumer_bytes_per_s: consumer,
            partitions,
            quiet,
            segment_bytes,
            cached_s: Sourced::flag_or(seconds("cached", self.cached)?, CACHED_S),
            tiering: None,
            commit_interval_ms: known(interval_ms, &measured.commit_interval_ms),
            topics: measured.topics.clone(),
        };
        self.check_surviving_replica(demand.replication_factor.value)?;
        if demand.has_ingest() && demand.quiet_share() >= 1.0 {
            return Err(SizeError::QuietAboveIngest);
        }
        if self.keys == Some(Keys::Uniform) {
            demand.batch_bytes = Some(keyed_batch_bytes(&demand, brokers));
        }
        let sizes = [
            self.message_size,
            self.request_size.filter(|_| demand.batch_bytes.is_none()),
            self.batch_bytes,
        ];
        let has_own_batches = sizes.iter().any(Option::is_some)
            || self.keys.is_some()
            || self.compression_ratio.is_some();
        let measured_framing = measured.framing_factor.clone().filter(|_| !has_own_batches);
        demand.framing_factor = known(self.framing_factor, &measured_framing)
            .unwrap_or_else(|| Sourced::new(demand.derived_framing_factor(), Source::Derived));
        Ok(demand)
    }

    fn quiet(&self) -> Result<Option<QuietPartitions>, SizeError> {
        let Some(count) = self.quiet_partitions.filter(|count| *count > 0) else {
            return Ok(None);
        };
        if Some(count) >= self.partitions {
            return Err(SizeError::NoBusyPartition);
        }
        seconds("quiet-gap", self.quiet_gap)?;
        let gap_ms = self.quiet_gap.map(|gap| gap.as_millis() as u64);
        Ok(Some(QuietPartitions {
            count: Sourced::new(count, Source::Flag),
            gap_ms: Sourced::flag_or(gap_ms, QUIET_GAP_MS),
        }))
    }

    /// A partition must keep a replica, to lead it and to rebuild the others from.
    fn check_surviving_replica(&self, replication_factor: u64) -> Result<(), SizeError> {
        let (flag, lost_count) = match (self.lost_brokers, self.rebuild_within) {
            (Some(count), _) => (format!("lost-brokers {count}"), count),
            (None, Some(_)) => ("rebuild-within".to_owned(), 1),
            (None, None) => return Ok(()),
        };
        if lost_count >= replication_factor {
            return Err(SizeError::NoReplicaLeft {
                flag,
                lost_count,
                replication_factor,
            });
        }
        Ok(())
    }

    fn batch_and_request(
        &self,
        measured: &MeasuredLoad,
        compression_ratio: f64,
    ) -> (Option<Sourced<u64>>, Sourced<u64>) {
        let batch = chosen(
            self.batch_bytes.map(|size| size.0),
            &measured.batch_bytes,
            BATCH_BYTES,
        );
        // A client with smaller batches sends several in a request. A capture cannot show whether
        // its clients do, and it has the light loads at which requests are small.
        let (stored_bytes, framing) = match (&batch.source, &measured.framing_factor) {
            (Source::Capture, Some(framing)) => (batch.value, framing.value),
            _ => (batch.value.max(BATCH_BYTES), 1.0),
        };
        let assumed_bytes = (stored_bytes as f64 / framing * compression_ratio).ceil() as u64;
        let of_run = measured
            .request_bytes
            .clone()
            .filter(|_| self.batch_bytes.is_none());
        let request = chosen(self.request_size.map(|size| size.0), &of_run, assumed_bytes);
        let is_own = self.request_size.is_none() && self.keys.is_none()
            || matches!(batch.source, Source::Flag | Source::Capture);
        (is_own.then_some(batch), request)
    }

    fn ingest_bytes_per_s(&self, message_bytes: &Sourced<u64>) -> Result<u64, SizeError> {
        let is_known = matches!(message_bytes.source, Source::Flag | Source::Capture);
        let ingest = match (self.ingest, is_known.then_some(message_bytes.value)) {
            (None, _) => {
                return Err(SizeError::Missing {
                    flag: "ingest",
                    what: "the produce rate, such as 200MB/s, or 1Mmsg/s with --message-size; or give a load file or a capture with --load, or --brokers to find the highest rate",
                });
            }
            (Some(Ingest::MessagesPerS(_)), None) => {
                return Err(SizeError::Missing {
                    flag: "message-size",
                    what: "--ingest is in messages per second, so give their size, such as 1KB",
                });
            }
            (Some(Ingest::MessagesPerS(messages)), Some(size)) => {
                (messages * size as f64).round().max(1.0) as u64
            }
            (Some(Ingest::BytesPerS(bytes_per_s)), _) => bytes_per_s,
        };
        if ingest > INGEST_BYTES_PER_S_MAX {
            return Err(SizeError::TooLarge {
                flag: "ingest",
                most: "1000TB/s",
            });
        }
        Ok(ingest)
    }
}
