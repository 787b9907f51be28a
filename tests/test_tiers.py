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
NOT_TESTS = {TESTS / "run", TESTS / "cluster/write-release-data"}
HELPERS_NAMED_AS_TESTS = {("tests/testkit/crash.py", "test_the_checker")}


def functions(source):
    """The functions of a file and the methods of its test classes."""
    nodes = ast.parse(source).body
    members = [member for node in nodes if isinstance(node, ast.ClassDef) and node.name.startswith("Test") for member in node.body]
    return [node for node in nodes + members if isinstance(node, ast.FunctionDef)]


def test_the_long_run_collects_every_test():
    collected = subprocess.run([TESTS / "run", "--long", "--collect-only", "--quiet"], capture_output=True, text=True, check=True).stdout
    assert "deselected" not in collected
    found = set(re.findall(r"^(\S+\.py)::(?:\w+::)?(\w+)", collected, re.M))
    for path, source in SOURCES.items():
        defined = {(str(path.relative_to(CHECKOUT)), node.name) for node in functions(source) if node.name.startswith("test_")}
        assert defined - HELPERS_NAMED_AS_TESTS <= found


def test_every_function_of_a_test_file_is_a_test_or_is_used():
    uses = collections.Counter(word for source in SOURCES.values() for word in re.findall(r"\w+", source))
    for path, source in SOURCES.items():
        if path.name.startswith("test_") and "globals()" not in source:
            names = [node.name for node in functions(source) if not node.decorator_list]
            unused = [name for name in names if uses[name] == 1 and not name.startswith(("test_", "pytest_"))]
            assert not unused, f"these functions of {path} lack the prefix test_"


def test_every_test_command_is_run_by_a_test_or_selects_tests():
    tests = "".join(source for path, source in SOURCES.items() if path.name.startswith("test_"))
    for command in set(COMMANDS) - NOT_TESTS:
        assert f'run_command("{command.relative_to(CHECKOUT)}"' in tests or "run_tests(" in SOURCES[command], command
