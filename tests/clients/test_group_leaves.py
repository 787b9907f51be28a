"""Leaves from a consumer group (KIP-848) that Corelog handles differently from Kafka."""

from harness.local_cluster import until
from harness.schema_wire import SchemaWire
from testkit.consumer_wire import JOIN_EPOCH, LEAVE_EPOCH, WireMember, describe

UNKNOWN_MEMBER_ID, INVALID_REQUEST = 25, 42


def start(start_cluster):
    address = start_cluster(1, ["offsets.topic.num.partitions=1"]).bootstrap
    with SchemaWire(address) as wire:
        until("there is a coordinator", lambda: not wire.ask("FindCoordinator", {"CoordinatorKeys": ["g"]})["Coordinators"][0]["ErrorCode"])
        until("the coordinator has loaded", lambda: not wire.ask("OffsetFetch", {"GroupId": "g"}, 7)["ErrorCode"])
    return address


def test_an_incomplete_join_after_a_leave_is_retriable_only_on_the_same_connection(start_cluster):
    address = start(start_cluster)
    incomplete = {"MemberEpoch": JOIN_EPOCH, "SubscribedTopicNames": ["t"]}
    with SchemaWire(address) as wire, SchemaWire(address) as other_wire:
        member = WireMember(wire, "g", "m", ["t"])
        assert not member.join()["ErrorCode"]
        assert not member.send(MemberEpoch=LEAVE_EPOCH)["ErrorCode"]
        assert WireMember(other_wire, "g", "m", ["t"]).send(**incomplete)["ErrorCode"] == INVALID_REQUEST
        assert WireMember(wire, "g", "fresh", ["t"]).send(**incomplete)["ErrorCode"] == INVALID_REQUEST
        assert member.send(**incomplete)["ErrorCode"] == UNKNOWN_MEMBER_ID
        assert not member.join()["ErrorCode"]


def test_a_leave_group_request_of_several_steps_answers_each_member_in_order(start_cluster):
    names = [f"absent-{number}" for number in range(300)]
    names[0], names[128], names[298], names[299] = "a", "b", "a", "c"
    with SchemaWire(start(start_cluster)) as wire:
        for name in "abcd":
            assert not WireMember(wire, "g", name, ["t"]).join()["ErrorCode"]
        members = wire.ask("LeaveGroup", {"GroupId": "g", "Members": [{"MemberId": name} for name in names]})["Members"]
        assert [member["MemberId"] for member in members] == names
        assert [index for index, member in enumerate(members) if not member["ErrorCode"]] == [0, 128, 299]
        assert [member["MemberId"] for member in describe(wire, "g")["Members"]] == ["d"]
