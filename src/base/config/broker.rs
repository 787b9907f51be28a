//! `BrokerConfig`: the parsed and validated broker configs.

use std::path::PathBuf;
use std::time::Duration;

use super::acl_settings::AuthorizerConfig;
use super::alter::check_broker_value;
use super::broker_table::broker_setting;
use super::check::{parse_boolean, parse_double, parse_int};
use super::cluster::{ClusterConfig, ProcessRoles, parse_bootstrap_servers, parse_voters};
use super::connection_limits::{ListenerLimits, broker_rate_max, parse_overrides};
use super::cores::Cores;
use super::disk_rates::DiskRates;
use super::error::ConfigError;
use super::group_settings::ConsumerGroupConfig;
use super::healing::{HealingConfig, check_cordoned_dirs};
use super::layers::Layers;
use super::listener::{HostName, HostPort, Listener, ListenerConfigs, inter_broker_listener};
use super::overrides::Overrides;
use super::peer_listener::PeerConfigs;
use super::peer_security::{PeerTlsConfig, peer_tls};
use super::quota_settings::QuotaConfig;
use super::remote_log_settings::RemoteLogConfig;
use super::replication::{ReplicationConfig, parse_selector};
use super::share_settings::ShareGroupConfig;
use super::tls_settings;
use super::topic::TopicConfig;
use super::topic_settings::TOPIC_SETTINGS;
use super::transaction_settings::TransactionConfig;
use super::values::Values;
use crate::model::{NodeId, TlsSettings};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Human,
    Json,
}

/// The configs for consumer groups and their committed offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    pub initial_rebalance_delay_ms: u64,
    pub max_session_timeout_ms: i32,
    pub max_size: usize,
    pub min_session_timeout_ms: i32,
    pub offset_metadata_max_bytes: usize,
    pub offsets_partition_count: i32,
    pub offsets_retention_check_interval_ms: u64,
    pub offsets_retention_ms: u64,
    pub offsets_segment_bytes: u64,
}

/// The effective configs of this broker, parsed and validated. Dynamic per-broker configs override dynamic cluster-wide defaults, which
/// override the properties file and `--set`. The struct is immutable: a dynamic change creates a new `BrokerConfig`.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerConfig {
    pub admin_listener: HostPort,
    pub authorizer: AuthorizerConfig,
    pub auto_create_topics: bool,
    pub cleaner_backoff_ms: u64,
    pub cleaner_dedupe_buffer_bytes: usize,
    pub cluster: ClusterConfig,
    /// `max.connection.creation.rate`, in new connections per second. `None`: no limit.
    pub connection_rate_max: Option<u32>,
    pub connections_max: u32,
    pub connections_max_idle_ms: u64,
    pub connections_per_ip_max: u32,
    /// `max.connections.per.ip.overrides`: host names or addresses, each with its own limit.
    pub connections_per_ip_overrides: Vec<(String, u32)>,
    pub consumer_groups: ConsumerGroupConfig,
    pub cores: Cores,
    pub cores_pinned: bool,
    pub replication: ReplicationConfig,
    pub delete_topics: bool,
    pub disk_rates: DiskRates,
    pub fetch_max_bytes: usize,
    pub fetch_sessions_max: usize,
    pub groups: GroupConfig,
    pub healing: HealingConfig,
    pub quota: QuotaConfig,
    /// The name of the listener on which this broker sends Kafka requests to other brokers. Empty on a node that is only a controller.
    pub inter_broker_listener: String,
    /// The client listeners. A broker has at least one, and a controller-only node has none.
    pub listeners: Vec<Listener>,
    /// Each client listener's own connection limits, in the order of `listeners`.
    pub listener_limits: Vec<ListenerLimits>,
    /// The directory that holds the metadata log. On a broker with only one log directory, it also holds all replicas.
    pub log_dir: PathBuf,
    pub log_format: LogFormat,
    /// `log.journal.bytes`: the size of each shard's journal (its write-ahead log). `None`: the size depends on the free disk space.
    pub journal_bytes: Option<u64>,
    pub journal_bypass_bytes: u64,
    pub journal_syncfs_partition_count: usize,
    pub flush_ahead_bytes: u64,
    /// `log.tail.cache.bytes`: the size of the broker's cache. `None`: up to half of the machine's or cgroup's memory limit.
    pub log_tail_cache_bytes: Option<u64>,
    pub metadata_snapshot_interval_bytes: u64,
    pub metrics_series_max: usize,
    pub node_id: NodeId,
    pub num_partitions: i32,
    /// `None`: connections between nodes use plaintext.
    pub peer_tls: Option<PeerTlsConfig>,
    pub producer_id_expiration_ms: u64,
    pub rack: Option<String>,
    pub remote_log: RemoteLogConfig,
    pub request_max_bytes: usize,
    pub request_partition_count_max: usize,
    pub request_timeout_ms: u64,
    pub checkpoint_interval_ms: u64,
    /// `log.retention.clock.jump.hold.ms`
    pub clock_jump_hold_ms: u64,
    pub disk_hang_timeout_ms: u64,
    /// `log.dirs.high.watermark`: the disk usage, from 0 to 1, at which the broker rejects produce requests. At `disk_reserve_watermark`
    /// (`log.dirs.reserve.watermark`) it also rejects writes to internal topics.
    pub disk_high_watermark: f64,
    pub disk_reserve_watermark: f64,
    pub retention_check_interval_ms: u64,
    pub share_groups: ShareGroupConfig,
    pub tls_handshake_timeout_ms: u64,
    /// The configs of a topic without overrides.
    pub topic_defaults: TopicConfig,
    pub transactions: TransactionConfig,
    layers: Layers,
}

