"""Several brokers of one kind that take their turns together."""

import collections
import os

from harness.broker import free_ports
from harness.local_cluster import LocalCluster

from . import brokers, fetch, turns

Cluster = collections.namedtuple("Cluster", "name bootstrap pids")

# Neither may take the other's turn for a fault.
PATIENT = [*turns.KAFKA_SETTINGS, "replica.lag.time.max.ms=3600000"]

# By default Kafka keeps a deleted topic's files for a minute, so the topics of several runs would pile up.
PROMPT_DELETION = "log.segment.delete.delay.ms=1000"


def of_kafka(folder, count, detached=False, more=()):
    ports = free_ports(2 * count)
    ports, nodes = list(zip(ports[:count], ports[count:])), []
    settings = [*brokers.KAFKA_SETTINGS, *PATIENT, "min.insync.replicas=2", PROMPT_DELETION, *more]
    for node in range(1, count + 1):
        (folder / str(node)).mkdir(parents=True)
        nodes.append(brokers.BenchKafka(fetch.kafka_libs(), folder / str(node), settings, node, ports))
        nodes[-1].detached = detached
        nodes[-1].spawn()
    for node in nodes:
        node.wait_until_ready()
    return Cluster("kafka", nodes[0].bootstrap, [it.process.pid for it in nodes])


def of_corelog(name, binary, folder, count, settings):
    """The machine's cores are dealt out: a shard for each, but at least one for a broker."""
    cores = sorted(os.sched_getaffinity(0))
    shards = ",".join(map(str, cores[: max(1, len(cores) // count)]))
    cluster = LocalCluster(binary, folder, count, [f"cores={shards}", *PATIENT, *settings])
    cluster.await_whole()
    return Cluster(name, cluster.clients[1], list(cluster.pids.values()))


def of_one(broker):
    return Cluster(broker.name, broker.bootstrap, [broker.process.pid])
