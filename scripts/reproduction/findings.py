"""The facts of a run as the walkthrough's story: sections with a table each, and what was not as it should be."""

import collections

from .plan import BATCH_BYTES, COPIES, MESSAGE_BYTES, RACKS, TEXT_BYTES_PER_S

Section = collections.namedtuple("Section", "title says rows charts", defaults=[()])
# `bars`: a name, the predicted and the measured value.
Chart = collections.namedtuple("Chart", "title unit bars")

BYTES_ALLOWED, CPU_ALLOWED = 0.05, 0.15
# A refill may be faster than predicted.
REFILL_MIN = 0.7
# Of the offered rate.
KEPT_UP = 0.98
# A stall that is caught up with later does not show in a rate.
WAIT_MS_MAX = 8000
DAY_S, DAYS, TEXT_BROKERS, TEXT_DISK_BYTES_PER_S, DATABASE_WRITES_PER_S = 100_000, 7, 6, 500e6, 5000
MISSED = " MISSED"

# Name, unit, and the difference that is allowed.
FIGURES = {
    "leaders": ("leaders", "", 0),
    "followers": ("followers", "", 0),
    "taken_in": ("produce traffic", "bytes_per_s", BYTES_ALLOWED),
    "disk_writes": ("disk writes", "bytes_per_s", BYTES_ALLOWED),
    "network_in": ("network in", "bytes_per_s", BYTES_ALLOWED),
    "network_out": ("network out", "bytes_per_s", BYTES_ALLOWED),
    "storage": ("storage growth", "bytes_per_s", BYTES_ALLOWED),
    "cpu": ("CPU, cores", "", CPU_ALLOWED),
}
CHARTED = ("disk_writes", "network_out", "cpu")
# What readers see instead of keys of report.json.
DISKS = {"the text's disk": "reference disk"}
LINES = {
    "in": "ingest",
    "storage a day": "storage per day",
    "kept, one copy": "retained, one replica",
    "kept, all copies": "retained, all replicas",
    "without the copies": "without replication",
    "for one day only": "with one day of retention",
    "brokers": "brokers at 500 MB/s each",
    "counted as a database": "servers if sized like a database",
    "network in, each broker": "network in per broker",
    "disk space, each broker": "disk space per broker",
}
STRETCHES = {
    "whole": ("All brokers running", "Each leader receives records from producers and sends them to two followers and one consumer."),
    "one killed": ("One broker killed", "Followers take over its partitions. No replica is reassigned, so no broker writes more than before."),
    "rack lost": ("One rack killed", "Every partition has lost one of its three replicas. The other two are enough for acks=all."),
}


def amount(value, unit=""):
    if unit.startswith("bytes"):
        size, name = next((it for it in ((1e12, "TB"), (1e9, "GB")) if value >= it[0]), (1e6, "MB"))
        return f"{amount(value / size)} {name}{'/s' if unit.endswith('_s') else ''}"
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def section_5(brokers, framed_per_byte, count):
    """By the names that `corelog-perf size --walkthrough` gives the lines."""
    taken_in, stored, written, received = (sum(it[figure] for it in brokers.values()) for figure in ("taken_in", "storage", "disk_writes", "network_in"))
    kept = stored * DAY_S * DAYS
    return {
        "in": taken_in / framed_per_byte,
        "storage a day": kept / DAYS / COPIES,
        "kept, one copy": kept / COPIES,
        "kept, all copies": kept,
        "without the copies": kept / COPIES,
        "for one day only": kept / DAYS,
        "disk writes": written,
        "brokers": written / TEXT_DISK_BYTES_PER_S,
        "counted as a database": stored / framed_per_byte / MESSAGE_BYTES / DATABASE_WRITES_PER_S,
        "network in, each broker": received / count,
        "disk space, each broker": kept / count,
    }


