"""Which test methods run, and with the jars of which Kafka version."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from . import SuiteError
from .names import NamePattern
from .sections import parse_sections


@dataclass(frozen=True)
class Method:
    name: str
    version: str
    junit_id: str


def whole_suite(tests_file: str, catalog: Sequence[Method]) -> list[Method]:
    """The methods that tests.txt selects, in its order. The first pattern that matches a method's name decides."""
    selected: dict[str, Method] = {}
    excluded: set[str] = set()
    for section in parse_sections(tests_file):
        keyword = section.heading.partition(":")[0]
        candidates = [method for method in catalog if keyword in ("excluded", method.version)]
        for pattern in section.patterns:
            for method in _matching(pattern, candidates):
                if keyword == "excluded":
                    excluded.add(method.name)
                elif method.name not in excluded:
                    selected.setdefault(method.name, method)
    return list(selected.values())


def named(patterns: Iterable[NamePattern], suite: Sequence[Method], catalog: Sequence[Method]) -> list[Method]:
    """A pattern that matches nothing in the suite may name other integration tests in the jars."""
    selected: dict[str, Method] = {}
    for pattern in patterns:
        if "[" in pattern.text:
            raise SuiteError(f"{pattern.text}: name a class or a method; all of a method's invocations run")
        for method in [method for method in suite if pattern.matches(method.name)] or _matching(pattern, catalog):
            selected.setdefault(method.name, method)
    return list(selected.values())


def _matching(pattern: NamePattern, methods: Sequence[Method]) -> list[Method]:
    matching = [method for method in methods if pattern.matches(method.name)]
    if not matching:
        raise SuiteError(f"no integration test in Kafka's jars matches {pattern.text}")
    return matching
