"""The reports that the scripts write name the I/O backend."""

import json

import pytest
from bench import results
from harness import io_backend


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_a_report_names_the_backend_of_its_brokers(start_cluster, folder, monkeypatch, backend):
    monkeypatch.setattr(io_backend, "_by_pid", {})
    start_cluster(1, [f"io.backend={backend}"])
    results.write_text(folder / "report.txt", "table\n")
    results.write_json(folder / "report.json", {"provenance": {}})
    assert (folder / "report.txt").read_text() == f"table\n\nCorelog's I/O backend: {backend}\n"
    assert json.loads((folder / "report.json").read_text()) == {"provenance": {"io_backend": backend}}
