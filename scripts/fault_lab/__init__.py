"""The parts of scripts/lab. scripts/fault_lab/README.md describes the lab.

machine    prerequisites, the lab's own namespaces, and the removal of everything that a lab creates
rig        the cluster, with a `disk` (on a `fuse_disk`), a `memory` cgroup and a network namespace for each broker,
           and `shard_counts` for each of its starts
workload   the process of the producers and the share group, beside that of the `consumer_group`;
           `clients` starts both and collects their `history`
audit      reads every replica at rest; `checker` compares the replicas with the history
rounds     a round: new topics, some `faults` while the `administrator` moves partitions, and an audit
report     the timeline and the totals
"""
