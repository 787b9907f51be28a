"""The options, tiers and fixtures of the Python tests. tests/run starts them, and tests/pytest.ini lists the markers.

A new test is a function `test_*` in a file `test_*.py` anywhere under tests/. It gets its brokers from the fixture `start_cluster`.
The tests of one class run in one process, in their order, and share their `folder` and their clusters.
"""

import contextlib
import faulthandler
import os
import pathlib
import subprocess
import tempfile
import threading
from collections.abc import Callable, Generator, Iterator

import pytest
from harness import descendants
from harness.clusters import Clusters, StartCluster
from harness.suite import CACHE, CHECKOUT
from pytest_timeout import Settings
from testkit import results_file

pytest.register_assert_rewrite("scenarios", "replication", "release_data")

LOG_TAIL_BYTES = 4000
# Seconds after a test's timeout, if the test has still not returned.
KILL_DESCENDANTS_AFTER_S, EXIT_AFTER_S = 5, 90
FIRST_FAILURE = pytest.StashKey[str]()
WATCHDOG = pytest.StashKey[threading.Timer]()
FOLDER = pytest.StashKey[pathlib.Path]()
TERMINAL = pytest.StashKey[int]()


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("corelog", "set by tests/run")
    group.addoption("--long", action="store_true")
    group.addoption("--binary")
    group.addoption("--optimized-binary")
    group.addoption("--rounds", type=int)
    group.addoption("--scratch", help="the parent of each test's folder")
    group.addoption("--results", type=pathlib.Path)
    group.addoption("--phase", choices=["together", "alone"], help="only the tests without, or with, the marker `alone`")
    group.addoption("--word", action="append", default=[], help="only the tests whose module or name contains one of these words")


def pytest_configure(config: pytest.Config) -> None:
    descendants.adopt_orphans()
    if hasattr(config, "workerinput"):
        # With autogroup scheduling, Linux divides CPU time among sessions. Most brokers have a session each, and would starve the workers.
        os.setsid()
    elif config.option.results:
        config.pluginmanager.register(results_file.Recorder(config.option.results))
    # pytest captures stderr only while it collects or runs tests.
    config.stash[TERMINAL] = os.dup(2)


def pytest_itemcollected(item: pytest.Function) -> None:
    if item.cls:
        item.add_marker(pytest.mark.xdist_group(item.cls.__name__))


def is_selected(item: pytest.Function, options) -> bool:
    name = f"{item.module.__name__}.{item.name}"
    if options.word and not any(word in name or word in name.replace(".test_", ".") for word in options.word):
        return False
    is_named = item.path.stem.removeprefix("test_") in options.word
    if item.get_closest_marker("long") and not options.long and not is_named:
        return False
    return options.phase in (None, "alone" if item.get_closest_marker("alone") else "together")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    config.hook.pytest_deselected(items=[item for item in items if not is_selected(item, config.option)])
    selected = [item for item in items if is_selected(item, config.option)]
    if config.option.results:
        selected = results_file.unfinished(config.option.results, selected)
    items[:] = sorted(selected, key=lambda item: [not item.get_closest_marker(name) for name in ("long", "early")])


