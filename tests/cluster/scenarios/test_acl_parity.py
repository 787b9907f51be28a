"""Sends the same requests under the same ACLs to Corelog and to Apache Kafka, and compares error codes, listings and authorized operations.

    tests/cluster/run acl_parity
"""

import pytest
from harness.apache_kafka import ApacheKafka
from harness.schema_wire import SchemaWire, error_codes, values_of
from harness.suite import CACHE
from testkit.acl_requests import CLIENT_HOST, EVERY_ACL, OPERATIONS, SETTINGS, Admin, Target, acl, api_of, requests

from .authorization import started

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

RANGE = "127.0.0.2/31"
DOUBTFUL_FIELDS = [{"ResourceName": ""}, {"Principal": "ann"}, {"Host": ""}, {"Host": "10.0.0.0/33"}, {"Host": "name"}, {"ResourceType": 4}]
# Kafka's codes for allowed requests: it creates a topic after it has answered, and refuses to reset its default min.insync.replicas.
UNRELATED_CODES = {"Metadata creating": 3, "AlterConfigs of brokers": 40}
# Kafka's followers use this API. Corelog's do not, so ClusterAction grants no access to topics.
INTENDED_DIFFERENCE = ("Cluster ClusterAction", "OffsetForLeaderEpoch")
DENIALS = {29, 30, 31, 53}
LISTINGS = {"Metadata of all": "Name", "DescribeTopicPartitions of all": "Name", "OffsetFetch of all": "Name"}
LISTINGS |= {"ListGroups": "GroupId", "ListTransactions": "TransactionalId"}


def grants(prefix):
    """Maps a description to the client's ACLs."""

    def on(*rights):
        return [acl(*right.split(), prefix, is_prefixed=not right.startswith("Cluster")) for right in rights]

    single = [f"Topic {operation}" for operation in OPERATIONS if operation not in ("ClusterAction", "IdempotentWrite")]
    single += [f"Group {operation}" for operation in ("Read", "Delete", "Describe", "DescribeConfigs", "AlterConfigs")]
    single += [f"TransactionalId {operation}" for operation in ("Write", "Describe")]
    single += [f"Cluster {operation}" for operation in OPERATIONS if operation not in ("All", "Read", "Write")]
    combined = [
        ("Group Read", "Topic Read"),
        ("Group Read", "Topic Describe"),
        ("Group Delete", "Topic Read"),
        ("Topic Describe", "Topic Create"),
        ("Topic Describe", "Cluster Create"),
        ("TransactionalId Write", "Topic Write"),
        ("TransactionalId Write", "Group Read"),
        ("TransactionalId Write", "Group Read", "Topic Read"),
    ]
    return {
        "nothing": [],
        **{right: on(right) for right in single},
        **{", ".join(rights): on(*rights) for rights in combined},
        "a literal name": [acl("Topic", "Write", f"{prefix}present")],
        "a wildcard with a denied prefix": [acl("Topic", "All"), acl("Topic", "Read", prefix, is_prefixed=True, allows=False)],
        "a prefix under a denied wildcard": [*on("Topic Write"), acl("Topic", "Write", allows=False)],
        "a denied Describe": [*on("Topic All"), acl("Topic", "Describe", allows=False)],
        "every user": [acl("Topic", "Read", principal="User:*")],
        "another user": [acl("Topic", "All", principal="User:someone")],
        "a CIDR range": [acl("Topic", "Write", host=RANGE)],
    }


def observe(bootstrap, versions):
    """Maps each request to what must be equal in its responses."""
    seen = {}
    with Admin(bootstrap) as admin, SchemaWire(bootstrap, CLIENT_HOST) as client:
        kept = admin.create("kept")
        for number, rights in enumerate(grants("")):
            prefix = f"round{number}-"
            targets = [admin.create(f"{prefix}present"), Target(f"{prefix}absent")]
            # Corelog drops a group with its last offset, and Kafka does so later.
            admin.must("OffsetCommit", requests(kept)["OffsetCommit"][1] | {"GroupId": targets[0].name})
            if acls := grants(prefix)[rights]:
                admin.grant(*acls)
            for target in targets:
                for case, (_, body) in requests(target).items():
                    if api_of(case) in versions:
                        response = client.ask(api_of(case), body, versions[api_of(case)])
                        listed = case in LISTINGS and f"{prefix}present" in values_of(response, LISTINGS[case])
                        operations = [] if error_codes(response) else values_of(response, "AuthorizedOperations")
                        operations = [] if case in LISTINGS or case in UNRELATED_CODES else operations
                        seen[rights, target.name, case] = (error_codes(response) - {UNRELATED_CODES.get(case)}, listed, operations)
            admin.revoke()
            admin.revoke(RANGE)
        for invalid in DOUBTFUL_FIELDS:
            response = admin.ask("CreateAcls", {"Creations": [acl("Topic", "Read", "t") | invalid]})
            seen["admin", str(invalid), "CreateAcls"] = (error_codes(response), False, [])
        admin.grant(acl("Topic", "Read", "ab"), acl("Topic", "Read", "a", is_prefixed=True), acl("Topic", "Read", "ab", is_prefixed=True))
        for pattern in (1, 2, 3, 4):
            named = {"ResourceTypeFilter": 2, "ResourceNameFilter": "ab", "PatternTypeFilter": pattern}
            response = admin.must("DescribeAcls", EVERY_ACL | named)
            found = sorted((found["ResourceName"], found["PatternType"]) for found in response["Resources"])
            seen["admin", f"pattern {pattern}", "DescribeAcls"] = (set(), False, found)
    return seen


def test_the_same_requests_get_the_same_error_codes_from_corelog_and_kafka(binary, folder):
    for name in ("corelog", "kafka"):
        (folder / name).mkdir()
    with started(binary, folder / "corelog", SETTINGS) as broker:
        with SchemaWire(broker.bootstrap) as wire:
            versions = {api: supported[-1] for api, supported in wire.versions.items()}
        ours = observe(broker.bootstrap, versions)
    kafka = ApacheKafka(CACHE / "kafka/libs", folder / "kafka", SETTINGS)
    try:
        kafka.start()
        theirs = observe(kafka.bootstrap, versions)
    finally:
        kafka.kill9()
    differing = [request for request in ours if ours[request] != theirs[request] and (request[0], request[2]) != INTENDED_DIFFERENCE]
    differences = [f"{request}: Corelog {ours[request]}, Kafka {theirs[request]}" for request in differing]
    denied_count = sum(bool(codes & DENIALS) for codes, _, _ in theirs.values())
    print(f"{len(ours)} requests, of which Kafka denied {denied_count}; {len(differences)} differ")
    assert not differences, "\n".join(differences)
