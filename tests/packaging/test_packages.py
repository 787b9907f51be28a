"""The contents of both packages, and the broker that the systemd unit starts."""

import gzip
import json
import re
import shlex
import shutil
import tarfile
from pathlib import Path

import pytest
from harness.ports import reserve
from installation import NO_BASELINE, SHORT_RUN, SMALL_JOURNAL, Installation, await_ready, background, run, stop_cleanly

pytestmark = [pytest.mark.early, pytest.mark.xdist_group("packaging")]

UNIT = "lib/systemd/system/corelog.service"
MONITORING = Path(__file__).resolve().parents[2] / "packaging/monitoring"


def unit_values(path: Path) -> dict[str, str]:
    return dict(re.findall(r"^(\w+)=(.*)$", path.read_text(), re.MULTILINE))


def test_both_packages_have_stripped_programs_completions_and_a_man_page_per_command(installed: Installation) -> None:
    for prefix, zsh in ((installed.root / "usr", "vendor-completions"), (installed.prefix, "site-functions")):
        for name in ("corelog", "corelog-perf"):
            program, share = prefix / "bin" / name, prefix / "share"
            assert not re.search(r"\.symtab|\.debug_info", run("readelf", "--sections", "--wide", program))
            run("bash", "-c", f"source {share}/bash-completion/completions/{name} && complete -p {name}")
            assert (share / f"zsh/{zsh}/_{name}").read_text().startswith(f"#compdef {name}")
            assert f"complete -c {name}" in (share / f"fish/vendor_completions.d/{name}.fish").read_text()
            listed = run(program, "--help").partition("Commands:\n")[2].partition("\n\n")[0]
            commands = set(re.findall(r"^  (\S+)", listed, re.MULTILINE)) - {"help"}
            assert "man-pages" in commands
            for page in (name, *(f"{name}-{command}" for command in commands)):
                assert f".TH {page} 1".encode() in gzip.decompress((share / f"man/man1/{page}.1.gz").read_bytes())
    assert unit_values(installed.prefix / UNIT)["ExecStart"].startswith("/usr/local/bin/corelog ")
    assert (installed.prefix / "share/corelog/server.properties").is_file()


def test_both_packages_have_the_files_for_prometheus_and_grafana(installed: Installation) -> None:
    for prefix in (installed.root / "usr", installed.prefix):
        run("diff", "--recursive", "--exclude=README.md", MONITORING, prefix / "share/corelog/monitoring")


def test_packaged_files_belong_to_root_and_only_root_can_write_them(installed: Installation) -> None:
    with tarfile.open(installed.tarball) as tarball:
        for member in tarball:
            modes = (0o640,) if member.name.endswith("/server.properties") else (0o644, 0o755)
            assert member.uid == 0 and member.mode in modes, member
    for line in run("dpkg-deb", "--contents", installed.deb).splitlines():
        modes = "-rw-r-----" if line.endswith("/server.properties") else "-rw-r--r--|[-d]rwxr-xr-x"
        assert re.match(f"({modes}) root/root ", line), line
    assert re.match(r"libc6 \(>= 2\.\d+", run("dpkg-deb", "--field", installed.deb, "Depends"))
    assert "ca-certificates" in run("dpkg-deb", "--field", installed.deb, "Depends").strip().split(", ")
    assert run("dpkg-deb", "--info", installed.deb, "conffiles") == "/etc/corelog/server.properties\n/etc/needrestart/conf.d/corelog.conf\n"


def test_installing_creates_the_user_and_neither_starts_nor_stops_a_broker(installed: Installation) -> None:
    """The maintainer scripts find only stubs on PATH, so they cannot change this machine."""
    home = installed.new_home()
    run("dpkg-deb", "--control", installed.deb, home / "control")

    def calls(script: str, *arguments: str, has_user: bool) -> list[str]:
        for stub in ("getent", "groupadd", "useradd", "systemctl"):
            code = 2 if stub == "getent" and not has_user else 0
            (home / stub).write_text(f'#!/bin/sh\necho "call {stub} $*" >&2\nexit {code}\n')
            (home / stub).chmod(0o755)
        said = run(home / "control" / script, *arguments, **installed.as_user(home, PATH=str(home), DPKG_ROOT=str(home)))
        return [call for call in re.findall(r"^call (.*)", said, re.MULTILINE) if not re.match("getent|systemctl daemon-reload", call)]

    group, user = calls("postinst", "configure", has_user=False)
    unit = unit_values(installed.root / "usr" / UNIT)
    assert group == f"groupadd --system {unit['Group']}" and re.fullmatch(f"useradd --system .* {unit['User']}", user)
    assert calls("prerm", "upgrade", "2", has_user=True) == calls("postinst", "configure", "1", has_user=True) == []
    assert calls("postrm", "purge", has_user=True) == []


def test_an_upgrade_closes_a_world_readable_config_and_keeps_a_stricter_or_registered_mode(installed: Installation) -> None:
    home = installed.new_home()
    run("dpkg-deb", "--control", installed.deb, home / "control")
    (home / "etc/corelog").mkdir(parents=True)
    files = [home / "etc/corelog" / name for name in ("server.properties", "server.properties.dpkg-old")]
    for tool in ("find", "chmod"):
        (home / tool).symlink_to(shutil.which(tool) or tool)
    for before, is_registered, after in ((0o644, False, 0o640), (0o666, False, 0o640), (0o600, False, 0o600), (0o644, True, 0o644)):
        for stub, code in (("getent", 0), ("systemctl", 0), ("chgrp", 0), ("dpkg-statoverride", 0 if is_registered else 1)):
            (home / stub).write_text(f'#!/bin/sh\necho "call {stub} $*" >&2\nexit {code}\n')
            (home / stub).chmod(0o755)
        for file in files:
            file.touch()
            file.chmod(before)
        said = run(home / "control/postinst", "configure", "1", env={"PATH": str(home), "DPKG_ROOT": str(home)})
        assert [file.stat().st_mode & 0o777 for file in files] == [after, after], said
        assert (f"call chgrp corelog {files[0]}\n" in said) == (before != after), said


def test_the_units_command_runs_a_broker_and_a_benchmark_without_root(installed: Installation) -> None:
    unit, home = unit_values(installed.root / "usr" / UNIT), installed.new_home()
    assert unit["User"] != "root" and int(unit["LimitNOFILE"]) >= 65536 and unit["LimitMEMLOCK"] == "infinity"
    assert f"\nlog.dirs=/var/lib/{unit['StateDirectory']}\n" in (installed.root / "etc/corelog/server.properties").read_text()
    command = [f"{installed.root}{word}" if word.startswith("/") else word for word in shlex.split(unit["ExecStart"])]
    client, peer, admin = (f"127.0.0.1:{port}" for port in reserve(3))
    configs = (f"listeners=PLAINTEXT://{client}", f"peer.listener={peer}", f"admin.listener={admin}", SMALL_JOURNAL)
    command += ["--data", str(home / "data"), *(f"--set={config}" for config in configs)]
    user = installed.as_user(home)
    run(*command, "--set=num.partitions=none", code=int(unit["RestartPreventExitStatus"]), **user)
    with background(command, home / "broker.log", **user) as broker:
        await_ready(broker, admin)
        assert Path(f"/proc/{broker.pid}").stat().st_uid != 0
        run("corelog-perf", "run", "--bootstrap", client, *SHORT_RUN, NO_BASELINE, "--out", "report", **user)
        report = json.loads((home / "report/report.json").read_text())
        assert report["complete"] and report["audit"]["outcome"] == "passed", report["audit"]
        stop_cleanly(broker)
