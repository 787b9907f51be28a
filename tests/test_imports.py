"""Scripts and tests share code only through the package scripts/harness."""

from harness.suite import CHECKOUT
from testkit.sources import imported_packages, python_files

SCRIPTS, TESTS = CHECKOUT / "scripts", CHECKOUT / "tests"
TESTS_OF_TOOLS = {
    "bench": "tests/cluster/test_benchmark_*.py",
    "fault_lab": "tests/lab/*.py",
    "kafka_suite": "tests/clients/test_kafka_suite_rules.py",
    "portable_toolchain": "tests/platforms/*.py",
}


def importable(folder):
    """The packages below a folder, and the modules that are in no package."""
    packages = {path.parent for path in folder.rglob("__init__.py")}
    return {path.stem for path in [*packages, *folder.rglob("*.py")] if path.parent not in packages}


def test_no_script_imports_from_the_tests():
    forbidden = importable(TESTS) - importable(SCRIPTS) | {"tests"}
    for path in python_files(SCRIPTS):
        assert not imported_packages(path) & forbidden, path


def test_the_harness_imports_no_tool():
    tools = importable(SCRIPTS) - {"harness"}
    for path in python_files(SCRIPTS / "harness"):
        assert not imported_packages(path) & tools, path


def test_a_test_imports_only_the_harness_and_the_tool_that_it_tests():
    tools = importable(SCRIPTS) - {"harness"} | {"scripts"}
    for path in python_files(TESTS):
        tested = {tool for tool, pattern in TESTS_OF_TOOLS.items() if path.match(pattern)}
        assert imported_packages(path) & tools <= tested, path
