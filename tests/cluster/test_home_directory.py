"""Full disks on a broker with several log directories, and moves of its metadata log."""

import contextlib
import os
import shutil

import pytest
from harness.command_line import CommandLine
from harness.local_cluster import LocalCluster, run, until
from scenarios.disks import Disk

PARTITIONS = 6
VALUES = ["x" * 999] * 200
ROOMY = "--max-disk-usage 100"


def configure(cluster, node=1, **configs):
    """Changes the node's properties file. `None` removes a config."""
    properties = cluster.path(node, "server.properties")
    configs = {name.replace("_", "."): value for name, value in configs.items()}
    lines = [line for line in properties.read_text().splitlines() if line.split("=")[0] not in configs]
    properties.write_text("\n".join([*lines, *(f"{name}={value}" for name, value in configs.items() if value), ""]))


def restart(cluster, node=1, **configs):
    cluster.script("stop", node)
    configure(cluster, node, **configs)
    cluster.script("restart", node)


def produce(corelog):
    for partition in range(PARTITIONS):
        corelog.run(f"produce t --partition {partition}", "\n".join([*VALUES, ""]))


def create(cluster, replication_factor=1):
    corelog = CommandLine(cluster)
    corelog.create_topic("t", f"--partitions {PARTITIONS} --replication-factor {replication_factor}")
    produce(corelog)
    return corelog


def expect_records(corelog, rounds=1):
    assert corelog.lines("consume t --until-end") == VALUES * PARTITIONS * rounds


def homes(corelog, node=1):
    return [row["path"] for row in corelog.json(f"cluster disks {node}") if row["is_home"]]


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_drained_home_directory_is_shown_and_its_metadata_log_moves_when_it_leaves_log_dirs(start_cluster, folder, count):
    cluster = start_cluster(count, [f"log.dirs={folder}/a{{id}},{folder}/b{{id}}"])
    corelog = create(cluster, count)
    for node in cluster.clients:
        home, other = folder / f"a{node}", folder / f"b{node}"
        assert homes(corelog, node) == [str(home)]
        said = corelog.run(f"cluster drain {node} --log-dir {home} {ROOMY} --yes").stderr
        assert "still holds the metadata log" in said
        restart(cluster, node, log_dirs=other)
        shutil.rmtree(home)
        assert homes(corelog, node) == [str(other)]
        restart(cluster, node)
        corelog.run("cluster health --wait")
    expect_records(corelog)


@pytest.mark.long
def test_the_metadata_log_follows_metadata_log_dir(start_cluster, folder):
    a, b, first, second = (folder / name for name in ("a", "b", "first", "second"))
    cluster = start_cluster(1, [f"log.dirs={a}"])
    corelog = create(cluster)
    both = f"{a},{b}"
    for log_dirs, configured, home in (a, first, first), (a, None, a), (both, b, b), (both, first, first), (both, second, second):
        restart(cluster, log_dirs=log_dirs, metadata_log_dir=configured)
        assert [path.parent for path in folder.glob("*/__metadata")] == [home]
        expect_records(corelog)


@contextlib.contextmanager
def on_disks(binary, folder, listed, separate_home=False):
    """A broker with records in the first `listed` of three small disks."""
    with contextlib.ExitStack() as ends:
        disks = [Disk(folder, number, ends) for number in range(3)]
        configs = [f"log.dirs={paths(disks[:listed])}", *([f"metadata.log.dir={disks[2].path}"] if separate_home else [])]
        cluster = ends.enter_context(LocalCluster(binary, folder, 1, configs))
        yield cluster, create(cluster), disks


def paths(disks):
    return ",".join(str(disk.path) for disk in disks)


def fill_completely(disk):
    with open(disk.path / "ballast", "ab", buffering=0) as file:
        for step_bytes in 1 << 20, 1 << 10:
            with contextlib.suppress(OSError):
                while True:
                    os.posix_fallocate(file.fileno(), file.seek(0, os.SEEK_END), step_bytes)
    assert os.statvfs(disk.path).f_bavail == 0


def keep_full(cluster, disk):
    """The broker releases preallocated space in response, so the ballast is topped up."""
    for _ in range(3):
        fill_completely(disk)
        ticks = cluster.of_shards(1, "ticks_total")
        until("the broker has noticed", lambda ticks=ticks: cluster.of_shards(1, "ticks_total") > ticks + 10)
    fill_completely(disk)


@pytest.mark.long
@pytest.mark.parametrize("listed", [1, 2])
def test_a_disk_can_be_added_to_a_broker_whose_home_disk_is_full(binary, folder, listed):
    with on_disks(binary, folder, listed) as (cluster, corelog, disks):
        cluster.script("stop", 1)
        fill_completely(disks[0])
        configure(cluster, log_dirs=paths(disks[: listed + 1]))
        cluster.script("restart", 1)
        keep_full(cluster, disks[0])
        corelog.run(f"cluster drain 1 --log-dir {disks[0].path} {ROOMY} --yes")
        produce(corelog)
        expect_records(corelog, 2)


@pytest.mark.long
def test_the_old_config_starts_after_a_full_disk_without_a_reserve_has_refused_another(binary, folder):
    with on_disks(binary, folder, 1) as (cluster, corelog, disks):
        cluster.script("stop", 1)
        (disks[0].path / ".deletion-reserve").unlink()
        fill_completely(disks[0])
        configure(cluster, log_dirs=paths(disks[:2]))
        assert "No space left" in run(binary, "broker", "--config", cluster.path(1, "server.properties"), code=1)
        configure(cluster, log_dirs=paths(disks[:1]))
        cluster.script("restart", 1)
        expect_records(corelog)


@pytest.mark.long
@pytest.mark.parametrize(("full", "drained", "separate_home"), [(0, 0, False), (1, 1, False), (2, 0, True)])
def test_a_directory_is_drained_while_its_disk_or_the_home_disk_is_full(binary, folder, full, drained, separate_home):
    with on_disks(binary, folder, 2, separate_home) as (cluster, corelog, disks):
        keep_full(cluster, disks[full])
        corelog.run(f"cluster drain 1 --log-dir {disks[drained].path} {ROOMY} --yes")
        produce(corelog)
        cluster.script("kill", 1)
        cluster.script("restart", 1)
        expect_records(corelog, 2)
