"""Kills with records that are only in the journal or in memory, and journals that are damaged afterwards."""

import json
import pathlib
import shutil
from collections.abc import Callable

import pytest
from harness.local_cluster import LocalCluster, run, until
from harness.replicated import Replicated
from harness.suite import CACHE
from testkit.cluster import has

from .journal import CORES, FIRST_BLOCK_POSITION, RING_CONFIGS, SETTINGS, checksums, expect_served, kill, ring

FOUND_DAMAGE = 3
NO_LEADER = -1


def overwrite_first_block(path: pathlib.Path) -> None:
    with open(path, "r+b") as file:
        file.seek(FIRST_BLOCK_POSITION)
        file.write(bytes(4096))


def return_alone_after_all_were_killed(cluster: LocalCluster, meanwhile: Callable[[LocalCluster], object] = lambda _: None) -> None:
    """Broker 1 returns. The controller dies first, so that every replica stays eligible."""
    cluster.freeze(4)
    kill(cluster, 4, 1, 2, 3)
    meanwhile(cluster)
    for node in (4, 1):
        cluster.script("restart", node)
    until("the other brokers are fenced", lambda: cluster.metric(1, "brokers") == 1)


def return_the_others(cluster: LocalCluster) -> None:
    for node in (2, 3):
        cluster.script("restart", node)


def test_records_in_the_journal_survive_a_kill_and_another_number_of_cores(binary: str, folder: pathlib.Path) -> None:
    assert len(CORES) == 2, "this check needs two cores"
    with LocalCluster(binary, folder, 1, [*SETTINGS, f"cores={','.join(CORES)}"]) as cluster:
        topics, values = [Replicated(cluster, f"t{number}", (1,)) for number in range(6)], ""
        for value, cores in (("a", CORES[:1]), ("b", CORES)):
            values += value
            for p0 in topics:
                p0.confirm(1, value)
            kill(cluster, 1)
            assert topics[-1].batches(1)[-1]["only_in_journal"]
            with open(cluster.path(1, "server.properties"), "a") as properties:
                properties.write(f"cores={','.join(cores)}\n")
            cluster.script("restart", 1)
            rings = [path for path in ring(cluster, 1).parent.iterdir() if path.suffix not in (".synced", ".partitions")]
            assert len(rings) == len(RING_CONFIGS) * len(cores)
            for p0 in topics:
                expect_served(p0, 1, values)
        assert "ERROR" not in cluster.path(1, "broker.log").read_text()