impl BrokerConfig {
    /// `log.flush.ahead.bytes` if it was set explicitly. With `None`, each shard chooses after how many written bytes it starts a background sync.
    pub fn explicit_flush_ahead_bytes(&self) -> Option<u64> {
        const NAME: &str = "log.flush.ahead.bytes";
        // Rust code may also have assigned the public field `flush_ahead_bytes` directly, which counts as setting it explicitly.
        let is_assigned =
            Values::new(&self.layers).number(NAME).ok() != Some(self.flush_ahead_bytes);
        (is_assigned || self.layers.explicit(NAME).next().is_some())
            .then_some(self.flush_ahead_bytes)
    }

    /// `log.ack.buffer.bytes`: the size of each shard's ack buffer (the mapped file from which small batches are acknowledged). `None`: the
    /// size depends on the machine.
    pub fn ack_buffer_bytes(&self) -> Option<u64> {
        let values = Values::new(&self.layers);
        values.optional_number("log.ack.buffer.bytes").ok()?
    }

    /// `transaction.flush.enable`
    pub fn syncs_transactions(&self) -> bool {
        let name = super::transaction_settings::FLUSH_ENABLE;
        let is_enabled = Values::new(&self.layers).parsed(name, parse_boolean);
        is_enabled.unwrap_or(true)
    }

    /// Builds the config from static configs only, without dynamic ones. Validates each value, and the rules that involve several configs.
    pub fn from_file_settings(file: Overrides) -> Result<Self, ConfigError> {
        Self::on_host(file, HostName::default())
    }

    pub(super) fn on_host(file: Overrides, host_name: HostName) -> Result<Self, ConfigError> {
        for (name, value) in file.iter() {
            check_broker_value(name, value)?;
        }
        let config = Self::from_layers(Layers {
            file,
            host_name,
            ..Layers::default()
        })?;
        check_cordoned_dirs(&config.layers.file, &config.log_dirs())?;
        super::remote_store::read(&Values::new(&config.layers))?;
        for listener in &config.listeners {
            if listener.protocol.uses_tls() {
                config.tls_settings(&listener.name)?;
            }
        }
        config.opens_peer_listener(false)?;
        Ok(config)
    }

    /// Returns this config with new dynamic configs: `cluster` has the cluster-wide defaults, and `node` has this broker's overrides.
    pub fn with_online(&self, cluster: &Overrides, node: &Overrides) -> Result<Self, ConfigError> {
        let layers = Layers {
            node: node.clone(),
            cluster: cluster.clone(),
            ..self.layers.clone()
        };
        Ok(Self {
            // Keep the current `socket.request.max.bytes`: it is read-only, and the broker may have lowered it at startup to fit its memory.
            request_max_bytes: self.request_max_bytes,
            // Keep the current `log_dir`: startup may have found the metadata log in a log directory other than the default one.
            log_dir: self.log_dir.clone(),
            ..Self::from_layers(layers)?
        })
    }

