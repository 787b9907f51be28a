"""The rules of the consumer group protocol (KIP-848), request by request. Apache Kafka passes the same scenarios."""

import struct

from harness.client import expect
from harness.local_cluster import until
from harness.schema_wire import SchemaWire, values_of
from testkit.config_probe import DELETE, SET
from testkit.consumer_wire import LEAVE_EPOCH, STATIC_LEAVE_EPOCH, WireMember, converge, describe, join_request, partitions_of, topics_of

HEARTBEAT_MS, SESSION_MS, GROUP_SIZE_MAX = 300, 6_000, 5
SETTINGS = [
    "group.consumer.assignment.interval.ms=0",
    "group.consumer.assignor.offload.enable=false",
    f"group.consumer.heartbeat.interval.ms={HEARTBEAT_MS}",
    f"group.consumer.max.size={GROUP_SIZE_MAX}",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.min.session.timeout.ms=1000",
    f"group.consumer.session.timeout.ms={SESSION_MS}",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=1",
]

ILLEGAL_GENERATION, INCONSISTENT_GROUP_PROTOCOL, INVALID_GROUP_ID, UNKNOWN_MEMBER_ID, UNSUPPORTED_VERSION = 22, 23, 24, 25, 35
INVALID_CONFIG, INVALID_REQUEST, NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND, GROUP_MAX_SIZE_REACHED = 40, 42, 68, 69, 81
FENCED_INSTANCE_ID, GROUP_SUBSCRIBED_TO_TOPIC, FENCED_MEMBER_EPOCH, UNRELEASED_INSTANCE_ID = 82, 86, 110, 111
UNSUPPORTED_ASSIGNOR, STALE_MEMBER_EPOCH, INVALID_REGULAR_EXPRESSION = 112, 113, 128
GROUP_RESOURCE, GROUP_SOURCE, STATIC_SOURCE = 32, 8, 4


def scenarios():
    rules = {
        "bad heartbeats get Kafka's codes and messages": bad_heartbeats,
        "a partition moves only after its owner has given it up": moves,
        "only the previous epoch survives a lost response": epochs,
        "a member that does not revoke in time is removed": slow_revocation,
        "a static member keeps its partitions for its successor": static_members,
        "offsets are committed and fetched by member epoch": offsets,
        "transactions commit offsets by member epoch": transactional_offsets,
        "the classic APIs answer for a consumer group": classic_apis,
        "an empty group changes its type, and only consumers are converted": group_types,
        "a regex matches whole names": regexes,
        "a full group takes no further member": full_group,
        "a group has its own configs": group_configs,
    }
    return [(f"consumer protocol rules: {name}", lambda scene, rule=rule: run(scene, rule)) for name, rule in rules.items()]


class Probe:
    """A connection, a group and a topic with four partitions. It collects mismatches, so that one run shows all of them."""

    def __init__(self, wire, name):
        self.wire, self.group, self.topic = wire, name, f"{name}-t"
        self.mismatches = []
        self.topic_id = self.create_topic(self.topic, 4)

    def create_topic(self, name, partition_count):
        topic = {"Name": name, "NumPartitions": partition_count, "ReplicationFactor": 1}
        (created,) = self.wire.ask("CreateTopics", {"Topics": [topic], "timeoutMs": 30_000})["Topics"]
        request = {"Topics": [{"Name": name}], "AllowAutoTopicCreation": False}
        until("the topic is known", lambda: self.wire.ask("Metadata", request)["Topics"][0]["Partitions"])
        return created["TopicId"]

    def check(self, what, got, want):
        if got != want:
            self.mismatches.append(f"{what}: got {got!r}, want {want!r}")

    def codes(self, api, request, version=None):
        """The response's distinct error codes, without 0."""
        return sorted(set(values_of(self.wire.ask(api, request, version), "ErrorCode")) - {0})

    def member(self, name, **fields):
        return WireMember(self.wire, self.group, name, [self.topic], **fields)

    def joined(self, name, **fields):
        member = self.member(name, **fields)
        response = member.join()
        expect(response["ErrorCode"], 0, f"the join of {name}: {response}")
        return member

    def stable(self, *names):
        return converge([self.joined(name) for name in names], 4)

    def describe(self):
        return describe(self.wire, self.group)

    def listed(self, **filters):
        groups = self.wire.ask("ListGroups", filters)["Groups"]
        return [(g["GroupType"].lower(), g["ProtocolType"], g["GroupState"]) for g in groups if g["GroupId"] == self.group]


