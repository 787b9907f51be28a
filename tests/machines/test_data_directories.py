"""Which changes of a deployed broker's directories the playbooks accept."""

import dataclasses
import runpy

import pytest
from harness.suite import CHECKOUT

HOST = runpy.run_path(str(CHECKOUT / "packaging/ansible/roles/corelog/files/host.py"))


def request(folder, names, metadata_dir=""):
    paths = ",".join(str(folder / name) for name in names.split())
    fields = {field.name: "" for field in dataclasses.fields(HOST["Request"])}
    fields |= {"action": "deploy", "endpoints": {}, "node_id": "1", "data_dir": paths, "log_dir": paths, "metadata_dir": str(metadata_dir)}
    return HOST["Request"](**fields)


@pytest.mark.parametrize(
    ("names", "problem"),
    [
        ("drained used home dead", None),
        ("home used new", None),
        ("home used foreign", "foreign is not empty"),
        ("home drained", "used still has replicas; run: corelog cluster drain 1 --log-dir"),
        ("used drained", "home holds the metadata log"),
        ("new", "the data directory cannot change"),
    ],
)
def test_a_broker_may_gain_an_empty_directory_and_lose_a_drained_or_dead_one(tmp_path, names, problem):
    for entry in ("home/__metadata", "used/t-0", "drained/__journal", "foreign/photos"):
        (tmp_path / entry).mkdir(parents=True)
    record = HOST["Record"]("", request(tmp_path, "home used drained dead").identity, False, False)
    found = HOST["deployed_host_problems"](request(tmp_path, names), record, True)
    # On a machine with systemd, the unit could not write to the test's directory.
    found = [text for text in found if "systemd" not in text]
    assert [problem in text for text in found] == ([True] if problem else []), found


def test_only_a_separate_metadata_directory_is_one_more_directory(tmp_path):
    for home, expected in (("b/meta", "a b"), ("b", "a b"), ("meta", "a b meta")):
        assert request(tmp_path, "a b", tmp_path / home).identity == request(tmp_path, expected).identity


def test_an_upgrade_from_before_the_previous_release_is_refused():
    [problem] = HOST["release_problems"]("corelog 0.4.0")
    assert "0.4.0 is too old" in problem and "playbooks of 0.5.0" in problem
    assert [*HOST["release_problems"]("corelog 0.5.0"), *HOST["release_problems"]("corelog 0.10.0")] == []
