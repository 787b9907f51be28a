"""A firing and a quiet case for every alert, run by `promtool test rules`.

A case is a list of series in promtool's notation, with one sample a minute. The alert is checked at minute 40. Quiet cases are near
misses: a fault that is too short, a value just below the threshold, or a fault that belongs to another alert.
"""

import json
import tempfile
from dataclasses import dataclass
from pathlib import Path

from files import RULES
from harness.local_cluster import run
from prometheus import program

ONCE = "0x35 1x4"
"""A counter that rose a few minutes ago, or a gauge that has been 1 for the last 4 minutes."""
LONG_AGO = "0x5 1x34"
RISING = "0+1x40"
JUST_NOW = "0x39 1"


def series(name: str, values: str | float, instance: str = "a", **labels: str) -> dict[str, str]:
    """A number stands for a constant series."""
    pairs = ",".join(f'{label}="{value}"' for label, value in ({"job": "corelog", "instance": instance} | labels).items())
    name = name if name == "up" or name.startswith("process_") else f"corelog_{name}"
    return {"series": f"{name}{{{pairs}}}", "values": values if isinstance(values, str) else f"{values}+0x40"}


def nodes(name: str, *values: str | float, **labels: str) -> list[dict[str, str]]:
    """One series for each of the nodes a, b and c."""
    return [series(name, value, instance, **labels) for instance, value in zip("abc", values, strict=False)]


def shards(name: str, *values: str | float, **labels: str) -> list[dict[str, str]]:
    """One series for each shard of node a."""
    return [series(name, value, shard=str(shard), **labels) for shard, value in enumerate(values)]


def disks(name: str, *values: str | float) -> list[dict[str, str]]:
    """One series for each of the log directories /1 and /2 of node a."""
    return [series(f"log_dir_{name}", value, log_dir=f"/{number}") for number, value in enumerate(values, 1)]


def group_lag(group: str, members: int, records: int, seconds: str | float) -> list[dict[str, str]]:
    """The series of a group that reads the topic `orders`."""
    lags = {"records": records, "seconds": seconds}
    of_topic = [series(f"consumer_group_lag_{unit}", values, group=group, topic="orders") for unit, values in lags.items()]
    return [*of_topic, series("consumer_group_members", members, group=group)]


def latencies(api: str, fast: int) -> list[dict[str, str]]:
    """Of 1,000 requests a minute, `fast` take up to 0.25 s and the others up to 2.25 s."""
    counts = {"0.25": fast, "2.25": 1000, "+Inf": 1000}
    return [series("request_duration_seconds_bucket", f"0+{count}x40", api=api, stage="total", le=le) for le, count in counts.items()]


@dataclass
class Case:
    summary: str
    labels: dict[str, str]
    firing: list[dict[str, str]]
    """These series must raise exactly one alert."""
    quiet: list[dict[str, str]]


CLUSTER = {"job": "corelog"}
NODE = CLUSTER | {"instance": "a"}
ALL_CURRENT = nodes("image_version", 9, 9, 9)
C_IS_STALE = nodes("image_version", 9, 9, 5)