def run(scene, rule):
    with SchemaWire(scene.bootstrap) as wire:
        probe = Probe(wire, rule.__name__)
        rule(probe)
        assert not probe.mismatches, "\n".join(probe.mismatches)


def bad_heartbeats(probe):
    join = join_request(probe.group, "m", [probe.topic])
    unsubscribed = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
    owned = topics_of({(probe.topic_id, 0)})
    for fields, message in [
        ({"MemberId": ""}, "MemberId can't be empty."),
        ({"MemberId": " ", "GroupId": ""}, "MemberId can't be empty."),
        ({"GroupId": ""}, "GroupId can't be empty."),
        ({"GroupId": " \t"}, "GroupId can't be empty."),
        ({"InstanceId": ""}, "InstanceId can't be empty."),
        ({"RackId": ""}, "RackId can't be empty."),
        ({"RebalanceTimeoutMs": -1}, "RebalanceTimeoutMs must be provided in first request."),
        ({"TopicPartitions": None}, "TopicPartitions must be empty when (re-)joining."),
        ({"TopicPartitions": owned}, "TopicPartitions must be empty when (re-)joining."),
        ({"SubscribedTopicNames": None}, unsubscribed),
        ({"MemberEpoch": STATIC_LEAVE_EPOCH}, "InstanceId can't be null."),
        ({"MemberEpoch": -3}, "MemberEpoch is invalid."),
    ]:
        response = probe.wire.ask("ConsumerGroupHeartbeat", join | fields)
        probe.check(fields, (response["ErrorCode"], response["ErrorMessage"]), (INVALID_REQUEST, message))
    for fields, code in [
        ({"ServerAssignor": "sticky"}, UNSUPPORTED_ASSIGNOR),
        ({"ServerAssignor": ""}, UNSUPPORTED_ASSIGNOR),
        ({"ServerAssignor": "Range"}, UNSUPPORTED_ASSIGNOR),
        ({"SubscribedTopicRegex": "("}, INVALID_REGULAR_EXPRESSION),
        ({"SubscribedTopicRegex": "a)(b"}, INVALID_REGULAR_EXPRESSION),
        ({"SubscribedTopicRegex": r"(a)\1"}, INVALID_REGULAR_EXPRESSION),
        ({"SubscribedTopicRegex": "(?=a)"}, INVALID_REGULAR_EXPRESSION),
        ({"GroupId": f"{probe.group}-absent", "MemberEpoch": 1}, GROUP_ID_NOT_FOUND),
        ({"GroupId": f"{probe.group}-absent", "MemberEpoch": LEAVE_EPOCH}, GROUP_ID_NOT_FOUND),
    ]:
        response = probe.wire.ask("ConsumerGroupHeartbeat", join | fields)
        probe.check(fields, (response["ErrorCode"], bool(response["ErrorMessage"])), (code, True))
    probe.check("refused joins leave no group", probe.describe()["ErrorCode"], GROUP_ID_NOT_FOUND)
    probe.check("describing an empty id", describe(probe.wire, "")["ErrorCode"], INVALID_GROUP_ID)

    old = probe.member("")
    probe.check("version 0 assigns the member id", (old.join(version=0)["ErrorCode"], bool(old.name)), (0, True))
    for epoch in (1, LEAVE_EPOCH):
        probe.check(f"a stranger with epoch {epoch}", probe.member("x").send(MemberEpoch=epoch)["ErrorCode"], UNKNOWN_MEMBER_ID)
    for topics in ([], ["missing"], ["not a/name", ""], [probe.topic, probe.topic]):
        probe.check(f"subscribing to {topics}", WireMember(probe.wire, probe.group, "odd", topics).join()["ErrorCode"], 0)
    strange = [{"TopicId": b"\x07" * 16, "Partitions": [-1, 5, 5]}]
    probe.check("owning unknown partitions", old.send(TopicPartitions=strange)["ErrorCode"], 0)


