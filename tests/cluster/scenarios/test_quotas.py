"""Quotas, against clients that ignore the throttle time."""

import json
import time

from harness.group_wire import Wire
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import Replicated, batch

RATE = 20_000
RECORDS = batch("x" * 50)


def within_quota(size_bytes, started, slack_bytes):
    """A slow machine only lowers the rate. A new budget has one second's credit."""
    assert size_bytes <= RATE * (time.monotonic() - started + 1) + slack_bytes, size_bytes


def test_quotas_hold_across_connections_and_restarts(binary, folder):
    with LocalCluster(binary, folder, 1) as cluster:
        address = cluster.clients[1]
        partition = Replicated(cluster, "limited", replicas=(1,))

        def quota(*words, code=0):
            return run(binary, "quota", *words, "-b", address, code=code)

        assert "whole number" in quota("set", "--user-defaults", "--producer-byte-rate", 0, code=1)
        quota("set", "--client-defaults", "--producer-byte-rate", RATE, "--consumer-byte-rate", RATE)
        cluster.script("kill", 1)
        cluster.script("restart", 1)
        rates = {"producer_byte_rate": RATE, "consumer_byte_rate": RATE}
        assert json.loads(quota("list", "--json")) == [{"entity": {"client-id": None}, "quotas": rates}]
        partition.await_isr(1)

        # Pipelined requests on several connections, then a new connection for each request.
        request, started, throttles = partition.produce_request(RECORDS), time.monotonic(), []
        wires = [Wire(address) for _ in range(4)]
        for wire in wires * 60:
            wire.send(*request)
        for wire in wires * 60:
            answer = wire.receive()
            assert partition.produced(answer)[0] == 0
            throttles.append(answer.take(">qqi")[2])
        within_quota(240 * len(request[2]), started, 4 * len(request[2]))
        assert max(throttles) > 0 and cluster.of_shards(1, "produce_throttles_total") > 0
        for _ in range(160):
            assert partition.produce(1, RECORDS)[0] == 0
        within_quota(400 * len(request[2]), started, 4 * len(request[2]))

        # The client id's fetch budget has saved up since its first connection, so the user gets a new one.
        quota("set", "--user", "ANONYMOUS", "--consumer-byte-rate", RATE)
        started = time.monotonic()
        with Wire(address) as wire:
            for _ in range(3):
                wire.send(*partition.fetch_request())
            counts = [len(partition.fetched(wire.receive())[2]) for _ in range(3)]
        assert 0 < max(counts) * len(RECORDS) <= RATE
        within_quota(sum(counts) * len(RECORDS), started, RATE)

        # Deleting a quota ends a pause of over a minute on an open connection.
        quota("set", "--user", "ANONYMOUS", "--producer-byte-rate", 1)
        with Wire(address, timeout_s=30) as wire:
            wire.ask(*request)
            wire.send(*request)
            with Wire(address) as other:
                other.send(*request)
                assert other.is_closed(), "a new connection was served despite the debt"
            quota("delete", "--user", "ANONYMOUS")
            assert partition.produced(wire.receive())[0] == 0
        quota("delete", "--client-defaults")
        until("no quota is left", lambda: json.loads(quota("list", "--json")) == [])
        for wire in wires:
            wire.close()
