"""Share groups (KIP-932) on one broker: single requests, Java's client and Kafka's tools. The long tier also runs them on Kafka."""

import contextlib
import re
import subprocess

import pytest
from harness.apache_kafka import ApacheKafka
from harness.broker import Corelog
from harness.group_wire import (
    GROUP_ID_NOT_FOUND,
    GROUP_MAX_SIZE_REACHED,
    INCONSISTENT_GROUP_PROTOCOL,
    UNKNOWN_MEMBER_ID,
    UNKNOWN_TOPIC_OR_PARTITION,
)
from harness.local_cluster import until
from harness.schema_wire import error_codes, values_of
from harness.suite import CACHE
from suites.java_tools import JVM_OPTIONS, ToolProcess
from testkit import acl_requests
from testkit.acl_requests import CLIENT_HOST, GROUP_DENIED, TOPIC_DENIED, Admin, acl
from testkit.consumer_wire import WireMember
from testkit.dead_letters import COPY, ENABLE, TOPIC_NAME, Letter, await_letters, create_topic
from testkit.share_wire import (
    ACCEPT,
    CLOSING_EPOCH,
    GAP,
    OPENING_EPOCH,
    RECORD_LIMIT,
    REJECT,
    RELEASE,
    RENEW,
    Queue,
    ShareMember,
    acquired,
    acquired_by_partition,
    deliveries,
)

INVALID_CONFIG, INVALID_REQUEST, NON_EMPTY_GROUP, UNKNOWN_TOPIC_ID, FENCED_MEMBER_EPOCH = 40, 42, 68, 100, 110
INVALID_RECORD_STATE, SESSION_NOT_FOUND, INVALID_SESSION_EPOCH, SESSION_LIMIT_REACHED = 121, 122, 123, 133

MEMBERS_MAX, SESSIONS_MAX = 4, 40
# Longer than any wait of a test.
LOCK_MS_MAX = 600_000
SETTINGS = [
    *acl_requests.SETTINGS,
    "group.share.heartbeat.interval.ms=200",
    "group.share.min.heartbeat.interval.ms=200",
    "group.share.min.session.timeout.ms=500",
    "group.share.min.record.lock.duration.ms=1000",
    f"group.share.max.record.lock.duration.ms={LOCK_MS_MAX}",
    "group.share.assignment.interval.ms=0",
    f"group.share.max.size={MEMBERS_MAX}",
    f"group.share.max.share.sessions={SESSIONS_MAX}",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
]
# A renewal fetches nothing.
RENEWAL = {"IsRenewAck": True, "MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": 0, "MaxRecords": 0, "BatchSize": 0}


@pytest.fixture(scope="class")
def broker(request, binary, folder):
    broker = request.cls.new_broker(binary, folder)
    broker.start()
    yield broker
    broker.kill9()


@pytest.fixture(scope="class")
def admin(broker):
    with Admin(broker.bootstrap) as admin:
        yield admin


@pytest.fixture
def queue(request, admin):
    return Queue(admin, name_of(request))


@pytest.fixture
def default_queue(request, admin):
    """A group without configs. Each of its two partitions has three records."""
    queue = Queue(admin, name_of(request), 2, configs={})
    for partition in range(2):
        queue.append(3, partition)
    return queue


def name_of(request):
    return request.node.name.removeprefix("test_").translate(str.maketrans("[]", "--"))


def grow_and_fill(queue):
    queue.grow(4)
    for partition in (2, 3):
        queue.append(3, partition)


@pytest.fixture
def connect(broker, queue):
    with contextlib.ExitStack() as connections:
        yield lambda name, **options: connections.enter_context(ShareMember(broker.bootstrap, queue, name, **options))


@pytest.fixture
def holder(queue, connect):
    """A member that holds the offsets 0 to 9."""
    queue.append(10)
    member = connect("holder").join()
    assert member.acquire() == deliveries(range(10))
    return member


@pytest.fixture
def tool(broker, monkeypatch):
    monkeypatch.setenv("CORELOG_KAFKA_LIBS", str(CACHE / "kafka/libs"))
    monkeypatch.setenv("CORELOG_KAFKA_CLASSES", str(CACHE / "kafka/classes"))
    with contextlib.closing(ToolProcess()) as tools:

        def call(name, options, code=0):
            done = tools.call(f"org.apache.kafka.tools.{name}", ["--bootstrap-server", broker.bootstrap, *options.split()], "")
            assert done.returncode == code, done
            return done.stdout + done.stderr

        yield call


