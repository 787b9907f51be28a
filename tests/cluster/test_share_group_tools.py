"""`corelog group`, `corelog consume`, `corelog migrate`, the console and the lag metric with share groups."""

import json
import signal
import subprocess

import pytest
from harness.command_line import REFUSED, USAGE, CommandLine
from harness.local_cluster import WAIT_S, until
from harness.replicated import states
from harness.schema_wire import SchemaWire
from testkit.share_wire import ACCEPT, REJECT, RELEASE, Queue, ShareMember, deliveries

SETTINGS = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"]


def describe(cli, group):
    (described,) = cli.json(f"group describe {group}")
    return described


def pick(found, *names):
    return tuple(found[name] for name in names)


def starts(cli, group):
    return [partition["start_offset"] for partition in describe(cli, group)["partitions"]]


class TestShareGroupTools:
    @pytest.fixture(scope="class")
    @classmethod
    def cli(cls, start_cluster):
        return CommandLine(start_cluster(1, SETTINGS))

    @pytest.fixture
    def wire(self, cli):
        with SchemaWire(cli.cluster.bootstrap) as wire:
            yield wire

    def test_every_tool_shows_the_lag_the_redeliveries_and_the_records_given_up(self, cli, wire):
        cluster, queue = cli.cluster, Queue(wire, "shown")
        queue.append(10)
        with ShareMember(cluster.bootstrap, queue, "ann") as ann, ShareMember(cluster.bootstrap, queue, "bob") as bob:
            assert ann.join().acquire() == deliveries(range(10))
            assert not ann.acknowledge((0, 1, ACCEPT), (2, 4, RELEASE), (5, 5, REJECT))
            assert bob.join().acquire() == deliveries([2, 3, 4], 2)
            assert not bob.acknowledge((4, 4, ACCEPT))
            names, expected = ("type", "lag", "redeliveries", "given_up"), ("share", 6, 3, 1)

            group = describe(cli, "shown")
            assert pick(group, *names) == expected
            assert [pick(member, "member_id", "partitions") for member in group["members"]] == [("ann", 1), ("bob", 1)]
            (partition,) = group["partitions"]
            assert pick(partition, "start_offset", "committed", "end_offset", "lag", "member_ids") == (2, 2, 10, 6, ["ann", "bob"])
            lines = cli.lines("group describe shown")
            assert lines[0] == "shown: Stable, share, 2 members, lag 6, redeliveries 3, given up 1"
            assert lines[-1].split()[:-1] == ["shown", "0", "2", "10", "6", "3", "1", "2"]
            assert [pick(row, *names) for row in cli.json("group list") if row["group"] == "shown"] == [expected]
            assert ["shown", "Stable", "share", "share", "6"] in [line.split()[:-1] for line in cli.lines("group list")]

            until("the console has the group", lambda: "type" in json.loads(cluster.page(1, "/api/group?id=shown")))
            page = json.loads(cluster.page(1, "/api/group?id=shown"))
            assert pick(page, *names) == expected and page["lag_seconds"] is not None
            assert partition.pop("lag_seconds") is not None
            assert partition.items() <= page["partitions"]["rows"][0].items()
            rows = until("the console lists the group", lambda: json.loads(cluster.page(1, "/api/groups?q=shown"))["groups"]["rows"])
            assert [pick(row, *names, "member_count") for row in rows if row["group"] == "shown"] == [(*expected, 2)]
            assert "records given up" in cluster.page(1, "/group?id=shown") and "Given up" in cluster.page(1, "/groups")
            until("the metric has the lag", lambda: cluster.metric(1, 'consumer_group_lag_records{group="shown",topic="shown"}') == 6)

            cli.fails("group reset-offsets shown --all-topics --to-earliest --yes", REFUSED, "has 2 members")
            cli.fails("group delete-offsets shown --topic shown", REFUSED, "NON_EMPTY_GROUP")
            cli.fails("group delete shown", REFUSED, "NON_EMPTY_GROUP")

    def test_start_offsets_are_set_before_the_group_exists_then_shifted_and_deleted(self, cli, wire):
        Queue(wire, "moved", partition_count=2).append(5)
        cli.run("group reset-offsets new --share --topic moved --to-offset 3")
        cli.fails("group describe new", REFUSED, "GROUP_ID_NOT_FOUND")
        cli.run("group reset-offsets new --share --topic moved --to-offset 3 --yes")
        assert starts(cli, "new") == [3, 0]
        shifted = cli.json("group reset-offsets new --all-topics --shift-by -1 --yes")
        assert [pick(row, "current", "new") for row in shifted] == [(3, 2), (0, 0)]
        assert cli.lines("consume moved --share-group new -n 3 -f %o") == ["2", "3", "4"]
        cli.fails("group delete-offsets new --topic moved:0", REFUSED, "only for a whole topic")
        assert cli.lines("group delete-offsets new --topic moved") == ["moved: start offsets deleted"]
        assert starts(cli, "new") == []
        cli.run("group delete new")
        cli.fails("group describe new", REFUSED, "GROUP_ID_NOT_FOUND")

    def test_consume_accepts_only_what_it_has_printed_and_leaves(self, cli, wire):
        Queue(wire, "limited").append(5)
        assert cli.lines("consume limited --share-group limited -n 2 -f %o") == ["0", "1"]
        assert pick(describe(cli, "limited"), "state", "lag") == ("Empty", 3)
        with open("/dev/full", "w") as full:
            command = cli.command("consume limited --share-group limited")
            failed = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, timeout=WAIT_S)
        assert failed.returncode == REFUSED and b"cannot write to stdout" in failed.stderr
        with cli.start("consume limited --share-group limited -f %o") as consumer:
            assert [consumer.stdout.readline() for _ in range(3)] == ["2\n", "3\n", "4\n"]
            consumer.send_signal(signal.SIGINT)
            assert consumer.wait(WAIT_S) == 0
        assert pick(describe(cli, "limited"), "state", "lag", "given_up") == ("Empty", 0, 0)
        assert cli.lines("consume limited --share-group limited --idle-timeout 100ms") == []

    def test_reading_a_batch_one_record_at_a_time_gives_no_record_up(self, cli, wire):
        Queue(wire, "single").append(8)
        assert [cli.lines("consume single --share-group single -n 1 -f %o") for _ in range(8)] == [[str(offset)] for offset in range(8)]

    def test_a_consumer_group_is_not_taken_for_a_share_group(self, cli, wire):
        Queue(wire, "typed")
        cli.run("group reset-offsets plain --topic typed --to-earliest --yes")
        assert "given_up" not in describe(cli, "plain")
        cli.fails("group reset-offsets plain --share --topic typed --to-earliest", REFUSED, "not a share group")
        cli.fails("consume typed --share-group plain", REFUSED, "not a share group")
        for flag in ("--group g", "--from earliest", "--key k", "--until-end"):
            cli.fails(f"consume typed --share-group typed {flag}", USAGE, "cannot be used with")

    def test_migrate_copies_the_configs_and_names_the_start_offsets(self, cli, wire):
        assert not Queue(wire, "copied").reset(0)
        findings = [finding for finding in cli.json("migrate check")["findings"] if finding["area"] in ("groups", "features")]
        assert [(finding["verdict"], "copied" in finding["subjects"]) for finding in findings] == [("differs", True)]
        script = cli.run("migrate script").stdout
        assert "--group=copied --set='share.auto.offset.reset=earliest'" in script
        assert "# Not copied: the start offsets of the share group copied" in script


