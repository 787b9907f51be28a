"""What clients and operators are told while copies come and go."""

import base64
import os
import signal
import struct
import time

import pytest
from testkit.cluster import has, tool
from harness.group_wire import FETCH, PRODUCE, Wire, int16, int32
from harness.local_cluster import until
from harness.replicated import LEADER_NOT_AVAILABLE, NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_LEADER_OR_FOLLOWER, OFFSET_NOT_AVAILABLE, batch
from harness.replicated import ELECT_LEADERS, REQUEST_TIMED_OUT, Replicated
from .tables import expect_row, with_abc

# Of the flexible versions: no tagged fields, and an array of one.
UNTAGGED, ONE = b"\0", b"\2"


def compact(content):
    assert len(content) < 127
    return bytes([len(content) + 1]) + content


@pytest.mark.basic
@pytest.mark.sequence
@pytest.mark.early
@pytest.mark.usefixtures("relay")
class TestAnswers:
    def test_an_election_is_answered_within_the_time_that_its_request_allows(self, cluster, relay):
        p0 = Replicated(cluster, "impatient", (2, 1))
        cluster.script("restart", 2)
        assert p0.await_isr(1, 2) == 1
        relay.deaf = {2}
        p0.confirm(1, "a", acks=1)
        answer = p0.ask(1, ELECT_LEADERS, 0, p0.only(b"") + int32(0))
        answer.take(">ii"), answer.string()
        assert answer.take(">iih")[2] == REQUEST_TIMED_OUT

    def test_a_follower_names_the_leader_and_its_endpoint_to_producers_and_consumers(self, cluster):
        p0 = with_abc(cluster, "hints")
        topic_id = base64.urlsafe_b64decode(p0.segments(1)[0].with_name("partition.metadata").read_text().split()[-1] + "==")
        produce = b"\0" + int16(-1) + int32(1000) + ONE + compact(p0.topic.encode()) + ONE + int32(0) + compact(batch("x")) + 3 * UNTAGGED
        # A follower serves this version, but leaves a last fetched epoch that it does not know to the leader.
        fetch = struct.pack(">iiibii", 0, 0, 1 << 20, 0, 0, -1) + ONE + topic_id + ONE + struct.pack(">iiqiqi", 0, -1, 0, 1000, -1, 1 << 20)
        fetch += 2 * UNTAGGED + compact(b"") + compact(b"") + UNTAGGED
        host, port = cluster.clients[1].split(":")
        for key, version, body in ((PRODUCE, 10, produce), (FETCH, 16, fetch)):
            answer = p0.ask(2, key, version, UNTAGGED + body).content
            assert int32(0) + int16(NOT_LEADER_OR_FOLLOWER) in answer, answer
            assert b"\x09" + int32(1) + int32(p0.state(1).epoch) + UNTAGGED in answer, answer
            assert ONE + int32(1) + compact(host.encode()) + int32(int(port)) in answer, answer

    def test_a_leader_that_loses_its_followers_says_so_and_tells_no_end_that_may_have_gone_back(self, cluster, relay):
        p0 = with_abc(cluster, "shrinking")
        shrinks = cluster.of_shards(1, "isr_shrinks_total")
        cluster.script("kill", 3)
        p0.await_isr(1, 2)
        until("the metrics count it", lambda: cluster.of_shards(1, "isr_shrinks_total") > shrinks)
        relay.deaf = {2}
        with Wire(cluster.clients[1]) as wire:
            wire.send(*p0.produce_request(batch("d")))
            expect_row(p0, "abcd", "abc", "abc")
            for name in ("follower_lag_offsets_max", "follower_lag_ms_max", "follower_last_fetch_ms_max"):
                until(f"{name} shows it", lambda: cluster.of_shards(1, name) > 0)
            cluster.script("kill", 2)
            assert p0.produced(wire.receive())[0] == NOT_ENOUGH_REPLICAS_AFTER_APPEND
        p0.await_isr(1)
        has(tool(cluster, 1, "TopicCommand", "--describe", "--topic", p0.topic), r"Isr: 1\s+Elr: 2\s")
        until("the page shows it", lambda: "<dt>under-replicated</dt><dd>0<" not in cluster.page(1, "/node"))
        has(cluster.page(1, "/node"), r"<dt>under-replicated</dt><dd>[1-9]")
        cluster.script("restart", 1)
        until("the end is not available", lambda: p0.latest(1)[0] == OFFSET_NOT_AVAILABLE)
        assert p0.latest(1, version=4)[0] == LEADER_NOT_AVAILABLE
        relay.deaf = set()
        for node in (2, 3):
            cluster.script("restart", node)
        until("the end is told", lambda: p0.latest(1) == (0, 4))

    def test_a_leader_without_its_lease_and_a_follower_sends_consumers_at_the_end_away_also_once_the_controller_is_gone(self, cluster, relay):
        p0 = with_abc(cluster, "no-lease")
        os.kill(cluster.pids[4], signal.SIGSTOP)
        relay.deaf = {2}
        try:
            until("the lease has run out", lambda: p0.fetch(1, 3)[0] == NOT_LEADER_OR_FOLLOWER)
        finally:
            cluster.script("kill", 4)
        # It cannot know whether the controller has replaced it meanwhile.
        time.sleep(1)
        assert p0.fetch(1) == (0, 3, list("abc"))
        assert p0.latest(1)[0] == p0.fetch(1, 3)[0] == p0.fetch(1, 9)[0] == NOT_LEADER_OR_FOLLOWER
        relay.deaf = set()
        until("the end is told without a controller", lambda: p0.latest(1) == (0, 3))
        cluster.script("restart", 4)
        cluster.await_whole()
        until("the end is told", lambda: any(p0.latest(node) == (0, 3) for node in (1, 2, 3)))