def starts(member, *partitions):
    """The first offset that each partition delivers, or 3 if it skips its three records. Kafka describes no start offset that early."""
    first = {}

    def have_delivered():
        for partition, offsets in acquired_by_partition(member.fetch(partitions=partitions)).items():
            first.setdefault(partition, offsets[0])
        waiting = set(partitions) - set(first)
        for partition in waiting:
            member.queue.append(1, partition)
        return not waiting

    until("each partition delivers a record", have_delivered)
    return [min(first[partition], 3) for partition in partitions]


class BothBrokers:
    def test_a_bad_heartbeat_is_refused(self, queue, connect):
        member, stranger = connect("member").join(), connect("stranger")
        for fields in ({"GroupId": ""}, {"MemberId": ""}, {"RackId": ""}, {"MemberEpoch": -2}, {"SubscribedTopicNames": []}):
            assert stranger.heartbeat(**fields)["ErrorCode"] == INVALID_REQUEST, fields
        assert stranger.heartbeat(MemberEpoch=1)["ErrorCode"] == UNKNOWN_MEMBER_ID
        assert stranger.heartbeat(MemberEpoch=-1)["ErrorCode"] == UNKNOWN_MEMBER_ID
        assert member.heartbeat(MemberEpoch=member.epoch + 10)["ErrorCode"] == FENCED_MEMBER_EPOCH
        assert values_of(queue.describe(), "MemberId") == ["member"]
        assert stranger.heartbeat(GroupId="absent", MemberEpoch=1)["ErrorCode"] == GROUP_ID_NOT_FOUND

    def test_every_member_gets_a_partition_and_every_partition_a_member(self, queue, connect):
        members = [connect(f"member-{number}").join() for number in range(MEMBERS_MAX)]
        assert [member.assigned for member in members] == [{0}] * MEMBERS_MAX
        assert connect("surplus").heartbeat()["ErrorCode"] == GROUP_MAX_SIZE_REACHED
        members.pop().leave()
        queue.grow(7)

        def is_covered():
            assert not any(member.heartbeat()["ErrorCode"] for member in members)
            return set().union(*(member.assigned for member in members)) == set(range(7)) and all(member.assigned for member in members)

        until("the new partitions are assigned", is_covered)

    def test_a_silent_member_is_removed(self, queue, connect):
        member = connect("member").join()
        queue.configure({"share.session.timeout.ms": 500})
        assert member.heartbeat()["HeartbeatIntervalMs"] == 200
        until("the group is empty", lambda: queue.describe()["GroupState"] == "Empty")
        assert member.heartbeat()["ErrorCode"] == UNKNOWN_MEMBER_ID

    def test_a_group_id_has_one_type(self, admin, queue, connect):
        member = connect("member").join()
        assert WireMember(admin, queue.name, "consumer", [queue.name]).join()["ErrorCode"] == GROUP_ID_NOT_FOUND
        requests = acl_requests.requests(acl_requests.Target(queue.name, queue.topic_id))
        expected = {"JoinGroup": {INCONSISTENT_GROUP_PROTOCOL}, "DeleteGroups": {NON_EMPTY_GROUP}}
        expected |= {api: {GROUP_ID_NOT_FOUND} for api in ("OffsetCommit", "DescribeGroups", "ConsumerGroupDescribe")}
        assert {api: error_codes(admin.ask(api, requests[api][1] | {"MemberId": ""})) for api in expected} == expected

        assert not WireMember(admin, "of-consumers", "consumer", [queue.name]).join()["ErrorCode"]
        assert member.heartbeat(GroupId="of-consumers", MemberEpoch=0, SubscribedTopicNames=[queue.name])["ErrorCode"] == GROUP_ID_NOT_FOUND
        requests = acl_requests.requests(acl_requests.Target("of-consumers"))
        apis = ["ShareGroupDescribe", "AlterShareGroupOffsets", "DeleteShareGroupOffsets"]
        topics = {"Topics": [{"TopicName": queue.name, "Partitions": [{}]}]}
        assert [error_codes(admin.ask(api, requests[api][1] | topics)) for api in apis] == [{GROUP_ID_NOT_FOUND}] * 3

    def test_a_group_config_must_be_within_its_bounds(self, queue):
        bad = {"share.record.lock.duration.ms": LOCK_MS_MAX + 1, "share.delivery.count.limit": 11, "share.partition.max.record.locks": 99}
        bad |= {"share.session.timeout.ms": 499, "share.heartbeat.interval.ms": 199, "share.renew.acknowledge.enable": "maybe"}
        bad |= {"share.auto.offset.reset": "by_duration:1h", "share.isolation.level": "serializable"}
        bad |= {TOPIC_NAME: "__internal", COPY: "maybe"}
        assert {name: queue.try_configure({name: value}) for name, value in bad.items()} == {name: {INVALID_CONFIG} for name in bad}

    def test_a_session_takes_each_epoch_once(self, holder, connect):
        stranger = connect("stranger").join()
        for epoch in (1, CLOSING_EPOCH):
            assert error_codes(stranger.fetch(ShareSessionEpoch=epoch, partitions=[])) == {SESSION_NOT_FOUND}
            assert stranger.acknowledge((0, 0, ACCEPT), ShareSessionEpoch=epoch) == {SESSION_NOT_FOUND}
        assert stranger.acknowledge((0, 0, ACCEPT), ShareSessionEpoch=OPENING_EPOCH) == {INVALID_SESSION_EPOCH}
        assert error_codes(stranger.fetch((0, 0, ACCEPT), ShareSessionEpoch=OPENING_EPOCH)) == {INVALID_REQUEST}
        for fields in ({"GroupId": None}, {"MemberId": None}, {"MemberId": ""}, {"MemberId": "m" * 37}):
            assert error_codes(stranger.fetch(ShareSessionEpoch=OPENING_EPOCH, **fields)) == {INVALID_REQUEST}, fields

        assert not holder.acknowledge((0, 0, ACCEPT))
        for epoch in (holder.session_epoch - 1, holder.session_epoch + 1):
            assert error_codes(holder.fetch((1, 1, ACCEPT), ShareSessionEpoch=epoch)) == {INVALID_SESSION_EPOCH}
            assert holder.acknowledge((1, 1, ACCEPT), ShareSessionEpoch=epoch) == {INVALID_SESSION_EPOCH}
        assert not holder.acknowledge((1, 1, ACCEPT))

    @pytest.mark.parametrize("api", ["ShareFetch", "ShareAcknowledge"])
    def test_closing_a_session_applies_its_acknowledgements_and_releases_the_rest(self, api, holder, connect):
        assert not error_codes(holder.ask(api, holder.request([(0, 6, ACCEPT)], ShareSessionEpoch=CLOSING_EPOCH)))
        assert connect("next").join().acquire() == deliveries(range(7, 10), 2)
        assert error_codes(holder.fetch()) == {SESSION_NOT_FOUND}

    def test_a_disconnect_releases_the_records(self, queue, connect):
        queue.configure({"share.record.lock.duration.ms": LOCK_MS_MAX})
        queue.append(3)
        first, second = connect("first").join(), connect("second").join()
        assert first.acquire() == deliveries(range(3))
        assert not acquired(second.fetch())
        first.disconnect()
        assert second.acquire() == deliveries(range(3), 2)

    def test_a_session_remembers_its_partitions_until_they_are_forgotten(self, queue, holder):
        queue.append(1)
        assert holder.acquire(partitions=[]) == {10: 1}
        assert not error_codes(holder.fetch(partitions=[], ForgottenTopicsData=[{"TopicId": queue.topic_id, "Partitions": [0]}]))
        queue.append(1)
        assert not acquired(holder.fetch(partitions=[]))
        assert holder.acquire() == {11: 1}

    def test_an_unknown_partition_gets_an_error(self, holder, connect):
        assert holder.acknowledge((0, 0, ACCEPT), partitions=[5]) == {UNKNOWN_TOPIC_OR_PARTITION}
        assert error_codes(connect("index").fetch(partitions=[5])) == {UNKNOWN_TOPIC_OR_PARTITION}

    def test_the_sessions_of_a_broker_are_limited(self, holder):
        def open_session(number):
            return error_codes(holder.fetch(MemberId=f"m{number}", ShareSessionEpoch=OPENING_EPOCH, MaxWaitMs=0))

        for number in range(1, SESSIONS_MAX):
            until("the sessions of earlier tests have ended", lambda number=number: not open_session(number))
        assert open_session(SESSIONS_MAX) == {SESSION_LIMIT_REACHED}
        for number in range(1, SESSIONS_MAX):
            assert not holder.acknowledge(MemberId=f"m{number}", ShareSessionEpoch=CLOSING_EPOCH, partitions=[])
        assert not open_session(SESSIONS_MAX)

    @pytest.mark.parametrize("api", ["ShareFetch", "ShareAcknowledge"])
    def test_a_bad_acknowledgement_changes_nothing(self, api, queue, holder, connect):
        other = connect("other").join()
        queue.append(2)
        assert other.acquire() == deliveries([10, 11])
        assert not holder.acknowledge((8, 8, ACCEPT))
        bad = {
            "descending": ([(4, 5, ACCEPT), (0, 1, ACCEPT)], INVALID_REQUEST),
            "overlapping": ([(0, 3, ACCEPT), (2, 5, ACCEPT)], INVALID_REQUEST),
            "reversed": ([(3, 2, ACCEPT)], INVALID_REQUEST),
            "no type": ([(0, 1)], INVALID_REQUEST),
            "too few types": ([(0, 2, ACCEPT, ACCEPT)], INVALID_REQUEST),
            "unknown type": ([(0, 0, 5)], INVALID_REQUEST),
            "negative type": ([(0, 0, -1)], INVALID_REQUEST),
            "renewal without the flag": ([(0, 0, RENEW)], INVALID_REQUEST),
            "never delivered": ([(0, 1, ACCEPT), (50, 50, ACCEPT)], INVALID_REQUEST),
            "accepted before": ([(0, 1, REJECT), (8, 8, ACCEPT)], INVALID_RECORD_STATE),
            "held by another member": ([(0, 1, RELEASE), (10, 11, ACCEPT)], INVALID_RECORD_STATE),
        }
        codes = {name: error_codes(holder.ask(api, holder.request(batches))) for name, (batches, _) in bad.items()}
        assert codes == {name: {code} for name, (_, code) in bad.items()}
        assert not acquired(other.fetch())
        assert not holder.acknowledge((0, 7, ACCEPT), (9, 9, ACCEPT))
        assert not other.acknowledge((10, 11, ACCEPT))
        queue.await_lag(0)

    @pytest.mark.parametrize("version", [1, 2])
    def test_each_offset_can_have_its_own_type(self, version, queue, holder):
        assert not holder.acknowledge((0, 4, ACCEPT, RELEASE, REJECT, GAP, RELEASE), version=version)
        assert holder.acquire(version=version) == {1: 2, 4: 2}
        assert not error_codes(holder.fetch((1, 1, ACCEPT), (4, 9, ACCEPT), version=version))
        queue.await_lag(0)

    @pytest.mark.parametrize("copies", [False, True])
    def test_a_record_that_is_given_up_gets_a_dead_letter(self, copies, request, admin, broker):
        queue, topic = Queue(admin, name_of(request), 4), f"dlq.{name_of(request)}"
        queue.configure({TOPIC_NAME: topic, COPY: str(copies).lower(), "share.delivery.count.limit": 2})
        create_topic(queue, topic, {ENABLE: "true"}, partition_count=2)
        queue.append(3, 3, b"job")
        with ShareMember(broker.bootstrap, queue, "member") as member:
            assert member.join(4).acquire(partitions=[3]) == deliveries(range(3))
            assert not member.acknowledge((0, 2, ACCEPT, REJECT, RELEASE), partitions=[3])
            assert member.acquire(partitions=[3]) == {2: 2}
            assert not member.acknowledge((2, 2, RELEASE), partitions=[3])

        def letter(offset, count, message):
            headers = {"topic": queue.name, "partition": "3", "offset": offset, "group": queue.name, "delivery.count": count}
            return Letter(1, None, b"job" if copies else None, headers | {"message": message})

        expected = [letter("1", "1", "Offset rejected by client."), letter("2", "2", "Offset delivery count exceeded the threshold.")]
        assert sorted(await_letters(broker.bootstrap, topic, 2, partition=1), key=lambda found: found.source_offset) == expected

    def test_a_renewal_fetches_nothing_and_can_be_disabled(self, queue, holder):
        queue.append(1)
        renewed = holder.fetch((0, 9, RENEW), **RENEWAL)
        assert (error_codes(renewed), acquired(renewed), renewed["AcquisitionLockTimeoutMs"]) == (set(), {}, 30_000)
        assert error_codes(holder.fetch((0, 9, RENEW), IsRenewAck=True, ShareSessionEpoch=holder.session_epoch)) == {INVALID_REQUEST}
        queue.configure({"share.renew.acknowledge.enable": "false"})
        assert holder.acknowledge((0, 9, RENEW), IsRenewAck=True) == {INVALID_RECORD_STATE}
        assert not holder.acknowledge((0, 9, ACCEPT))

    def test_a_renewed_lock_outlasts_the_others_of_its_batch(self, queue, connect):
        queue.append(2)
        member = connect("member").join()

        def renews_in_time():
            queue.configure({"share.record.lock.duration.ms": 1000})
            assert set(member.acquire()) == {0, 1}
            queue.configure({"share.record.lock.duration.ms": LOCK_MS_MAX})
            return not member.acknowledge((0, 0, RENEW), IsRenewAck=True)

        until("a renewal arrives before the expiry", renews_in_time)
        assert set(connect("other").join().acquire()) == {1}
        assert not member.acknowledge((0, 0, ACCEPT))

    def test_the_record_limit_spans_all_partitions(self, admin, broker):
        partitions, held = range(8), []
        queue = Queue(admin, "of-many-partitions", len(partitions))
        for partition in partitions:
            queue.append(3, partition)
        with ShareMember(broker.bootstrap, queue, "member") as member:
            until("the member has all partitions", lambda: not member.heartbeat()["ErrorCode"] and member.assigned == set(partitions))

            def holds_all():
                response = member.fetch(partitions=partitions, ShareAcquireMode=RECORD_LIMIT, MaxRecords=4, BatchSize=4)
                parts = [part for topic in response["Responses"] for part in topic["Partitions"]]
                new = [(part["PartitionIndex"], offset) for part in parts for offset in acquired(part)]
                assert len(new) <= 4
                held.extend(new)
                return len(held) >= 3 * len(partitions)

            until("the member holds all records", holds_all)
            assert sorted(held) == [(partition, offset) for partition in partitions for offset in range(3)]
            assert not member.acknowledge((0, 2, ACCEPT), partitions=partitions)

    def test_an_acquired_range_ends_with_the_batch_that_reaches_the_batch_size(self, queue, holder):
        for count in (1, 1, 3, 1):
            queue.append(count)
        (runs,) = values_of(holder.fetch(BatchSize=2), "AcquiredRecords")
        assert [(run["FirstOffset"], run["LastOffset"]) for run in runs] == [(10, 11), (12, 14), (15, 15)]

    def test_a_fetch_gets_one_batch_whatever_its_byte_limits(self, queue, holder):
        for _ in range(2):
            queue.append(1, value=b"x" * 50_000)
        assert holder.acquire(MaxBytes=100) == {10: 1}
        assert holder.acquire(MinBytes=500_000) == {11: 1}

    def test_the_lock_limit_counts_from_the_start_offset(self, queue, connect):
        queue.configure({"share.partition.max.record.locks": 100})
        for _ in range(12):
            queue.append(10)
        member, held = connect("member").join(), {}
        until("the member holds 100 records", lambda: held.update(member.acquire(ShareAcquireMode=RECORD_LIMIT)) or len(held) >= 100)
        assert held == deliveries(range(100))
        assert not member.acknowledge((1, 99, ACCEPT))
        assert not acquired(member.fetch())
        assert not member.acknowledge((0, 0, ACCEPT))
        assert member.acquire() == deliveries(range(100, 120))

    def test_deleted_records_are_not_delivered_again(self, queue, holder):
        assert not holder.acknowledge((0, 9, RELEASE))
        queue.must("DeleteRecords", {"Topics": [{"Name": queue.name, "Partitions": [{"Offset": 6}]}], "TimeoutMs": 30_000})
        assert holder.acquire() == deliveries(range(6, 10), 2)

    def test_a_reset_needs_an_empty_group_and_a_known_partition(self, queue, holder, connect):
        assert queue.reset(4) == {NON_EMPTY_GROUP}
        assert not holder.acknowledge((0, 9, ACCEPT), ShareSessionEpoch=CLOSING_EPOCH)
        holder.leave()
        # Kafka's leader keeps its old state until then.
        holder.disconnect()
        assert queue.reset(4, partition=5) == queue.reset(4, topic="absent") == {UNKNOWN_TOPIC_OR_PARTITION}
        assert not queue.reset(4)
        assert queue.offsets()[0][0] == 4
        assert connect("next").join().acquire() == deliveries(range(4, 10))

    @pytest.mark.parametrize("is_stopped", [False, True])
    def test_an_added_partition_starts_at_offset_0(self, is_stopped, broker, default_queue):
        with ShareMember(broker.bootstrap, default_queue, "first") as first, ShareMember(broker.bootstrap, default_queue, "next") as later:
            assert starts(first.join(2), 0, 1) == [3, 3]
            if is_stopped:
                first.stop()
            grow_and_fill(default_queue)
            member = (later if is_stopped else first).join(4)
            assert starts(member, 3) + starts(member, 2) == [0, 0]

    @pytest.mark.parametrize("fetched", [(), (0,), (1,)], ids=["none", "first", "last"])
    def test_a_subscribed_partition_that_was_never_fetched_does_not_count_as_added(self, fetched, broker, default_queue):
        with ShareMember(broker.bootstrap, default_queue, "first") as first:
            first.join(2)
            if fetched:
                assert starts(first, *fetched) == [3]
            first.leave()
        grow_and_fill(default_queue)
        with ShareMember(broker.bootstrap, default_queue, "next") as member:
            assert starts(member.join(4), 0, 1, 2, 3) == [3, 3, 0, 0]

    def test_a_reset_of_one_partition_makes_the_others_start_at_offset_0(self, broker, default_queue):
        until("the offset is reset", lambda: not default_queue.reset(2, partition=1))
        grow_and_fill(default_queue)
        with ShareMember(broker.bootstrap, default_queue, "member") as member:
            assert starts(member.join(4), 0, 1, 2, 3) == [0, 2, 0, 0]

    @pytest.mark.parametrize("deleted", ["offsets", "group", "topic"])
    def test_a_topic_is_new_to_its_group_after_a_deletion(self, deleted, admin, broker, default_queue):
        queue, name = default_queue, default_queue.name
        with ShareMember(broker.bootstrap, queue, "first") as first:
            assert starts(first.join(2), 0, 1) == [3, 3]
            first.stop()
        if deleted == "offsets":
            queue.must("DeleteShareGroupOffsets", {"GroupId": name, "Topics": [{"TopicName": name}]})
        elif deleted == "group":
            queue.must("DeleteGroups", {"GroupsNames": [name]})
        else:
            queue.must("DeleteTopics", {"Topics": [{"Name": name}], "TimeoutMs": 30_000})
            queue = Queue(admin, name, 2, configs={})
        grow_and_fill(queue)
        with ShareMember(broker.bootstrap, queue, "next") as member:
            assert starts(member.join(4), 2, 3) == [3, 3]

    def test_a_member_needs_read_on_the_group_and_on_the_topic(self, admin, queue, connect):
        queue.append(2)
        member = connect("member", source=CLIENT_HOST)
        assert member.heartbeat()["ErrorCode"] == GROUP_DENIED
        assert error_codes(member.fetch(ShareSessionEpoch=OPENING_EPOCH)) == {GROUP_DENIED}
        admin.grant(acl("Group", "Read", queue.name))
        assert member.heartbeat()["ErrorCode"] == TOPIC_DENIED
        admin.grant(acl("Topic", "Describe", queue.name))
        assert error_codes(member.join().fetch()) == {TOPIC_DENIED}
        admin.grant(acl("Topic", "Read", queue.name))
        assert member.acquire() == deliveries([0, 1])

        admin.revoke()
        admin.grant(acl("Group", "Read", queue.name))
        queue.append(1)
        assert member.acknowledge((0, 1, ACCEPT)) == {TOPIC_DENIED}
        denied = member.fetch(partitions=[])
        assert (error_codes(denied), acquired(denied)) == ({TOPIC_DENIED}, {})
        assert error_codes(member.ask("ShareGroupDescribe", {"GroupIds": [queue.name]})) == {TOPIC_DENIED}
        assert not values_of(member.ask("DescribeShareGroupOffsets", {"Groups": [{"GroupId": queue.name}]}), "TopicName")
        admin.grant(acl("Topic", "Read", queue.name))
        assert not member.acknowledge((0, 1, ACCEPT))
        admin.revoke()

    def test_the_fetch_quota_throttles_a_member(self, queue, holder):
        def set_quota(**operation):
            entry = {"Entity": [{"EntityType": "client-id", "EntityName": "test"}], "Ops": [{"Key": "consumer_byte_rate", **operation}]}
            queue.must("AlterClientQuotas", {"Entries": [entry]})

        def fetch_a_batch():
            queue.append(1, value=b"x" * 10_000)
            return holder.fetch()["ThrottleTimeMs"]

        assert fetch_a_batch() == 0
        set_quota(Value=5000.0)
        try:
            until("a response has a throttle time", fetch_a_batch)
        finally:
            set_quota(Remove=True)

    def test_the_java_client_passes_its_cases(self, broker, admin):
        classes = CACHE / "kafka/classes"
        assert (classes / "ShareCases.class").exists(), "run scripts/install-test-peers"
        command = ["java", *JVM_OPTIONS, "-cp", f"{classes}:{CACHE}/kafka/libs/*", "ShareCases", broker.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == 0 and done.stdout.startswith("ok "), done.stdout + done.stderr

    @pytest.mark.long
    def test_kafkas_tools_consume_describe_reset_and_delete(self, queue, tool):
        name, group = queue.name, "of-tools"

        def share_groups(options, code=0):
            return tool("consumer.group.ShareGroupCommand", f"--group {group} {options}", code)

        def consume(options):
            options += f" --topic {name} --group {group} --formatter-property print.delivery=true"
            printed = tool("consumer.ConsoleShareConsumer", options)
            until("the group is empty", lambda: "Empty" in share_groups("--describe --state"))
            return re.findall(r"^Delivery:(\d+)\s+(\w+)$", printed, re.MULTILINE)

        def await_lag(lag):
            until(f"the lag is {lag}", lambda: re.search(rf"{name} +0 .* {lag}\s*$", share_groups("--describe"), re.MULTILINE))

        configs = f"--entity-type groups --entity-name {group}"
        tool("ConfigCommand", f"{configs} --alter --add-config share.auto.offset.reset=earliest,share.delivery.count.limit=9")
        until("the config is described", lambda: "share.delivery.count.limit=9" in tool("ConfigCommand", f"{configs} --describe"))
        assert "share.record.lock.duration.ms=30000" in tool("ConfigCommand", f"{configs} --describe --all")
        assert "InvalidConfiguration" in tool("ConfigCommand", f"{configs} --alter --add-config share.delivery.count.limit=99", code=1)

        queue.append(2, value=b"job")
        assert consume("--max-messages 2 --release") == [("1", "job")] * 2
        await_lag(2)
        assert consume("--max-messages 2") == [("2", "job")] * 2
        await_lag(0)
        assert group in tool("consumer.group.ShareGroupCommand", "--list").split()
        assert re.search(rf"{group} +Share +share", tool("GroupsCommand", "--list"))
        assert group not in tool("consumer.group.ConsumerGroupCommand", "--list").split()

        share_groups(f"--reset-offsets --topic {name} --to-earliest --execute")
        assert consume("--max-messages 2 --reject") == [("1", "job")] * 2
        await_lag(0)

        assert "Successful" in share_groups(f"--delete-offsets --topic {name}")
        queue.append(998)
        report = tool("ShareConsumerPerformance", f"--topic {name} --group {group} --num-records 1000 --threads 2 --timeout 30000")
        assert re.search(r", 1000, \d+$", report, re.MULTILINE), report
        until("the group is empty", lambda: "Empty" in share_groups("--describe --state"))
        assert "successful" in share_groups("--delete")
        assert group not in tool("consumer.group.ShareGroupCommand", "--list").split()


class TestCorelogShareGroups(BothBrokers):
    @staticmethod
    def new_broker(binary, folder):
        return Corelog(binary, folder, SETTINGS)

    def test_a_backlog_that_fills_max_records_does_not_wait_for_min_bytes(self, queue, holder):
        for _ in range(3):
            queue.append(2)
        assert acquired(holder.fetch(MinBytes=500_000, MaxRecords=4, MaxWaitMs=600_000)) == deliveries(range(10, 14))

    @pytest.mark.parametrize("other_request_count", [0, 1, 3])
    @pytest.mark.parametrize("busy", [(0, 1, 2, 3, 4, 5, 6, 7), (0, 1), (0, 2, 4, 5)], ids=["all", "neighbours", "uneven"])
    def test_the_partitions_with_records_are_served_in_turn(self, busy, other_request_count, request, admin, broker):
        queue, turns = Queue(admin, name_of(request), 8), []
        with ShareMember(broker.bootstrap, queue, "member") as member:
            member.join(8).start_offsets(*range(8))
            for partition in busy:
                queue.append(100, partition)
            for _ in range(3 * len(busy)):
                turns += acquired_by_partition(member.fetch(partitions=[], ShareAcquireMode=RECORD_LIMIT, MaxRecords=2, MaxWaitMs=10_000))
                for _ in range(other_request_count):
                    assert not member.acknowledge(partitions=[])
        assert sorted(turns[-2 * len(busy) :]) == sorted(2 * busy)

    def test_an_unknown_topic_id_gets_its_error(self, connect):
        """Kafka 4.4 answers UNKNOWN_SERVER_ERROR."""
        unknown = [{"TopicId": b"\x42" * 16, "Partitions": [{}]}]
        assert error_codes(connect("topic").fetch(Topics=unknown)) == {UNKNOWN_TOPIC_ID}

    def test_a_recreated_topic_is_read_from_its_start(self, admin, queue, holder):
        assert not holder.acknowledge((0, 4, ACCEPT))
        queue.must("DeleteTopics", {"Topics": [{"Name": queue.name}], "TimeoutMs": 30_000})
        until("the topic is unknown", lambda: error_codes(holder.fetch()) == {UNKNOWN_TOPIC_ID})
        assert holder.acknowledge((5, 9, ACCEPT)) == {UNKNOWN_TOPIC_ID}
        assert queue.offsets() == {}
        holder.queue = Queue(admin, queue.name)
        holder.queue.append(2)
        assert values_of(until("a new assignment comes", lambda: holder.heartbeat()["Assignment"]), "TopicId") == [holder.queue.topic_id]
        assert not holder.fetch(partitions=[], ForgottenTopicsData=[{"TopicId": queue.topic_id, "Partitions": [0]}])["ErrorCode"]
        assert holder.acquire() == deliveries([0, 1])

    def test_an_append_ends_the_wait_of_a_fetch(self, queue, holder):
        """Kafka 4.4 may answer without the record. The socket's timeout is shorter than the wait."""
        holder.send("ShareFetch", holder.request(MaxWaitMs=120_000), 2)
        queue.append(1)
        assert acquired(holder.receive("ShareFetch", 2)) == {10: 1}

    def test_a_release_ends_the_wait_of_a_fetch(self, holder, connect):
        """In Kafka 4.4 the fetch sleeps on."""
        waiting = connect("waiting").join()
        assert not acquired(waiting.fetch())
        waiting.send("ShareFetch", waiting.request(MaxWaitMs=120_000), 2)
        assert not holder.acknowledge((3, 3, RELEASE))
        assert acquired(waiting.receive("ShareFetch", 2)) == {3: 2}


@pytest.mark.long
class TestKafkaShareGroups(BothBrokers):
    @staticmethod
    def new_broker(_binary, folder):
        return ApacheKafka(CACHE / "kafka/libs", folder, SETTINGS)
