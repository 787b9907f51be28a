"""One request for each API, and an administrator who grants rights, for the tests of authorization.

Both clients are User:ANONYMOUS. The ACLs tell them apart by their loopback addresses, so the same set-up works on Apache Kafka.
"""

import dataclasses
import struct
import time

from harness.group_wire import blob, int64
from harness.local_cluster import until
from harness.replicated import crc32c
from harness.schema_wire import SchemaWire, error_codes, values_of

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
# The administrator's first ACLs cover every resource, so that allow.everyone.if.no.acl.found no longer applies.
SETTINGS = [AUTHORIZER, "allow.everyone.if.no.acl.found=true", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"]
SETTINGS += ["transaction.state.log.num.partitions=1"]
ADMIN_HOST, CLIENT_HOST = "127.0.0.1", "127.0.0.2"

TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, TRANSACTION_DENIED = 29, 30, 31, 53

ANY = 1
RESOURCE_TYPES = {"Topic": 2, "Group": 3, "TransactionalId": 5, "Cluster": 4}
OPERATIONS = ["All", "Read", "Write", "Create", "Delete", "Alter", "Describe"]
OPERATIONS += ["ClusterAction", "DescribeConfigs", "AlterConfigs", "IdempotentWrite"]
EVERY_ACL = {"ResourceTypeFilter": ANY, "PatternTypeFilter": ANY, "Operation": ANY, "PermissionType": ANY}
ABSENT_NODE = 77


@dataclasses.dataclass
class Target:
    """`name` is the name of a topic, of a group and of a transactional id."""

    name: str
    topic_id: bytes = b"\x42" * 16


def acl(resource_type, operation, name="*", host=CLIENT_HOST, is_prefixed=False, allows=True, principal="User:ANONYMOUS"):
    return {
        "ResourceType": RESOURCE_TYPES[resource_type],
        "ResourceName": "kafka-cluster" if resource_type == "Cluster" else name,
        "ResourcePatternType": 4 if is_prefixed else 3,
        "Principal": principal,
        "Host": host,
        "Operation": OPERATIONS.index(operation) + 2,
        "PermissionType": 3 if allows else 2,
    }


def batch(is_transactional=False):
    record, now_ms = bytes([0, 0, 0, 1, 2]) + b"x\0", int(time.time() * 1000)
    attributes, producer = (0x10, (99_999, 0, 0)) if is_transactional else (0, (-1, -1, -1))
    covered = struct.pack(">hiqqqhiiB", attributes, 0, now_ms, now_ms, *producer, 1, 2 * len(record)) + record
    return int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)


