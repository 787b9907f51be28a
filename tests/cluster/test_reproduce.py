"""The checks of tests/cluster/reproduce."""

import pathlib
import runpy

import pytest

REPRODUCE = runpy.run_path(str(pathlib.Path(__file__).with_name("reproduce")), run_name="reproduce")


# The verdict of scripts/reproduce depends on the brokers keeping up with the load.
@pytest.mark.alone
@pytest.mark.parametrize("check", REPRODUCE["CHECKS"])
def test_scenario(check, optimized_binary, folder):
    REPRODUCE["run_check"](check, pathlib.Path(optimized_binary).parent, folder)