    /// Whether the properties file, the environment or `--set` has this config.
    pub fn is_set_at_start(&self, name: &str) -> bool {
        self.layers.file.get(name).is_some()
    }

    /// Records a value that the broker determined at startup, such as a cache size or a free port, so that DescribeConfigs can report it.
    pub fn note_in_force(&mut self, name: &str, value: impl ToString) {
        assert!(broker_setting(name).is_some(), "{name} is a broker config");
        self.layers.in_force.set(name, &value.to_string());
    }

    /// Lowers `socket.request.max.bytes` to fit the available memory.
    pub fn limit_request_bytes(&mut self, bytes_max: usize) {
        self.request_max_bytes = self.request_max_bytes.min(bytes_max);
        self.note_in_force("socket.request.max.bytes", self.request_max_bytes);
    }

    /// The `ssl.*` configs with the overrides for this listener. Fails without a key store.
    pub fn tls_settings(&self, listener: &str) -> Result<TlsSettings, ConfigError> {
        let values = Values::new(&self.layers).for_listener(listener);
        let named = self
            .listeners
            .iter()
            .find(|other| other.name.eq_ignore_ascii_case(listener));
        if named.is_some_and(|listener| listener.protocol.uses_sasl()) {
            tls_settings::read_for_sasl(&values)
        } else {
            tls_settings::read(&values)
        }
    }

    /// The effective configs of a topic with these overrides.
    pub fn topic_config(&self, overrides: &Overrides) -> Result<TopicConfig, ConfigError> {
        self.topic_defaults.with_overrides(overrides)
    }

    pub(super) fn layers(&self) -> &Layers {
        &self.layers
    }

