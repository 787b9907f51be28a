"""The test peers install on distributions that lack a package or have an old default JDK. Stubs stand in for the package tools."""

import os
import re
import shutil
import subprocess

import pytest
from harness.suite import CHECKOUT

PRELUDE = f"""
source '{CHECKOUT}/scripts/system_packages.sh'
say() {{ :; }}; fail() {{ echo "$*" >&2; exit 1; }}; sleep() {{ :; }}
"""


def make_jdk(home, version, reported_home):
    (home / "bin").mkdir(parents=True)
    for name in ("java", "javac"):
        (home / "bin" / name).write_text(f"#!/bin/sh\necho '    java.home = {reported_home}' >&2\necho {name} {version}\n")
        (home / "bin" / name).chmod(0o755)


def shell(folder, tool, installer, script):
    """`installer` gets the command that would run as root."""
    for path in ("bin", "lib/jvm"):
        (folder / path).mkdir(parents=True)
    for name in ("sed", "mv"):
        (folder / "bin" / name).symlink_to(shutil.which(name))
    stubs = f'{tool}() {{ :; }}; as_root() {{ echo "$*" >>calls; {installer}; }}'
    variables = {"PATH": f"{folder}/bin:{folder}/default/bin", "JVM_DIRECTORY": f"{folder}/lib"}
    command = [shutil.which("bash"), "-euo", "pipefail", "-c", f"{PRELUDE}\n{stubs}\n{script}"]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True)


@pytest.mark.parametrize(
    ("tool", "package", "version"),
    [
        ("dnf", "java-25-devel", "25"),
        ("dnf", "java-devel", "29.0.1"),
        ("apt-get", "openjdk-25-jdk-headless", "25.0.3"),
        ("zypper", "java-25-openjdk-devel", "25.0.1"),
        ("pacman", "jdk-openjdk", "26"),
    ],
)
def test_the_only_jdk_that_a_distribution_offers_is_used_although_the_default_is_older(folder, tool, package, version):
    make_jdk(folder / "default", "11.0.25", folder / "default")
    make_jdk(folder / "offered/new", version, folder / "lib/jvm/new")
    installer = f"[[ $* == *update ]] || {{ [[ ${{*: -1}} == {package} ]] && mv offered/new lib/jvm/; }}"
    done = shell(folder, tool, installer, "need_jdk; find_jdk")
    assert (done.returncode, done.stdout) == (0, f"{folder}/lib/jvm/new\n"), done.stderr


@pytest.mark.parametrize(("version", "code"), [("1.8.0_452", 1), ("21", 1), ("25", 0), ("27-ea", 0)])
def test_any_installed_jdk_from_25_on_is_enough(folder, version, code):
    make_jdk(folder / "default", version, folder / "default")
    done = shell(folder, "dnf", "false", "need_jdk")
    assert (done.returncode, (folder / "calls").exists(), "set JAVA_HOME" in done.stderr) == (code, bool(code), bool(code))


def test_old_kafka_gets_java_17_although_the_default_is_newer(folder):
    make_jdk(folder / "default", "25.0.1", folder / "default")
    make_jdk(folder / "offered", "17.0.15", folder / "lib/jvm/old")
    script = "find_jdk_between 17 17 || echo none; mv offered lib/jvm/old; find_jdk_between 17 17; find_jdk"
    done = shell(folder, "dnf", "false", script)
    assert done.stdout.split() == ["none", f"{folder}/lib/jvm/old", f"{folder}/default"], done.stderr


@pytest.mark.parametrize(("database", "upgrades"), [("fresh", 0), ("stale", 1)])
def test_pacman_refreshes_only_a_stale_database_and_never_without_the_upgrade(folder, database, upgrades):
    installer = "if [[ $* == *--refresh* ]]; then database=fresh; else [[ $database == fresh ]]; fi"
    done = shell(folder, "pacman", installer, f"database={database}; install_packages maven; install_packages npm")
    refreshes = [call for call in (folder / "calls").read_text().splitlines() if "--refresh" in call]
    assert done.returncode == 0 and ["--sysupgrade" in call for call in refreshes] == [True] * upgrades


@pytest.mark.parametrize("choice", ["JAVA_HOME=$PWD/new", "PATH=$PWD/new/bin:$PATH"])
def test_another_jdk_can_be_chosen_after_the_first_run(folder, choice):
    make_jdk(folder / "default", "25", folder / "default")
    make_jdk(folder / "new", "26", folder / "new")
    (folder / ".cache").mkdir()
    (folder / ".cache/jdk").symlink_to(folder / "default")
    done = shell(folder, "dnf", "false", f"{choice}; PATH=$PWD/.cache/jdk/bin:$PATH; find_jdk")
    assert done.stdout == f"{folder}/new\n", done.stderr


def test_a_newer_go_is_fetched_although_the_distribution_turns_the_checksum_database_off(folder):
    (folder / "go.env").write_text("GOPROXY=direct\nGOSUMDB=off\n")
    (folder / "go").write_text(f'#!/bin/sh\n[ "$1" != env ] || exec echo {folder}\necho "database: $GOSUMDB" >&2; exit 1\n')
    (folder / "go").chmod(0o755)
    [install_go] = re.findall(r"^install_go\(\) {.*?^}", (CHECKOUT / "scripts/install-test-peers").read_text(), re.MULTILINE | re.DOTALL)
    script = f"{PRELUDE}\n{install_go}\ngo_is_new_enough() {{ false; }}; cache=$PWD GO_VERSION_MIN=1.27.0; install_go"
    variables = {"PATH": f"{folder}:{os.defpath}", "TMPDIR": str(folder)}
    done = subprocess.run(["bash", "-euc", script], cwd=folder, env=variables, capture_output=True, text=True)
    assert "database: sum.golang.org" in done.stderr
