import pytest

from . import CONFIGS
from .relay import Relay


@pytest.fixture(scope="class")
def cluster(start_cluster):
    """Brokers 1 to 3, and node 4 as their controller."""
    return start_cluster(3, CONFIGS, controllers=1)


@pytest.fixture(scope="class")
def shared_relay(cluster):
    return Relay(cluster, 1)


@pytest.fixture
def relay(shared_relay):
    """The relay before broker 1. It forwards everything, and all brokers serve."""
    shared_relay.deaf = set()
    shared_relay.cluster.await_whole()
    return shared_relay
