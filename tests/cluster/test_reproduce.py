"""The checks of tests/cluster/reproduce."""

import pathlib
import runpy

import pytest

REPRODUCE = runpy.run_path(str(pathlib.Path(__file__).with_name("reproduce")), run_name="reproduce")
WHOLE_RUN = REPRODUCE["bytes_are_as_predicted_and_nothing_is_lost"]
CASES = [pytest.param(check, marks=[pytest.mark.long] if check is WHOLE_RUN else []) for check in REPRODUCE["CHECKS"]]


# The verdict of scripts/reproduce depends on the brokers keeping up with the load.
@pytest.mark.alone
@pytest.mark.parametrize("check", CASES)
def test_scenario(check, optimized_binary, folder):
    REPRODUCE["run_check"](check, pathlib.Path(optimized_binary).parent, folder)
