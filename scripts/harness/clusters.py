"""The clusters of one test. tests/conftest.py offers them as the fixture `start_cluster`."""

import contextlib
import pathlib
from collections.abc import Sequence
from typing import Protocol

from .local_cluster import LocalCluster


class StartCluster(Protocol):
    def __call__(
        self,
        brokers: int = 3,
        configs: Sequence[str] = (),
        *,
        controllers: int = 0,
        racks: int = 0,
        sasl: bool = False,
        binary: str | None = None,
        folder: pathlib.Path | None = None,
    ) -> LocalCluster:
        """
        brokers      the number of brokers; their ids count from 1
        configs      `name=value` for every node; `{id}` stands for the node's id
        controllers  the number of further, controller-only nodes; with 0, the first five brokers are the voters
        racks        the number of racks, to which the nodes are assigned round-robin
        sasl         adds a SASL_PLAINTEXT listener, at `sasl_bootstrap`
        binary       another `corelog` than the one under test
        folder       a directory that already holds `node-ID/data`
        """


class Clusters:
    def __init__(self, binary: str, folder: pathlib.Path) -> None:
        self._binary, self._folder = binary, folder
        self._running = contextlib.ExitStack()
        self._count = 0

    def start(
        self,
        brokers: int = 3,
        configs: Sequence[str] = (),
        *,
        controllers: int = 0,
        racks: int = 0,
        sasl: bool = False,
        binary: str | None = None,
        folder: pathlib.Path | None = None,
    ) -> LocalCluster:
        self._count += 1
        folder = folder or self._folder / f"cluster-{self._count}"
        cluster = LocalCluster(binary or self._binary, folder, brokers, configs, controllers=controllers, racks=racks, sasl=sasl)
        self._running.enter_context(cluster)
        cluster.await_whole()
        return cluster

    def close(self) -> None:
        self._running.close()