    fn from_layers(layers: Layers) -> Result<Self, ConfigError> {
        let values = Values::new(&layers);
        let text = |name| values.text(name).unwrap_or_default();
        let listener_configs = ListenerConfigs {
            listeners: text("listeners"),
            advertised: text("advertised.listeners"),
            protocol_map: text("listener.security.protocol.map"),
            controller_names: text("controller.listener.names"),
            inter_broker_name: values
                .text("inter.broker.listener.name")
                .unwrap_or_else(|| text("security.inter.broker.protocol")),
            host_name: layers.host_name,
        };
        // The peer listener's TLS uses only static configs, because a node receives the dynamic configs through that very listener.
        let static_layers = Layers {
            file: layers.file.clone(),
            ..Layers::default()
        };
        let peer_tls = peer_tls(&Values::new(&static_layers), &listener_configs)?;
        let roles = values.parsed("process.roles", ProcessRoles::parse)?;
        let listeners = if roles.is_broker() {
            listener_configs.for_clients()?
        } else {
            Vec::new()
        };
        let node_id = NodeId(values.parsed("node.id", parse_int)?);
        let cluster = cluster_config(&values, node_id, roles, &listener_configs, &listeners)?;
        let disk_high_watermark = values.parsed("log.dirs.high.watermark", parse_double)?;
        let disk_reserve_watermark = values.parsed("log.dirs.reserve.watermark", parse_double)?;
        let inter_broker = inter_broker_listener(&listeners, &listener_configs.inter_broker_name);
        let inter_broker_listener =
            inter_broker.map_or_else(String::new, |listener| listener.name.clone());
        Ok(Self {
            inter_broker_listener,
            admin_listener: values.parsed("admin.listener", HostPort::parse)?,
            auto_create_topics: values.parsed("auto.create.topics.enable", parse_boolean)?,
            cleaner_backoff_ms: values.number("log.cleaner.backoff.ms")?,
            cleaner_dedupe_buffer_bytes: values.number("log.cleaner.dedupe.buffer.size")?,
            cluster,
            connection_rate_max: broker_rate_max(&values),
            connections_max: values.number("max.connections")?,
            connections_max_idle_ms: u64::try_from(
                values.number::<i64>("connections.max.idle.ms")?,
            )
            .unwrap_or(TopicConfig::NEVER),
            connections_per_ip_max: values.number("max.connections.per.ip")?,
            connections_per_ip_overrides: values
                .parsed("max.connections.per.ip.overrides", parse_overrides)?,
            consumer_groups: ConsumerGroupConfig::read(&values)?,
            share_groups: ShareGroupConfig::read(&values)?,
            cores: values.parsed("cores", Cores::parse)?,
            cores_pinned: values.parsed("cores.pinned", parse_boolean)?,
            replication: ReplicationConfig {
                default_factor: values.optional_number("default.replication.factor")?,
                offsets_factor: values.optional_number("offsets.topic.replication.factor")?,
                high_watermark_interval_ms: values
                    .number("replica.high.watermark.checkpoint.interval.ms")?,
                lag_time_max_ms: values.number("replica.lag.time.max.ms")?,
                unclean_recovery_timeout_ms: values
                    .optional_number("unclean.recovery.timeout.ms")?,
                selects_replicas_by_rack: parse_selector(&text("replica.selector.class"))
                    == Ok(true),
                rebalance_interval_s: values
                    .parsed("auto.leader.rebalance.enable", parse_boolean)?
                    .then_some(values.number("leader.imbalance.check.interval.seconds")?),
            },
            delete_topics: values.parsed("delete.topic.enable", parse_boolean)?,
            disk_rates: DiskRates {
                catch_up_busy: values
                    .parsed("replica.catchup.busy.bytes.per.second", parse_double)?,
                compaction_max: values
                    .parsed("log.cleaner.io.max.bytes.per.second", parse_double)?,
                compaction_busy: values
                    .parsed("log.cleaner.io.busy.bytes.per.second", parse_double)?,
                scrubbing: values.parsed("replica.scrub.bytes.per.second", parse_double)?,
                deletion: values.parsed("log.delete.bytes.per.second", parse_double)?,
                leader_throttle: values
                    .parsed("leader.replication.throttled.rate", parse_double)?,
                follower_throttle: values
                    .parsed("follower.replication.throttled.rate", parse_double)?,
            },
            fetch_max_bytes: values.number("fetch.max.bytes")?,
            fetch_sessions_max: values.number("max.incremental.fetch.session.cache.slots")?,
            groups: GroupConfig {
                initial_rebalance_delay_ms: values.number("group.initial.rebalance.delay.ms")?,
                max_session_timeout_ms: values.number("group.max.session.timeout.ms")?,
                max_size: values.number("group.max.size")?,
                min_session_timeout_ms: values.number("group.min.session.timeout.ms")?,
                offset_metadata_max_bytes: values.number("offset.metadata.max.bytes")?,
                offsets_partition_count: values.number("offsets.topic.num.partitions")?,
                offsets_retention_check_interval_ms: values
                    .number("offsets.retention.check.interval.ms")?,
                offsets_retention_ms: values.number::<u64>("offsets.retention.minutes")? * 60_000,
                offsets_segment_bytes: values.number("offsets.topic.segment.bytes")?,
            },
            authorizer: AuthorizerConfig::new(
                &values.parsed("authorizer.class.name", |name| Ok(name.to_owned()))?,
                &values.parsed("super.users", |list| Ok(list.to_owned()))?,
                values.parsed("allow.everyone.if.no.acl.found", parse_boolean)?,
            )?,
            quota: QuotaConfig {
                window: Duration::from_secs(values.number("quota.window.size.seconds")?),
                window_count: values.number("quota.window.num")?,
            },
            healing: HealingConfig {
                is_enabled: values.parsed("self.healing.enable", parse_boolean)?,
                delay: Duration::from_millis(values.number("self.healing.delay.ms")?),
                down_brokers_max: values.number("self.healing.down.brokers.max")?,
                moves_max: values.number("self.healing.moves.max")?,
                disk_usage_max: disk_high_watermark
                    .min(values.parsed("self.healing.disk.usage.max", parse_double)?),
            },
            listener_limits: (listeners.iter())
                .map(|listener| ListenerLimits::read(&values.for_listener(&listener.name)))
                .collect(),
            listeners,
            log_dir: super::log_dirs::default_home(&values)?,
            log_format: match values.text("log.format").as_deref() {
                Some("json") => LogFormat::Json,
                _ => LogFormat::Human,
            },
            flush_ahead_bytes: values.number("log.flush.ahead.bytes")?,
            journal_bytes: values.optional_number("log.journal.bytes")?,
            journal_bypass_bytes: values.number("log.journal.bypass.bytes")?,
            journal_syncfs_partition_count: values.number("log.journal.syncfs.partitions")?,
            log_tail_cache_bytes: values.optional_number("log.tail.cache.bytes")?,
            metadata_snapshot_interval_bytes: values
                .number("metadata.log.max.record.bytes.between.snapshots")?,
            metrics_series_max: values.number("metrics.series.max")?,
            node_id,
            num_partitions: values.number("num.partitions")?,
            peer_tls,
            producer_id_expiration_ms: values.number("producer.id.expiration.ms")?,
            rack: values.text("broker.rack"),
            remote_log: RemoteLogConfig::read(&values)?,
            request_max_bytes: values.number("socket.request.max.bytes")?,
            request_partition_count_max: values.number("max.request.partition.size.limit")?,
            request_timeout_ms: values.number("socket.request.timeout.ms")?,
            checkpoint_interval_ms: values.number("log.flush.offset.checkpoint.interval.ms")?,
            clock_jump_hold_ms: values.number("log.retention.clock.jump.hold.ms")?,
            disk_hang_timeout_ms: values.number("log.dirs.hang.timeout.ms")?,
            disk_high_watermark,
            disk_reserve_watermark: disk_reserve_watermark.max(disk_high_watermark),
            retention_check_interval_ms: values.number("log.retention.check.interval.ms")?,
            tls_handshake_timeout_ms: values.number("ssl.handshake.timeout.ms")?,
            topic_defaults: topic_defaults(&layers)?,
            transactions: TransactionConfig::read(&values)?,
            layers,
        })
    }
}

