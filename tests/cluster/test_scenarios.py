"""Every check in scenarios/. A module there lists CHECKS, which take the binary and an empty folder and start their own brokers.

A module may set ONLY_WHEN_NAMED, which puts it into the long tier, and `pytestmark`, a list of markers for its checks.
"""

import importlib
import pathlib

import pytest


def checks():
    for path in sorted(pathlib.Path(__file__).with_name("scenarios").glob("*.py")):
        module = importlib.import_module(f"scenarios.{path.stem}")
        marks = list(getattr(module, "pytestmark", []))
        if getattr(module, "ONLY_WHEN_NAMED", False):
            marks += [pytest.mark.long, pytest.mark.timeout(3600)]
        yield from (pytest.param(check, marks=marks) for check in module.CHECKS)


@pytest.mark.parametrize("check", list(checks()))
def test_scenario(check, optimized_binary, folder):
    # Debug builds of several brokers would take most of the CPU time of the default tier.
    check(optimized_binary, folder)