@pytest.mark.long
def test_consume_follows_the_leaders_and_the_coordinator(start_cluster):
    cluster = start_cluster(3, SETTINGS)
    cli = CommandLine(cluster)
    cli.create_topic("jobs", "-p 3 -r 3")
    cli.run("group reset-offsets jobs --share --topic jobs --to-earliest --yes")
    with cli.start("consume jobs --share-group jobs") as consumer:

        def pass_through(mark):
            values = {f"{mark}-{partition}\n" for partition in range(3)}
            for partition in range(3):
                cli.run(f"produce jobs --partition {partition}", f"{mark}-{partition}\n")
            assert {consumer.stdout.readline() for _ in values} == values
            until("all records are accepted", lambda: [row["lag"] for row in describe(cli, "jobs")["partitions"]] == [0, 0, 0])

        pass_through("before")
        coordinator = states(cluster.clients[1], "__consumer_offsets")[0].leader
        survivor = cluster.clients[coordinator % 3 + 1]
        assert coordinator in {state.leader for state in states(survivor, "jobs")}
        cluster.script("kill", coordinator)

        def leaders():
            return {state.leader for topic in ("jobs", "__consumer_offsets") for state in states(survivor, topic)}

        until("other brokers lead", lambda: leaders() <= set(cluster.clients) - {coordinator})
        pass_through("after")
        consumer.send_signal(signal.SIGTERM)
        assert consumer.wait(WAIT_S) == 0
    assert describe(cli, "jobs")["members"] == []