CASES = {
    "CorelogPartitionsOffline": Case(
        "corelog: 2 partitions have no leader, so their reads and writes fail",
        CLUSTER,
        nodes("offline_partitions", 2, 2, 2) + ALL_CURRENT + nodes("image_version", 99, job="corelog-other"),
        nodes("offline_partitions", 0, 0, 2) + C_IS_STALE,
    ),
    "CorelogPartitionsUnderMinIsr": Case(
        "corelog: 7 partitions are below min.insync.replicas and refuse acks=all",
        CLUSTER,
        shards("under_min_isr_partitions", 1, 2) + [series("under_min_isr_partitions", 4, "b", shard="0")],
        shards("under_min_isr_partitions", 0, JUST_NOW),
    ),
    "CorelogNoController": Case(
        "corelog: there is no active controller, so no leader or ISR can change",
        CLUSTER,
        nodes("controller_id", -1, -1) + nodes("image_age_seconds", "0+60x40", "0+60x40"),
        nodes("controller_id", 0, 0, -1) + nodes("image_age_seconds", 0.1, 0.1, "0+60x40"),
    ),
    "CorelogAllNodesDown": Case("corelog: no node answers scrapes", CLUSTER, nodes("up", 0, 0, 0), nodes("up", 0, 0, 1)),
    "CorelogNotScraped": Case(
        "Prometheus has no target in a job whose name starts with corelog", {}, nodes("up", 1, job="web"), nodes("up", 0, job="corelog-eu")
    ),
    "CorelogNodeDown": Case(
        "a does not answer scrapes", NODE, nodes("up", 0, 1, 1), nodes("up", "1x36 0x3", 1, 1) + nodes("up", 0, job="web")
    ),
    "CorelogBrokerFenced": Case(
        "corelog: broker 4 is fenced",
        CLUSTER | {"node": "4"},
        nodes("broker_fenced", 1, 1, 1, node="4") + nodes("broker_fenced", 0, 0, 0, node="1") + ALL_CURRENT,
        nodes("broker_fenced", 0, 0, 1, node="4") + C_IS_STALE,
    ),
    "CorelogPartitionsUnderReplicated": Case(
        "corelog: 5 partitions are under-replicated",
        CLUSTER,
        nodes("under_replicated_partitions", 2, 3, 0, shard="0"),
        nodes("under_replicated_partitions", ONCE, 0, 0, shard="0"),
    ),
    "CorelogIsrUnstable": Case(
        "corelog: followers keep dropping out of the ISR",
        CLUSTER,
        shards("isr_shrinks_total", RISING, 0),
        shards("isr_shrinks_total", "0x36 500x3", 0),
    ),
    "CorelogControllerUnstable": Case(
        "corelog: at least 6 controller elections in 15 minutes",
        CLUSTER,
        nodes("controller_term", *["1x34 2+1x5"] * 3),
        nodes("controller_term", *["1x37 2+1x2"] * 3),
    ),
    "CorelogNodeIsolated": Case(
        "a has not heard from the controller for 40m 0s",
        NODE,
        nodes("image_age_seconds", "0+60x40", 0.1, 0.1),
        nodes("image_age_seconds", *["0+60x40"] * 3),
    ),
    "CorelogSelfHealingStopped": Case(
        "corelog: self-healing cannot replace lost replicas (stopped_disk_full)",
        CLUSTER | {"state": "stopped_disk_full"},
        nodes("self_healing_state", 1, 0, 0, state="stopped_disk_full") + nodes("self_healing_state", 0, 1, 1, state="off"),
        nodes("self_healing_state", 0, state="stopped_disk_full") + nodes("self_healing_state", 1, state="repairing"),
    ),
    "CorelogDiskHung": Case(
        "a: the disk of /data hangs",
        NODE | {"directory": "/data"},
        nodes("disk_hung", JUST_NOW, 0, directory="/data"),
        nodes("disk_hung", "1x39 0", 0, directory="/data"),
    ),
    "CorelogBrokerFaulty": Case(
        "corelog: broker 3 keeps crashing, or its disk hangs or is offline",
        CLUSTER | {"node": "3"},
        nodes("broker_faulty", 1, 1, 0, node="3") + C_IS_STALE,
        nodes("broker_faulty", ONCE, ONCE, 1, node="3") + C_IS_STALE,
    ),
    "CorelogPartitionsNotOpen": Case(
        "a cannot open 3 partitions", NODE, shards("partitions_not_open", 1, 2), shards("partitions_not_open", ONCE, 0)
    ),
    "CorelogLeadersUnavailable": Case(
        "a leads 2 partitions that cannot serve requests (recovering)",
        NODE | {"reason": "recovering"},
        nodes("unavailable_replicas", 2, 0, reason="recovering", role="leader"),
        nodes("unavailable_replicas", JUST_NOW, reason="recovering", role="leader")
        + nodes("unavailable_replicas", 1, reason="recovering", role="follower")
        + nodes("unavailable_replicas", 1, reason="disk_full", role="leader"),
    ),
    "CorelogFollowersUnavailable": Case(
        "a has 2 followers that cannot serve requests (not_open)",
        NODE | {"reason": "not_open"},
        nodes("unavailable_replicas", 2, 0, reason="not_open", role="follower"),
        nodes("unavailable_replicas", ONCE, reason="not_open", role="follower")
        + nodes("unavailable_replicas", 1, reason="not_open", role="leader"),
    ),
    "CorelogSectorsUnreadable": Case(
        "a has found 8 unreadable sectors since its start",
        NODE,
        nodes("unreadable_sectors_total", 8, 0),
        nodes("unreadable_sectors_total", "8x20 0x19", 0),
    ),
    "CorelogDiskErrors": Case(
        "a had failed disk operations in the last 15 minutes",
        NODE,
        shards("disk_errors_total", ONCE),
        shards("disk_errors_total", LONG_AGO),
    ),
    "CorelogReplicaDamaged": Case(
        "a found a damaged replica in the last hour", NODE, shards("damaged_copies_total", LONG_AGO), shards("damaged_copies_total", 3)
    ),
    "CorelogDamageUnrepaired": Case(
        "a has not repaired its damaged segments", NODE, shards("damaged_segments", 2, 0), shards("damaged_segments", ONCE)
    ),
    "CorelogFilesSetAside": Case(
        "a has set damaged or truncated records aside", NODE, shards("set_aside_files", 2, 0), shards("set_aside_files", "2x20 0x19")
    ),
    "CorelogCompactionFailed": Case(
        "a failed to compact a log in the last hour",
        NODE,
        shards("cleaner_failures_total", LONG_AGO),
        shards("cleaner_failures_total", "3x20 0x19"),
    ),
    "CorelogJournalFull": Case(
        "a delays acknowledgements because its journal keeps filling up",
        NODE,
        shards("journal_full_total", RISING, RISING),
        shards("journal_full_total", "0x37 9x2"),
    ),
    "CorelogShardStuck": Case(
        "a: shard 1 is stuck",
        NODE | {"shard": "1"},
        shards("ticks_total", "0+6000x40", "0+6000x30 180000x9"),
        shards("ticks_total", "0+6000x38 10 6010", 0),
    ),
    "CorelogNodeRestarting": Case(
        "a restarted 3 times in 30 minutes",
        NODE,
        nodes("process_start_time_seconds", "1x37 2 3 4"),
        nodes("process_start_time_seconds", "1x38 2 3") + nodes("process_start_time_seconds", RISING, job="web"),
    ),
    "CorelogProduceSlow": Case(
        "a: the 99th percentile of produce latency is 2.05s",
        NODE,
        latencies("Produce", fast=900),
        latencies("Produce", fast=995) + latencies("Fetch", fast=0),
    ),
    "CorelogProduceErrors": Case(
        "corelog: produce requests keep failing with MESSAGE_TOO_LARGE",
        CLUSTER | {"error": "MESSAGE_TOO_LARGE"},
        nodes("request_errors_total", RISING, RISING, api="Produce", error="MESSAGE_TOO_LARGE"),
        nodes("request_errors_total", RISING, api="Produce", error="NOT_LEADER_OR_FOLLOWER")
        + nodes("request_errors_total", RISING, api="JoinGroup", error="MEMBER_ID_REQUIRED"),
    ),
    "CorelogConnectionsRefused": Case(
        "a refuses clients at a connection limit",
        NODE,
        shards("connections_refused_total", RISING, 0),
        shards("connections_refused_total", "0x37 50x2"),
    ),
    "CorelogClockJumped": Case(
        "a: retention ignores a forward clock jump of 1h 0m 0s",
        NODE,
        shards("clock_held_seconds", 3600, 3600),
        shards("clock_held_seconds", "3600x30 0x9", 0),
    ),
    "CorelogShareRecordsGivenUp": Case(
        "corelog: a share group gave up records at its delivery limit in the last hour",
        CLUSTER,
        shards("share_records_exhausted_total", ONCE, 0),
        shards("share_records_exhausted_total", "3x20 0x19") + shards("share_records_rejected_total", RISING),
    ),
    "CorelogDeadLettersDropped": Case(
        "a dropped dead letters in the last hour, because their topic refuses them",
        NODE,
        shards("share_dead_letters_dropped_total", ONCE, 0),
        shards("share_dead_letters_dropped_total", 3) + shards("share_dead_letter_failures_total", LONG_AGO),
    ),
    "CorelogConsumerStuck": Case(
        "corelog: group billing has members, but is stuck 200k records behind on orders",
        CLUSTER | {"group": "billing", "topic": "orders"},
        group_lag("billing", 1, 200_000, "0+60x40"),
        group_lag("abandoned", 0, 200_000, "0+60x40") + group_lag("behind", 1, 200_000, 3600) + group_lag("close", 1, 5, "0+60x40"),
    ),
    "CorelogDeadLettersFailing": Case(
        "a cannot write the dead letters of a share group",
        NODE,
        shards("share_dead_letter_failures_total", RISING, 0),
        shards("share_dead_letter_failures_total", "0x34 0+1x4", LONG_AGO),
    ),
    "CorelogTransactionHanging": Case(
        "a: a transaction has blocked read_committed consumers for 40m 0s",
        NODE,
        shards("oldest_open_transaction_age_seconds", "0+60x40", 5),
        shards("oldest_open_transaction_age_seconds", "0x24 0+60x15", "0+60x30 0x9"),
    ),
    "CorelogSeriesHidden": Case(
        "corelog: ACLs hide the series of some topics or groups from Prometheus",
        CLUSTER,
        nodes("series_hidden", 0, 1, 1),
        nodes("series_hidden", 0, 0, 0),
    ),
    "CorelogUploadsStalled": Case(
        "a: an upload to the remote store has been due for 40m 0s",
        NODE,
        shards("remote_upload_stall_seconds", "0+60x40", 5),
        shards("remote_upload_stall_seconds", "0x34 0+60x5", "0+60x30 0x9"),
    ),
    "CorelogUploadLagGrowing": Case(
        "a: over 20GB wait for their upload, and the lag grows",
        NODE,
        shards("remote_upload_lag_bytes", "20000000000+1x40", 0),
        nodes("remote_upload_lag_bytes", "90000000000-1000000000x40", "0+100000000x40"),
    ),
    "CorelogStoreUnusable": Case(
        "a cannot use the remote store",
        NODE,
        shards("remote_store_unusable", "1x40", 0),
        shards("remote_store_unusable", "0x37 1x2", "1x30 0x9"),
    ),
    "CorelogStoreConflict": Case(
        "a: another copy of the cluster may be using the remote store",
        NODE,
        shards("remote_store_conflict", "0x39 1", 0),
        shards("remote_store_conflict", "1x30 0x9", 0),
    ),
    "CorelogRemoteReadsFailing": Case(
        "a cannot read from the remote store",
        NODE,
        shards("remote_read_errors_total", RISING, 0),
        shards("remote_read_errors_total", ONCE, LONG_AGO),
    ),
    "CorelogSchemaBackupFailing": Case(
        "a cannot back up the schemas to the remote store",
        NODE,
        nodes("schema_registry_backup_failing", 1, 0),
        nodes("schema_registry_backup_failing", "0x34 1x5", "1x30 0x9"),
    ),
    "CorelogRemoteDeletesFailing": Case(
        "a cannot delete objects from the remote store",
        NODE,
        shards("remote_delete_errors_total", RISING, 0),
        shards("remote_delete_errors_total", "0x19 0+1x20", LONG_AGO),
    ),
    "CorelogSeriesOmitted": Case(
        "a omits 12 topic series because of metrics.series.max",
        NODE | {"kind": "topic"},
        [series("series_omitted", 12, kind="topic"), series("series_omitted", 0, kind="group")],
        [series("series_omitted", 0, kind="topic")],
    ),
    "CorelogConsumerLagGrowing": Case(
        "corelog: group billing is 80k records behind on orders, and the lag grows",
        CLUSTER | {"group": "billing", "topic": "orders"},
        # The lag is unknown in minute 33. Later the coordinator moves from a to b, and both report the group.
        nodes("consumer_group_lag_records", "0+2000x32 stale 68000+2000x6", "_x38 76000+2000x2", group="billing", topic="orders")
        + nodes("topic_records_in_total", "0+2000x40", topic="orders"),
        nodes("consumer_group_lag_records", "900000-2000x40", group="catching-up", topic="orders")
        + nodes("consumer_group_lag_records", "0+100x40", group="close", topic="orders")
        + nodes("consumer_group_lag_records", 50000, group="steady", topic="orders")
        # A healthy group on a topic with 100,000 records a second. The scrapes drift against its commit interval of 5 s.
        + nodes("consumer_group_lag_records", "20000+10000x40", group="fast", topic="clicks")
        + nodes("topic_records_in_total", "0+3000000x40", "0+3000000x40", topic="clicks"),
    ),
}

