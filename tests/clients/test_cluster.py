"""Three brokers with real clients and Apache Kafka's tools."""

import pytest
from testkit.cluster import CHECKS, SETTINGS


@pytest.mark.basic
@pytest.mark.sequence
@pytest.mark.early
class TestThreeBrokers:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster):
        return start_cluster(3, SETTINGS)

    @pytest.mark.parametrize("check", CHECKS)
    def test_scenario(self, check, cluster):
        cluster.await_whole()
        check(cluster)
