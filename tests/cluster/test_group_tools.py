"""`corelog group`, the console, the metrics and the load generator with both group protocols."""

import json

import pytest
from harness import group_wire
from harness.local_cluster import run, until
from harness.schema_wire import SchemaWire
from test_consumer_protocol import await_coordinator
from testkit.consumer_wire import WireMember, converge


class TestGroupTools:
    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, start_cluster, binary):
        cluster = start_cluster(1, ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"])
        run(binary, "topic", "create", "t", "-p", 2, "-b", cluster.bootstrap)
        with SchemaWire(cluster.bootstrap) as wire:
            await_coordinator(wire, "any")
        return cluster

    @staticmethod
    def blockers(cluster, group):
        (described,) = json.loads(run(cluster.binary, "group", "describe", group, "--json", "-b", cluster.bootstrap))
        return [member["member_id"] for member in described["members"] if member["holds_up_rebalance"]]

    def expect_blocker(self, cluster, group, member):
        until("the member is named", lambda: self.blockers(cluster, group) == [member])
        assert f"waits for member {member}" in run(cluster.binary, "group", "describe", group, "-b", cluster.bootstrap)
        series = f'consumer_group_rebalance_blocker{{group="{group}",member="{member}"}}'
        until("a metric names the member", lambda: cluster.metric(1, series) == 1)
        until("the console names the member", lambda: "holds up the rebalance" in cluster.page(1, f"/group?id={group}"))

    def test_a_member_that_keeps_a_revoked_partition_is_named(self, cluster):
        with SchemaWire(cluster.bootstrap) as wire:
            slow, new = WireMember(wire, "g", "slow", ["t"]), WireMember(wire, "g", "new", ["t"])
            slow.join()
            converge([slow], 2)
            assert slow.commit("t", 0) == 0
            new.join()
            until("a partition is revoked", lambda: slow.send() and len(slow.assigned) == 1)
            self.expect_blocker(cluster, "g", "slow")
            converge([slow, new], 2)
        assert self.blockers(cluster, "g") == []
        assert cluster.metric(1, 'consumer_group_lag_records{group="g",topic="t"}') == 0
        listed = json.loads(run(cluster.binary, "group", "list", "--json", "-b", cluster.bootstrap))
        assert [(group["type"], group["lag"]) for group in listed if group["group"] == "g"] == [("consumer", 0)]

    def test_a_classic_member_that_does_not_rejoin_is_named(self, cluster):
        options = {"session_ms": 120_000, "rebalance_ms": 120_000, "metadata": group_wire.subscription("t")}
        with group_wire.Wire(cluster.bootstrap) as slow, group_wire.Wire(cluster.bootstrap) as new:
            joined = group_wire.join(slow, "c", **options)
            assert group_wire.sync(slow, "c", joined, [(joined.member, group_wire.assignment("t", 0, 1))])[0] == 0
            group_wire.send_join(new, "c", instance="new", **options)
            self.expect_blocker(cluster, "c", joined.member)

    @pytest.mark.long
    def test_the_load_generator_receives_every_record_with_the_consumer_protocol(self, cluster, folder):
        driver, report = folder / "driver.yaml", folder / "report.json"
        driver.write_text("consumerConfig: |\n  group.protocol=consumer\n")
        load = ["--partitions", 6, "--consumers", 3, "--rate", "500msg/s", "--warmup", "0s", "--duration", "12s", "--rebalance-every", "4s"]
        load += ["--read-duration=0s", "--baseline-seconds=0s"]
        run(f"{cluster.binary}-perf", "run", "--driver", driver, *load, "--json", report, "-b", cluster.bootstrap)
        report = json.loads(report.read_text())
        assert (report["workload"]["groupProtocol"], report["workload"]["consumerAssignment"]) == ("consumer", "uniform")
        groups = report["steps"][0]["groups"]
        assert groups["members"] == 3 and groups["rebalances"] > 0 and groups["commits"] > 0
