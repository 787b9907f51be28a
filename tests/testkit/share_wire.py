"""A share group (KIP-932) whose members send each request only when the test says so."""

import struct
import time

from harness.group_wire import blob, int64
from harness.local_cluster import until
from harness.replicated import crc32c
from harness.schema_wire import SchemaWire, error_codes, values_of, varint

from .consumer_wire import JOIN_EPOCH, LEAVE_EPOCH, partitions_of

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
OPENING_EPOCH, CLOSING_EPOCH = 0, -1
RECORD_LIMIT = 1
GROUP_RESOURCE, DYNAMIC_GROUP_CONFIG = 32, 8
FROM_EARLIEST = {"share.auto.offset.reset": "earliest"}
FETCH_LIMITS = {"MaxWaitMs": 50, "MinBytes": 1, "MaxBytes": 1 << 20, "MaxRecords": 500, "BatchSize": 500}


def batch(count, value=b"x"):
    bodies = [b"\0\0" + varint(2 * delta) + b"\1" + varint(2 * len(value)) + value + b"\0" for delta in range(count)]
    now_ms = int(time.time() * 1000)
    covered = struct.pack(">hiqqqhii", 0, count - 1, now_ms, now_ms, -1, -1, -1, count)
    covered += b"".join(varint(2 * len(body)) + body for body in bodies)
    return int64(0) + blob(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)


def acquired(response):
    """Maps each offset that a ShareFetch response has locked to its delivery count."""
    runs = [run for runs in values_of(response, "AcquiredRecords") for run in runs]
    return {offset: run["DeliveryCount"] for run in runs for offset in range(run["FirstOffset"], run["LastOffset"] + 1)}


def acquired_by_partition(response):
    """Maps each partition that has delivered records to their offsets."""
    parts = [part for topic in response["Responses"] for part in topic["Partitions"]]
    return {part["PartitionIndex"]: sorted(acquired(part)) for part in parts if acquired(part)}


def deliveries(offsets, count=1):
    return dict.fromkeys(offsets, count)


class Queue:
    """A topic, and the share group of the same name. `wire` must reach both of their brokers. `configs` are those of the group."""

    def __init__(self, wire, name, partition_count=1, configs=FROM_EARLIEST, replication_factor=1):
        self.wire, self.name = wire, name
        topic = {"Name": name, "NumPartitions": partition_count, "ReplicationFactor": replication_factor}
        self.topic_id = self.must("CreateTopics", {"Topics": [topic], "timeoutMs": 30_000})["Topics"][0]["TopicId"]
        if configs:
            self.configure(configs)
        until("there is a coordinator", lambda: not error_codes(wire.ask("FindCoordinator", {"CoordinatorKeys": [name]})))

    def must(self, api, body):
        response = self.wire.ask(api, body)
        assert not error_codes(response), response
        return response

    def try_configure(self, configs):
        changes = [{"Name": name, "Value": str(value)} for name, value in configs.items()]
        resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": self.name, "Configs": changes}
        return error_codes(self.wire.ask("IncrementalAlterConfigs", {"Resources": [resource]}))

    def configure(self, configs):
        """Kafka's broker learns of the change after the controller has acknowledged it."""
        assert not self.try_configure(configs)
        resource = {"ResourceType": GROUP_RESOURCE, "ResourceName": self.name, "ConfigurationKeys": list(configs)}

        def is_in_force():
            (described,) = self.must("DescribeConfigs", {"Resources": [resource]})["Results"]
            own = {entry["Name"]: entry["Value"] for entry in described["Configs"] if entry["ConfigSource"] == DYNAMIC_GROUP_CONFIG}
            return own == {name: str(value) for name, value in configs.items()}

        until("the group configs are in force", is_in_force)

    def append(self, count, partition=0, value=b"x"):
        """As one batch."""
        topic = {"TopicId": self.topic_id, "PartitionData": [{"Index": partition, "Records": batch(count, value)}]}
        request = {"Acks": -1, "TimeoutMs": 30_000, "TopicData": [topic]}
        until("the batch is written", lambda: not error_codes(self.wire.ask("Produce", request)))

    def grow(self, partition_count):
        self.must("CreatePartitions", {"Topics": [{"Name": self.name, "Count": partition_count}], "TimeoutMs": 30_000})

    def describe(self):
        return self.wire.ask("ShareGroupDescribe", {"GroupIds": [self.name]})["Groups"][0]

    def offsets(self):
        """Maps each partition to its start offset and its lag."""
        response = self.wire.ask("DescribeShareGroupOffsets", {"Groups": [{"GroupId": self.name}]})
        return {found["PartitionIndex"]: (found["StartOffset"], found["Lag"]) for of in values_of(response, "Partitions") for found in of}

    def await_lag(self, lag):
        until(f"the lag is {lag}", lambda: [found for _, found in self.offsets().values()] == [lag])

    def reset(self, start, partition=0, topic=None):
        topics = [{"TopicName": topic or self.name, "Partitions": [{"PartitionIndex": partition, "StartOffset": start}]}]
        return error_codes(self.wire.ask("AlterShareGroupOffsets", {"GroupId": self.name, "Topics": topics}))


