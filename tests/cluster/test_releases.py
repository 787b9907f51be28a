"""Data directories written by each release open with all their records, offsets and configs."""

import pytest
import release_data
import releases
from releases import features, level_5

STOPS = ["stopped", "killed"]
CASES = [
    pytest.param(release, stop, marks=[pytest.mark.long] if (release, stop) == ("9d6cf59b", "stopped") else [])
    for release in releases.RELEASES
    for stop in STOPS
]


def test_every_release_has_stored_data():
    assert tuple(release_data.NODE_COUNTS) == releases.RELEASES


@pytest.mark.parametrize(("release", "stop"), CASES)
def test_the_data_of_a_release_opens_whole(release, stop, start_cluster, binary, folder):
    node_count, has_features = release_data.NODE_COUNTS[release], releases.has_features(release)
    release_data.unpack(release, stop, folder)
    if has_features and stop == "killed":
        for node in features.NODES:
            features.expect_only_in_journal(binary, folder, node)
    cluster = start_cluster(node_count, release_data.broker_configs(release, folder), sasl=has_features, folder=folder)
    other_topics = [*features.TOPICS, "__transaction_state"] if has_features else []
    other_topics += level_5.TOPICS if releases.has_level_5(release) else []
    release_data.check(cluster.bootstrap, node_count, other_topics)
    if releases.has_level_5(release):
        level_5.check(cluster, member=None)
    if has_features:
        for node in features.NODES:
            features.check_journaled_record(cluster, node)
        features.check_transaction(cluster, producer=None)
        features.check_users(cluster)
        features.check_acls(cluster)
