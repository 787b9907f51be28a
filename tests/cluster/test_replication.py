"""Replication and failover: what is lost and what is seen. The checks of each class share one cluster."""

import answers
import damage
import failovers
import pytest
import refill
import tables
from relay import Relay

# A busy machine must not move a leader that a check counts on.
CONFIGS = ["broker.session.timeout.ms=4000", "auto.leader.rebalance.enable=false", "group.initial.rebalance.delay.ms=0"]

pytestmark = [pytest.mark.basic, pytest.mark.sequence, pytest.mark.early]


class TestWithRelay:
    @pytest.fixture(scope="class")
    @staticmethod
    def relay(start_cluster):
        return Relay(start_cluster(3, CONFIGS, controllers=1), 1)

    @pytest.mark.parametrize("check", tables.CHECKS + answers.CHECKS + refill.CHECKS + damage.CHECKS)
    def test_scenario(self, check, relay):
        relay.deaf = set()
        relay.cluster.await_whole()
        check(relay.cluster, relay)


class TestFailovers:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(start_cluster):
        return start_cluster(3, CONFIGS)

    @pytest.mark.parametrize("check", failovers.CHECKS)
    def test_scenario(self, check, cluster):
        cluster.await_whole()
        check(cluster)
