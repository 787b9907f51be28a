"""The command line while a cluster is degraded."""

import signal
import subprocess

from harness.local_cluster import WAIT_S, LocalCluster, run, until


def test_consume_says_why_it_cannot_join_below_min_isr(binary, folder):
    with LocalCluster(binary, folder, 3, ["group.initial.rebalance.delay.ms=0"]) as cluster:
        cluster.await_whole()
        to = ["-b", cluster.clients[1], "--timeout", "30s"]
        run(binary, "topic", "create", "t", "--replication-factor", "3", *to)
        run(binary, "consume", "t", "--group", "g", "--until-end", *to)
        run(binary, "config", "alter", "--topic", "__consumer_offsets", "--set", "min.insync.replicas=3", *to)
        cluster.script("stop", 3)
        until("broker 3 is out", lambda: cluster.metric(1, "brokers") == 2)
        consume = [binary, "consume", "t", "--group", "g", "-b", cluster.clients[1]]
        said = run(*consume, "--timeout", "4s", code=1)
        assert "timed out after 4s" in said and "min.insync.replicas" in said, said
        with subprocess.Popen([*consume, "--timeout", "1h"], stderr=subprocess.PIPE, text=True) as member:
            try:
                said = member.stderr.readline()
                assert "waiting" in said and "to join group 'g'" in said, said
                member.send_signal(signal.SIGTERM)
                assert member.wait(WAIT_S) == 0
            finally:
                member.kill()
