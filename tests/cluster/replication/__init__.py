"""Replication and failover: what is lost and what is seen. The tests of each class share one cluster."""

# A busy machine must not move a leader that a test counts on.
CONFIGS = ["broker.session.timeout.ms=4000", "auto.leader.rebalance.enable=false", "group.initial.rebalance.delay.ms=0"]