# Brokers also have the series without the label log_dir, which must raise no second alert.
DISK, ONLINE = NODE | {"log_dir": "/2"}, disks("offline", 0, 0)
FILLING_NODE = nodes("seconds_until_full", 0) + nodes("disk_guard_level", 0)
CASES |= {
    "CorelogDiskFull": Case(
        "a refuses produce requests because its disk /2 is full",
        DISK,
        ONLINE + disks("guard_level", 0, 1) + nodes("disk_guard_level", 1),
        ONLINE + disks("guard_level", 0, JUST_NOW),
    ),
    "CorelogLogDirectoryOffline": Case(
        "a took its log directory /2 offline", DISK, disks("offline", 0, JUST_NOW) + shards("log_directories_offline", JUST_NOW), ONLINE
    ),
    "CorelogDiskFillingUp": Case(
        "a will refuse produce requests for /2 in 2h 0m 0s at the current growth rate",
        DISK,
        ONLINE + disks("seconds_until_full", 0, 7200) + disks("guard_level", 1, 0) + FILLING_NODE,
        ONLINE + disks("seconds_until_full", 0, 5 * 3600) + disks("guard_level", 1, 0),
    ),
    "CorelogDiskUsageHigh": Case(
        "a uses 90% of its disk /2",
        DISK,
        ONLINE + disks("used_ratio", 0.5, 0.9) + nodes("log_directory_used_ratio", 0.9),
        ONLINE + disks("used_ratio", 0.5, 0.84),
    ),
}