impl Default for BrokerConfig {
    /// A broker with every config at its default.
    fn default() -> Self {
        Self::from_file_settings(Overrides::default()).expect("the defaults are valid")
    }
}

fn cluster_config(
    values: &Values<'_>,
    node: NodeId,
    roles: ProcessRoles,
    listener_configs: &ListenerConfigs,
    client_listeners: &[Listener],
) -> Result<ClusterConfig, ConfigError> {
    let voters = values.parsed("controller.quorum.voters", parse_voters)?;
    let bootstrap_servers = if voters.len() > 1 {
        Vec::new()
    } else {
        values.parsed(
            "controller.quorum.bootstrap.servers",
            parse_bootstrap_servers,
        )?
    };
    let stated = |name| {
        let is_set = values.layers.file.get(name).is_some();
        is_set
            .then(|| values.parsed(name, HostPort::parse))
            .transpose()
    };
    let configs = PeerConfigs {
        node,
        roles,
        bind: stated("peer.listener")?,
        default_bind: values.parsed("peer.listener", HostPort::parse)?,
        advertised: stated("advertised.peer.listener")?,
        controller: listener_configs.for_controller()?,
        listener_configs,
        client_listeners,
        voters: &voters,
        bootstrap_servers: &bootstrap_servers,
    };
    let is_single = voters.is_empty()
        && bootstrap_servers.is_empty()
        && configs.bind.is_none()
        && configs.controller.is_none();
    let peer = configs.peer_listener();
    let bootstrap_servers = configs.other_bootstrap_servers(&peer);
    let cluster = ClusterConfig {
        roles,
        peer_listener: peer.bind,
        advertised_peer_listener: peer.advertised,
        is_peer_port_derived: peer.is_port_derived,
        is_single,
        voters,
        bootstrap_servers,
        session_timeout_ms: values.number("broker.session.timeout.ms")?,
        election_timeout_ms: values.number("controller.quorum.election.timeout.ms")?,
        level_pin: values.optional_number("cluster.level.pin")?,
        imitated_levels: None,
    };
    cluster.checked(node)
}

