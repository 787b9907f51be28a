"""The scenarios of tests/clients/groups. Those of one class share a broker, and most of them run at the same time.

So a class runs all of its selected scenarios before its first test, and each test reports the result of one scenario.
"""

import argparse
import contextlib

import pytest
from group_scenarios import of_clients, of_scale
from group_scenarios.course import Course
from harness.report import Report
from suites.java_tools import ToolProcess
from testkit.group_member import all_clients

SEED = 1


class Results(Report):
    def __init__(self):
        super().__init__()
        self.passed_lines, self.reasons = [], {}

    def ok(self, name):
        self.passed_lines.append(name)
        super().ok(name)

    def fail(self, name, reason):
        self.reasons[name] = reason
        super().fail(name, reason)

    def say(self, line):
        print(line, flush=True)

    def expect_passed(self, name):
        if name in self.reasons:
            pytest.fail(self.reasons[name], pytrace=False)
        assert any(line.startswith(f"{name} (") for line in self.passed_lines), "the scenario did not run"


def new_course(binary=None, folder=None):
    options = argparse.Namespace(seed=SEED, binary=binary, peer=None, long=False, only=None)
    return Course(options, Results(), folder, all_clients())


def marks_of(name, scenario):
    # The storm compares two request rates.
    if scenario is of_scale.storm:
        return [pytest.mark.alone]
    if name == "1000 members in one group":
        return [pytest.mark.long]
    # The default tier runs every scenario with librdkafka, and one with each other client.
    is_other_client = name.startswith(("java:", "franz-go:", "kafkajs:", "kafka-python:", "kafka-python-2.0.2:"))
    return [pytest.mark.long] if is_other_client and "members come and go" not in name else []


def scenarios(part):
    _, together, in_turn = new_course().parts()[part]
    return [pytest.param(name, marks=marks_of(name, scenario)) for name, scenario in together + in_turn]


@pytest.fixture(scope="class")
def results(request, binary, folder):
    selected = {item.callspec.params["name"] for item in request.session.items if item.cls is request.cls}
    course = new_course(binary, folder)
    course.is_wanted = selected.__contains__
    of_clients.check_installed(course.clients)
    with contextlib.ExitStack() as running:
        if request.cls.part in ("clients", "consumer-clients"):
            course.tools = running.enter_context(contextlib.closing(ToolProcess()))
        course.on_broker(request.cls.part, *course.parts()[request.cls.part])
    return course.report


def pytest_generate_tests(metafunc):
    if metafunc.cls:
        metafunc.parametrize("name", scenarios(metafunc.cls.part))


class Part:
    def test_scenario(self, name, results):
        results.expect_passed(name)


# Six scenarios run at once, and their clients keep two cores busy.
@pytest.mark.alone
class TestGroupClients(Part):
    part = "clients"


class TestConsumerProtocol(Part):
    part = "consumer"


@pytest.mark.long
@pytest.mark.alone
class TestConsumerProtocolClients(Part):
    part = "consumer-clients"


@pytest.mark.long
def test_kafka_follows_the_same_rules_of_the_consumer_protocol(run_command):
    run_command("tests/clients/groups", "--peer", "kafka", "--only", "consumer protocol rules")


class TestGroupLimits(Part):
    part = "limits"


class TestGroupCompaction(Part):
    part = "compaction"


@pytest.mark.early
class TestGroupScale(Part):
    part = "scale"


def test_every_part_has_a_class():
    assert {subclass.part for subclass in Part.__subclasses__()} == set(new_course().parts())


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(1800)
def test_groups_hold_with_larger_numbers_and_more_restarts(run_command):
    run_command("tests/clients/groups", "--long", "--seed", SEED)
