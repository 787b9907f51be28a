"""Measures an established producer's latency with and without a flood of failed logins, in alternating runs. It prints the results
and asserts no times."""

import asyncio
import contextlib
import multiprocessing
import statistics
import struct
import time

import pytest
from confluent_kafka import Producer
from harness.group_wire import blob, string
from testkit.sasl_wire import PLAIN, SASL_AUTHENTICATE, SASL_HANDSHAKE, SHA_256, plain, sasl_broker

from scenarios.authentication import librdkafka_config

pytestmark = [pytest.mark.alone, pytest.mark.long, pytest.mark.timeout(3600)]

ROUND_COUNT, RUN_S, RECORD_INTERVAL_S, FLOOD_CONNECTION_COUNT = 5, 2.5, 0.002, 400


def flood(address, duration_s):
    """Each connection guesses a SCRAM user's password through PLAIN, which costs the broker two password hashes."""
    host, port = address.split(":")
    requests = [(SASL_HANDSHAKE, string(PLAIN)), (SASL_AUTHENTICATE, blob(plain("alice", "wrong")))]
    frames = b"".join(blob(struct.pack(">hhih", key, 1, 0, -1) + body) for key, body in requests)

    async def guess():
        while True:
            with contextlib.suppress(ConnectionError):
                reader, writer = await asyncio.open_connection(host, port)
                with contextlib.closing(writer):
                    writer.write(frames)
                    await reader.read()

    async def guess_in_parallel():
        await asyncio.wait([asyncio.create_task(guess()) for _ in range(FLOOD_CONNECTION_COUNT)], timeout=duration_s)

    asyncio.run(guess_in_parallel())


def p99_ms(producer):
    latencies, end = [], time.monotonic() + RUN_S
    while time.monotonic() < end:
        producer.produce("steady", bytes(1000), on_delivery=lambda error, record: latencies.append(error or record.latency()))
        producer.poll(0)
        time.sleep(RECORD_INTERVAL_S)
    assert producer.flush(20) == 0 and all(isinstance(latency, float) for latency in latencies)
    return round(statistics.quantiles(latencies, n=100)[98] * 1000, 2)


def test_an_established_producer_continues_during_a_flood_of_failed_logins(binary, folder):
    with sasl_broker(binary, folder, "connection.failed.authentication.delay.ms=100") as broker:
        producer = Producer(librdkafka_config(broker, SHA_256) | {"linger.ms": 0, "socket.nagle.disable": True})
        p99_ms(producer)
        quiet, flooded = [], []
        for _ in range(ROUND_COUNT):
            quiet.append(p99_ms(producer))
            guesser = multiprocessing.get_context("fork").Process(target=flood, args=(broker.sasl, RUN_S + 0.5))
            guesser.start()
            time.sleep(0.5)
            flooded.append(p99_ms(producer))
            guesser.join()
            # The broker works off the checks that are still queued.
            time.sleep(2)
        failed_count = broker.count("logins_failed")
        print(f"p99 in ms, quiet: {quiet}; flooded: {flooded}; {failed_count:.0f} failed logins")
        print(f"ratio of the medians: {statistics.median(flooded) / statistics.median(quiet):.2f}")
        assert 0 < broker.log_path.read_text().count("authentication failed") < failed_count
