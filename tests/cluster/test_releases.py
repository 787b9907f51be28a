"""Data directories written by each release open with all their records, offsets and configs."""

import pytest
import release_data
import releases
from releases import features

STOPS = ["stopped", "killed"]


def test_every_release_has_stored_data():
    assert tuple(release_data.NODE_COUNTS) == releases.RELEASES


@pytest.mark.parametrize("stop", STOPS)
@pytest.mark.parametrize("release", releases.RELEASES)
def test_the_data_of_a_release_opens_whole(release, stop, start_cluster, binary, folder):
    node_count, has_features = release_data.NODE_COUNTS[release], releases.has_features(release)
    release_data.unpack(release, stop, folder)
    if has_features and stop == "killed":
        for node in features.NODES:
            features.expect_only_in_journal(binary, folder, node)
    cluster = start_cluster(node_count, release_data.broker_configs(release), sasl=has_features, folder=folder)
    release_data.check(cluster.bootstrap, node_count, [*features.TOPICS, "__transaction_state"] if has_features else [])
    if has_features:
        for node in features.NODES:
            features.check_journaled_record(cluster, node)
        features.check_transaction(cluster, producer=None)
        features.check_users(cluster)
        features.check_acls(cluster)
