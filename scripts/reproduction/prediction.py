"""What each broker will do, from a report of `corelog-perf unit-costs` and from where the copies lie. It sees nothing of the load itself."""

import collections

from .plan import BATCH_BYTES, MESSAGE_BYTES

# A batch's header, and what a record has around its payload.
BATCH_PAYLOAD_BYTES = (BATCH_BYTES - 61) // (MESSAGE_BYTES + 10) * MESSAGE_BYTES


def leaders(partitions, down):
    """Of one topic, once these brokers have gone, one after the other: each time the copy takes over whose broker leads least of the topic."""
    found = [replicas[0] for replicas in partitions]
    for node in down:
        for index, replicas in enumerate(partitions):
            if found[index] == node:
                found[index] = min((it for it in replicas if it not in down), key=found.count)
    return found


class Prediction:
    def __init__(self, plan, report, replicas):
        """`replicas`: by the name of a topic, those of each partition."""
        self.plan, self.report, self.replicas = plan, report, replicas
        self.copy = next(it for it in report["replication"]["costs"] if it["batch_bytes"] == BATCH_BYTES)

    def of_brokers(self, down=()):
        """For each second. Copies are not moved."""
        costs, copy = self.report["costs"], self.copy
        framed, wire = copy["framed_per_byte"], copy["wire_per_byte"]
        idle = dict(cpu=costs["idle_cores"] / self.plan.brokers, leaders=0, followers=0, taken_in=0)
        brokers = {node: collections.Counter(idle) for node in range(1, self.plan.brokers + 1) if node not in down}
        for topic in self.plan.topics:
            rate = topic.bytes_per_s / topic.partitions
            for replicas, leads in zip(self.replicas[topic.name], leaders(self.replicas[topic.name], down)):
                leader, followers = brokers[leads], [brokers[it] for it in replicas if it != leads and it not in down]
                leader.update(leaders=1, taken_in=rate * framed, network_in=rate * framed, network_out=rate * framed)
                leader.update(cpu=rate / 1e9 * (self.cpu_s_per_gb("produce") + self.cpu_s_per_gb("fetch")))
                for follower in followers:
                    leader.update(network_out=rate * wire, cpu=rate / 1e9 * copy["send_cpu_s_per_gb"])
                    follower.update(followers=1, network_in=rate * wire, cpu=rate / 1e9 * copy["follow_cpu_s_per_gb"])
                for broker in (leader, *followers):
                    broker.update(disk_writes=rate * copy["written_per_byte"], storage=rate * framed, cpu=costs["partition_cores"])
        return brokers

    def cpu_s_per_gb(self, what):
        segment = next(it for it in self.report["costs"][what] if it["request_bytes_min"] <= BATCH_BYTES)
        return segment["cpu_s_per_gb"] + segment["request_cpu_s"] * 1e9 / BATCH_PAYLOAD_BYTES

    def disk_bytes_per_s(self):
        """What brokers appended to this disk as fast as they could."""
        return 1e6 * max(it["produced_mb_per_s"] for it in self.report["stretches"])

    def refill_bytes_per_s(self, node):
        """Here all brokers share one disk."""
        return max(0, self.disk_bytes_per_s() - sum(it["disk_writes"] for it in self.of_brokers([node]).values()))