class ShareMember(SchemaWire):
    """A member with a connection of its own. An acknowledgement is a tuple of a first offset, a last offset and types."""

    def __init__(self, bootstrap, queue, name, source="127.0.0.1"):
        super().__init__(bootstrap, source)
        self.queue, self.name = queue, name
        self.epoch, self.assigned, self.session_epoch = JOIN_EPOCH, set(), OPENING_EPOCH

    def heartbeat(self, **fields):
        request = {"GroupId": self.queue.name, "MemberId": self.name, "MemberEpoch": self.epoch}
        request |= {"SubscribedTopicNames": [self.queue.name]} if self.epoch == JOIN_EPOCH else {}
        response = self.ask("ShareGroupHeartbeat", request | fields)
        if not response["ErrorCode"]:
            self.epoch = response["MemberEpoch"]
            if response["Assignment"] is not None:
                self.assigned = {partition for _, partition in partitions_of(response["Assignment"]["TopicPartitions"])}
        return response

    def join(self, partition_count=1):
        until(f"{self.name} has its partitions", lambda: not self.heartbeat()["ErrorCode"] and len(self.assigned) >= partition_count)
        return self

    def leave(self):
        assert not self.heartbeat(MemberEpoch=LEAVE_EPOCH)["ErrorCode"]

    def request(self, acknowledgements=(), partitions=(0,), **fields):
        """The body of a ShareFetch or ShareAcknowledge request. It takes the session's next epoch, unless `fields` has one."""
        batches = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types} for first, last, *types in acknowledgements]
        listed = [{"PartitionIndex": partition, "AcknowledgementBatches": batches} for partition in partitions]
        body = {"GroupId": self.queue.name, "MemberId": self.name, "ShareSessionEpoch": self.session_epoch, **FETCH_LIMITS}
        self.session_epoch += "ShareSessionEpoch" not in fields
        return body | {"Topics": [{"TopicId": self.queue.topic_id, "Partitions": listed}] if listed else []} | fields

    def fetch(self, *acknowledgements, version=None, **fields):
        return self.ask("ShareFetch", self.request(acknowledgements, **fields), version)

    def acknowledge(self, *acknowledgements, version=None, **fields):
        """Returns the error codes."""
        return error_codes(self.ask("ShareAcknowledge", self.request(acknowledgements, **fields), version))

    def acquire(self, **fields):
        """The records of the first fetch that gets some."""
        return until(f"{self.name} gets records", lambda: acquired(self.fetch(**fields)))

    def start_offsets(self, *partitions):
        """Fetches from these partitions until the group has a start offset in each, and returns those offsets. Acknowledges nothing."""

        def found():
            self.fetch(partitions=partitions)
            offsets = self.queue.offsets()
            starts = [offsets.get(partition, (-1,))[0] for partition in partitions]
            return min(starts) >= 0 and starts

        return until("the group has its start offsets", found)

    def stop(self):
        assert not self.acknowledge(ShareSessionEpoch=CLOSING_EPOCH, partitions=[])
        self.leave()
        self.disconnect()

    def disconnect(self):
        self.__exit__()