def requests(target):
    """Maps `API` or `API variant` to the code of its denial and a body. A body has the fields of all versions. An allowed request changes
    nothing that a later one needs, and the deletions come last. Listings have no code: they omit what is denied."""
    name = target.name
    partition = {"Index": 0, "Partition": 0, "PartitionIndex": 0, "PartitionMaxBytes": 1 << 20, "Timestamp": -1, "Records": batch()}
    topic = {"Name": name, "Topic": name, "TopicId": target.topic_id, "PartitionIndexes": [0]}
    topics = {"Topics": [topic | {"Partitions": [partition]}], "ReplicaId": -1, "TimeoutMs": 5000}
    indexes = {"Topics": [topic | {"Partitions": [0]}], "TimeoutMs": 5000}
    group = {"GroupId": name, "GenerationId": -1, "GenerationIdOrMemberEpoch": -1}
    member = group | {"MemberId": "unknown", "Members": [{"MemberId": "unknown"}], "SessionTimeoutMs": 10_000, "RebalanceTimeoutMs": 10_000}
    member |= {"ProtocolType": "consumer", "ProtocolName": "range", "Protocols": [{"Name": "range"}]}
    producer = {"TransactionalId": name, "ProducerId": 99_999}
    voter = {"VoterId": ABSENT_NODE, "VoterDirectoryId": b"\x07" * 16, "ClusterId": "another", "TimeoutMs": 1000}
    quota = {"Entity": [{"EntityType": "user", "EntityName": "nobody"}], "Ops": [{"Key": "producer_byte_rate", "Remove": True}]}
    shared = {"GroupId": name, "Topics": [topic | {"TopicName": name, "Partitions": [partition]}]}
    session = shared | {"MemberId": "unknown", "MaxRecords": 1, "BatchSize": 1}

    def produce(records):
        return {"Acks": 1, "TimeoutMs": 5000, "TopicData": [topic | {"PartitionData": [partition | {"Records": records}]}]}

    def configs(resource_type, resource_name):
        return {"Resources": [{"ResourceType": resource_type, "ResourceName": resource_name}], "ValidateOnly": True}

    def coordinator(key_type):
        return {"Key": name, "CoordinatorKeys": [name], "KeyType": key_type}

    return {
        "Produce": (TOPIC_DENIED, produce(batch())),
        "Produce transactional": (TRANSACTION_DENIED, produce(batch(is_transactional=True)) | producer),
        "Produce transactional without an id": (TRANSACTION_DENIED, produce(batch(is_transactional=True))),
        "Fetch": (TOPIC_DENIED, topics),
        "ListOffsets": (TOPIC_DENIED, topics),
        "OffsetForLeaderEpoch": (TOPIC_DENIED, topics),
        "DescribeProducers": (TOPIC_DENIED, topics),
        "Metadata": (TOPIC_DENIED, {"Topics": [{"Name": name}], "AllowAutoTopicCreation": False, "IncludeTopicAuthorizedOperations": True}),
        "Metadata by id": (TOPIC_DENIED, {"Topics": [{"TopicId": target.topic_id}], "AllowAutoTopicCreation": False}),
        "Metadata creating": (TOPIC_DENIED, {"Topics": [{"Name": f"{name}-auto"}]}),
        "Metadata of all": (None, {}),
        "DescribeTopicPartitions": (TOPIC_DENIED, topics),
        "DescribeTopicPartitions of all": (None, {}),
        "DescribeCluster": (None, {"IncludeClusterAuthorizedOperations": True}),
        "CreateTopics": (TOPIC_DENIED, {"Topics": [topic | {"NumPartitions": 1, "ReplicationFactor": 1}], "validateOnly": True}),
        "CreatePartitions": (TOPIC_DENIED, {"Topics": [topic | {"Count": 2}], "ValidateOnly": True, "TimeoutMs": 5000}),
        "DescribeConfigs": (TOPIC_DENIED, configs(2, name)),
        "DescribeConfigs of brokers": (CLUSTER_DENIED, configs(4, "")),
        "AlterConfigs": (TOPIC_DENIED, configs(2, name)),
        "AlterConfigs of brokers": (CLUSTER_DENIED, configs(4, "")),
        "IncrementalAlterConfigs": (TOPIC_DENIED, configs(2, name)),
        "DescribeConfigs of a group": (GROUP_DENIED, configs(32, name)),
        "AlterConfigs of a group": (GROUP_DENIED, configs(32, name)),
        "IncrementalAlterConfigs of a group": (GROUP_DENIED, configs(32, name)),
        "IncrementalAlterConfigs of brokers": (CLUSTER_DENIED, configs(4, "")),
        "ListConfigResources": (CLUSTER_DENIED, {}),
        "FindCoordinator": (GROUP_DENIED, coordinator(0)),
        "FindCoordinator of a transaction": (TRANSACTION_DENIED, coordinator(1)),
        "JoinGroup": (GROUP_DENIED, member),
        "SyncGroup": (GROUP_DENIED, member),
        "Heartbeat": (GROUP_DENIED, member),
        "LeaveGroup": (GROUP_DENIED, member),
        "OffsetCommit": (GROUP_DENIED, group | topics),
        "OffsetFetch": (GROUP_DENIED, group | topics | {"Groups": [group | topics]}),
        "OffsetFetch of all": (GROUP_DENIED, group | {"Groups": [group]}),
        "DescribeGroups": (GROUP_DENIED, {"Groups": [name], "IncludeAuthorizedOperations": True}),
        "ConsumerGroupHeartbeat": (GROUP_DENIED, member | {"MemberEpoch": 1, "SubscribedTopicNames": [name]}),
        "ConsumerGroupDescribe": (GROUP_DENIED, {"GroupIds": [name], "IncludeAuthorizedOperations": True}),
        "ShareGroupHeartbeat": (GROUP_DENIED, member | {"MemberEpoch": 1, "SubscribedTopicNames": [name]}),
        "ShareGroupDescribe": (GROUP_DENIED, {"GroupIds": [name], "IncludeAuthorizedOperations": True}),
        "ShareFetch": (GROUP_DENIED, session | {"ShareSessionEpoch": 1}),
        "ShareAcknowledge": (GROUP_DENIED, session | {"ShareSessionEpoch": 1}),
        "DescribeShareGroupOffsets": (GROUP_DENIED, {"Groups": [group | {"Topics": [{"TopicName": name, "Partitions": [0]}]}]}),
        "AlterShareGroupOffsets": (GROUP_DENIED, shared),
        "DeleteShareGroupOffsets": (GROUP_DENIED, shared),
        "ListGroups": (None, {}),
        "InitProducerId": (CLUSTER_DENIED, {}),
        "InitProducerId transactional": (TRANSACTION_DENIED, {"TransactionalId": name, "TransactionTimeoutMs": 10_000}),
        "AddPartitionsToTxn": (
            TRANSACTION_DENIED,
            {"V3AndBelowTransactionalId": name, "V3AndBelowProducerId": 99_999, "V3AndBelowTopics": indexes["Topics"]},
        ),
        "AddOffsetsToTxn": (TRANSACTION_DENIED, producer | group),
        "TxnOffsetCommit": (TRANSACTION_DENIED, producer | group | topics),
        "EndTxn": (TRANSACTION_DENIED, producer),
        "WriteTxnMarkers": (CLUSTER_DENIED, {"Markers": [producer | topics]}),
        "DescribeTransactions": (TRANSACTION_DENIED, {"TransactionalIds": [name]}),
        "ListTransactions": (None, {}),
        "DescribeAcls": (CLUSTER_DENIED, EVERY_ACL | {"PrincipalFilter": "User:nobody"}),
        "CreateAcls": (CLUSTER_DENIED, {"Creations": [acl("Topic", "Read", "other", principal="User:other")]}),
        "DeleteAcls": (CLUSTER_DENIED, {"Filters": [EVERY_ACL | {"PrincipalFilter": "User:other"}]}),
        "DescribeUserScramCredentials": (CLUSTER_DENIED, {"Users": [{"Name": "nobody"}]}),
        "AlterUserScramCredentials": (CLUSTER_DENIED, {"Deletions": [{"Name": "nobody", "Mechanism": 1}]}),
        "DescribeClientQuotas": (CLUSTER_DENIED, {}),
        "AlterClientQuotas": (CLUSTER_DENIED, {"Entries": [quota]}),
        "AlterReplicaLogDirs": (CLUSTER_DENIED, {"Dirs": [{"Path": "/absent"} | indexes]}),
        "DescribeLogDirs": (CLUSTER_DENIED, indexes),
        "DescribeQuorum": (CLUSTER_DENIED, {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [partition]}]}),
        "ElectLeaders": (CLUSTER_DENIED, {"TopicPartitions": indexes["Topics"]}),
        "AlterPartitionReassignments": (CLUSTER_DENIED, {"Topics": [topic | {"Partitions": [{}]}]}),
        "ListPartitionReassignments": (CLUSTER_DENIED, {}),
        "UpdateFeatures": (CLUSTER_DENIED, {"FeatureUpdates": [{"Feature": "unknown", "MaxVersionLevel": 1}]}),
        "UnregisterBroker": (CLUSTER_DENIED, {"BrokerId": ABSENT_NODE}),
        "AddRaftVoter": (CLUSTER_DENIED, voter),
        "RemoveRaftVoter": (CLUSTER_DENIED, voter),
        "DeleteRecords": (TOPIC_DENIED, topics),
        "OffsetDelete": (GROUP_DENIED, group | topics),
        "DeleteGroups": (GROUP_DENIED, {"GroupsNames": [name]}),
        "DeleteTopics": (TOPIC_DENIED, {"Topics": [{"Name": name}], "TopicNames": [name], "TimeoutMs": 5000}),
        "DeleteTopics by id": (TOPIC_DENIED, {"Topics": [{"TopicId": target.topic_id}], "TimeoutMs": 5000}),
    }


