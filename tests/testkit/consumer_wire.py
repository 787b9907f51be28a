"""A member of a consumer group (KIP-848) that sends each request only when the test says so."""

from harness.local_cluster import until
from harness.schema_wire import values_of

JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH = 0, -1, -2
REBALANCE_TIMEOUT_MS = 60_000


def partitions_of(topics):
    """The set of (topic id, partition) in a list of TopicPartitions."""
    return {(topic["TopicId"], partition) for topic in topics for partition in topic["Partitions"]}


def topics_of(partitions):
    return [{"TopicId": topic, "Partitions": [p for t, p in sorted(partitions) if t == topic]} for topic in {t for t, _ in partitions}]


def join_request(group, member, topics, **fields):
    request = {"GroupId": group, "MemberId": member, "RebalanceTimeoutMs": REBALANCE_TIMEOUT_MS, "TopicPartitions": []}
    return request | {"SubscribedTopicNames": topics} | fields


def describe(wire, group, **fields):
    return wire.ask("ConsumerGroupDescribe", {"GroupIds": [group], **fields})["Groups"][0]


class WireMember:
    def __init__(self, wire, group, name, topics, **join_fields):
        self.wire, self.group, self.name = wire, group, name
        self.join_fields = join_request(group, name, topics, **join_fields)
        self.epoch, self.assigned = JOIN_EPOCH, set()

    def send(self, version=None, **fields):
        """Returns the response. The member adopts its epoch and assignment, but reports the assignment only in `heartbeat`."""
        request = {"GroupId": self.group, "MemberId": self.name, "MemberEpoch": self.epoch, **fields}
        response = self.wire.ask("ConsumerGroupHeartbeat", request, version)
        if not response["ErrorCode"]:
            self.name, self.epoch = response["MemberId"] or self.name, response["MemberEpoch"]
            if response["Assignment"] is not None:
                self.assigned = partitions_of(response["Assignment"]["TopicPartitions"])
        return response

    def join(self, version=None):
        return self.send(version, **self.join_fields, MemberEpoch=JOIN_EPOCH)

    def heartbeat(self):
        response = self.send(TopicPartitions=topics_of(self.assigned))
        assert not response["ErrorCode"], response
        return response

    def commit(self, topic, partition, epoch=None, version=None, **fields):
        """Returns the error code."""
        epoch = self.epoch if epoch is None else epoch
        request = {"GroupId": self.group, "MemberId": self.name, "GenerationIdOrMemberEpoch": epoch, **fields}
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "CommittedOffset": 1}]}]
        (code,) = values_of(self.wire.ask("OffsetCommit", request | {"Topics": topics}, version or 9), "ErrorCode")
        return code


def converge(members, partition_count):
    """Sends heartbeats until the group is stable and its members own so many partitions."""

    def is_stable():
        for member in members:
            member.heartbeat()
        owned = [partition for member in members for partition in member.assigned]
        assert len(owned) == len(set(owned)), "a partition has two owners"
        return len(owned) == partition_count and describe(members[0].wire, members[0].group)["GroupState"] == "Stable"

    until(f"the group is stable with {partition_count} partitions", is_stable)
    return members
