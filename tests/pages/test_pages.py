"""The shell commands of the README and of the step-by-step pages work as they are printed."""

import json
import pathlib
import subprocess

import pytest
from harness.suite import CHECKOUT
from page_commands import commands, run_in_bash, shown_outputs, with_short_load
from testkit.cluster import has

SECURITY_STEPS = "\n## Set up a cluster\n"
START_BROKER = "in_other_terminal corelog broker --data ./corelog-data"
# A second Corelog stands in for the README's Kafka.
START_OTHER_SIDE = "in_other_terminal corelog broker --data other --set listeners=PLAINTEXT://127.0.0.1:19092"


def page(name):
    return (CHECKOUT / name).read_text()


SHOWN = [(path, shown) for path in [CHECKOUT / "README.md", *sorted(CHECKOUT.glob("docs/*.md"))] for shown in shown_outputs(page(path))]


def test_an_output_belongs_to_the_last_command_of_its_section():
    markdown = "```sh\nls\ndate\n```\nIt [printed](a.txt):\n```\nMonday\n```\n```sh\npwd\n```\n## Next\n```\nother\n```\n"
    assert shown_outputs(markdown) == [("date", "a.txt", ["Monday"])]
    assert {path.name for path, _ in SHOWN} >= {"README.md", "sizing.md"}


@pytest.mark.parametrize(("path", "shown"), SHOWN, ids=[f"{path.stem}-{shown.command.split()[1]}" for path, shown in SHOWN])
def test_a_shown_output_is_that_of_its_command(optimized_binary, folder, path, shown):
    """A measurement differs in each run. Its first line names the load, and its figures must be those of a stored run of that command."""
    printed = run_in_bash([with_short_load(shown.command)], optimized_binary, folder).stdout.splitlines()
    if shown.stored:
        assert shown.lines[0] in printed
        stored = path.parent / shown.stored
        assert shown.command.partition(" --out ")[0] in stored.with_name("report.html").read_text()
        printed = stored.read_text().splitlines()
    assert [line for line in shown.lines if line not in printed] == [], printed


def test_only_marked_blocks_and_builds_are_left_out():
    markdown = "```sh\n# Not tested: needs Docker.\ndocker ps\n```\n```text\noutput\n```\n"
    markdown += "```sh\ncargo install x\nls \\\n-l\ncorelog broker -x\n```\n"
    assert commands(markdown) == ["ls -l", "in_other_terminal corelog broker -x"]


def test_a_failing_command_fails_its_page(binary, folder):
    with pytest.raises(AssertionError, match="failed: corelog topic no-such-command"):
        run_in_bash(["corelog topic no-such-command", "true"], binary, folder)


def test_the_readme_works_with_short_benchmarks(optimized_binary, folder):
    lines = commands(page("README.md"))
    assert any(line.startswith("corelog-perf ") for line in lines), lines
    run_in_bash([START_OTHER_SIDE, *map(with_short_load, lines)], optimized_binary, folder)
    has((folder / "decision.html").read_text(), "kafka", "corelog", "per month")


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(1800)
def test_the_readme_works_with_its_full_benchmarks(optimized_binary, folder):
    run_in_bash([START_OTHER_SIDE, *commands(page("README.md"))], optimized_binary, folder)


def test_the_secured_test_cluster_serves_kcat_and_its_console(optimized_binary, folder):
    lines = commands(page("docs/security.md").partition(SECURITY_STEPS)[0])
    login = '--cacert corelog-cluster/security/ca.crt --user "$(tr = : < corelog-cluster/security/users.properties)"'
    done = run_in_bash([*lines, f"curl -sS --fail {login} https://127.0.0.1:9094/api/overview"], optimized_binary, folder)
    has(done.stdout, r'(?s)Metadata for all topics.*"verdict"')


