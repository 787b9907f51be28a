"""librdkafka's own test suite."""

import json

import pytest

OUTPUT_TAIL_LINES = 60


@pytest.fixture
def run_suite(run_command, binary, folder):
    """Returns the result of each of librdkafka's tests, by number."""

    def run(*arguments):
        try:
            run_command("scripts/suites/librdkafka", *arguments, "--binary", binary, "--out", folder / "report")
        finally:
            for output in sorted(folder.glob("report/*.txt")):
                print(f"--- test {output.stem}", *output.read_text().splitlines()[-OUTPUT_TAIL_LINES:], sep="\n")
        return {test["test"]: test["result"] for test in json.loads((folder / "report/report.json").read_text())["tests"]}

    return run


# The suite runs four of its tests at once, and several of them limit how long a request may take.
pytestmark = pytest.mark.alone


def test_the_quick_tests_pass(run_suite):
    run_suite("--quick")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_all_that_kafka_passes_with_one_broker_pass(run_suite):
    run_suite()


@pytest.mark.long
@pytest.mark.timeout(2400)
def test_all_that_kafka_passes_with_the_consumer_group_protocol_pass(run_suite):
    run_suite("--protocol", "consumer")


@pytest.mark.long
def test_the_security_tests_pass(run_suite):
    run_suite("--security")


@pytest.mark.long
def test_the_transaction_tests_pass_with_three_brokers(run_suite):
    assert run_suite("--brokers", 3, "--tests", "0098,0103") == {"0098": "passed", "0103": "passed"}
