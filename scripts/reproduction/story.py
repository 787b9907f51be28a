"""What happens, in its order. Whatever is learnt goes into `facts` at once, so that a run that ends early has it."""

import contextlib
import json
import os
import subprocess
import sys
import time

from bench import procfs
from harness.local_cluster import WAIT_S, LocalCluster, run, until
from harness.replicated import elect_preferred, states

from .findings import STRETCHES
from .meter import Meter
from .plan import BATCH_BYTES, COPIES, LEADERS_EACH, MESSAGE_BYTES, RACKS
from .prediction import Prediction

KILLED = 2
# Where the measured stretches end, as shares of the load's time.
WHOLE_UNTIL, KILLED_UNTIL, RACK_UNTIL = 0.38, 0.65, 0.98
# What clients get to find their leaders and to send what has piled up, likewise.
SETTLING = 0.06
# One shard for each broker, as there are fewer cores than brokers. Leaders go back when the story says so. A returning broker's search for
# damage is no part of the steady load that is predicted.
SETTINGS = [f"cores={min(os.sched_getaffinity(0))}", "auto.leader.rebalance.enable=false", "replica.scrub.bytes.per.second=0"]
BAR_WIDTH = 30
# Those that are named on the way.
COST_RUNS = 18


def as_flags(costs):
    """`size` refuses a report whose check has failed."""
    names = {"produce": "lead", "fetch": "fetch", "send": "send", "follow": "follow"}
    cpu = [f"--c-{name}={max(0.001, costs[f'{it}_cpu_s_per_gb']):.3f}s/GB" for it, name in names.items()]
    return [*cpu, f"--write-factor={max(1, costs['written_per_byte'])}", f"--wire-factor={max(1, costs['wire_per_byte'])}"]


