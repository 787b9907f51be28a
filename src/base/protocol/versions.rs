//! The table of supported APIs and versions. The broker advertises and handles only what this table lists.

use kafka_protocol::messages::ApiKey;

/// One API and its versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServedApi {
    pub key: ApiKey,
    /// The lowest version that ApiVersions advertises.
    pub advertised_min: i16,
    /// The lowest supported version. It differs from `advertised_min` only for Produce.
    pub min: i16,
    pub max: i16,
}

const fn api(key: ApiKey, min: i16, max: i16) -> ServedApi {
    ServedApi {
        key,
        advertised_min: min,
        min,
        max,
    }
}

/// The supported versions. Sorted by API key.
pub const SERVED: &[ServedApi] = &[
    // Advertised from version 0, because librdkafka up to 2.11.0 compresses only if the broker lists versions 0 to 2 (KAFKA-18659). It still
    // sends version 3 or later.
    ServedApi {
        key: ApiKey::Produce,
        advertised_min: 0,
        min: 3,
        max: 13,
    },
    api(ApiKey::Fetch, 4, 18),
    api(ApiKey::ListOffsets, 1, 11),
    api(ApiKey::Metadata, 0, 13),
    api(ApiKey::OffsetCommit, 2, 9),
    api(ApiKey::OffsetFetch, 1, 9),
    api(ApiKey::FindCoordinator, 0, 6),
    api(ApiKey::JoinGroup, 0, 9),
    api(ApiKey::Heartbeat, 0, 4),
    api(ApiKey::LeaveGroup, 0, 5),
    api(ApiKey::SyncGroup, 0, 5),
    api(ApiKey::DescribeGroups, 0, 6),
    api(ApiKey::ListGroups, 0, 5),
    api(ApiKey::SaslHandshake, 0, 1),
    api(ApiKey::ApiVersions, 0, 4),
    api(ApiKey::CreateTopics, 2, 7),
    api(ApiKey::DeleteTopics, 1, 6),
    api(ApiKey::DeleteRecords, 0, 2),
    api(ApiKey::InitProducerId, 0, 5),
    api(ApiKey::OffsetForLeaderEpoch, 2, 4),
    api(ApiKey::AddPartitionsToTxn, 0, 3),
    api(ApiKey::AddOffsetsToTxn, 0, 4),
    api(ApiKey::EndTxn, 0, 5),
    api(ApiKey::WriteTxnMarkers, 1, 1),
    api(ApiKey::TxnOffsetCommit, 0, 5),
    api(ApiKey::DescribeAcls, 1, 3),
    api(ApiKey::CreateAcls, 1, 3),
    api(ApiKey::DeleteAcls, 1, 3),
    api(ApiKey::DescribeConfigs, 1, 4),
    api(ApiKey::AlterConfigs, 0, 2),
    api(ApiKey::AlterReplicaLogDirs, 1, 2),
    api(ApiKey::DescribeLogDirs, 1, 5),
    api(ApiKey::SaslAuthenticate, 0, 2),
    api(ApiKey::CreatePartitions, 0, 3),
    api(ApiKey::DeleteGroups, 0, 2),
    api(ApiKey::ElectLeaders, 0, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 1),
    api(ApiKey::ListPartitionReassignments, 0, 0),
    api(ApiKey::OffsetDelete, 0, 0),
    api(ApiKey::DescribeClientQuotas, 0, 1),
    api(ApiKey::AlterClientQuotas, 0, 1),
    api(ApiKey::DescribeUserScramCredentials, 0, 0),
    api(ApiKey::AlterUserScramCredentials, 0, 0),
    api(ApiKey::DescribeQuorum, 0, 2),
    api(ApiKey::UpdateFeatures, 0, 2),
    api(ApiKey::DescribeCluster, 0, 2),
    api(ApiKey::DescribeProducers, 0, 0),
    api(ApiKey::UnregisterBroker, 0, 0),
    api(ApiKey::DescribeTransactions, 0, 0),
    api(ApiKey::ListTransactions, 0, 2),
    api(ApiKey::ConsumerGroupHeartbeat, 0, 1),
    api(ApiKey::ConsumerGroupDescribe, 0, 1),
    api(ApiKey::ListConfigResources, 0, 1),
    api(ApiKey::DescribeTopicPartitions, 0, 0),
    api(ApiKey::ShareGroupHeartbeat, 1, 1),
    api(ApiKey::ShareGroupDescribe, 1, 1),
    api(ApiKey::ShareFetch, 1, 2),
    api(ApiKey::ShareAcknowledge, 1, 2),
    api(ApiKey::AddRaftVoter, 0, 0),
    api(ApiKey::RemoveRaftVoter, 0, 0),
    api(ApiKey::DescribeShareGroupOffsets, 0, 1),
    api(ApiKey::AlterShareGroupOffsets, 0, 0),
    api(ApiKey::DeleteShareGroupOffsets, 0, 0),
];