class Findings:
    def __init__(self, plan, facts):
        self.plan, self.facts, self.scale = plan, facts, TEXT_BYTES_PER_S / plan.bytes_per_s
        # Bytes and records are the same on any machine, so a miss is a failure. Times depend on the hour, so theirs is a doubt.
        self.failures, self.doubts, self.sections = [], [], []
        if facts["partial"]:
            self.failures.append(f"PARTIAL: {facts['partial']}. The results below are incomplete and prove nothing.")
        if facts["loads"]:
            self.tell_audit()
        if "whole" in facts["stretches"]:
            self.tell_numbers(facts["stretches"]["whole"])
        if facts["sizings"]:
            self.tell_sizings()
        if "costs" in facts:
            self.tell_costs(facts["costs"])
        for name, stretch in facts["stretches"].items():
            self.tell_stretch(name, stretch)
            if name == "one killed":
                self.tell_shares(facts["stretches"]["whole"], stretch)
                if "refill" in facts:
                    self.tell_refill(facts["refill"])

    def setting(self):
        plan, machine = self.plan, self.facts["provenance"]
        return (
            f"Scale 1/{amount(self.scale)}: {amount(plan.bytes_per_s, 'bytes_per_s')} in 1 KB messages for {plan.seconds:.0f} s, {plan.brokers} brokers "
            f"with one shard each in {RACKS} racks, replication factor {COPIES}, acks=all, {BATCH_BYTES >> 10} KiB batches, one consumer per topic. "
            f"All processes share one machine and one disk: {machine['cpu']}, {machine['cores']} cores, kernel {machine['kernel']}. Command: {' '.join(machine['argv'])}"
        )

    def tell_audit(self):
        rows = [["topic", "offered MB/s", "acked MB/s", "consumed MB/s", "records", "retried", "failed", "max latency, ms", "audit"]]
        for name, load in self.facts["loads"].items():
            rates, audit = [load[f"{it}_mb_per_s"] for it in ("offered", "acked", "consumed")], load["audit"]
            failed = sum(load["errors"].values()) + load["unsent_records"]
            counts = [audit["records_acked"], sum(load["resent"].values()), failed, load["publish_latency"]["max_ms"]]
            rows.append([name, *map(amount, rates + counts), audit["outcome"]])
            if audit["outcome"] != "passed":
                self.failures.append(f"The audit of {name} {'FOUND A LOSS' if audit['outcome'] == 'failed' else 'did not finish'}: see {name}.json.")
            if failed or min(rates) < KEPT_UP * rates[0]:
                self.failures.append(f"The cluster DID NOT KEEP UP with {name}: {amount(min(rates))} of {amount(rates[0])} MB/s, {failed} records failed.")
            if (wait_ms := load["publish_latency"]["max_ms"]) > WAIT_MS_MAX:
                self.failures.append(f"The cluster DID NOT KEEP UP with {name}: a record waited {amount(wait_ms)} ms for its ack.")
        says = "One continuous load ran through all phases below. Afterwards, with the rack still down, every record was read back and checked against its ack."
        self.sections.append(Section("Throughput and audit", says, rows))

    def tell_numbers(self, whole):
        framed = self.facts["costs"]["framed_per_byte"]
        here, full = ([section_5(whole[it], framed, count) for it in ("predicted", "measured")] for count in (self.plan.brokers, TEXT_BROKERS))
        times = amount(self.scale)
        this_run = [["", f"reference / {times}", "predicted", "from this run"]]
        full_scale = [["", "reference", f"predicted x {times}", f"this run x {times}"]]
        for line in (it for it in self.facts["text"] if it["what"] in here[0]):
            what, name = line["what"], LINES.get(line["what"], line["what"])
            scaled = line["value"] / self.scale * (TEXT_BROKERS / self.plan.brokers if "each" in what else 1)
            this_run.append([name, *(amount(it, line["unit"]) for it in (scaled, *(it[what] for it in here)))])
            full_scale.append([name, *(amount(it, line["unit"]) for it in (line["value"], *(it[what] * self.scale for it in full)))])
        says = (
            "The reference estimate is 1 million 1 KB messages per second, retained for 7 days, with replication factor 3, on brokers that each write "
            "500 MB/s. Ingest, disk writes and network traffic were measured. Storage is the measured growth rate projected over days of 100,000 s, "
            "as in the estimate; with days of 86,400 s it is 14 % less. Predicted and resulting broker counts are not rounded up."
        )
        self.sections.append(Section("The reference estimate at this run's scale", says, this_run))
        says = f"These values are not measurements. They are the values above multiplied by {times} and spread over {TEXT_BROKERS} brokers."
        self.sections.append(Section("Extrapolation to 1 GB/s", says, full_scale))

    def tell_sizings(self):
        rows = [["", "disk", "at 100 %", "one lost", "at 70 %", "at 70 %, one lost", "total cores", "limiting resource"]]
        rows.append(["reference estimate", "500 MB/s", str(TEXT_BROKERS), "", "", "", "", "disk bandwidth"])
        for name, sizing in self.facts["sizings"].items():
            disk = amount(sizing["broker"]["disk_bytes_per_s"]["value"], "bytes_per_s")
            cores = next(it["cluster_needs"] for it in sizing["constraints"] if it["resource"] == "cpu")
            rows.append([f"measured costs, {DISKS.get(name, name)}", disk, *map(str, sizing["brokers"].values()), amount(cores), sizing["binding"].replace("_", " ")])
        says = (
            "Calculated by corelog-perf size for 1 GB/s, on brokers with 350 TB of disk, 1 GB/s of network, 16 cores and 64 GB. The reference estimate "
            "uses the full bandwidth of six disks, so any write overhead requires a seventh broker. The CPU costs come from nearly idle brokers, "
            "which spend more CPU per byte than busy ones."
        )
        self.sections.append(Section("Brokers needed at full scale", says, rows))

    def tell_costs(self, costs):
        names = {"produce": "c_lead", "fetch": "c_fetch", "send": "c_send", "follow": "c_follow"}
        rows = [["", "measured"], *([f"{name}, CPU-s/GB", amount(costs[f"{it}_cpu_s_per_gb"])] for it, name in names.items())]
        names = {"framed": "sent by a producer and stored", "written": "written by each replica", "wire": "sent to each follower"}
        rows += [[f"bytes {name} per payload byte", f"{costs[f'{it}_per_byte']:.3f}"] for it, name in names.items()]
        if costs["doubt"]:
            self.doubts.append(f"The unit costs failed their own check, so the sizing is uncertain: {costs['doubt']}.")
        says = "Measured by corelog-perf unit-costs before the load, on other topics. The predictions use only these costs, the rates and the replica assignment."
        says += " The CPU costs are: c_lead to receive and write, c_fetch to serve a consumer, c_send to serve a follower, and c_follow on a follower."
        self.sections.append(Section("Unit costs", says, rows))

    def tell_stretch(self, name, stretch):
        (title, says), charts = STRETCHES[name], []
        rows = [["", "", *(f"broker {it}" for it in stretch["predicted"])]]
        for figure, (what, unit, allowed) in FIGURES.items():
            predicted, measured = ([stretch[it][node][figure] for node in stretch["predicted"]] for it in ("predicted", "measured"))
            differences = [is_ / was - 1 if was else is_ for was, is_ in zip(predicted, measured)]
            rows += [[what, "predicted", *(amount(it, unit) for it in predicted)], ["", "measured", *(amount(it, unit) for it in measured)]]
            if figure in CHARTED:
                charts.append(Chart(what, unit, list(zip(rows[0][2:], predicted, measured))))
            if allowed:
                rows.append(["", f"within {allowed:.0%}?", *(f"{it:+.1%}{MISSED * (abs(it) > allowed)}" for it in differences)])
            if abs(worst := max(differences, key=abs)) > allowed:
                (self.doubts if figure == "cpu" else self.failures).append(f"{title}: {what} is off the prediction by up to {worst:+.1%}; the limit is {allowed:.0%}.")
        down = f" Killed: broker{'s' * (len(stretch['down']) > 1)} {', '.join(map(str, stretch['down']))}." if stretch["down"] else ""
        self.sections.append(Section(title, f"{says}{down} Measured over {stretch['seconds']:.0f} s.", rows, charts))

    def tell_shares(self, before, after):
        nodes, count = list(after["predicted"]), self.plan.brokers
        rows = [["", *(f"broker {it}" for it in nodes), "mean after / mean before"]]
        for kind in ("predicted", "measured"):
            was, now = ({node: it["taken_in"] for node, it in stretch[kind].items()} for stretch in (before, after))
            mean = sum(now.values()) / len(now) / (sum(was.values()) / len(was))
            rows.append([kind, *(f"{now[it] / was[it]:.2f}" for it in nodes), f"{mean:.3f}"])
        says = (
            f"Each broker's produce traffic relative to before the kill. The mean is {count}/{count - 1} = {count / (count - 1):.3f}, but the maximum is "
            f"{max(now[it] / was[it] for it in nodes):.2f}, because leadership moves in whole partitions and only to brokers in other racks."
        )
        self.sections.append(Section("Load on the remaining brokers", says, rows))

    def tell_refill(self, refill):
        measured = amount(refill["measured"], "bytes_per_s") if refill["measured"] else "too short to measure"
        row = [amount(refill["bytes"], "bytes"), amount(refill["predicted"], "bytes_per_s"), measured, f"{refill['in_sync_after_s']:.1f} s"]
        if refill["measured"] and refill["measured"] < REFILL_MIN * refill["predicted"]:
            self.doubts.append(f"The broker caught up at {measured}, less than {REFILL_MIN:.0%} of the predicted {row[1]}.")
        says = "The predicted rate is the disk's write rate, measured minutes earlier, minus the other brokers' concurrent writes."
        self.sections.append(Section("Catch-up after the restart", says, [["backlog", "predicted", "measured", "from restart to in sync"], row]))
