"""Data directories written by each release open with all their records, offsets and configs."""

import release_data
from harness.local_cluster import LocalCluster


def check_release(binary, folder, release):
    node_count = release_data.NODE_COUNTS[release]
    for stop in ("stopped", "killed"):
        (folder / stop).mkdir()
        release_data.unpack(release, stop, folder / stop)
        with LocalCluster(binary, folder / stop, node_count, release_data.SETTINGS) as cluster:
            cluster.await_whole()
            release_data.check(cluster.bootstrap, node_count)


def a_broker_of_bd5ae46_opens_whole_after_a_clean_stop_and_after_a_kill(binary, folder):
    check_release(binary, folder, "bd5ae46")


def a_cluster_of_e9d3564_opens_whole_after_a_clean_stop_and_after_a_kill(binary, folder):
    check_release(binary, folder, "e9d3564")


CHECKS = [
    a_broker_of_bd5ae46_opens_whole_after_a_clean_stop_and_after_a_kill,
    a_cluster_of_e9d3564_opens_whole_after_a_clean_stop_and_after_a_kill,
]