def pytest_runtest_setup(item: pytest.Function) -> None:
    if failed := item.parent.stash.get(FIRST_FAILURE, None):
        pytest.fail(f"not run, because {failed} failed on the same cluster", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped:
        report.outcome, report.longrepr = "failed", f"a test must not be skipped: {report.longrepr}"
    if report.failed and FIRST_FAILURE not in item.parent.stash:
        if item.get_closest_marker("sequence"):
            item.parent.stash[FIRST_FAILURE] = item.name
        if folder := item.config.stash.get(FOLDER, None):
            for log in sorted([*folder.glob("**/*broker.log"), *folder.glob("**/clients.log")]):
                report.sections.append((str(log.relative_to(folder)), log.read_bytes()[-LOG_TAIL_BYTES:].decode(errors="replace")))
            for stacks in sorted(folder.glob("**/round-*/stacks-*.txt")):
                report.sections.append((str(stacks.relative_to(folder)), stacks.read_text()))
    return report


def pytest_timeout_set_timer(item: pytest.Item, settings: Settings) -> None:
    """pytest-timeout raises an exception in the test. That is not enough if the test then waits for a process, or is blocked in C."""
    watchdog = item.stash[WATCHDOG] = threading.Timer(settings.timeout + KILL_DESCENDANTS_AFTER_S, descendants.kill_all)
    watchdog.daemon = True
    watchdog.start()
    faulthandler.dump_traceback_later(settings.timeout + EXIT_AFTER_S, exit=True, file=item.config.stash[TERMINAL])


def pytest_timeout_cancel_timer(item: pytest.Item) -> None:
    if watchdog := item.stash.get(WATCHDOG, None):
        watchdog.cancel()
        faulthandler.cancel_dump_traceback_later()


def existing(path: str) -> str:
    assert os.path.isfile(path), f"{path} is missing: build it, or pass another binary to tests/run"
    return path


@pytest.fixture(scope="session")
def binary(pytestconfig: pytest.Config) -> str:
    """The `corelog` under test, usually a debug build. Its load generator is f"{binary}-perf"."""
    return existing(pytestconfig.option.binary)


@pytest.fixture(scope="session")
def optimized_binary(pytestconfig: pytest.Config) -> str:
    """The `corelog` for a test whose load is too high for a debug build."""
    return existing(pytestconfig.option.optimized_binary)


# Outside a class, the scope "class" gives each test its own value.
@pytest.fixture(scope="class", autouse=True)
def folder(pytestconfig: pytest.Config) -> Iterator[pathlib.Path]:
    """An empty directory on disk. A failure shows each `*broker.log` and `clients.log` in it, and the fault lab's stacks.

    All processes of the test are killed before the directory is removed.
    """
    environment = dict(os.environ)
    with tempfile.TemporaryDirectory(dir=pytestconfig.option.scratch) as name:
        pytestconfig.stash[FOLDER] = pathlib.Path(name)
        yield pathlib.Path(name)
        descendants.kill_all()
    os.environ.clear()
    os.environ.update(environment)


@pytest.fixture(autouse=True)
def only_basic_peers(request: pytest.FixtureRequest, folder: pathlib.Path) -> None:
    """A test with the marker `basic` fails with a program that some distributions lack, also on a machine that has it."""
    if request.node.get_closest_marker("basic") and not (stubs := folder / "not-basic").exists():
        stubs.mkdir()
        for name in ("kcat", "chromium"):
            (stubs / name).write_text(f"#!/bin/sh\necho 'a basic test must not use {name}' >&2\nexit 127\n")
            (stubs / name).chmod(0o755)
        os.environ["PATH"] = f"{stubs}:{os.environ['PATH']}"


@pytest.fixture(scope="class")
def start_cluster(binary: str, folder: pathlib.Path) -> Iterator[StartCluster]:
    """Starts a cluster on its own ports, and returns when all brokers are registered and a controller is elected.

        def test_a_record_survives_a_kill(start_cluster):
            cluster = start_cluster(3, ["min.insync.replicas=2"])
            partition = Replicated(cluster, "orders")
            partition.confirm(1, ["a"])
            cluster.script("kill", 1)
            leader = partition.await_isr(2, 3)
            until("the new leader serves the record", lambda: partition.shown(leader) == ["a"])

    `StartCluster` describes the arguments. The result is a `LocalCluster`: `bootstrap` and `clients` are its addresses, `script` kills,
    stops and restarts a node, and `metric`, `page` and `path` show a node's state. A test may start several clusters. They are stopped
    after the test, or after the last test of a class.
    """
    with contextlib.closing(Clusters(binary, folder)) as clusters:
        yield clusters.start


@pytest.fixture(scope="class")
def volume(folder: pathlib.Path) -> Iterator[object]:
    """The file system `folder`/volume-1. List it before `start_cluster`, so that the brokers stop before it is unmounted."""
    # Imported here, so that pytest can rewrite the assertions of `scenarios`.
    from volumes import Volume

    mounted = Volume(folder / "volume-1")
    yield mounted
    mounted.remove()


@pytest.fixture
def run_command(binary: str, folder: pathlib.Path) -> Callable[..., None]:
    """Runs a test command of the checkout, which must exit with 0. Its output is the test's output."""

    def run(program: str, *arguments: object) -> None:
        environment = os.environ | {"TMPDIR": str(folder), "CORELOG_BIN": binary, "PYTHONUNBUFFERED": "1"}
        command = [CACHE / "python/bin/python", CHECKOUT / program, *map(str, arguments)]
        code = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, check=False).returncode
        if code != 0:
            pytest.fail(f"{program} {' '.join(command[2:])} exited with {code}", pytrace=False)

    return run