def moves(probe):
    (first,) = probe.stable("first")
    response = first.heartbeat()
    probe.check("a quiet heartbeat", (response["Assignment"], response["HeartbeatIntervalMs"]), (None, HEARTBEAT_MS))
    full = first.send(**first.join_fields | {"TopicPartitions": topics_of(first.assigned)})
    probe.check("a full request gets the assignment", full["Assignment"] is not None, True)
    old_epoch = first.epoch
    second = probe.joined("second", RackId="east")
    probe.check("the newcomer's first assignment", (second.assigned, second.epoch), (set(), old_epoch + 1))
    first.heartbeat()
    probe.check("the owner keeps half, and its epoch", (len(first.assigned), first.epoch), (2, old_epoch))
    first.send()
    second.heartbeat()
    probe.check("a heartbeat without owned partitions releases nothing", second.assigned, set())

    group = probe.describe()
    probe.check("the group", (group["GroupState"], group["AssignorName"]), ("Reconciling", "uniform"))
    probe.check("its epochs", (group["GroupEpoch"], group["AssignmentEpoch"]), (second.epoch, second.epoch))
    (waiting,) = (member for member in group["Members"] if member["MemberId"] == "second")
    want = {"RackId": "east", "InstanceId": None, "ClientId": "test", "ClientHost": "/127.0.0.1", "MemberType": 1}
    want |= {"SubscribedTopicNames": [probe.topic], "Assignment": {"TopicPartitions": []}, "MemberEpoch": second.epoch}
    probe.check("the waiting member", {field: waiting[field] for field in want}, want)
    probe.check("its regex", waiting["SubscribedTopicRegex"], "")
    probe.check("its target's topic", values_of(waiting["TargetAssignment"], "TopicName"), [probe.topic])
    probe.check("listed", probe.listed(StatesFilter=["reconciling"]), [("consumer", "consumer", "Reconciling")])

    first.heartbeat()
    second.heartbeat()
    probe.check("the moved partitions", second.assigned, partitions_of(waiting["TargetAssignment"]["TopicPartitions"]))
    probe.check("the owner's new epoch", first.epoch, second.epoch)
    left = first.send(MemberEpoch=LEAVE_EPOCH)
    probe.check("the response to a leave", (left["ErrorCode"], left["MemberId"], left["MemberEpoch"]), (0, "first", LEAVE_EPOCH))
    converge([second], 4)
    second.send(MemberEpoch=LEAVE_EPOCH)
    probe.check("the group without members", probe.describe()["GroupState"], "Empty")


def epochs(probe):
    (member,) = probe.stable("m")
    previous, everything = member.epoch, topics_of(member.assigned)
    converge([member, probe.joined("other")], 4)
    current, owned = member.epoch, topics_of(member.assigned)
    for what, fields, code in [
        ("a newer epoch", {"MemberEpoch": current + 1, "TopicPartitions": owned}, FENCED_MEMBER_EPOCH),
        ("the previous epoch with revoked partitions", {"MemberEpoch": previous, "TopicPartitions": everything}, FENCED_MEMBER_EPOCH),
        ("the previous epoch without partitions", {"MemberEpoch": previous}, FENCED_MEMBER_EPOCH),
        ("the previous epoch", {"MemberEpoch": previous, "TopicPartitions": owned}, 0),
    ]:
        probe.check(what, member.send(**fields)["ErrorCode"], code)
    probe.check("the epoch after recovery", member.epoch, current)
    assigned = member.assigned
    probe.check("a rejoin", (member.join()["ErrorCode"], member.assigned), (0, assigned))


def slow_revocation(probe):
    (slow,) = converge([probe.joined("slow", RebalanceTimeoutMs=500)], 4)
    other = probe.joined("other")
    until("the slow member is removed", lambda: other.heartbeat() and slow.send()["ErrorCode"] == UNKNOWN_MEMBER_ID)
    converge([other], 4)


def static_members(probe):
    holder, other = converge([probe.joined("holder", InstanceId="desk"), probe.joined("other")], 4)
    epoch, assigned = probe.describe()["GroupEpoch"], holder.assigned
    successor = probe.member("successor", InstanceId="desk")
    probe.check("a join while the holder is active", successor.join()["ErrorCode"], UNRELEASED_INSTANCE_ID)
    for what, member, instance, code in [
        ("another member's instance id", other, "desk", FENCED_INSTANCE_ID),
        ("an unknown instance id", other, "unknown", UNKNOWN_MEMBER_ID),
    ]:
        probe.check(what, member.send(InstanceId=instance)["ErrorCode"], code)
        probe.check(f"leaving with {what}", member.send(InstanceId=instance, MemberEpoch=STATIC_LEAVE_EPOCH)["ErrorCode"], code)
    holder.send(InstanceId="desk", MemberEpoch=STATIC_LEAVE_EPOCH)
    probe.check("the epoch of a temporary leave", holder.epoch, STATIC_LEAVE_EPOCH)
    other.heartbeat()
    probe.check("the other member's share", len(other.assigned), 2)
    probe.check("the successor", (successor.join()["ErrorCode"], successor.assigned), (0, assigned))
    probe.check("the group epoch", probe.describe()["GroupEpoch"], epoch)
    probe.check("the former holder", holder.send(InstanceId="desk", MemberEpoch=epoch)["ErrorCode"], FENCED_INSTANCE_ID)
    successor.send(InstanceId="desk", MemberEpoch=LEAVE_EPOCH)
    converge([other], 4)


