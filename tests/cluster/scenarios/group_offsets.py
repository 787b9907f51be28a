"""Commits and reads a group's offsets, request by request."""


from harness import group_wire
from harness.group_wire import NONE, Wire
from harness.local_cluster import until
from harness.replicated import states


def offsets_leader(cluster, node):
    return states(cluster.clients[node], "__consumer_offsets")[0].leader


def await_coordinator(cluster):
    """The coordinator's node id, once all replicas of the offsets topic are in sync."""
    with Wire(cluster.clients[1]) as wire:
        until("a coordinator is found", lambda: group_wire.find_coordinator(wire, "g")[0] == NONE)
    until("its replicas are in sync", lambda: [len(state.isr) for state in states(cluster.clients[1], "__consumer_offsets")] == [3])
    return offsets_leader(cluster, 1)


def commit(cluster, node, group, topic, offset):
    with Wire(cluster.clients[node]) as wire:
        until(f"{group} commits", lambda: group_wire.commit(wire, group, {topic: [(0, offset, -1, "")]})[topic, 0] == NONE)


def committed(cluster, nodes, group, topic):
    """The first successful answer of any of `nodes`."""

    def answers():
        found = []
        for node in nodes:
            with Wire(cluster.clients[node]) as wire:
                offsets, error = group_wire.fetch_offsets(wire, group, {topic: [0]})
            if error == NONE:
                found.append(offsets[topic, 0][0])
        return found

    return until(f"the offset of {group} is read", answers)[0]