class Story:
    def __init__(self, plan, binaries, data, folder, facts):
        self.plan, self.perf, self.data, self.folder, self.facts = plan, binaries / "corelog-perf", data, folder, facts
        self.loads, self.began, self.prediction, self.shown = {}, None, None, None
        facts["text"] = self.size("--reference")["text"]["in_the_text"]
        self.show(f"starting {plan.brokers} brokers")
        self.cluster = LocalCluster(binaries / "corelog", data, plan.brokers, SETTINGS, plan.base_port, racks=RACKS)
        self.cluster.await_whole()
        self.bootstrap = self.cluster.clients[1]

    def play(self):
        self.predict(self.measure_costs())
        self.began = time.monotonic()
        self.loads = {it.name: self.start_load(it) for it in self.plan.topics}
        self.measure("whole", [], WHOLE_UNTIL)
        killed_at = time.monotonic()
        self.measure("one killed", [KILLED], KILLED_UNTIL)
        self.refill(time.monotonic() - killed_at)
        # It stays lost, so that the audit reads what the others have, the refilled broker among them.
        self.measure("rack lost", list(range(RACKS, self.plan.brokers + 1, RACKS)), RACK_UNTIL)
        for name, load in self.loads.items():
            while load.poll() is None:
                self.show("reading every record back")
                time.sleep(0.5)
            report = self.report_of(name)
            step = report["steps"][0]
            told = ("offered_mb_per_s", "acked_mb_per_s", "consumed_mb_per_s", "errors", "resent", "unsent_records", "publish_latency")
            self.facts["loads"][name] = {"audit": report["audit"], **{it: step[it] for it in told}}

    def measure_costs(self):
        run_ms = round(1000 * min(10, self.plan.seconds / 25))
        flags = f"--rate {self.plan.bytes_per_s:.0f}B/s --duration {run_ms}ms --warmup {run_ms // 4}ms --fill-duration 2s --idle-partitions 100"
        costs = self.start("unit-costs", "unit-costs", *flags.split(), "--partitions", LEADERS_EACH * self.plan.brokers)
        while costs.poll() is None:
            runs = [it for it in self.said_by("unit-costs").splitlines() if it.startswith(("batches of", "check:", "maximum rate"))]
            if len(runs) <= COST_RUNS:
                self.show(f"unit costs {len(runs)}/{COST_RUNS}: {runs[-1][:60] if runs else 'idle brokers'}")
            time.sleep(0.5)
        return self.report_of("unit-costs")

    def predict(self, costs):
        for topic in self.plan.topics:
            run(self.cluster.binary, "topic", "create", topic.name, "-p", topic.partitions, "-r", COPIES, "-b", self.bootstrap)
            until("every broker knows the topic", lambda: all(states(it, topic.name) for it in self.cluster.clients.values()))
        replicas = {topic.name: [it.replicas for it in states(self.bootstrap, topic.name)] for topic in self.plan.topics}
        self.prediction = prediction = Prediction(self.plan, costs, replicas)
        of_leader = {f"{it}_cpu_s_per_gb": prediction.cpu_s_per_gb(it) for it in ("produce", "fetch")}
        self.facts |= {"replicas": replicas, "costs": {**of_leader, **prediction.copy, "doubt": costs["reason"]}}
        load = f"--ingest 1Mmsg/s --message-size 1KB --disk-space 350TB --cores 16 --memory 64GB --request-size {BATCH_BYTES}B".split()
        load += ["--from", self.folder / "unit-costs.json"] if costs["valid"] else as_flags(self.facts["costs"])
        for name, disk in (("the text's disk", 500e6), ("this machine's disk", prediction.disk_bytes_per_s())):
            self.facts["sizings"][name] = self.size(*load, "--disk-rate", f"{disk:.0f}B/s")

    def start_load(self, topic):
        flags = f"--topic {topic.name} --partitions {topic.partitions} --replication-factor {COPIES} --acks all --idempotence --consumers 1"
        flags += f" --rate {topic.bytes_per_s:.0f}B/s --message-size {MESSAGE_BYTES} --duration {self.plan.seconds:.0f}s --warmup 0s"
        flags += f" --batch-bytes {BATCH_BYTES} --request-bytes {BATCH_BYTES} --linger-ms 10000 --read-duration 0s --baseline-seconds 0s"
        return self.start(topic.name, "run", *flags.split())

    def measure(self, name, down, end):
        predicted = self.prediction.of_brokers(down)
        for node in down:
            self.cluster.script("kill", node)
            until(f"broker {node} is replaced", lambda: all(node not in it.isr for it in self.partitions()))
        self.wait(name, self.share() + SETTLING)
        assert self.share() + SETTLING < end, f'the cluster did not keep up: no time was left for "{name}"'
        before, began = Meter(self.cluster, predicted), time.monotonic()
        # A stretch that is cut short is told too.
        with contextlib.ExitStack() as at_end:
            at_end.callback(self.note, name, down, predicted, before, began)
            self.wait(name, end)

    def note(self, name, down, predicted, before, began):
        measured = Meter(self.cluster, predicted).per_second_since(before)
        for partition in self.partitions():
            for node in measured:
                measured[node].update(leaders=int(node == partition.leader), followers=int(node in partition.isr - {partition.leader}))
        self.facts["stretches"][name] = {"down": down, "seconds": time.monotonic() - began, "predicted": predicted, "measured": measured}

    def refill(self, away_s):
        self.show(f"broker {KILLED} restarts and catches up")
        missed_bytes, began = away_s * self.prediction.of_brokers()[KILLED]["storage"], time.monotonic()
        self.cluster.script("restart", KILLED)
        rate = procfs.write_rate(self.cluster.pids[KILLED], missed_bytes, WAIT_S + away_s)
        until("the restarted broker is in sync", lambda: all(len(it.isr) == COPIES for it in self.partitions()))
        predicted = self.prediction.refill_bytes_per_s(KILLED)
        self.facts["refill"] = {"bytes": missed_bytes, "predicted": predicted, "measured": rate, "in_sync_after_s": time.monotonic() - began}
        until("the restarted broker leads again", lambda: elect_preferred(self.bootstrap) or all(it.leader == it.replicas[0] for it in self.partitions()))

    def partitions(self):
        return [it for topic in self.plan.topics for it in states(self.bootstrap, topic.name)]

    def size(self, *flags):
        return json.loads(run(self.perf, "size", "--json", *flags))

    def start(self, name, *arguments):
        command = map(str, [self.perf, *arguments, "-b", self.bootstrap, "--json", self.folder / f"{name}.json"])
        with open(self.data / f"{name}.log", "w") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def said_by(self, name):
        return (self.data / f"{name}.log").read_text()

    def report_of(self, name):
        assert (self.folder / f"{name}.json").exists(), f"{name}: {self.said_by(name).rpartition('corelog-perf: ')[2][-500:].strip()}"
        return json.loads((self.folder / f"{name}.json").read_text())

    def share(self):
        return (time.monotonic() - self.began) / self.plan.seconds

    def wait(self, what, end):
        while (left_s := (end - self.share()) * self.plan.seconds) > 0:
            for name, load in self.loads.items():
                assert load.poll() is None, f"the load on {name} stopped early: {self.said_by(name)[-500:]}"
            self.show(f"under load: {STRETCHES[what][0].lower()}")
            time.sleep(min(0.5, left_s))

    def show(self, what):
        share = min(1, self.share()) if self.began else 0
        line = f"[{'#' * round(BAR_WIDTH * share):{BAR_WIDTH}}] {share:4.0%} {what}" if self.began else what
        if sys.stderr.isatty():
            print(f"\x1b[K{line}", end="\r", file=sys.stderr, flush=True)
        elif what != self.shown:
            print(line, file=sys.stderr, flush=True)
        self.shown = what