def after_a_move(probe):
    """Returns a member, its previous epoch, a partition that it kept and one that it lost."""
    (member,) = probe.stable("m")
    previous = member.epoch
    _, other = converge([member, probe.joined("other")], 4)
    return member, other, previous, min(member.assigned)[1], min(other.assigned)[1]


def offsets(probe):
    member, other, previous, kept, lost = after_a_move(probe)
    outsider = probe.member("")
    for what, code, want in [
        ("the current epoch", member.commit(probe.topic, kept), 0),
        ("the current epoch for a lost partition", member.commit(probe.topic, lost), 0),
        ("an older epoch for a kept partition", member.commit(probe.topic, kept, previous), 0),
        ("an older epoch for a lost partition", member.commit(probe.topic, lost, previous), STALE_MEMBER_EPOCH),
        ("an epoch before the partition was received", other.commit(probe.topic, lost, previous), STALE_MEMBER_EPOCH),
        ("a newer epoch", member.commit(probe.topic, kept, member.epoch + 1), STALE_MEMBER_EPOCH),
        ("version 8", member.commit(probe.topic, kept, version=8), UNSUPPORTED_VERSION),
        ("an unknown member", probe.member("x").commit(probe.topic, kept, member.epoch), UNKNOWN_MEMBER_ID),
        ("a tool while the group has members", outsider.commit(probe.topic, kept, -1), UNKNOWN_MEMBER_ID),
    ]:
        probe.check(f"a commit with {what}", code, want)
    absent = WireMember(probe.wire, f"{probe.group}-absent", "m", [])
    probe.check("a member's commit to a missing group", absent.commit(probe.topic, 0, 1), GROUP_ID_NOT_FOUND)
    probe.check("the same in version 8", absent.commit(probe.topic, 0, 1, version=8), ILLEGAL_GENERATION)
    for fields, codes in [
        ({}, []),
        ({"MemberId": "m", "MemberEpoch": member.epoch}, []),
        ({"MemberId": "m", "MemberEpoch": previous}, [STALE_MEMBER_EPOCH]),
        ({"MemberId": "m"}, [STALE_MEMBER_EPOCH]),
        ({"MemberId": "x", "MemberEpoch": member.epoch}, [UNKNOWN_MEMBER_ID]),
        ({"MemberId": ""}, [UNKNOWN_MEMBER_ID]),
    ]:
        probe.check(f"a fetch with {fields}", probe.codes("OffsetFetch", {"Groups": [{"GroupId": probe.group, **fields}]}, 9), codes)
    for leaving in (member, other):
        leaving.send(MemberEpoch=LEAVE_EPOCH)
    probe.check("a tool's commit to the empty group", outsider.commit(probe.topic, kept, -1, version=2), 0)


def transactional_offsets(probe):
    request = {"TransactionalId": probe.group, "TransactionTimeoutMs": 60_000, "GroupId": probe.group}
    until("there is a coordinator", lambda: not probe.codes("FindCoordinator", {"CoordinatorKeys": [probe.group], "KeyType": 1}))
    producer = until("a producer id", lambda: (found := probe.wire.ask("InitProducerId", request))["ErrorCode"] == 0 and found)
    request |= {field: producer[field] for field in ("ProducerId", "ProducerEpoch")}
    until("the transaction has the group", lambda: not probe.codes("AddOffsetsToTxn", request))
    member, _, previous, kept, lost = after_a_move(probe)
    for name, epoch, partition, codes in [
        ("m", member.epoch, kept, []),
        ("m", previous, kept, []),
        ("m", previous, lost, [ILLEGAL_GENERATION]),
        ("m", member.epoch + 1, kept, [ILLEGAL_GENERATION]),
        ("x", member.epoch, kept, [UNKNOWN_MEMBER_ID]),
        ("", -1, lost, []),
    ]:
        topics = [{"Name": probe.topic, "Partitions": [{"PartitionIndex": partition, "CommittedOffset": 7}]}]
        commit = request | {"MemberId": name, "GenerationId": epoch, "GenerationIdOrMemberEpoch": epoch, "Topics": topics}
        probe.check(f"member {name!r} with epoch {epoch} for partition {partition}", probe.codes("TxnOffsetCommit", commit, 4), codes)
    probe.check("the end of the transaction", probe.codes("EndTxn", request | {"Committed": True}, 4), [])
    fetch = {"Groups": [{"GroupId": probe.group}], "RequireStable": True}
    until("the offsets are committed", lambda: values_of(probe.wire.ask("OffsetFetch", fetch, 9), "CommittedOffset") == [7, 7])


