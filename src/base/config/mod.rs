//! Defines each config once, and derives all views of the configs from those definitions.
//!
//! Owns: the tables of broker and topic configs (under Kafka's names), their validation, the precedence from default to topic override, the
//! properties file, and the typed views `BrokerConfig` and `TopicConfig` that the rest of the broker reads.
//! Must never know: where overrides are stored, which caller describes configs, or how a config takes effect.
//! Runs on: any core. Apart from reading the properties file and its providers at startup, the module is plain data and pure functions.
//! After a crash: static configs are read from the file again, and dynamic configs are restored from the metadata log.

mod acl_settings;
mod admin_settings;
mod alter;
mod bounded;
mod broker;
mod broker_settings;
mod broker_table;
mod check;
mod cluster;
mod connection_limits;
mod cores;
mod describe;
mod disk_rates;
mod environment;
mod error;
mod group_settings;
pub mod healing;
mod http_security;
mod io_backend;
mod java_pattern;
mod kafka_settings;
mod layers;
mod listener;
mod listener_override;
mod load;
pub mod log_dirs;
mod logins;
mod no_effect_settings;
mod overrides;
mod peer_listener;
mod peer_security;
mod properties;
mod providers;
mod quota_settings;
mod registry_settings;
mod remote_log_settings;
mod remote_store;
mod replication;
mod sasl_settings;
mod setting;
pub mod share_settings;
mod suggestion;
mod text;
mod throttled_replicas;
mod tls_settings;
mod topic;
mod topic_settings;
mod topic_tiering;
mod transaction_settings;
mod values;

pub use acl_settings::AuthorizerConfig;
pub use admin_settings::{ADMIN_TLS_NAME, RecordViewers};
pub use alter::{AlterOperation, Alteration, check_topic_overrides};
pub use alter::{ResourceKind, alter_resource};
pub use broker::{BrokerConfig, GroupConfig, LogFormat};
pub use broker_table::BROKER_SETTINGS;
pub use cluster::{ClusterConfig, OLDEST_CLUSTER_LEVEL, ProcessRoles};
pub use connection_limits::ListenerLimits;
pub use cores::{Cores, SHARD_COUNT};
pub use describe::DescribedSetting;
pub use disk_rates::{DiskRates, is_deletion_rate_set};
pub use environment::{ConfigVariable, config_variables};
pub use error::ConfigError;
pub use group_settings::{
    Assignor, ConsumerGroupConfig, GROUP_SETTINGS, GroupTiming, MigrationPolicy,
};
pub use healing::{CORDONED_LOG_DIRS, HealingConfig, check_not_cordoned, is_cordoned};
pub use http_security::AdminSecurityConfig;
pub use io_backend::{IO_BACKEND, IoBackend};
pub use java_pattern::{JavaPattern, Replacement, UnsupportedText};
pub use layers::{Candidate, Source};
pub use listener::{HostName, HostPort, Listener};
pub use listener_override::listener_override;
pub use load::{LoadError, Loaded, Sources};
pub use no_effect_settings::{KAFKA_METADATA_LEVEL, no_effect_setting};
pub use overrides::Overrides;
pub use peer_security::PeerTlsConfig;
pub use properties::{parse_properties, properties_entries};
pub use providers::ConfigProviders;
pub use quota_settings::mutation_burst_time;
pub use registry_settings::{REGISTRY_TLS_NAME, REGISTRY_TOPIC, RegistryConfig};
pub use remote_log_settings::{RemoteLogConfig, RemoteRates};
pub use remote_store::{CloudService, StoreAddress};
pub use replication::ReplicationConfig;
pub use sasl_settings::{
    INITIAL_USERS_FILE, JAAS_FILE, MechanismSettings, OauthSettings, SaslSettings,
};
pub use setting::{Importance, Scope, Setting, Unit, Update, ValueType};
pub use text::{Latin1, Utf16, decode_text, split_byte_order_mark};
pub use throttled_replicas::ThrottleSide;
pub use topic::{CleanupPolicy, CompressionType, RecordValidation, TimestampType, TopicConfig};
pub use topic_settings::TOPIC_SETTINGS;
pub use topic_tiering::TopicTiering;
pub use transaction_settings::{TransactionConfig, transaction_defer_bytes_per_s};
