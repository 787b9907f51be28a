"""The program that pauses one benchmarked broker and resumes the other."""

import os
import subprocess
import types

import psutil
from bench import turns


def test_a_broker_is_paused_only_after_it_has_deleted_its_topic(tmp_path, monkeypatch):
    data = tmp_path / "the data"
    data.mkdir()
    for number in range(3):
        (data / f"topic-{number}.0-delete").mkdir()
    brokers = {name: psutil.Popen(["sleep", "600"]) for name in ("first", "second")}
    # Each wait of the switch lets the first broker delete one partition, unless that broker is paused.
    is_paused = f"grep -q '^State:.T' /proc/{brokers['first'].pid}/status"
    for name, text in {"sleep": f"{is_paused} || find '{data}' -mindepth 1 -delete -quit", "sync": ""}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    try:
        started = [types.SimpleNamespace(name=name, pids=[broker.pid]) for name, broker in brokers.items()]
        turns.write_switch(tmp_path / "switch", started, data=data)
        subprocess.run([tmp_path / "switch", "second"], check=True)
        assert not list(data.iterdir())
        assert os.WIFSTOPPED(os.waitpid(brokers["first"].pid, os.WUNTRACED)[1])
    finally:
        for broker in brokers.values():
            broker.kill()
            broker.wait()
