"""The binary of e9d3564 on the data of this release. Compiling it takes minutes, so these checks run only when they are named."""

import pathlib

import releases
from harness.cluster import corelog, has
from harness.local_cluster import SCRIPT, LocalCluster, run
from harness.replicated import Replicated

from .journal import checksums, expect_served, kill

ONLY_WHEN_NAMED = True


def downgrade(cluster: LocalCluster, node: int) -> None:
    cluster.script("stop", node)
    cluster.path(node, "data/created-replicas").unlink()
    cluster.script("restart", node, "--binary", releases.build("e9d3564"))


def e9d3564_refuses_a_journal_with_records_and_starts_after_a_clean_stop(binary: str, folder: pathlib.Path) -> None:
    old = releases.build("e9d3564")
    with LocalCluster(binary, folder, 1) as cluster:
        p0, values = Replicated(cluster, "t", (1,)), ""
        # The second round has the meta.properties that e9d3564 wrote.
        for by_new, by_old in ("ab", "cd"):
            p0.confirm(1, by_new)
            kill(cluster, 1)
            before = checksums(p0.directory(1))
            has(run(SCRIPT, "restart", folder, 1, "--binary", old, code=1), "Start that release and stop it with SIGTERM")
            assert checksums(p0.directory(1)) == before
            cluster.script("restart", 1)
            downgrade(cluster, 1)
            p0.confirm(1, by_old)
            values += by_new + by_old
            expect_served(p0, 1, values)
            kill(cluster, 1)
            cluster.script("restart", 1)
            expect_served(p0, 1, values)


def write_caching_is_refused_while_a_broker_of_e9d3564_is_registered(binary: str, folder: pathlib.Path) -> None:
    with LocalCluster(binary, folder, 2, controllers=1) as cluster:
        create = ["topic", "create", "t", "--set", "write.caching=true"]
        downgrade(cluster, 2)
        has(corelog(cluster, 1, *create, code=1), "upgrade all brokers first")
        cluster.script("restart", 2)
        corelog(cluster, 1, *create)


CHECKS = [
    e9d3564_refuses_a_journal_with_records_and_starts_after_a_clean_stop,
    write_caching_is_refused_while_a_broker_of_e9d3564_is_registered,
]
