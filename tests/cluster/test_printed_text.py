"""What the command line and the console print: commands that work when pasted, escaped names, and disk usage."""

import json
import os
import re
import subprocess

import pytest
from confluent_kafka import Producer
from harness.command_line import CHECK_FAILED, REFUSED, CommandLine
from harness.local_cluster import WAIT_S, until
from harness.ports import reserve

SETTINGS = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "log.journal.bytes=4194304"]
GROUP = "-a\x1b[2J\x9b\u202e\nforged"
PASSWORD = "not-for-print"


def shell(cluster, line, code=0, cwd=None, **variables):
    """Runs a line as a user would paste it. The default cluster is a closed port of this test."""
    path = f"{os.path.dirname(cluster.binary)}:{os.environ['PATH']}"
    environment = {"PATH": path, "CORELOG_BOOTSTRAP": cluster.closed_address, **variables}
    command = ["sh", "-c", line]
    done = subprocess.run(command, env=environment, cwd=cwd, capture_output=True, encoding="utf-8", timeout=2 * WAIT_S, check=False)
    assert code in (None, done.returncode), f"{line} exited with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def start(start_cluster, count, *settings, **options):
    cluster = start_cluster(count, [*SETTINGS, *settings], **options)
    cluster.closed_address = f"127.0.0.1:{reserve(1)[0]}"
    return cluster


def commands(report, subcommand):
    return [remedy["command"] for problem in report["problems"] for remedy in problem["remedies"] if subcommand in remedy["command"]]


@pytest.mark.long
def test_pasted_remedies_reach_their_cluster_with_its_login(start_cluster, folder):
    cluster = start(start_cluster, 3, "sasl.enabled.mechanisms=SCRAM-SHA-512", sasl=True)
    cli = CommandLine(cluster)
    (folder / "ann's password").write_text(PASSWORD)
    shell(cluster, f"corelog user create -b {cluster.bootstrap} --password-file ann* -- -ann", cwd=folder)
    shell(cluster, f"corelog topic create -b {cluster.bootstrap} -p 1 -r 3 --set min.insync.replicas=3 -- -orders")
    cluster.script("stop", 3)
    login = f"-b {cluster.sasl_bootstrap} --sasl-username=-ann"

    def of_command_line(flags, **variables):
        line = f"corelog cluster health --json {login} {flags} 2>/dev/null"
        said = shell(cluster, line, None, folder, **variables)
        assert PASSWORD not in said
        return said and commands(json.loads(said), "config alter")

    def of_console():
        return commands(json.loads(cluster.page(1, "/api/overview")), "config alter")

    def configured():
        return shell(cluster, f"corelog config describe --topic=-orders -b {cluster.bootstrap}")

    for printed, variables in (
        (lambda: of_command_line("--sasl-password-file ann*"), {}),
        (lambda: of_command_line("", CORELOG_SASL_PASSWORD=PASSWORD), {"CORELOG_SASL_PASSWORD": PASSWORD}),
        (of_console, {}),
    ):
        [command] = until("a remedy is printed", printed)
        shell(cluster, command, **variables)
        until("the remedy has taken effect", lambda: re.search(r"min.insync.replicas\W+2", configured()))
        cli.run("config alter --topic=-orders --set min.insync.replicas=3")

    refusal = shell(cluster, f"corelog cluster unregister 3 {login} --sasl-password-file ann*", REFUSED, folder)
    assert "cannot drain broker 3" in shell(cluster, re.search("`(.*)`", refusal)[1], REFUSED)
    refusal = shell(cluster, f"corelog user create -b {cluster.bootstrap} -- -ann </dev/null", REFUSED)
    shell(cluster, "echo other | " + re.search("`(.*)`", refusal)[1])

    # Each node's row, whether measured or reported by another broker, agrees with the summary and with df.
    def disks():
        page = json.loads(cluster.page(1, "/api/overview"))
        rows = [node["broker"]["disk"] for node in page["nodes"][:2]]
        return all(rows) and [page["this_node"]["disk_used_ratio"], *(row["used_ratio"] for row in rows)]

    def df_ratio():
        used, free = map(int, shell(cluster, "df --output=used,avail .", cwd=folder).split()[-2:])
        return used / (used + free)

    until("the disk usage equals that of df", lambda: (ratios := disks()) and all(abs(ratio - df_ratio()) < 0.005 for ratio in ratios))


def test_names_are_escaped_and_a_topic_may_start_with_a_hyphen(start_cluster):
    cluster = start(start_cluster, 1)

    def corelog(line, code=0):
        return shell(cluster, line, code, CORELOG_BOOTSTRAP=cluster.bootstrap, GROUP=GROUP)

    assert '"note"' in corelog("""echo '{"key":"k","value":"v","note":"x"}' | corelog produce --json --create -- -orders""")
    report = CommandLine(cluster).json("cluster health --can-stop 1", code=CHECK_FAILED)
    [add_replica] = commands(report, "topic alter")
    assert "-orders" in shell(cluster, add_replica, REFUSED)

    said = [
        corelog('corelog group describe -- "$GROUP"', REFUSED),
        corelog('corelog group delete -- "$GROUP"', REFUSED),
        corelog('corelog group reset-offsets --all-topics --to-latest -- "$GROUP"'),
        corelog('corelog transaction describe -- "$GROUP"', REFUSED),
        corelog('corelog topic describe -- "$GROUP"', REFUSED),
    ]
    corelog('corelog consume --until-end --group="$GROUP" -- -orders')
    said += [corelog("corelog group list"), corelog('corelog group describe -- "$GROUP"'), corelog("corelog group list --json")]
    assert json.loads(said[-1])[0]["group"] == GROUP
    for text in (*said, cluster.path(1, "broker.log").read_text()):
        assert not re.search("[\x1b\x9b\u202e]|\nforged", text), text
    assert all("forged" in text for text in said), said
    assert "\x9b" not in corelog('corelog group list "x$GROUP"', 2)


def test_consume_escapes_control_codes_on_a_terminal_and_keeps_them_in_a_pipe(start_cluster):
    cli = CommandLine(start(start_cluster, 1))
    cli.create_topic("t", "-p 1")
    text = "\x1b[2J\x9b\u202e\r\tü".encode() + b"\x9b"
    producer = Producer({"bootstrap.servers": cli.cluster.bootstrap})
    producer.produce("t", key=text, value=text, headers=[("\x1b", text)])
    assert producer.flush(WAIT_S) == 0
    command = cli.command("consume t --until-end --format %k|%v|%h")
    assert subprocess.check_output(command, timeout=WAIT_S) == b"%s|%s|\x1b=%s\n" % (text, text, text)
    screen, terminal = os.openpty()
    with open(screen, "rb", buffering=0) as shown, open(terminal, "wb") as out:
        subprocess.run(command, stdout=out, timeout=WAIT_S, check=True)
        escaped = r"\u{1b}[2J\u{9b}\u{202e}\r" + "\tü" + r"\x9b"
        assert shown.readline().decode() == rf"{escaped}|{escaped}|\u{{1b}}={escaped}" + "\r\n"