def classic_apis(probe):
    unread = f"{probe.topic}-unread"
    probe.create_topic(unread, 1)
    dynamic, _ = converge([probe.joined("dynamic"), probe.joined("static", InstanceId="desk")], 4)
    group = {"GroupId": probe.group}
    for version, code in ((5, 0), (6, GROUP_ID_NOT_FOUND)):
        (described,) = probe.wire.ask("DescribeGroups", {"Groups": [probe.group]}, version)["Groups"]
        probe.check(f"DescribeGroups {version}", (described["ErrorCode"], described["GroupState"]), (code, "Dead"))
    listed = [("consumer", "consumer", "Stable")]
    for filters, want in [({}, listed), ({"TypesFilter": ["Consumer"]}, listed), ({"TypesFilter": ["classic", "share"]}, [])]:
        probe.check(f"ListGroups with {filters}", probe.listed(**filters), want)
    probe.check("DeleteGroups", probe.codes("DeleteGroups", {"GroupsNames": [probe.group]}), [NON_EMPTY_GROUP])
    for topic, codes in ((probe.topic, [GROUP_SUBSCRIBED_TO_TOPIC]), (unread, [])):
        dynamic.commit(topic, 0)
        request = group | {"Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": 0}]}]}
        probe.check(f"OffsetDelete of {topic}", probe.codes("OffsetDelete", request), codes)
    for api in ("Heartbeat", "SyncGroup"):
        probe.check(api, probe.codes(api, group | {"MemberId": "dynamic", "GenerationId": dynamic.epoch}, 3), [UNKNOWN_MEMBER_ID])
    for member, codes in [
        ({"MemberId": "unknown"}, [UNKNOWN_MEMBER_ID]),
        ({"MemberId": "dynamic", "GroupInstanceId": "desk"}, [FENCED_INSTANCE_ID]),
        ({"GroupInstanceId": "desk"}, []),
        ({"MemberId": "dynamic"}, []),
    ]:
        probe.check(f"LeaveGroup of {member}", probe.codes("LeaveGroup", group | {"Members": [member]}), codes)
    probe.check("the state after the removals", probe.describe()["GroupState"], "Empty")
    probe.check("DeleteGroups of the empty group", probe.codes("DeleteGroups", {"GroupsNames": [probe.group]}), [])
    probe.check("the deleted group", (probe.describe()["ErrorCode"], probe.listed()), (GROUP_ID_NOT_FOUND, []))


def classic_join(probe, protocol_type):
    """Returns the response. Version 3 needs no second request."""
    subscription = struct.pack(">hih", 0, 1, len(probe.topic)) + probe.topic.encode() + struct.pack(">i", -1)
    request = {"GroupId": probe.group, "SessionTimeoutMs": 30_000, "RebalanceTimeoutMs": 30_000, "ProtocolType": protocol_type}
    return probe.wire.ask("JoinGroup", request | {"Protocols": [{"Name": "range", "Metadata": subscription}]}, 3)


def group_types(probe):
    probe.member("").commit(probe.topic, 0, -1)
    probe.check("ConsumerGroupDescribe of a classic group", probe.describe()["ErrorCode"], GROUP_ID_NOT_FOUND)
    (member,) = probe.stable("m")
    probe.check("a Connect worker joins consumers", classic_join(probe, "connect")["ErrorCode"], INCONSISTENT_GROUP_PROTOCOL)
    member.send(MemberEpoch=LEAVE_EPOCH)
    worker = classic_join(probe, "connect")
    probe.check("a Connect worker joins the empty group", (worker["ErrorCode"], probe.listed()[0][:2]), (0, ("classic", "connect")))
    probe.check("a consumer joins Connect workers", member.join()["ErrorCode"], GROUP_ID_NOT_FOUND)
    fetched = probe.wire.ask("OffsetFetch", {"Groups": [{"GroupId": probe.group}]}, 9)
    probe.check("the offset after both changes", values_of(fetched, "CommittedOffset"), [1])