# The first version that can express a variant.
FIRST_VERSIONS = {
    "Metadata by id": 12,
    "Metadata of all": 1,
    "FindCoordinator of a transaction": 1,
    "OffsetFetch of all": 2,
    "DeleteTopics by id": 6,
}


def api_of(case):
    return case.split()[0]


class Admin(SchemaWire):
    def __init__(self, bootstrap):
        super().__init__(bootstrap, ADMIN_HOST)
        self.grant(*(acl(resource_type, "All", host=ADMIN_HOST) for resource_type in RESOURCE_TYPES))

    def must(self, api, body):
        response = self.ask(api, body)
        assert not error_codes(response), response
        return response

    def acl_count(self):
        return len(values_of(self.must("DescribeAcls", EVERY_ACL), "Principal"))

    def grant(self, *acls):
        """Kafka's brokers learn of a change after the controller has acknowledged it."""
        count = self.acl_count() + len(acls)
        self.must("CreateAcls", {"Creations": acls})
        until("the ACLs are in force", lambda: self.acl_count() == count)

    def revoke(self, host=CLIENT_HOST):
        self.must("DeleteAcls", {"Filters": [EVERY_ACL | {"HostFilter": host}]})
        until("the ACLs are gone", lambda: not self.must("DescribeAcls", EVERY_ACL | {"HostFilter": host})["Resources"])

    def send_until_done(self, target, *cases):
        for case in cases:
            until(f"{case} succeeds", lambda case=case: not error_codes(self.ask(api_of(case), requests(target)[case][1])))

    def create(self, name):
        """Creates a topic with a record, a group with an offset, and a transactional id."""
        created = self.must("CreateTopics", {"Topics": [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}]})
        target = Target(name, created["Topics"][0]["TopicId"])
        self.send_until_done(target, "Produce", "FindCoordinator", "OffsetCommit")
        self.send_until_done(target, "FindCoordinator of a transaction", "InitProducerId transactional")
        return target
