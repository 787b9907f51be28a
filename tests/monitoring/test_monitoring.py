"""The alert rules, the dashboard and /metrics, with promtool and with a Prometheus that scrapes three brokers."""

import files
import live
import pytest
import rule_cases


@pytest.mark.parametrize("check", files.CHECKS + rule_cases.CHECKS)
def test_files(check):
    check()


@pytest.mark.sequence
@pytest.mark.early
class TestWithPrometheus:
    @pytest.fixture(scope="class")
    @staticmethod
    def scene(start_cluster, folder):
        with live.monitored(start_cluster(3, live.SETTINGS), folder) as scene:
            yield scene

    @pytest.mark.parametrize("check", live.CHECKS)
    def test_scenario(self, check, scene):
        check(scene)
