//! The schema of the ApiVersions response. Only `Cluster::finalized_features` asks for version 3, which needs the client's name.

use corelog_base::protocol::field::{BOOL, Field, INT16, INT32, INT64, Kind, array, field};

pub const FIELDS: &[Field] = &[
    field("ErrorCode", INT16),
    array(
        "ApiKeys",
        &Kind::Struct(&[
            field("ApiKey", INT16),
            field("MinVersion", INT16),
            field("MaxVersion", INT16),
        ]),
    ),
    field("ThrottleTimeMs", INT32).since(1),
    array(
        "SupportedFeatures",
        &Kind::Struct(&[
            field("Name", Kind::String).since(3),
            field("MinVersion", INT16).since(3),
            field("MaxVersion", INT16).since(3),
        ]),
    )
    .since(3)
    .tag(0),
    field("FinalizedFeaturesEpoch", INT64).since(3).tag(1),
    array(
        "FinalizedFeatures",
        &Kind::Struct(&[
            field("Name", Kind::String).since(3),
            field("MaxVersionLevel", INT16).since(3),
            field("MinVersionLevel", INT16).since(3),
        ]),
    )
    .since(3)
    .tag(2),
    field("ZkMigrationReady", BOOL).since(3).tag(3),
];