def regexes(probe):
    probe.create_topic(f"{probe.topic}-longer", 1)
    probe.create_topic(f"x{probe.topic}", 1)
    # Each branch of an alternation must match the whole name.
    pattern = f"{probe.topic}|nothing"
    member = WireMember(probe.wire, probe.group, "m", None, SubscribedTopicRegex=pattern)
    member.join()
    converge([member], 4)
    probe.check("the topics", {topic for topic, _ in member.assigned}, {probe.topic_id})
    probe.check("the described regex", values_of(probe.describe(), "SubscribedTopicRegex"), [pattern])
    request = {"GroupId": probe.group, "Topics": [{"Name": probe.topic, "Partitions": [{"PartitionIndex": 0}]}]}
    probe.check("OffsetDelete of a matched topic", probe.codes("OffsetDelete", request), [GROUP_SUBSCRIBED_TO_TOPIC])
    probe.check("a change to a bad regex", member.send(SubscribedTopicRegex="[")["ErrorCode"], INVALID_REGULAR_EXPRESSION)
    member.send(SubscribedTopicRegex="", SubscribedTopicNames=[f"x{probe.topic}"])
    converge([member], 1)
    both = WireMember(probe.wire, f"{probe.group}-both", "m", [f"x{probe.topic}"], SubscribedTopicRegex=pattern)
    both.join()
    probe.check("the named topic is assigned before the regex is matched", len(both.assigned), 1)
    converge([both], 5)


def full_group(probe):
    members = [probe.joined(f"m{number}") for number in range(GROUP_SIZE_MAX)]
    probe.check("a further member", probe.member("late").join()["ErrorCode"], GROUP_MAX_SIZE_REACHED)
    probe.check("a member that rejoins", members[0].join()["ErrorCode"], 0)


def group_configs(probe):
    heartbeat, session = "consumer.heartbeat.interval.ms", "consumer.session.timeout.ms"

    def alter(*changes, group=probe.group):
        configs = [{"Name": name, "ConfigOperation": operation, "Value": value} for name, operation, value in changes]
        resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": group, "Configs": configs}
        return probe.codes("IncrementalAlterConfigs", {"Resources": [resource]})

    def described():
        resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": probe.group, "ConfigurationKeys": [heartbeat]}
        (config,) = probe.wire.ask("DescribeConfigs", {"Resources": [resource], "IncludeSynonyms": True})["Results"][0]["Configs"]
        return config["Value"], config["ConfigSource"], config["ReadOnly"], [synonym["Name"] for synonym in config["Synonyms"]]

    def is_listed():
        return probe.group in values_of(probe.wire.ask("ListConfigResources", {"ResourceTypes": [GROUP_RESOURCE]}), "ResourceName")

    inherited = (str(HEARTBEAT_MS), STATIC_SOURCE, False, [f"group.{heartbeat}"] * 2)
    probe.check("a group without configs", (described(), is_listed()), (inherited, False))
    for changes in (
        [("no.such.config", SET, "1")],
        [(heartbeat, SET, "99")],
        [(heartbeat, SET, "soon")],
        [(session, SET, "60001")],
        [(heartbeat, SET, "2000"), (session, SET, "2000")],
    ):
        probe.check(changes, alter(*changes), [INVALID_CONFIG])
    probe.check("an empty group id", alter((heartbeat, SET, "400"), group=""), [INVALID_REQUEST])

    (member,) = probe.stable("m")
    probe.check("valid configs", alter((heartbeat, SET, "400"), (session, SET, "2000")), [])
    until("the member gets the interval", lambda: member.heartbeat()["HeartbeatIntervalMs"] == 400)
    probe.check("a group with configs", (described(), is_listed()), (("400", GROUP_SOURCE, False, [heartbeat, *inherited[3]]), True))
    until("the session ends", lambda: probe.describe()["GroupState"] == "Empty")
    probe.check("deleting the configs", alter((heartbeat, DELETE, None), (session, DELETE, None)), [])
    until("the group is not listed", lambda: not is_listed())
    resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": probe.group, "Configs": [{"Name": heartbeat, "Value": "500"}]}
    probe.check("AlterConfigs", probe.codes("AlterConfigs", {"Resources": [resource]}), [])
    until("the config is described", lambda: described()[0] == "500")
