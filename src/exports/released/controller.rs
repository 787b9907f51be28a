//! The released paths below `corelog::controller`.

pub use corelog_controller::{
    ACL_BYTES_MAX, ACLS_MAX, ACLS_TEXT_BYTES_MAX, Action, AlterConfigError, ClusterView,
    ClusterWatch, ConfigChange, ConfigResource, Controller, ControllerClient, ControllerCommand,
    ControllerError, ControllerGone, CreatePartitionsError, CreateTopicError, DataDirectoryError,
    DeleteTopicError, Disconnects, DiskActivity, DiskHealth, ELECTION_EXPECTED_WITHIN,
    ENTRY_BYTES_MAX, Election, ElectionError, Execution, Followed, Grant, HealingState,
    HealingWatch, LayoutError, LevelError, LifecycleState as Life, METADATA_DIRECTORY,
    MemberChange, MemberError, MetadataFeed, MetadataLog, MetadataLogError, NewPartitions,
    NewTopic, NewTopicLayout, NotFollowed, NotStored, ProducerIdError, QUOTA_ENTITIES_MAX,
    QuotaChange, Reassignment, ReassignmentError, Reply, RestoredTopic, SCRAM_USERS_MAX, Save,
    SaveFailure, ScramChange, SecurityChangeError, SettingsChange, TopicSelector,
    write_meta_properties,
};
