"""What scripts/kubernetes-perf checks, and which local files it copies to its coordinator."""

import io
import pathlib
import runpy
import tarfile

import pytest
from harness.suite import CHECKOUT

SCRIPT = runpy.run_path(str(CHECKOUT / "scripts/kubernetes-perf"))


@pytest.fixture
def upload(tmp_path, monkeypatch):
    """Writes the local files, and returns the pod's command. The working directory is then that of the pod."""

    def run(files, *command):
        for name, text in files.items():
            (path := tmp_path / "local" / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        monkeypatch.chdir(tmp_path / "local")
        rewritten, archive = SCRIPT["with_uploads"](list(command))
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            tar.extractall(tmp_path / "pod", filter="data")
        monkeypatch.chdir(tmp_path / "pod")
        return rewritten

    return run


@pytest.mark.parametrize("folder", ["", "omb/", "omb/workloads/"])
@pytest.mark.parametrize("value", ['"payload/1Kb.data"', "payload/1Kb.data # 1 KiB"])
def test_a_workload_comes_with_its_payload_file(upload, folder, value):
    files = {"omb/workloads/own.yaml": f"payloadFile: {value}\ntopics: 1\n", f"{folder}payload/1Kb.data": "bytes"}
    _, workload = upload(files, "run", "omb/workloads/own.yaml")
    payload, topics = pathlib.Path(workload).read_text().splitlines()
    assert pathlib.Path(payload.split()[1]).read_text() == "bytes" and topics == "topics: 1"


def test_only_the_flags_for_earlier_reports_upload_a_directory(upload):
    command = upload({"costs/report.json": "{}"}, "reproduce", "--unit-costs", "costs", "--full-load-from=costs/", "--name", "costs")
    for directory in (command[2], command[3].partition("=")[2]):
        assert pathlib.Path(directory, "report.json").read_text() == "{}"
    assert command[4:] == ["--name", "costs"]


def test_the_workers_accept_the_topics_that_the_command_names():
    command = ["run", "--topic", "a", "--topic-config=b=c", "--topics", "2", "--topic-prefix=d-"]
    assert SCRIPT["topic_flags"](command) == ["--topic=a", "--topic=d-"]


@pytest.mark.parametrize("subcommand", ["unit-costs", "reproduce"])
def test_only_run_works_without_the_brokers_metrics(subcommand):
    SCRIPT["check_metrics"]({"broker_metrics": []}, ["run"])
    SCRIPT["check_metrics"]({"broker_metrics": ["http://broker:9644"]}, [subcommand])
    with pytest.raises(SCRIPT["Failure"], match=r"admin\.security\.protocol"):
        SCRIPT["check_metrics"]({"broker_metrics": []}, [subcommand])