impl ServedApi {
    pub fn serves(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }
}

/// Looks up an API by its numeric key. Returns `None` if the API is not supported.
pub fn served(key: i16) -> Option<&'static ServedApi> {
    SERVED.iter().find(|api| api.key as i16 == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serves(key: ApiKey, version: i16) -> bool {
        served(key as i16).is_some_and(|api| api.serves(version))
    }

    #[test]
    fn the_codec_covers_every_supported_version() {
        for api in SERVED {
            let reach = api.key.valid_versions();
            assert!(
                reach.min <= api.min && api.max <= reach.max,
                "{api:?}, the codec has {reach}"
            );
            assert!(
                api.advertised_min <= api.min && api.min <= api.max,
                "{api:?}"
            );
        }
    }

    #[test]
    fn api_keys_are_sorted_and_unique() {
        assert!(SERVED.is_sorted_by(|a, b| (a.key as i16) < b.key as i16));
    }

    #[test]
    fn produce_is_advertised_from_0_and_supported_from_3() {
        let produce = served(0).expect("Produce is served");
        assert_eq!((produce.advertised_min, produce.min), (0, 3));
        assert!(!produce.serves(2));
    }

    #[test]
    fn the_exact_versions_that_old_librdkafka_looks_for_are_supported() {
        use ApiKey::*;
        for (key, version) in [
            (Produce, 3),
            (Produce, 7),
            (Fetch, 4),
            (Fetch, 10),
            (ListOffsets, 1),
            (InitProducerId, 0),
            // librdkafka silently disables lz4 if the broker does not support FindCoordinator version 0.
            (FindCoordinator, 0),
        ] {
            assert!(serves(key, version), "{key:?} {version}");
        }
    }

    #[test]
    fn kafkajs_ignores_minimums_and_its_maximum_versions_are_supported() {
        use ApiKey::*;
        let of_kafkajs = [
            (Produce, 7),
            (Fetch, 11),
            (Metadata, 6),
            (ListOffsets, 3),
            (OffsetCommit, 5),
            (OffsetFetch, 4),
            (FindCoordinator, 2),
            (JoinGroup, 5),
            (SyncGroup, 3),
            (Heartbeat, 3),
            (LeaveGroup, 3),
            (DescribeGroups, 2),
            (ListGroups, 2),
            (DeleteGroups, 1),
            (CreateTopics, 3),
            (DeleteTopics, 1),
        ];
        for (key, version) in of_kafkajs {
            assert!(serves(key, version), "{key:?} {version}");
            assert_eq!(
                key.request_header_version(version),
                1,
                "KafkaJS sends no flexible versions: {key:?}"
            );
        }
    }

    #[test]
    fn the_fixed_versions_of_kafka_python_2_0_2_are_supported() {
        use ApiKey::*;
        for (key, version) in [
            (Fetch, 4),
            (ListOffsets, 1),
            (FindCoordinator, 0),
            (JoinGroup, 2),
            (SyncGroup, 1),
            (Heartbeat, 1),
            (LeaveGroup, 1),
            (OffsetCommit, 2),
            (OffsetFetch, 1),
        ] {
            assert!(serves(key, version), "{key:?} {version}");
        }
        assert!(serves(ListOffsets, 10), "read as broker version 4.0");
    }

    #[test]
    fn topic_ids_in_fetch_come_with_topic_ids_in_metadata() {
        assert!(serves(ApiKey::Fetch, 13) && serves(ApiKey::Metadata, 10));
    }

    #[test]
    fn the_versions_that_the_consumer_protocol_needs_are_supported() {
        use ApiKey::*;
        for (key, version) in [
            // librdkafka and franz-go send only these versions of the three APIs below.
            (ConsumerGroupHeartbeat, 1),
            (OffsetCommit, 9),
            (OffsetFetch, 9),
        ] {
            assert!(serves(key, version), "{key:?} {version}");
        }
    }

    #[test]
    fn telemetry_is_left_out_without_a_receiver() {
        assert_eq!(served(ApiKey::GetTelemetrySubscriptions as i16), None);
        assert_eq!(served(ApiKey::PushTelemetry as i16), None);
    }

    #[test]
    fn inter_broker_apis_are_not_supported() {
        use ApiKey::*;
        for key in [
            AlterPartition,
            Vote,
            BeginQuorumEpoch,
            FetchSnapshot,
            BrokerHeartbeat,
            Envelope,
        ] {
            assert_eq!(served(key as i16), None, "{key:?}");
        }
    }
}