def promtool_test(name: str, inputs: list[dict[str, str]], alerts: list[dict]) -> dict:
    return {
        "name": f"{name} {'fires' if alerts else 'is quiet'}",
        "interval": "1m",
        "input_series": inputs,
        "alert_rule_test": [{"alertname": name, "eval_time": "40m", "exp_alerts": alerts}],
    }


def test_every_alert_fires_in_one_case_and_is_quiet_in_another() -> None:
    assert CASES.keys() == RULES.keys(), CASES.keys() ^ RULES.keys()
    with tempfile.TemporaryDirectory() as folder:
        cases = CASES.items()
        for number, (name, case) in enumerate(cases):
            # promtool evaluates every rule of a file in every case, so each rule gets a file of its own.
            rule, rule_file = RULES[name], Path(folder, f"{number}-{name}.rules")
            rule_file.write_text(json.dumps({"groups": [{"name": name, "rules": [rule]}]}))
            alert = {"exp_labels": case.labels | rule["labels"], "exp_annotations": rule["annotations"] | {"summary": case.summary}}
            tests = [promtool_test(name, case.firing, [alert]), promtool_test(name, case.quiet, [])]
            suite = {"rule_files": [str(rule_file)], "evaluation_interval": "1m", "tests": tests}
            Path(folder, f"{number}-{name}.cases").write_text(json.dumps(suite))
        said = run(program("promtool"), "test", "rules", *sorted(Path(folder).glob("*.cases")))
        assert said.count("SUCCESS") == len(cases), said
