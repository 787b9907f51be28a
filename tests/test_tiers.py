"""No test is left out of both tiers."""

import ast
import collections
import os
import re
import subprocess

from harness.suite import CHECKOUT

TESTS = CHECKOUT / "tests"
FILES = [path for path in TESTS.rglob("*") if path.is_file() and not {"node_modules", "__pycache__"} & set(path.parts)]
COMMANDS = [path for path in FILES if os.access(path, os.X_OK) and not path.suffix]
SOURCES = {path: path.read_text() for path in FILES if path.suffix == ".py" or path in COMMANDS}
SCENARIO_FILES = {path: source for path, source in SOURCES.items() if re.search(r"^CHECKS = ", source, re.M)}
NOT_TESTS = {TESTS / "run", TESTS / "cluster/write-release-data"}


def test_the_long_run_collects_every_listed_check():
    collected = subprocess.run([TESTS / "run", "--long", "--collect-only", "--quiet"], capture_output=True, text=True, check=True).stdout
    assert "deselected" not in collected
    assert set(TESTS.glob("cluster/scenarios/*.py")) <= set(SCENARIO_FILES)
    for path, source in SCENARIO_FILES.items():
        (listed,) = (node.value for node in ast.parse(source).body if ast.unparse(node).startswith("CHECKS = "))
        missing = [check.id for check in listed.elts if f"{path.stem}.{check.id}]" not in collected]
        assert not missing, f"no test runs these checks of {path}"


def test_every_function_of_a_scenario_file_is_listed_or_called():
    uses = collections.Counter(word for source in SOURCES.values() for word in re.findall(r"\w+", source))
    for path, source in SCENARIO_FILES.items():
        unused = [name for name in re.findall(r"^def (\w+)", source, re.M) if uses[name] == 1]
        assert not unused, f"CHECKS of {path} lacks these functions"


def test_every_test_command_is_run_by_a_test_or_selects_tests():
    tests = "".join(source for path, source in SOURCES.items() if path.name.startswith("test_"))
    for command in set(COMMANDS) - NOT_TESTS:
        assert f'run_command("{command.relative_to(CHECKOUT)}"' in tests or "run_tests(" in SOURCES[command], command