def test_the_log_tools_read_the_journal_and_kafkas_reads_everything_after_a_clean_stop(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 1, SETTINGS) as cluster:
        p0, data = Replicated(cluster, "t", (1,)), cluster.path(1, "data")
        p0.confirm(1, "ab")
        cluster.script("restart", 1)
        p0.confirm(1, "c")
        assert p0.stored(1) == list("abc")
        p0.confirm(1, "d")
        kill(cluster, 1)
        before = checksums(data)
        marked = [batch["only_in_journal"] for batch in p0.batches(1)]
        assert marked[:2] + marked[3:] == [False, False, True], marked
        for path in (data, p0.directory(1), *p0.segments(1)):
            has(run(binary, "log", "dump", path), r"offsets 3\.\.3 .*\(only in the journal\)")
            report = json.loads(run(binary, "log", "verify", path, "--records", "--json"))
            assert (report["batches"], report["journal_batches"], report["problems"]) == (4, sum(marked), []), report
        assert checksums(data) == before

        cluster.script("restart", 1)
        p0.confirm(1, "e")
        cluster.script("stop", 1)
        assert "journal" not in run(binary, "log", "verify", data)
        java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{CACHE}/kafka/libs/*", "org.apache.kafka.tools.DumpLogSegments"]
        dump = run(*java, "--print-data-log", "--files", *p0.segments(1))
        has(dump, r"(?s)" + ".*".join(f"payload: {value}" for value in "abcde"))
        assert "Found " not in dump and "isvalid: false" not in dump, dump


def test_a_single_broker_starts_with_a_damaged_journal_and_names_its_partitions(binary: str, folder: pathlib.Path) -> None:
    for name in RING_CONFIGS:
        damage_a_single_broker(binary, folder / name, name)


def damage_a_single_broker(binary: str, folder: pathlib.Path, name: str) -> None:
    damages: dict[str, Callable[[LocalCluster], object]] = {
        "ring is missing": lambda cluster: shutil.rmtree(ring(cluster, 1).parent),
        "ring belongs to another": lambda cluster: shutil.copyfile(folder / "earlier.ring", ring(cluster, 1, name)),
        "block 0 was acknowledged": lambda cluster: overwrite_first_block(ring(cluster, 1, name)),
        "manifest is missing": lambda cluster: cluster.path(1, "data/journal.manifest").unlink(),
    }
    with LocalCluster(binary, folder, 1, [*SETTINGS, *RING_CONFIGS[name]]) as cluster:
        topics, log = [Replicated(cluster, topic, (1,)) for topic in ("one", "two")], cluster.path(1, "broker.log")
        shutil.copyfile(ring(cluster, 1, name), folder / "earlier.ring")
        for reason, damage in damages.items():
            topics[0].confirm(1, "ab")
            kill(cluster, 1)
            damage(cluster)
            for command in ("verify", "dump"):
                has(run(binary, "log", command, topics[0].directory(1), code=FOUND_DAMAGE), reason)
            log.write_text("")
            cluster.script("restart", 1)
            until("the broker logs that it is ready", lambda: "ready:" in log.read_text())
            has(log.read_text(), reason, "may have lost acknowledged records.*one-0,two-0")
            run(binary, "cluster", "elect", "--unclean", "--all", "-b", cluster.bootstrap)
        topics[1].confirm(1, "z")
        expect_served(topics[1], 1, "z")


@pytest.mark.long
def test_replicas_of_a_damaged_ring_are_not_eligible_and_are_repaired(binary: str, folder: pathlib.Path) -> None:
    for name in RING_CONFIGS:
        damage_a_replica(binary, folder / name, name)


def damage_a_replica(binary: str, folder: pathlib.Path, file: str) -> None:
    damages: dict[str, Callable[[LocalCluster], object]] = {
        "deleted": lambda cluster: ring(cluster, 1, file).unlink(),
        "foreign": lambda cluster: shutil.copyfile(ring(cluster, 2, file), ring(cluster, 1, file)),
        "damaged": lambda cluster: overwrite_first_block(ring(cluster, 1, file)),
    }
    with LocalCluster(binary, folder, 3, [*SETTINGS, *RING_CONFIGS[file]], controllers=1) as cluster:
        for name, damage in damages.items():
            p0 = Replicated(cluster, name)
            p0.confirm(1, "abc")
            return_alone_after_all_were_killed(cluster, damage)
            assert p0.state(1).leader == NO_LEADER, f"the replica with the {name} ring leads"
            return_the_others(cluster)
            expect_served(p0, p0.await_isr(1, 2, 3), "abc")
            assert p0.stored(1) == list("abc")


def test_write_caching_costs_eligibility_after_a_kill_and_nothing_after_a_clean_stop(binary: str, folder: pathlib.Path) -> None:
    caching = ["write.caching=true", "flush.ms=3600000"]

    def cache_a_record(p0: Replicated) -> str:
        """The first batches go to the journal, until the replica's directory is marked. Returns all values."""
        values = ""
        while not values or p0.stored(1) == p0.shown(1):
            assert len(values) < 100, "no batch is acknowledged from memory"
            p0.confirm(1, "x")
            values += "x"
        return values

    with LocalCluster(binary, folder, 3, SETTINGS, controllers=1) as cluster:
        alone = Replicated(cluster, "alone", (1,), caching)
        values = cache_a_record(alone)
        cluster.script("restart", 1)
        expect_served(alone, 1, values)
        assert not (alone.directory(1) / "write.caching").exists()

        plain, cached = Replicated(cluster, "plain"), Replicated(cluster, "cached", settings=caching)
        synced = Replicated(cluster, "synced", settings=[*caching, "flush.messages=1"])
        for p0 in (plain, synced):
            p0.confirm(1, "abc")
        cache_a_record(cached)
        cached.confirm(1, "y")
        return_alone_after_all_were_killed(cluster)
        # The high watermark may not have been stored before the kill, and a lone replica cannot advance it.
        until("the replicas without cached records lead", lambda: all(p0.state(1).leader == 1 for p0 in (plain, synced)))
        assert plain.stored(1) == synced.stored(1) == list("abc")
        assert cached.state(1).leader == NO_LEADER, "a replica that lost cached records leads"
        return_the_others(cluster)
        cached.confirm(cached.await_isr(1, 2, 3), "z")
