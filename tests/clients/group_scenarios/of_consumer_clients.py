"""The Java client, librdkafka and franz-go with `group.protocol=consumer`, and Kafka's tools on their groups."""

import json
import random
import re

from harness.client import expect
from harness.schema_wire import SchemaWire
from suites.java_tools import tool
from testkit.consumer_wire import LEAVE_EPOCH, WireMember, converge, describe
from testkit.group_load import Stream

from group_scenarios import of_clients
from group_scenarios.of_restart import check_no_step_back
from group_scenarios.of_tools import COMMAND, Tools, committed, table
from group_scenarios.scene import eventually, settled

# The scenarios of the classic protocol that hold for both.
SHARED = {
    "killed between handling and commit, repeats and skips none": of_clients.killed,
    "a silent member is removed, and comes back": of_clients.silent,
    "resumes where it committed": of_clients.resumes,
    "added partitions are picked up": of_clients.partitions_added,
    "goes on when one of its topics is deleted": of_clients.topic_deleted,
}
# These fail on Kafka too. Java throws if it is removed before it has fetched its offsets, and retries a commit for a deleted topic until
# its timeout. A static member of franz-go sends no temporary leave when it closes.
UNFIT = {("java", "silent"), ("java", "topic_deleted"), ("franz-go", "static_return")}


def named(name, scenario, *arguments):
    def play(scene):
        scene.protocol = "consumer"
        scenario(scene, *arguments)

    return f"consumer protocol: {name}", play


def quick_scenarios(clients):
    return [named("three clients in one group move only what they must", moves, clients)]


def scenarios(clients, seed, tools):
    by_name = {client.name: client for client in clients}
    yield named("members come and go under load", of_clients.come_and_go, clients, None, random.Random(f"{seed}/consumer"))
    for client in clients:
        for name, scenario in (SHARED | {"a static member returns without a rebalance": static_return}).items():
            if (client.name, scenario.__name__) not in UNFIT:
                yield named(f"{client.name}: {name}", scenario, client)
        yield named(f"{client.name}: range shares among 1, 2, 3 and 2 members", range_assignor, client)
        yield named(f"{client.name}: a group migrates to it and back under load", migration, client)
    # franz-go's own tests cover its regexes and transactions.
    for client in (by_name["java"], by_name["librdkafka"]):
        yield named(f"{client.name}: a regex finds old and new topics", regex, client)
        yield named(f"{client.name}: transactions commit offsets while partitions move", transactions, client)
    yield named("Kafka's tools show groups, configs and the feature", kafka_tools, by_name["librdkafka"], tools)


def scenarios_in_turn(clients, tools):
    return [
        named("a group goes on after kill -9 of the broker", broker_killed, clients),
        named("kafka-dump-log decodes the records", dump_records, tools),
    ]


def described(scene):
    with SchemaWire(scene.bootstrap) as wire:
        return describe(wire, scene.name)


def await_state(scene, members, member_types):
    """Waits until the group is a stable consumer group. Type 0 is a classic member, and type 1 one of the consumer protocol."""

    def is_stable():
        group = described(scene)
        return group["GroupState"] == "Stable" and sorted(member["MemberType"] for member in group["Members"]) == member_types

    eventually(is_stable, f"a stable group of types {member_types}", lambda: "\n".join(m.story() for m in members))


