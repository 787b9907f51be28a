//! The definitions of the general broker configs. TLS, SASL and other areas have their own files, and `broker_table` joins all definitions.

use super::check::{Check, check_idle_time, check_rate};
use super::cluster::{ProcessRoles, check_level_pin, parse_bootstrap_servers, parse_voters};
use super::connection_limits::parse_overrides;
use super::cores::{self, SHARD_COUNT};
use super::listener;
use super::log_dirs::check_directories;
use super::replication::parse_selector;
use super::setting::{Setting, Synonym, Unit};
use super::topic_settings::{
    COMPRESSION_TYPES, DECOMPRESSED_SIZES, GZIP_LEVELS, LZ4_LEVELS, ZSTD_LEVELS,
};
use crate::model::limits::{MEMBERS_MAX, PARTITIONS_PER_TOPIC_MAX};

/// The general broker configs, sorted by name. They use Kafka's name if Kafka has the config, and Kafka's default unless the description
/// says otherwise.
pub(super) const GENERAL_SETTINGS: &[Setting] = &[
    Setting::string("admin.listener", "127.0.0.1:9644")
        .check(Check::Form(listener::check_host_port))
        .doc("HTTP address for metrics, health checks and the console. If the config is unset \
             and the default port is in use, the broker picks a free port. Kafka has no such \
             config."),
    Setting::list("advertised.listeners", "")
        .unset()
        .high()
        .check(Check::Form(listener::check_listeners))
        .doc("Addresses that clients are told to connect to, in the format of listeners. An empty \
             host means this machine's host name. If unset, listeners is used."),
    Setting::string("advertised.peer.listener", "")
        .unset()
        .check(Check::Form(listener::check_host_port))
        .doc("Address that other nodes are told to connect to. If unset, peer.listener is used; \
             for a controller listener, this node's entry in controller.quorum.voters, or else in \
             advertised.listeners. Kafka has no such config."),
    Setting::boolean("auto.create.topics.enable", "true")
        .high()
        .doc("Whether a Metadata request for an unknown topic creates the topic."),
    Setting::boolean("auto.leader.rebalance.enable", "true")
        .online()
        .doc("Whether leadership returns automatically to the preferred leader when that replica \
             is in sync."),
    Setting::string("broker.rack", "").unset().doc("The rack or zone of this broker."),
    Setting::int("broker.session.timeout.ms", "1900")
        .at_least(750)
        .ms()
        .doc("Time without a heartbeat after which the controller fences a broker. Kafka's default \
             is 9000."),
    Setting::int("cluster.level.pin", "").unset().check(Check::Form(check_level_pin)).doc(
        "The cluster level does not rise above this level by itself, so that an upgrade can be rolled back. A pin on one node holds \
         the whole cluster. If unset, the level rises once all nodes support it. The lowest pin is 9. Kafka has no such config.",
    ),
    Setting::int("compression.gzip.level", "-1")
        .check(GZIP_LEVELS)
        .online()
        .doc("Default for the topic config compression.gzip.level."),
    Setting::int("compression.lz4.level", "9")
        .check(LZ4_LEVELS)
        .online()
        .doc("Default for the topic config compression.lz4.level."),
    Setting::string("compression.type", "producer")
        .high()
        .check(COMPRESSION_TYPES)
        .online()
        .doc("Default for the topic config compression.type."),
    Setting::int("compression.zstd.level", "3")
        .check(ZSTD_LEVELS)
        .online()
        .doc("Default for the topic config compression.zstd.level."),
    Setting::long("connections.max.idle.ms", "600000")
        .check(Check::Form(check_idle_time))
        .ms()
        .doc("Idle time after which the broker closes a connection. -1 means no limit."),
    Setting::list("controller.listener.names", "")
        .high()
        .doc("Names of the listeners that are not for clients. Unless peer.listener is set, the \
             first of them in listeners is the peer listener."),
    Setting::list("controller.quorum.bootstrap.servers", "").high().check(Check::Form(|raw| parse_bootstrap_servers(raw).map(drop))).doc(
        "Peer listeners (host:port) through which this node finds its cluster. New controllers \
         that list each other form a cluster once all of them are running, and become its voters. \
         Ignored if controller.quorum.voters lists several nodes.",
    ),
    Setting::int("controller.quorum.election.timeout.ms", "500")
        .at_least(200)
        .ms()
        .doc("A voter starts an election when it has not heard from the active controller for one \
             to two times this long. Kafka's default is 1000."),
    Setting::list("controller.quorum.voters", "").high().check(Check::Form(|raw| parse_voters(raw).map(drop))).doc(
        "The voters that form the cluster and through which other nodes find it, as a \
         comma-separated list of ID@host:port of their peer listeners. If empty, \
         controller.quorum.bootstrap.servers is used. If both are empty, this node is the only \
         voter.",
    ),
    Setting::list("cordoned.log.dirs", "").online()
        .doc("The log directories that get no new replicas, or * for all. A broker whose online directories are all cordoned is draining."),
    Setting::string("corelog.record.validation", "full")
        .check(Check::OneOf(&["full", "header"]))
        .online()
        .doc("Default for the topic config corelog.record.validation. Kafka has no such config."),
    Setting::string("cores", "auto").check(Check::Form(cores::check_cores)).doc(
        "The cores that run shards: auto, or a list such as 0-3,6. With auto, the broker uses \
         every core available to the process, but reserves one for the controller if there are 4 \
         or more. Under a lower cgroup CPU quota, auto uses the quota, rounded up, as the core \
         count and pins no thread. If the memory or the open file limit is too low for that many \
         shards, auto runs fewer and pins no thread. With 8 or more physical cores, auto pins no \
         shard to an SMT sibling of the controller. Kafka has no such config.",
    ),
    Setting::boolean("cores.pinned", "true")
        .doc("Whether each shard's thread is pinned to its core. Set it to false when several \
             brokers share a machine. In a Kubernetes pod, shards are pinned only if it is set \
             explicitly. It has no effect when cores=auto follows a CPU quota or \
             another limit. Kafka has no such config."),
    Setting::int("default.replication.factor", "")
        .unset()
        .check(Check::Between(1, MEMBERS_MAX as i64))
        .doc("Replication factor of topics that are created without one. If unset, it is 3, which \
             a topic grows to if too few brokers were available. Kafka's default is 1."),
    Setting::boolean("delete.topic.enable", "true").high().doc("Whether clients may delete topics."),
    Setting::int("fetch.max.bytes", "57671680")
        .at_least(1024)
        .bytes()
        .doc("Maximum size of a fetch response. The first batch is always returned whole, even if \
             it is larger."),
    Setting::long("follower.replication.throttled.rate", "9223372036854775807").at_least(0).bytes().online().doc(
        "Bytes per second that this broker receives for its replicas in follower.replication.throttled.replicas that are out of sync.",
    ),
    Setting::int("group.initial.rebalance.delay.ms", "3000")
        .at_least(0)
        .ms()
        .online()
        .doc("Time that the first rebalance of an empty classic group waits for more members to join."),
    Setting::int("group.max.session.timeout.ms", "1800000")
        .at_least(1)
        .ms()
        .online()
        .doc("Maximum session timeout that a member of a classic group may request."),
    Setting::int("group.max.size", "2147483647")
        .at_least(1)
        .online()
        .doc("Maximum number of members in a classic group."),
    Setting::int("group.min.session.timeout.ms", "6000")
        .at_least(1)
        .ms()
        .online()
        .doc("Minimum session timeout that a member of a classic group may request."),
    Setting::boolean("hot.keys.visible", "false").online().doc(
        "Whether the console and corelog topic hot show the most frequent keys of a topic. If one of the topic's leaders has false, they \
         show only the shares. Kafka has no such config.",
    ),
    Setting::string("inter.broker.listener.name", "").unset().doc(
        "On a broker without a controller listener, the peer listener binds to the host of this \
         listener. Replication always uses the peer listener, with mutual TLS if this listener uses SSL. \
         If unset, the listener named by security.inter.broker.protocol is used, or else the first listener.",
    ),
    Setting::string("io.backend", "auto").check(Check::OneOf(&["auto", "io_uring", "epoll"])).doc(
        "How the node does its I/O. auto uses io_uring where it is allowed, and otherwise epoll, \
         with a warning. Files and guarantees are the same, so it can change at any restart. \
         DescribeConfigs reports the backend in use. Kafka has no such config.",
    ),
    Setting::long("leader.imbalance.check.interval.seconds", "300")
        .at_least(1)
        .online()
        .doc("Interval between checks for partitions to return to their preferred leader. See \
             auto.leader.rebalance.enable."),
    Setting::long("leader.replication.throttled.rate", "9223372036854775807").at_least(0).bytes().online().doc(
        "Bytes per second that this broker sends from its replicas in leader.replication.throttled.replicas to out-of-sync followers.",
    ),
    Setting::string("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT")
        .check(Check::Form(listener::check_protocol_map))
        .doc("Security protocol of each listener name, as NAME:PROTOCOL: PLAINTEXT, SSL, SASL_PLAINTEXT or \
             SASL_SSL. A listener that is named after its protocol needs no entry."),
    Setting::list("listeners", "PLAINTEXT://127.0.0.1:9092").high().check(Check::Form(listener::check_listeners)).doc(
        "Client listeners, as a comma-separated list of NAME://host:port. The default is \
         loopback; Kafka's default is all interfaces.",
    ),
    Setting::long("log.ack.buffer.bytes", "").unset().at_least(0).bytes().doc(
        "The size of each shard's ack buffer in each log directory, a file in the page cache from which small batches are acknowledged. Below 262144, or without \
         a journal, every batch is written to disk before it is acknowledged. Unset: 16 MiB for all shards of a directory and at least 1.5 MiB for \
         each, within the journal's size, 1/64 of the memory and the kernel's limit for dirty pages; 0 on copy-on-write and network file \
         systems. Kafka has no such config.",
    ),
    Setting::long("log.cleaner.backoff.ms", "15000")
        .at_least(1)
        .ms()
        .online()
        .doc("Time that the cleaner waits after it has found no log to compact."),
    Setting::long("log.cleaner.dedupe.buffer.size", "134217728")
        .at_least(1024 * 1024)
        .bytes()
        .online()
        .doc(
            "Memory for the keys of logs that are being compacted, in total over all shards. Each \
             key takes 24 bytes. A log with more keys than fit is compacted in several passes.",
        ),
    Setting::long("log.cleaner.delete.retention.ms", "86400000")
        .at_least(0)
        .ms()
        .online()
        .doc("Default for the topic config delete.retention.ms."),
    Setting::long("log.cleaner.io.busy.bytes.per.second", "33554432").at_least(1048576).bytes().online().doc(
        "Bytes per second that compaction reads and writes while clients are active, over all shards. Each byte appended to a compacted \
         topic allows three more. A shard that has been compacting for a minute ignores this limit until it is done. Kafka has no such config.",
    ),
    Setting::double("log.cleaner.io.max.bytes.per.second", "1.7976931348623157E308")
        .check(Check::Form(check_rate))
        .online()
        .doc("Maximum bytes per second that compaction reads and writes, in total over all shards."),
    Setting::long("log.cleaner.max.compaction.lag.ms", "9223372036854775807")
        .at_least(1)
        .ms()
        .online()
        .doc("Default for the topic config max.compaction.lag.ms."),
    Setting::double("log.cleaner.min.cleanable.ratio", "0.5")
        .check(Check::RatioUpTo1)
        .online()
        .doc("Default for the topic config min.cleanable.dirty.ratio."),
    Setting::long("log.cleaner.min.compaction.lag.ms", "0")
        .at_least(0)
        .ms()
        .online()
        .doc("Default for the topic config min.compaction.lag.ms."),
    Setting::list("log.cleanup.policy", "delete")
        .check(Check::ElementsOf(&["compact", "delete"]))
        .online()
        .doc("Default for the topic config cleanup.policy."),
    Setting::long("log.delete.bytes.per.second", "419430400").at_least(1048576).bytes().online().doc(
        "Bytes per second at which deleted files are freed, over all shards. Each appended byte allows one more. The limit does not apply \
         above log.dirs.high.watermark. Unless this is set, deleted replicas are freed up to 64 times faster while writes stay \
         fast. Kafka has no such config.",
    ),
    Setting::list("log.dir", "./corelog-data")
        .high()
        .check(Check::Form(check_directories))
        .doc("The data directory. Kafka's default is /tmp/kafka-logs."),
    Setting::string("metadata.log.dir", "").unset().high().doc(
        "The directory of the metadata log. If it is not in log.dirs, it holds no replicas. By default, the log directory that has the \
         metadata log already, or else the first. After a change, a broker's next start moves the metadata log there.",
    ),
    Setting::list("log.dirs", "")
        .unset()
        .high()
        .check(Check::Form(check_directories))
        .synonyms(&[Synonym::of("log.dir")])
        .doc("The log directories, usually one for each disk; overrides log.dir. Their order means nothing."),
    Setting::int("log.dirs.hang.timeout.ms", "5000").at_least(2000).ms().doc(
        "Time without progress after which a disk counts as hung, and its broker gives up leadership. Kafka has no such config.",
    ),
    Setting::double("log.dirs.high.watermark", "0.95").check(Check::RatioUpTo1).online().doc(
        "Disk usage, from 0 to 1, at which the broker rejects produce requests with \
         KAFKA_STORAGE_ERROR. The broker accepts them again when usage is one percentage point \
         lower. Kafka has no such config.",
    ),
    Setting::double("log.dirs.reserve.watermark", "0.99").check(Check::RatioUpTo1).online().doc(
        "Disk usage at which the broker also rejects writes to internal topics, such as offset \
         commits. A value below log.dirs.high.watermark is raised to it. Kafka has no such config.",
    ),
    Setting::long("log.flush.ahead.bytes", "33554432").at_least(65536).bytes().doc(
        "After this many written bytes, a shard starts a background sync before flush.ms is over. Unless this config is set, each shard \
         chooses a value between 2 MiB and this default from the latencies of its writes and syncs. Kafka has no such config.",
    ),
    Setting::long("log.flush.interval.messages", "9223372036854775807")
        .high()
        .at_least(1)
        .online()
        .doc("Default for the topic config flush.messages."),
    Setting::long("log.flush.interval.ms", "1000").high().at_least(0).ms().online().doc(
        "Default for the topic config flush.ms. It limits how much acknowledged data a replica \
         can lose in a power failure. Kafka's default is never.",
    ),
    Setting::int("log.flush.offset.checkpoint.interval.ms", "60000")
        .at_least(0)
        .ms()
        .doc("Interval at which a partition with 4 MiB of new records checkpoints its recovery point. \
             A disk's other partitions share 8 checkpoints per interval. After a crash, \
             recovery scans the log from that point. A shard checkpoints earlier if recovery \
             would have to scan more than 2 GiB for it, or its share of 4 GiB for the disk."),
    Setting::boolean("log.flush.only.replica", "true").high().online().doc(
        "Default for the topic config flush.only.replica. It also covers committed offsets.",
    ),
    Setting::string("log.format", "human")
        .check(Check::OneOf(&["human", "json"]))
        .doc("Format of the broker's own log output: human or json. Kafka has no such config."),
    Setting::int("log.index.interval.bytes", "4096")
        .at_least(0)
        .bytes()
        .online()
        .doc("Default for the topic config index.interval.bytes."),
    Setting::int("log.index.size.max.bytes", "10485760")
        .at_least(4)
        .bytes()
        .online()
        .doc("Default for the topic config segment.index.bytes."),
    Setting::long("log.journal.bypass.bytes", "24576").at_least(8192).bytes().doc(
        "A partition that has this many new bytes writes them to its segment instead of the journal. With flush.messages=1 the \
         threshold is 8 times as high. It is at most 262144, and at most 1/16 of log.journal.bytes. Kafka has no such config.",
    ),
    Setting::long("log.journal.bytes", "").unset().at_least(0).bytes().doc(
        "The size of each shard's journal, in which the small batches of all partitions share one disk write. Below 262144 the broker runs \
         without a journal. Unset: 1 GiB, but at most 2 % of the free space for all shards together. The file is sparse, and takes \
         its space as it is first written. Kafka has no such config.",
    ),
    Setting::int("log.journal.syncfs.partitions", "256").at_least(1).doc(
        "If freeing journal space requires syncing at least this many partitions, the shard syncs the whole file system once instead. \
         Raise it if other programs write much to that file system. Kafka has no such config.",
    ),
    Setting::long("log.message.timestamp.after.max.ms", "3600000")
        .at_least(0)
        .ms()
        .online()
        .doc("Default for the topic config message.timestamp.after.max.ms."),
    Setting::long("log.message.timestamp.before.max.ms", "9223372036854775807")
        .at_least(0)
        .ms()
        .online()
        .doc("Default for the topic config message.timestamp.before.max.ms."),
    Setting::string("log.message.timestamp.type", "CreateTime")
        .check(Check::OneOf(&["CreateTime", "LogAppendTime"]))
        .online()
        .doc("Default for the topic config message.timestamp.type."),
    Setting::boolean("log.preallocate", "false")
        .online()
        .doc("Default for the topic config preallocate."),
    Setting::long("log.retention.bytes", "-1")
        .high()
        .bytes()
        .online()
        .doc("Default for the topic config retention.bytes."),
    Setting::long("log.retention.check.interval.ms", "300000")
        .at_least(1)
        .ms()
        .doc("Interval between retention checks. While the disk guard rejects produce requests, \
             the check runs at least every 5 s."),
    Setting::long("log.retention.clock.jump.hold.ms", "86400000")
        .at_least(0)
        .ms()
        .online()
        .doc(
            "Time for which a forward jump of the wall clock is ignored when records and \
             committed offsets expire. Kafka has no such config.",
        ),
    Setting::int("log.retention.hours", "168")
        .high()
        .at_least(-1)
        .unit(Unit::Hours)
        .doc("Retention time in hours. Used if log.retention.ms and log.retention.minutes are \
             unset."),
    Setting::int("log.retention.minutes", "")
        .unset()
        .high()
        .at_least(-1)
        .unit(Unit::Minutes)
        .doc("Retention time in minutes. Used if log.retention.ms is unset. If this config is also \
             unset, log.retention.hours is used."),
    Setting::long("log.retention.ms", "")
        .unset()
        .high()
        .at_least(-1)
        .ms()
        .online()
        .synonyms(&[Synonym::in_minutes("log.retention.minutes"), Synonym::in_hours("log.retention.hours")])
        .doc("Default for the topic config retention.ms. If unset, log.retention.minutes is used."),
    Setting::int("log.roll.hours", "168")
        .high()
        .at_least(1)
        .unit(Unit::Hours)
        .doc("Segment roll time in hours. Used if log.roll.ms is unset."),
    Setting::int("log.roll.jitter.hours", "0")
        .at_least(0)
        .unit(Unit::Hours)
        .doc("Segment roll jitter in hours. Used if log.roll.jitter.ms is unset."),
    Setting::long("log.roll.jitter.ms", "")
        .unset()
        .at_least(0)
        .ms()
        .online()
        .synonyms(&[Synonym::in_hours("log.roll.jitter.hours")])
        .doc("Default for the topic config segment.jitter.ms. If unset, log.roll.jitter.hours is \
             used."),
    Setting::long("log.roll.ms", "")
        .unset()
        .high()
        .at_least(1)
        .ms()
        .online()
        .synonyms(&[Synonym::in_hours("log.roll.hours")])
        .doc("Default for the topic config segment.ms. If unset, log.roll.hours is used."),
    Setting::int("log.segment.bytes", "1073741824")
        .high()
        .at_least(1024 * 1024)
        .bytes()
        .online()
        .doc("Default for the topic config segment.bytes."),
    Setting::long("log.segment.delete.delay.ms", "60000")
        .at_least(0)
        .ms()
        .online()
        .doc("Default for the topic config file.delete.delay.ms."),
    Setting::long("log.tail.cache.bytes", "").unset().at_least(16 * 1024 * 1024).bytes().doc(
        "Size of the cache, which holds recent writes and blocks read from disk, in total over all \
         shards. If unset, it is half of the machine's or cgroup's memory limit, or less below about \
         2 GiB. The cache shrinks while memory is short. Kafka has no such config, because it uses \
         the page cache.",
    ),
    Setting::int("max.connection.creation.rate", "2147483647")
        .at_least(0)
        .online()
        .online_per_listener()
        .doc("Maximum number of new client connections per second. Further connections wait. A \
             listener's limit applies in addition to the broker's."),
    Setting::int("max.connections", "10000")
        .at_least(1)
        .online()
        .online_per_listener()
        .doc("Maximum number of client connections. Further connections are closed immediately. \
             Kafka's default is 2147483647."),
    Setting::int("max.connections.per.ip", "2147483647")
        .at_least(0)
        .online()
        .doc("Maximum number of client connections from one IP address. Further connections are \
             closed immediately. With 0, only the hosts in max.connections.per.ip.overrides can \
             connect."),
    Setting::string("max.connections.per.ip.overrides", "")
        .check(Check::Form(|raw| parse_overrides(raw).map(drop)))
        .online()
        .doc("Per-host overrides of max.connections.per.ip, as a comma-separated list of \
             host:count. Host names are resolved at start, so a dynamic value must list IP addresses."),
    Setting::int("max.decompressed.message.bytes", "67108864")
        .bytes()
        .check(DECOMPRESSED_SIZES)
        .online()
        .doc("Default for the topic config max.decompressed.message.bytes."),
    Setting::int("max.incremental.fetch.session.cache.slots", "1000")
        .at_least(0)
        .doc("Maximum number of incremental fetch sessions on this broker. A consumer that gets no \
             session sends full fetches. 0 disables sessions."),
    Setting::int("max.request.partition.size.limit", "2000")
        .at_least(1)
        .doc("Maximum number of partitions in a DescribeTopicPartitions response."),
    Setting::int("message.max.bytes", "1048588")
        .high()
        .at_least(0)
        .bytes()
        .online()
        .doc("Default for the topic config max.message.bytes."),
    Setting::long("metadata.log.max.record.bytes.between.snapshots", "20971520")
        .high()
        .at_least(1)
        .bytes()
        .doc("Size to which the metadata log grows before a snapshot replaces it."),
    Setting::int("metrics.series.max", "10000")
        .at_least(0)
        .online()
        .doc("Maximum number of series by topic on /metrics, and also of series by consumer group. \
             corelog_series_omitted counts the series beyond it. Kafka has no such config."),
    Setting::int("min.insync.replicas", "")
        .unset()
        .high()
        .at_least(1)
        .online()
        .doc("Default for the topic config min.insync.replicas."),
    Setting::int("node.id", "1").high().at_least(0).doc("The id of this node in its cluster. Kafka has no default."),
    Setting::int("num.partitions", "1")
        .check(Check::Between(1, PARTITIONS_PER_TOPIC_MAX as i64))
        .doc("Number of partitions of topics that are created without a partition count."),
    Setting::int("offset.metadata.max.bytes", "4096")
        .high()
        .at_least(0)
        .bytes()
        .online()
        .doc("Maximum size of the metadata that a client may store with a committed offset."),
    Setting::long("offsets.retention.check.interval.ms", "600000")
        .high()
        .at_least(1)
        .ms()
        .online()
        .doc("Interval between checks for expired committed offsets."),
    Setting::int("offsets.retention.minutes", "10080")
        .high()
        .at_least(1)
        .unit(Unit::Minutes)
        .online()
        .doc("Time for which committed offsets are kept after their group becomes empty. For a \
             consumer that commits without joining a group, the time counts from the commit."),
    Setting::int("offsets.topic.num.partitions", "50")
        .high()
        .check(Check::Between(1, PARTITIONS_PER_TOPIC_MAX as i64))
        .doc("Number of partitions with which __consumer_offsets is created. It cannot change \
             later, because it determines each group's partition."),
    Setting::int("offsets.topic.replication.factor", "")
        .unset()
        .high()
        .check(Check::Between(1, MEMBERS_MAX as i64))
        .doc("Minimum replication factor of __consumer_offsets. If unset, the replication factor \
             grows to 3 as brokers register. Kafka's default is 3."),
    Setting::int("offsets.topic.segment.bytes", "104857600")
        .high()
        .at_least(1024 * 1024)
        .bytes()
        .doc("The segment.bytes with which __consumer_offsets is created."),
    Setting::string("peer.listener", "127.0.0.1:9093")
        .high()
        .check(Check::Form(listener::check_host_port))
        .doc("Address on which this node listens for other nodes. Never expose it to clients. If \
             unset, the controller listener is used; a broker-only node with \
             controller.listener.names uses the port of its inter-broker listener plus 1111. \
             Kafka has no such config."),
    Setting::list("process.roles", "broker,controller")
        .high()
        .check(Check::Form(|raw| ProcessRoles::parse(raw).map(drop)))
        .doc("The roles of this node: broker, controller or both. A broker hosts partitions and \
             serves clients. A controller can be a voter. Kafka has no default."),
    Setting::int("producer.id.expiration.ms", "86400000")
        .low()
        .at_least(1)
        .ms()
        .online()
        .doc("Time for which a partition remembers an idempotent producer, counted from the \
             timestamp of the producer's last batch."),
    Setting::long("replica.alter.log.dirs.io.max.bytes.per.second", "9223372036854775807").low().at_least(0).bytes().online().doc(
        "Bytes per second that this broker copies between its log directories, over all moves.",
    ),
    Setting::long("replica.catchup.busy.bytes.per.second", "9223372036854775807").at_least(10000000).bytes().online().doc(
        "Bytes per second that this broker writes for catch-up while clients are active, over all shards. On a throttled volume, set it to \
         80 % of the bandwidth that clients leave. Catch-up exceeds it if it would not gain on the leader. Kafka has no such config.",
    ),
    Setting::long("replica.high.watermark.checkpoint.interval.ms", "5000")
        .high()
        .at_least(0)
        .ms()
        .doc("Maximum time until a broker stores the high watermarks of its replicated partitions \
             on disk."),
    Setting::long("replica.lag.time.max.ms", "30000")
        .high()
        .at_least(1000)
        .ms()
        .online()
        .doc("A follower that has not caught up with its leader for this long is removed from the \
             ISR."),
    Setting::long("replica.scrub.bytes.per.second", "-1")
        .at_least(-1)
        .bytes()
        .doc("Speed at which a broker scans its replicated logs for damage, pass after pass. -1 uses each disk's spare capacity, \
             and 0 disables the scan. Kafka has no such config."),
    Setting::string("replica.selector.class", "").unset().check(Check::Form(|raw| parse_selector(raw).map(drop))).doc(
        "With org.apache.kafka.common.replica.RackAwareReplicaSelector, a leader points each consumer to an in-sync replica whose \
         broker.rack is the consumer's client.rack. If unset, consumers read from the leader.",
    ),
    Setting::long("self.healing.delay.ms", "900000").at_least(1000).ms().online()
        .doc("How long a broker must be down before self-healing replaces its replicas, or up before it gets its share. Kafka has no such config."),
    Setting::double("self.healing.disk.usage.max", "0.85").check(Check::RatioUpTo1).online()
        .doc("Self-healing fills no disk beyond this usage, from 0 to 1, nor beyond log.dirs.high.watermark. Kafka has no such config."),
    Setting::int("self.healing.down.brokers.max", "1").at_least(1).online()
        .doc("Self-healing stops while more brokers than this are down and have replicas. Kafka has no such config."),
    Setting::boolean("self.healing.enable", "false").online()
        .doc("Whether the active controller replaces the replicas of lost brokers and moves replicas to new brokers. Kafka has no such config."),
    Setting::int("self.healing.moves.max", "10").at_least(1).online()
        .doc("Maximum number of partitions that self-healing moves at a time. Kafka has no such config."),
    Setting::int(SHARD_COUNT, "").unset().check(Check::Form(cores::refuse_shard_count))
        .doc("The number of shards that the broker runs, as DescribeConfigs reports it. It cannot be set; see cores. Kafka has no such config."),
    Setting::int("socket.request.max.bytes", "104857600")
        .high()
        .at_least(1)
        .bytes()
        .doc("Maximum size of a request. The broker closes the connection of a larger request \
             without reading its body."),
    Setting::int("socket.request.timeout.ms", "60000")
        .at_least(1)
        .ms()
        .doc("Maximum time between the first and the last byte of a request. Kafka has no such \
             config."),
    Setting::boolean("unclean.leader.election.enable", "false")
        .high()
        .online()
        .doc("Default for the topic config unclean.leader.election.enable."),
    Setting::long("unclean.recovery.timeout.ms", "")
        .unset()
        .at_least(0)
        .ms()
        .online()
        .doc("How long a leader that restarted after an unclean stop waits, read-only, for a second \
             replica to compare logs with. An unclean election follows. Unset: without a limit, or \
             5 minutes with `unclean.leader.election.enable`. With that config it waits at most 2 s, \
             unless it lacks deleted or compacted records, another replica is eligible and \
             `min.insync.replicas` is above 1."),
];
