//! The released paths below `corelog::config`.

pub use corelog_base::config::{
    ADMIN_TLS_NAME, AdminSecurityConfig, AlterOperation, AlterScope, Alteration, Assignor,
    AuthorizerConfig, BROKER_SETTINGS, BrokerConfig, CORDONED_LOG_DIRS, Candidate, CleanupPolicy,
    CloudService, ClusterConfig, CompressionType, ConfigError, ConfigProviders, ConfigVariable,
    ConsumerGroupConfig, Cores, DescribedSetting, DiskRates, GROUP_SETTINGS, GroupConfig,
    GroupTiming, HealingConfig, HostName, HostPort, INITIAL_USERS_FILE, Importance, JAAS_FILE,
    JavaPattern, KAFKA_METADATA_LEVEL, Listener, ListenerLimits, LoadError, Loaded, LogFormat,
    MechanismSettings, MigrationPolicy, OauthSettings, Overrides, PeerTlsConfig, ProcessRoles,
    REGISTRY_TLS_NAME, REGISTRY_TOPIC, RecordValidation, RegistryConfig, RemoteLogConfig,
    RemoteRates, Replacement, ReplicationConfig, ResourceKind, SHARD_COUNT, SaslSettings, Scope,
    Setting, Source, Sources, StoreAddress, TOPIC_SETTINGS, ThrottleSide, TimestampType,
    TopicConfig, TopicTiering, TransactionConfig, Unit, UnsupportedText, Update, ValueType, alter,
    alter_resource, check_cordoned_dirs, check_not_cordoned, check_topic_overrides,
    config_variables, decode_text, is_cordoned, listener_override, no_effect_setting,
    parse_properties,
};