def moves(scene, clients):
    topic = scene.topic("t", 6)
    members = []
    for client in clients:
        gave_before = {member: len(member.given) for member in members}
        members.append(scene.member(client, [topic]))
        await_state(scene, members, [1] * len(members))
        settled(members, topic.places())
        expect({len(member.owned) for member in members}, {6 // len(members)}, "partitions per member")
        for member, count in gave_before.items():
            expect(set().union(*member.given[count:]) & member.owned, set(), f"{member.name}: partitions that it gave up and has again")
    topic.send(60)
    topic.wait_until_handled(members)
    of_clients.check_commits(scene, topic, members)
    while members:
        settled(members, topic.places())
        members.pop(0).leave()
    eventually(lambda: described(scene)["GroupState"] == "Empty", "an empty group")


def range_assignor(scene, client):
    topics = [scene.topic(name, 3) for name in ("left", "right")]
    members = []
    for change in ("join", "join", "join", "leave"):
        if change == "join":
            members.append(scene.member(client, topics, assignor="range"))
        else:
            members.pop(1).leave()
        await_state(scene, members, [1] * len(members))
        settled(members, topics[0].places() | topics[1].places())
        for member in members:
            expect({place.replace("-left:", "-right:") for place in member.owned} <= member.owned, True, f"co-partitioned: {member.owned}")
            expect(len(member.owned) % 2, 0, f"co-partitioned: {member.owned}")
    expect(described(scene)["AssignorName"], "range", "the assignor")


def static_return(scene, client):
    with SchemaWire(scene.bootstrap) as wire:
        config = {"Name": "consumer.session.timeout.ms", "Value": "60000"}
        wire.ask("IncrementalAlterConfigs", {"Resources": [{"ResourceType": 32, "ResourceName": scene.name, "Configs": [config]}]})
    topic = scene.topic("t", 4)
    leaves, stays = (scene.member(client, [topic], instance=name) for name in ("one", "two"))
    await_state(scene, [leaves, stays], [1, 1])
    settled([leaves, stays], topic.places())
    share, quiet = leaves.owned, len(of_clients.lines_of_ownership(stays))
    leaves.leave()
    again = scene.member(client, [topic], instance="one")
    again.wait_for(lambda: again.owned == share, f"its share {sorted(share)}")
    topic.send(80)
    topic.wait_until_handled([again, stays])
    expect(of_clients.lines_of_ownership(stays)[quiet:], [], "rebalances that the other member saw")


def migration(scene, client):
    topic = scene.topic("t", 6)
    stream = Stream(topic, 100)
    stream.start()
    # An eager and a cooperative member report their partitions differently. librdkafka's cooperative assignor puts user data into its
    # assignments, and only Corelog upgrades such a group.
    assignors = ["range"] if (client.name, scene.broker.name) == ("librdkafka", "apache-kafka") else ["range", "cooperative-sticky"]
    everybody = []
    for assignor in assignors:
        old = [scene.member(client, [topic], protocol="classic", assignor=assignor) for _ in range(2)]
        settled(old, topic.places())
        new = scene.member(client, [topic])
        everybody += [*old, new]
        await_state(scene, [*old, new], [0, 0, 1])
        settled([*old, new], topic.places())
        old.pop().leave()
        await_state(scene, [*old, new], [0, 1])
        settled([*old, new], topic.places())
        new.leave()
        eventually(lambda: described(scene)["ErrorCode"], "a classic group", old[0].story)
        settled(old, topic.places())
        if assignor != assignors[-1]:
            old.pop().leave()
    stream.stop()
    topic.wait_until_handled(everybody)
    of_clients.check_commits(scene, topic, old)


def regex(scene, client):
    old, _ = scene.topic("in-old", 2), scene.topic("out", 1)
    member = scene.member(client, [f"^{scene.name}-in-.*"])
    settled([member], old.places())
    new = scene.topic("in-new", 3)
    settled([member], old.places() | new.places())
    for topic in (old, new):
        topic.send(30)
        topic.wait_until_handled([member])
    member.leave()


def transactions(scene, client):
    topic = scene.topic("t", 4)
    stream = Stream(topic, 100)
    stream.start()
    members = []
    for number in range(2):
        members.append(scene.member(client, [topic], transactional_id=f"{scene.name}-{number}"))
        settled(members, topic.places())
        members[-1].wait_for(lambda: members[-1].committed_count, "a committed transaction")
    members[0].leave()
    stream.stop()
    topic.wait_until_handled(members)
    of_clients.check_commits(scene, topic, members)


def kafka_tools(scene, client, process):
    suite, group = Tools(scene.bootstrap, process), scene.name
    topic = scene.topic("t", 3)
    members = [scene.member(client, [topic]) for _ in range(2)]
    await_state(scene, members, [1, 1])
    topic.send(30)
    eventually(lambda: committed(scene, topic) == [10, 10, 10], "commits at the ends", members[0].story)

    def rows(*options):
        return table(tool(suite, COMMAND, "--describe", "--group", group, *options))

    expect(group in tool(suite, COMMAND, "--list", "--type", "consumer", "--state", "stable").split(), True, "listed by type and state")
    expect(group in tool(suite, COMMAND, "--list", "--type", "classic").split(), False, "listed as classic")
    listed = {row["GROUP"]: (row["TYPE"], row["PROTOCOL"]) for row in table(tool(suite, "GroupsCommand", "--list", "--consumer"))}
    expect(listed[group], ("Consumer", "consumer"), "its row in kafka-groups")
    expect([(row["CURRENT-OFFSET"], row["LAG"]) for row in rows()], [("10", "0")] * 3, "offsets")
    expect(len({row["CONSUMER-ID"] for row in rows()} - {"-"}), 2, "members that own partitions")
    for row in rows("--members", "--verbose"):
        expect((row["CURRENT-EPOCH"], row["CURRENT-ASSIGNMENT"]), (row["TARGET-EPOCH"], row["TARGET-ASSIGNMENT"]), "a stable member")
    (row,) = rows("--state")
    expect((row["STATE"], row["#MEMBERS"], row["ASSIGNMENT-STRATEGY"]), ("Stable", "2", "uniform"), "the state")

    configs = "ConfigCommand", "--entity-type", "groups"
    tool(suite, *configs, "--entity-name", group, "--alter", "--add-config", "consumer.session.timeout.ms=50000")
    eventually(lambda: "consumer.session.timeout.ms=50000" in tool(suite, *configs, "--describe"), "the described config")
    tool(suite, *configs, "--entity-name", group, "--alter", "--delete-config", "consumer.session.timeout.ms")
    features = tool(suite, "FeatureCommand", "describe")
    expect(bool(re.search(r"group\.version\s.*SupportedMaxVersion: 1\s+FinalizedVersionLevel: 1", features)), True, features)

    for member in members:
        member.leave()
    tool(suite, COMMAND, "--reset-offsets", "--group", group, "--topic", topic.name, "--to-offset", "4", "--execute")
    expect(committed(scene, topic), [4, 4, 4], "the offsets after a reset")
    tool(suite, COMMAND, "--delete", "--group", group)
    expect(group in tool(suite, COMMAND, "--list").split(), False, "the deleted group is listed")


def broker_killed(scene, clients):
    topic = scene.topic("t", 6)
    members = [scene.member(client, [topic]) for client in clients]
    await_state(scene, members, [1] * len(members))
    settled(members, topic.places())
    stream = Stream(topic, 100)
    stream.start()
    eventually(lambda: all(member.committed for member in members), "first commits", members[0].story)
    before = {member: (len(member.handled), list(member.committed)) for member in members}
    scene.broker.kill9()
    scene.broker.start()
    await_state(scene, members, [1] * len(members))
    members[0].leave()
    settled(members[1:], topic.places())
    stream.stop()
    topic.wait_until_handled(members)
    check_no_step_back(members, before)
    of_clients.check_commits(scene, topic, members)


def dump_records(scene, process):
    with SchemaWire(scene.bootstrap) as wire:
        topic = scene.topic("t", 2)
        member = WireMember(wire, scene.name, "dumped", None, SubscribedTopicRegex=topic.name, RackId="east", InstanceId="desk")
        member.join()
        converge([member], 2)
        member.send(MemberEpoch=LEAVE_EPOCH, InstanceId="desk")
    scene.broker.stop()
    logs = [str(log) for log in sorted(scene.broker.data_dir.rglob("__consumer_offsets-*/*.log")) if log.stat().st_size]
    dump = tool(Tools(None, process), "DumpLogSegments", "--offsets-decoder", "--files", ",".join(logs))
    expect(re.findall(r"^.*(?:isvalid: false|Could not decode|Unknown|Exception).*$", dump, re.M)[:3], [], "lines with errors")
    # By record type: the last value of this scenario's group, and whether a tombstone followed.
    values, deleted = {}, set()
    for key, payload in re.findall(r"key: (\{.*?\})(?: payload: (.*))?$", dump, re.M):
        key = json.loads(key)
        if key["data"].get("groupId") == scene.name:
            if payload in ("", "null", "<DELETE>"):
                deleted.add(int(key["type"]))
            else:
                values[int(key["type"])] = json.loads(payload)["data"]
    expect((sorted(values), sorted(deleted)), ([3, 5, 6, 7, 8, 16], [5, 7, 8, 16]), "the types of records and of tombstones")
    want = {"instanceId": "desk", "rackId": "east", "clientId": "test", "subscribedTopicRegex": topic.name}
    expect({field: values[5][field] for field in want}, want, "the member")
    expect(sorted(values[7]["topicPartitions"][0]["partitions"]), [0, 1], "its target")
    expect(sorted(values[8]["assignedPartitions"][0]["partitions"]), [0, 1], "its assignment")
    expect(values[16]["topics"], [topic.name], "the resolved regex")
