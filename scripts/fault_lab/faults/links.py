"""Network faults."""

from harness.network import addresses

from ..rig import BROKERS
from ..rounds import Round


def peers_of(broker: int) -> str:
    return addresses(other for other in BROKERS if other != broker)


def isolate(lab: Round) -> None:
    """one broker reaches neither brokers nor clients"""
    broker = lab.pick_busy()
    with lab.rig.network.dropping(broker, incoming="iifname eth0", outgoing="oifname eth0"):
        lab.hold(broker)


def partition(lab: Round) -> None:
    """two brokers are cut off from the other three, and clients reach all five"""
    with lab.administrator.without_moves():
        first, second = lab.pick(2)
        majority = addresses(broker for broker in BROKERS if broker not in (first, second))
        rules = {"incoming": f"ip saddr {majority}", "outgoing": f"ip daddr {majority}"}
        with lab.rig.network.dropping(first, **rules), lab.rig.network.dropping(second, **rules):
            lab.hold(first, second)


def one_way(lab: Round) -> None:
    """one broker's packets to other brokers, or from them, are dropped"""
    broker = lab.pick_busy()
    direction, field = lab.choices.choice([("incoming", "saddr"), ("outgoing", "daddr")])
    lab.notes.append(direction)
    with lab.rig.network.dropping(broker, **{direction: f"ip {field} {peers_of(broker)}"}):
        lab.hold(broker)


def packet_loss(lab: Round) -> None:
    """one broker loses a tenth of its incoming packets"""
    broker = lab.pick_busy()
    with lab.rig.network.dropping(broker, incoming="iifname eth0 numgen random mod 100 < 10"):
        lab.hold(broker)


def slow_link(lab: Round) -> None:
    """one broker's link carries 2 Mbit/s"""
    broker = lab.pick_busy()
    with lab.rig.network.limited(broker, "2mbit"):
        lab.hold(broker)


FAULTS = [isolate, partition, one_way, packet_loss, slow_link]
