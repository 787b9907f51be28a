"""Each script works from start to end. test_benchmarks.py and tests/machines run further scripts."""

import json

import pytest
from harness.local_cluster import run
from harness.ports import reserve
from testkit.sources import python_files

pytestmark = pytest.mark.long


def report_of(checkout):
    (path,) = checkout.path.glob("results/*/report.json")
    return json.loads(path.read_text())


def test_every_script_prints_its_help(checkout):
    scripts = checkout.path / "scripts"
    for path in python_files(scripts):
        if not path.suffix and "argparse" in path.read_text():
            assert "usage:" in checkout.run(f"{path.relative_to(scripts)} --help")
    assert "versus-kafka" in checkout.run("benchmark")
    assert json.loads(checkout.run("build-dashboard"))["panels"]


@pytest.mark.parametrize("is_secure", [False, True], ids=["plain", "secure"])
def test_a_cluster_starts_restarts_and_stops(checkout, optimized_binary, is_secure):
    port = reserve(9)[0]
    checkout.run(f"cluster start nodes 3 --base-port {port}" + " --secure" * is_secure)
    checkout.run("cluster kill nodes 2")
    checkout.run("cluster restart nodes 2")
    login = ["--command-config", checkout.path / "nodes/client.properties"] * is_secure
    run(optimized_binary, "topic", "create", "orders", "-b", f"127.0.0.1:{port}", *login)
    checkout.run("cluster stop nodes")


def test_the_packages_are_built(checkout):
    checkout.run("package --binaries target/release --gzip-level 1")
    assert list(checkout.path.glob("target/packages/*.tar.gz"))


@pytest.mark.alone
def test_the_estimate_is_reproduced(checkout):
    checkout.run(f"reproduce --binaries target/release --full-load only --full-load-seconds 5 --base-port {reserve(18)[0]}")
    assert report_of(checkout)["full_load"]["runs"]


@pytest.mark.alone
def test_corelog_is_compared_with_kafka(checkout):
    checkout.run("versus-kafka --no-build --quick --tls --cases produce-1p")
    assert report_of(checkout)


@pytest.mark.alone
def test_an_outage_is_measured(checkout):
    checkout.run("outage --binary target/release/corelog --cases kill --rounds 1")
    assert report_of(checkout)


def test_the_lab_injects_a_fault(checkout):
    checkout.run("lab --binary target/release/corelog --faults kill-and-restart --once", as_root=True)
    assert report_of(checkout)["verdict"] == "passed"
