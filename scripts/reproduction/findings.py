"""The facts of a run as the walkthrough's story: sections with a table each, and what was not as it should be."""

import collections

from .plan import BATCH_BYTES, COPIES, MESSAGE_BYTES, RACKS, TEXT_BYTES_PER_S

Section = collections.namedtuple("Section", "title says rows")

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
    "taken_in": ("from producers", "bytes_per_s", BYTES_ALLOWED),
    "disk_writes": ("disk writes", "bytes_per_s", BYTES_ALLOWED),
    "network_in": ("network in", "bytes_per_s", BYTES_ALLOWED),
    "network_out": ("network out", "bytes_per_s", BYTES_ALLOWED),
    "storage": ("storage growth", "bytes_per_s", BYTES_ALLOWED),
    "cpu": ("CPU, cores", "", CPU_ALLOWED),
}
STRETCHES = {
    "whole": ("Sections 6 and 9: what each broker does", "A leader takes its partitions from producers and sends them to two followers and a consumer."),
    "one killed": ("Section 10: a broker is killed", "Another copy of each of its partitions leads. No copy is moved, so nobody writes more."),
    "rack lost": ("A rack is lost", "Every partition has lost one of its three copies, and two are enough for acks=all."),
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
            self.failures.append(f"PARTIAL: {facts['partial']}. This is what was measured until then, and nothing is proved.")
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
            f"Scale 1/{amount(self.scale)}: {amount(plan.bytes_per_s, 'bytes_per_s')} in messages of 1 KB for {plan.seconds:.0f} s, {plan.brokers} brokers "
            f"of one shard in {RACKS} racks, {COPIES} copies, acks=all, batches of {BATCH_BYTES >> 10} KiB, everything read once. All on one machine, one disk "
            f"and loopback: {machine['cpu']}, {machine['cores']} cores, kernel {machine['kernel']}. Made by: {' '.join(machine['argv'])}"
        )

    def tell_audit(self):
        rows = [["topic", "offered MB/s", "confirmed", "consumed", "records", "sent again", "failed", "longest wait, ms", "audit"]]
        for name, load in self.facts["loads"].items():
            rates, audit = [load[f"{it}_mb_per_s"] for it in ("offered", "acked", "consumed")], load["audit"]
            failed = sum(load["errors"].values()) + load["unsent_records"]
            counts = [audit["records_acked"], sum(load["resent"].values()), failed, load["publish_latency"]["max_ms"]]
            rows.append([name, *map(amount, rates + counts), audit["outcome"]])
            if audit["outcome"] != "passed":
                self.failures.append(f"The audit of {name} {'FOUND A LOSS' if audit['outcome'] == 'failed' else 'did not end'}: see {name}.json.")
            if failed or min(rates) < KEPT_UP * rates[0]:
                self.failures.append(f"The cluster DID NOT KEEP UP with {name}: {amount(min(rates))} of {amount(rates[0])} MB/s, {failed} records failed.")
            if (wait_ms := load["publish_latency"]["max_ms"]) > WAIT_MS_MAX:
                self.failures.append(f"The cluster DID NOT KEEP UP with {name}: a record waited {amount(wait_ms)} ms for its ack.")
        says = "One load ran through all that follows. At its end, with the rack still lost, every record was read back and compared with its ack."
        self.sections.append(Section("Was anything lost?", says, rows))

    def tell_numbers(self, whole):
        framed = self.facts["costs"]["framed_per_byte"]
        here, full = ([section_5(whole[it], framed, count) for it in ("predicted", "measured")] for count in (self.plan.brokers, TEXT_BROKERS))
        rows = [["", "the text", "predicted", "measured", "the text, scaled", "predicted here", "measured here"]]
        for line in (it for it in self.facts["text"] if it["what"] in here[0]):
            what = line["what"]
            scaled = line["value"] / self.scale * (TEXT_BROKERS / self.plan.brokers if "each" in what else 1)
            values = [line["value"], *(it[what] * self.scale for it in full), scaled, *(it[what] for it in here)]
            rows.append([f"{what} ({line['formula']})", *(amount(it, line["unit"]) for it in values)])
        says = (
            f"On the right this run, on the left the same times {amount(self.scale)} on 6 brokers. Storage is the growth that was measured, carried on "
            "for days of 100,000 s as in the text; with 86,400 s it is 14 % less (1.8 PB). The brokers that are predicted and measured are not rounded up."
        )
        self.sections.append(Section("Section 5: the numbers", says, rows))

    def tell_sizings(self):
        rows = [["", "disk", "brokers", "one lost", "at 70 %", "at 70 %, one lost", "cores in all", "what binds"]]
        rows.append(["the text", "500 MB/s", str(TEXT_BROKERS), "", "", "", "", "disk bandwidth"])
        for name, sizing in self.facts["sizings"].items():
            disk = amount(sizing["broker"]["disk_bytes_per_s"]["value"], "bytes_per_s")
            cores = next(it["cluster_needs"] for it in sizing["constraints"] if it["resource"] == "cpu")
            rows.append([f"measured costs, {name}", disk, *map(str, sizing["brokers"].values()), amount(cores), sizing["binding"].replace("_", " ")])
        says = (
            "By corelog-perf size, for brokers of 350 TB, 1 GB/s of network, 16 cores and 64 GB. The text's six disks are exactly full, so every byte "
            "beyond the payload asks for a seventh. CPU is that of brokers that are nearly idle, which pay more for a byte than busy ones."
        )
        self.sections.append(Section("How many brokers", says, rows))

    def tell_costs(self, costs):
        names = {"produce": "c_lead", "fetch": "c_fetch", "send": "c_send", "follow": "c_follow"}
        rows = [["", "measured"], *([f"{name}, CPU-s/GB", amount(costs[f"{it}_cpu_s_per_gb"])] for it, name in names.items())]
        names = {"framed": "sent by a producer, and kept", "written": "written by each copy", "wire": "on the wire for each follower"}
        rows += [[f"bytes {name}, for each of payload", f"{costs[f'{it}_per_byte']:.3f}"] for it, name in names.items()]
        if costs["doubt"]:
            self.doubts.append(f"The unit costs failed their own check, so what is sized from them is uncertain: {costs['doubt']}.")
        says = "By corelog-perf unit-costs, before the load and on other topics. Every prediction is made of these, the rates, and where the copies lie."
        self.sections.append(Section("The unit costs", says, rows))

    def tell_stretch(self, name, stretch):
        rows = [["", "", *(f"broker {it}" for it in stretch["predicted"])]]
        for figure, (what, unit, allowed) in FIGURES.items():
            predicted, measured = ([stretch[it][node][figure] for node in stretch["predicted"]] for it in ("predicted", "measured"))
            differences = [is_ / was - 1 if was else is_ for was, is_ in zip(predicted, measured)]
            rows += [[what, "predicted", *(amount(it, unit) for it in predicted)], ["", "measured", *(amount(it, unit) for it in measured)]]
            if allowed:
                rows.append(["", f"within {allowed:.0%}?", *(f"{it:+.1%}{MISSED * (abs(it) > allowed)}" for it in differences)])
            if abs(worst := max(differences, key=abs)) > allowed:
                (self.doubts if figure == "cpu" else self.failures).append(f'In "{name}", {what}: up to {worst:+.1%} against the prediction, {allowed:.0%} are allowed.')
        title, says = STRETCHES[name]
        down = f" Killed: {', '.join(map(str, stretch['down']))}." if stretch["down"] else ""
        self.sections.append(Section(title, f"{says}{down} Measured over {stretch['seconds']:.0f} s.", rows))

    def tell_shares(self, before, after):
        nodes, count = list(after["predicted"]), self.plan.brokers
        rows = [["", *(f"broker {it}" for it in nodes), "mean after / mean before"]]
        for kind in ("predicted", "measured"):
            was, now = ({node: it["taken_in"] for node, it in stretch[kind].items()} for stretch in (before, after))
            mean = sum(now.values()) / len(now) / (sum(was.values()) / len(was))
            rows.append([kind, *(f"{now[it] / was[it]:.2f}" for it in nodes), f"{mean:.3f}"])
        says = (
            f"What each takes from producers, against before. {count}/{count - 1} = {count / (count - 1):.3f} is only the mean, and the most is "
            f"{max(now[it] / was[it] for it in nodes):.2f}: a few partitions move whole, each to one of its two other copies, none within a rack."
        )
        self.sections.append(Section("The others' shares", says, rows))

    def tell_refill(self, refill):
        measured = amount(refill["measured"], "bytes_per_s") if refill["measured"] else "too short to tell"
        row = [amount(refill["bytes"], "bytes"), amount(refill["predicted"], "bytes_per_s"), measured, f"{refill['in_sync_after_s']:.1f} s"]
        if refill["measured"] and refill["measured"] < REFILL_MIN * refill["predicted"]:
            self.doubts.append(f"The refill went at {measured}, less than {REFILL_MIN} of the predicted {row[1]}.")
        says = "Predicted from how fast brokers wrote this disk minutes before, less what the others write to it meanwhile."
        self.sections.append(Section("It returns and refills", says, [["missed", "predicted", "measured", "from its start until in sync"], row]))