fn topic_defaults(layers: &Layers) -> Result<TopicConfig, ConfigError> {
    let mut config = TopicConfig::default();
    for setting in TOPIC_SETTINGS {
        if let Some(value) = layers.topic_effective(setting) {
            config
                .set(setting.name, &value)
                .map_err(|reason| ConfigError::invalid(setting.name, &value, reason))?;
        }
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(entries: &[(&str, &str)]) -> Result<BrokerConfig, ConfigError> {
        BrokerConfig::from_file_settings(entries.iter().copied().collect())
    }

    #[test]
    fn the_default_broker_listens_on_loopback() {
        let config = BrokerConfig::default();
        assert_eq!(config.listeners[0].bind.to_string(), "127.0.0.1:9092");
        assert_eq!(config.admin_listener.to_string(), "127.0.0.1:9644");
        assert_eq!(config.log_dir, PathBuf::from("./corelog-data"));
        assert_eq!(
            (config.num_partitions, config.auto_create_topics),
            (1, true)
        );
        assert_eq!((config.log_tail_cache_bytes, config.rack), (None, None));
    }

    #[test]
    fn log_dirs_overrides_log_dir() {
        assert_eq!(
            broker(&[("log.dir", "/a")]).unwrap().log_dir,
            PathBuf::from("/a")
        );
        assert_eq!(
            broker(&[("log.dir", "/a"), ("log.dirs", "/b")])
                .unwrap()
                .log_dir,
            PathBuf::from("/b")
        );
    }

    #[test]
    fn the_reserve_watermark_is_not_below_the_high_watermark() {
        let config = broker(&[("log.dirs.high.watermark", "0.99")]).unwrap();
        assert_eq!(config.disk_reserve_watermark, 0.99);
        let config = broker(&[("log.dirs.high.watermark", "1")]).unwrap();
        assert_eq!(config.disk_reserve_watermark, 1.0);
    }

    #[test]
    fn topics_inherit_the_broker_defaults() {
        let config = broker(&[
            ("log.segment.bytes", "2097152"),
            ("log.retention.hours", "1"),
        ])
        .unwrap();
        assert_eq!(config.topic_defaults.segment_bytes, 2 << 20);
        assert_eq!(config.topic_defaults.retention_ms, Some(3_600_000));
        let overrides = [("segment.bytes", "1048576")].into_iter().collect();
        let topic = config.topic_config(&overrides).unwrap();
        assert_eq!(
            (topic.segment_bytes, topic.retention_ms),
            (1 << 20, Some(3_600_000))
        );
    }

    #[test]
    fn a_dynamic_change_creates_a_new_config_and_can_be_reverted() {
        let config = broker(&[("log.flush.interval.ms", "50")]).unwrap();
        let cluster = [("log.flush.interval.ms", "60")].into_iter().collect();
        let changed = config.with_online(&cluster, &Overrides::default()).unwrap();
        assert_eq!(changed.topic_defaults.flush_ms, 60);
        let back = changed
            .with_online(&Overrides::default(), &Overrides::default())
            .unwrap();
        assert_eq!(back, config);
    }

    #[test]
    fn a_request_limit_lowered_at_startup_survives_a_dynamic_change() {
        let mut config = BrokerConfig::default();
        config.limit_request_bytes(1 << 22);
        let changed = config.with_online(&Overrides::default(), &Overrides::default());
        assert_eq!(changed.unwrap().request_max_bytes, 1 << 22);
    }

    #[test]
    fn a_broker_that_cannot_be_reached_is_refused() {
        let error = broker(&[("listeners", "PLAINTEXT://0.0.0.0:9092")])
            .unwrap_err()
            .to_string();
        assert!(error.contains("advertised.listeners"), "{error}");
        let entries = [
            ("listeners", "PLAINTEXT://0.0.0.0:9092"),
            ("advertised.listeners", "PLAINTEXT://b:9092"),
        ];
        assert_eq!(
            broker(&entries).unwrap().listeners[0]
                .advertised
                .to_string(),
            "b:9092"
        );
    }

    #[test]
    fn a_refusal_names_the_setting_the_value_and_the_reason() {
        let error = |name, value| broker(&[(name, value)]).unwrap_err().to_string();
        assert_eq!(
            error("num.partitions", "0"),
            "num.partitions=0: must be from 1 to 100000"
        );
        assert_eq!(
            error("num.partition", "1"),
            "unknown config \"num.partition\"; did you mean num.partitions?"
        );
        assert!(error("default.replication.factor", "0").contains("default.replication.factor"));
    }
}
