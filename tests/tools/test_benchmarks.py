"""Each scripts/bench-* runs to its report, with its smallest options. The results are not judged."""

import pytest
from harness.suite import CHECKOUT

BINARY, BINARIES = "--binary target/release/corelog", "--binaries target/release"
OPTIONS = {
    "aged": f"{BINARY} --segments 20,40 --cases all --rounds 1 --seconds 1 --keep-caches",
    "cache": "--no-build --quick",
    "cleaning": "--no-build --quick --only corelog -- --duration 2s",
    "commits": "--no-build --quick",
    "compaction": "--mb 80 --keys 1000 --codecs none --data target",
    "console": f"{BINARIES} --rate 1MB/s --seconds 2 --runs 1",
    "controller": "--no-build --seconds 1 --kills 1",
    "cores": "--cpus 2",
    "disks": f"{BINARIES} --rounds 1 --seconds 3 --mb-per-s 10",
    "generator": f"{BINARIES} --cases keyed --runs 1 -- --rate 1MB/s --warmup 2s --duration 3s",
    "groups": f"{BINARY} --consumers 2 --rounds 1 --members 10 --partitions 20 --large-rounds 1 --data target --out results/groups",
    "memory": "--no-build --topics 2 --partitions 10",
    "metadata": f"{BINARY} --partitions 10 --changes 2 --kills 1",
    "mirror": f"{BINARIES} --mb 400 --promote-partitions 10 --memory-partitions 10 --data target --out results/mirror",
    "peers": "--no-build --quick --cases consume,perf-1p",
    "refill": "--no-build --rounds 1",
    "registry": "--schemas 200 --sizes 200 --rounds 1 --seconds 1 --baseline target/release/corelog --data target",
    "requests": f"{BINARIES} --tools calls --seconds 1",
    "restart": "--no-build --rounds 1 --partitions 100",
    "security": f"{BINARIES} --acl-rate 5MB/s --flood-rate 1MB/s --key-type ec --seconds 1 --runs 1",
    "server": f"{BINARY} --cases all --file-systems ext4 --shards 2 --partitions 20 --gap 0.2 --cache-mib 16 --warmup 8 --seconds 3"
    " --warm-max 4",
    "share-groups": f"{BINARIES} --only workers --rounds 1 --warmup-rounds 0 --seconds 1 --workers 2 --data target --out results/share",
    "sizing": "--cases lost-broker --warmup 5 --duration 10",
    "tiering": f"{BINARY} --baseline target/release/corelog --store file --rounds 1 --seconds 2 --rate 5 --segment-mb 2 --read-mb 40"
    " --replace-mb 100 --fill-rate 50 --segments 200",
    "validation": "--no-build --cases lz4 --runs 1",
    "verdicts": f"{BINARIES} --product corelog --only burst --only replication --seconds 10",
}
NEED_ROOT = {"aged", "disks", "server", "sizing", "verdicts"}
# So short a run may miss the script's targets. The script then writes its report and exits with this code.
MISSED_TARGET_CODES = {"generator": 3, "groups": 1, "mirror": 1, "share-groups": 1, "sizing": 1, "verdicts": 1}
# These only print their report, which contains this text.
PRINTED = {"compaction": "CPU-s/GB", "cores": "connections", "registry": "look-up"}


def test_every_benchmark_has_options():
    assert {path.name.removeprefix("bench-") for path in CHECKOUT.glob("scripts/bench-*")} == set(OPTIONS)


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.parametrize("name", OPTIONS)
def test_a_benchmark_reports_and_removes_its_data(name, checkout):
    output = checkout.run(f"benchmark {name} {OPTIONS[name]}", codes=(0, MISSED_TARGET_CODES.get(name, 0)), as_root=name in NEED_ROOT)
    if name in PRINTED:
        assert PRINTED[name] in output
    else:
        assert list(checkout.path.glob("results/*/clients.txt" if name == "generator" else "results/*/report.*"))
    assert [path.name for path in checkout.path.glob("target/*")] == ["release"]