def test_the_security_steps_give_a_secured_cluster(optimized_binary, folder):
    lines = commands(page("docs/security.md").partition(SECURITY_STEPS)[2])
    # The page shows the groups on one node's console. Every node's console must show them.
    (groups,) = (line for line in lines if line.endswith("19641/api/groups"))
    lines += [f"echo; {groups.replace('19641', f'1964{node}')}" for node in (1, 2, 3)]
    metrics = groups.replace("19641/api/groups", "1964{1,2,3}/metrics")
    metrics = metrics.replace("--config shop.curlrc", '--user "admin:$(cat admin.password)"')
    lines.append(f"echo; for _ in {{1..30}}; do {metrics} | grep ^corelog_consumer_group_lag_records && break; sleep 1; done")
    done = run_in_bash(lines, optimized_binary, folder)
    has(done.stdout, "(?m)^first order$")
    has(done.stderr, "TOPIC_AUTHORIZATION_FAILED(.|\n)*requires a SASL login")
    consoles = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{") and line.endswith("}")][-3:]
    assert [[(row["group"], row["lag"]) for row in console["groups"]["rows"]] for console in consoles] == [[("shop", 1)]] * 3, consoles
    has(done.stdout, '(?m)^corelog_consumer_group_lag_records{group="shop",topic="orders"} 1$')
    has((folder / "node-1.broker.log").read_text(), "console on https://")


@pytest.mark.long
def test_the_install_page_gives_a_broker_and_man_pages(optimized_binary, folder):
    done = run_in_bash(commands(page("docs/install.md")), optimized_binary, folder)
    has(done.stdout, r"(?m)^\d:0 customer-1=first payment$")
    assert (folder / ".local/share/man/man1/corelog.1").is_file()


@pytest.mark.long
def test_the_configuration_page_changes_a_topic(optimized_binary, folder):
    lines = [START_BROKER, "corelog topic create orders", *commands(page("docs/configuration.md")), "corelog topic describe orders"]
    has(run_in_bash(lines, optimized_binary, folder).stdout, r"(?s)log\.dirs.*retention\.ms\W+86400000")


@pytest.mark.long
def test_the_tiered_storage_page_reads_evicted_records(optimized_binary: str, folder: pathlib.Path) -> None:
    done = run_in_bash(commands(page("docs/tiered-storage.md")), optimized_binary, folder)
    has(done.stdout, r"LOCAL START.*\n +0 +1000 +0 B", r"(?m)^1000$")


@pytest.mark.long
def test_the_schema_registry_page_decodes_a_record(optimized_binary: str, folder: pathlib.Path) -> None:
    has(run_in_bash(commands(page("docs/schema-registry.md")), optimized_binary, folder).stdout, r'(?m)^{"cents":250}$')


@pytest.mark.long
def test_the_share_groups_page_delivers_each_job_once(optimized_binary: str, folder: pathlib.Path) -> None:
    done = run_in_bash([START_BROKER, *commands(page("docs/share-groups.md"))], optimized_binary, folder)
    assert [line for line in done.stdout.splitlines() if line.isdigit()] == list("123456"), done.stdout


def test_the_chart_shows_the_stored_report() -> None:
    (line,) = commands(page("results/README.md"))
    command, chart = line.split(" > ")
    assert subprocess.check_output(["bash", "-c", command], cwd=CHECKOUT, text=True) == page(chart), f"run: {line}"


@pytest.mark.long
def test_the_cluster_page_restarts_every_node_and_replaces_one(optimized_binary, folder):
    lines = [*commands(page("docs/cluster.md")), "corelog cluster health --wait --timeout 1m"]
    has(run_in_bash(lines, optimized_binary, folder).stdout, r"healthy: 3 of 3 brokers.*\n\Z")
    for node in (1, 2, 3):
        assert (folder / f"corelog-cluster/node-{node}/broker.log").read_text().count("ready: ") == 2, f"node {node}"


@pytest.mark.long
def test_the_monitoring_page_reads_the_console_and_the_metrics(optimized_binary, folder):
    done = run_in_bash([START_BROKER, *commands(page("docs/monitoring.md"))], optimized_binary, folder)
    has(done.stdout, r'(?s)"verdict".*"page_count".*corelog_under_replicated_partitions 0')


@pytest.mark.long
def test_the_runbook_finds_a_hot_key_and_a_duplicate(optimized_binary, folder):
    scene = [
        "scripts/cluster start ./corelog-cluster 3",
        "corelog topic create clicks --partitions 8",
        "corelog topic create payments",
        "for id in 2 3; do corelog config alter --broker $id --set hot.keys.visible=true; done",
        "seq 100 | sed s/^/celebrity:/ | corelog produce clicks --key-separator :",
        "(seq 1300; echo 17) | sed 's/.*/order-&:paid/' | corelog produce payments --key-separator :",
    ]
    done = run_in_bash([*scene, *commands(page("docs/operations.md"))], optimized_binary, folder)
    has(done.stdout, r"(?s)celebrity.*\n0:16\n0:1300\n.*1200")
