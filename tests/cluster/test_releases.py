"""Data directories written by each release open with all their records, offsets and configs."""

import pytest
import release_data
from harness import releases
from harness.releases import features, level_5, level_6, level_7, level_8, level_9

STOPS = ["stopped", "killed"]


def marks(release, stop):
    is_long = releases.has_level_8(release) or (releases.has_level_5(release) and stop == "stopped")
    return [pytest.mark.long] if is_long else []


CASES = [pytest.param(release, stop, marks=marks(release, stop)) for release in releases.RELEASES for stop in STOPS]


def test_every_release_has_stored_data():
    assert tuple(release_data.NODE_COUNTS) == releases.RELEASES


@pytest.mark.parametrize(("release", "stop"), CASES)
def test_the_data_of_a_release_opens_whole(release, stop, start_cluster, binary, folder):
    node_count, has_features = release_data.NODE_COUNTS[release], releases.has_features(release)
    release_data.unpack(release, stop, folder)
    release_data.expect_files(binary, release, stop, folder)
    cluster = start_cluster(node_count, release_data.broker_configs(release, folder), sasl=has_features, folder=folder)
    other_topics = [*features.TOPICS, "__transaction_state"] if has_features else []
    other_topics += level_5.TOPICS if releases.has_level_5(release) else []
    other_topics += level_6.TOPICS if releases.has_level_6(release) else []
    other_topics += [*level_7.TOPICS, *level_8.TOPICS] if releases.has_level_8(release) else []
    other_topics += level_9.TOPICS if releases.has_level_9(release) else []
    release_data.check(cluster.bootstrap, node_count, other_topics)
    if releases.has_level_6(release):
        level_6.take_over_store(cluster)
    if releases.has_level_5(release):
        level_5.check(cluster, member=None)
    if releases.has_level_6(release):
        for node in features.NODES:
            level_6.check_buffered_records(cluster, node)
        level_6.finish_move(cluster)
        level_6.check_share_group(cluster)
    if has_features:
        for node in features.NODES:
            features.check_journaled_record(cluster, node)
        features.check_transaction(cluster, producer=None)
        features.check_users(cluster)
        features.check_acls(cluster)
    if releases.has_level_8(release):
        level_7.check_long_log(cluster)
        level_7.check_groups(cluster)
        level_7.check_transactions(cluster, was_deferring=stop == "killed")
        with level_8.start_source(binary, folder) as source:
            level_8.check(cluster, source, binary)
            level_8.promote(cluster, source, binary)
    if releases.has_level_9(release):
        level_9.check(cluster)
