"""The steps of the playbooks that run on a host, as root: host.py STEP REQUEST, where REQUEST is JSON in base64.

Ansible's script module copies this one file, so it needs only the standard library of Python 3.9.
Before a step creates anything, it adds that to the host's record. The clean-up reads only the record, so it also undoes half a step.
"""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import errno
import fcntl
import glob
import grp
import http.client
import ipaddress
import json
import os
import pwd
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

STATE = Path("/var/lib/corelog-ansible")
RECORD, PACKAGE = STATE / "record.json", STATE / "package"
ENVIRONMENT = Path("/etc/corelog/ansible.env")
# systemd applies drop-ins in the order of their names.
DROP_IN = Path("/etc/systemd/system/corelog.service.d/zz-ansible.conf")
NEEDRESTART_CONFIG = Path("/etc/needrestart/conf.d/corelog.conf")
FSTAB = Path("/etc/fstab")
HAS_SYSTEMD = Path("/run/systemd/system").is_dir()

# These follow packaging/corelog.service.
USER = "corelog"
CONFIG = Path("/etc/corelog/server.properties")
HOME = Path("/var/lib/corelog")
STOP_WAIT_S = 180
LIMITS = {resource.RLIMIT_NOFILE: 1048576, resource.RLIMIT_MEMLOCK: resource.RLIM_INFINITY}
HIDDEN_OR_READ_ONLY = ("/home", "/root", "/run/user", "/tmp", "/var/tmp", "/usr", "/boot", "/efi", "/etc")

INSTALLED_FILES = (
    "bin/corelog",
    "bin/corelog-perf",
    "lib/systemd/system/corelog.service",
    "share/corelog",
    "share/doc/corelog",
    "share/man/man1/corelog*",
    "share/*/*/corelog*",
    "share/zsh/*/_corelog*",
)
UNIT_DIRECTORIES = ("/etc/systemd/system", "/run/systemd/system", "/run/systemd/transient", "/lib/systemd/system")
# Leaves a margin below the default log.dirs.high.watermark.
DISK_USED_MAX = 0.9
INSTALLATION_BYTES = 300e6
KILL_WAIT_S = WORKER_WAIT_S = 60
DPKG_LOCK_WAIT_S = 300
ANSWER_WAIT_S = 10
POLL_S = 0.2
# The only earlier release with which the package can share a cluster.
PREVIOUS_RELEASE = (0, 5)
FAILURE_LOG_LINES, SAVED_LOG_LINES = 20, 5000
DIRECTORIES = "data directory"


class Failure(Exception):
    pass


def split_paths(paths: str) -> list[Path]:
    return [Path(path) for path in paths.split(",")]


@dataclasses.dataclass(frozen=True)
class Request:
    action: str  # deploy, upgrade or reproduce
    run: str  # The id of a reproduction; empty for a lasting cluster.
    alone: bool
    endpoints: dict[str, str]  # A broker has kafka, peer and admin. A load machine has worker.
    bootstrap: str  # The kafka endpoints of all brokers.
    node_id: str
    data_dir: str  # One path or several, separated by commas, as is log_dir.
    log_dir: str
    metadata_dir: str  # metadata.log.dir, or empty.
    disk_bytes_min: int
    package_format: str
    package_hash: str
    config_hash: str
    peer_step: int  # How far the generated peer TLS is turned on, from 0 to 3.
    has_own_peer_certificate: bool
    health_timeout: str
    allow_stop: str
    command_config: str

    @property
    def is_broker(self) -> bool:
        return "kafka" in self.endpoints

    def with_metadata_dir(self, paths: str) -> list[Path]:
        """Adds metadata.log.dir, unless it lies in a data directory."""
        home = Path(self.metadata_dir)
        is_separate = self.metadata_dir and not set(split_paths(self.data_dir)) & {home, *home.parents}
        return [*split_paths(paths), *([home] if is_separate else [])]

    @property
    def identity(self) -> dict[str, str]:
        """What cannot change once a broker is deployed, except that it may gain and lose some of its directories."""
        addresses = {f"{name} address": endpoint for name, endpoint in self.endpoints.items()}
        directories = ",".join(map(str, self.with_metadata_dir(self.log_dir)))
        return {"node id": self.node_id, DIRECTORIES: directories, "package format": self.package_format, **addresses}

    def program(self, name: str) -> str:
        return f"{'/usr' if self.package_format == 'deb' else '/usr/local'}/bin/{name}"


@dataclasses.dataclass
class Record:
    run: str
    identity: dict[str, str]
    had_user: bool
    had_group: bool
    created: list[str] = dataclasses.field(default_factory=list)
    owners: dict[str, list[int]] = dataclasses.field(default_factory=dict)  # The earlier uid, gid and mode of a directory.
    processes: dict[str, tuple[int, str]] = dataclasses.field(default_factory=dict)  # The pid and its `birth`.
    mounts: dict[str, str] = dataclasses.field(default_factory=dict)  # The mount point that holds each data directory.
    # What the broker was last started with, and whether the cluster has been healthy since.
    package_hash: str = ""
    config_hash: str = ""
    peer_step: int = 0
    was_healthy: bool = False

    @classmethod
    def load(cls) -> Record | None:
        return cls(**json.loads(RECORD.read_text())) if RECORD.exists() else None

    @classmethod
    def of(cls, request: Request) -> Record:
        record = cls.load()
        if not record or record.run != request.run:
            raise Failure("this run has not deployed Corelog on this host")
        return record

    def save(self) -> None:
        with RECORD.with_suffix(".new").open("w") as file:
            json.dump(dataclasses.asdict(self), file)
            file.flush()
            os.fsync(file.fileno())
        os.replace(file.name, RECORD)

    def will_create(self, *paths: Path) -> None:
        absent = {str(part) for path in paths for part in (path, *path.parents) if not os.path.lexists(part)}
        self.created = sorted(absent.union(self.created))
        self.save()


def run(*command: str | Path, check: bool = True) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    if check and done.returncode != 0:
        raise Failure(f"'{' '.join(map(str, command))}' exited with {done.returncode}: {done.stdout.strip()}")
    return done.stdout


def wait_until(condition: Callable[[], bool], limit_s: float) -> bool:
    deadline_s = time.monotonic() + limit_s
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        time.sleep(POLL_S)
    return True


def dpkg(*arguments: str | Path) -> None:
    """A new machine often runs its automatic updates, which hold dpkg's lock."""
    deadline_s = time.monotonic() + DPKG_LOCK_WAIT_S
    while True:
        try:
            run("env", "LC_ALL=C", "dpkg", *arguments)
            return
        except Failure as failure:
            if "locked by another process" not in str(failure) or time.monotonic() > deadline_s:
                raise
        time.sleep(1)


def has_entry(lookup: Callable[[str], object]) -> bool:
    with contextlib.suppress(KeyError):
        return bool(lookup(USER))
    return False


def host_and_port(endpoint: str) -> tuple[str, int]:
    host, _, port = endpoint.rpartition(":")
    return host.strip("[]"), int(port)


def resolve(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Prefers IPv4, because a host's own name often has a link-local IPv6 address as well."""
    found = [ipaddress.ip_address(str(entry[4][0]).partition("%")[0]) for entry in socket.getaddrinfo(host, None)]
    return min(found, key=lambda address: address.version)


def birth(pid: int) -> str | None:
    """Distinguishes a process from any later one with its pid. None once all of its threads have exited."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    state, threads, start_ticks = fields[0], fields[17], fields[19]
    return None if (state, threads) == ("Z", "1") else f"{Path('/proc/sys/kernel/random/boot_id').read_text().strip()}/{start_ticks}"


def environment() -> dict[str, str]:
    """The variables that the playbooks have written for the broker."""
    text = ENVIRONMENT.read_text() if ENVIRONMENT.exists() else ""
    assignments = re.findall(r'^(\w+)="((?:[^"\\]|\\.)*)"$', text, re.MULTILINE | re.DOTALL)
    return {name: re.sub(r"\\(.)", r"\1", value) for name, value in assignments}


class Process:
    """A worker, or the broker of a host without systemd. Nothing restarts it after a crash or a reboot."""

    def __init__(self, record: Record, name: str) -> None:
        self.record, self.name, self.output = record, name, STATE / f"{name}.log"

    def is_running(self) -> bool:
        pid, born = self.record.processes.get(self.name, (0, ""))
        return birth(pid) == born

    def start(self, command: list[str]) -> None:
        user = pwd.getpwnam(USER)

        def in_child() -> None:
            # The child records itself, so no moment exists at which it runs unrecorded.
            self.record.processes[self.name] = (os.getpid(), birth(os.getpid()) or "")
            self.record.save()
            for kind, wanted in LIMITS.items():
                hard = resource.getrlimit(kind)[1]
                resource.setrlimit(kind, (hard, hard))
                # A container may not raise its hard limits.
                with contextlib.suppress(ValueError, OSError):
                    resource.setrlimit(kind, (wanted, wanted))
            os.umask(0o027)
            os.initgroups(USER, user.pw_gid)
            os.setgid(user.pw_gid)
            os.setuid(user.pw_uid)

        env = environment() if self.name == "broker" else {}
        with self.output.open("a") as log:
            pid = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd="/", env=env, start_new_session=True, preexec_fn=in_child
            ).pid
        self.record.processes[self.name] = (pid, birth(pid) or "")

    def _end(self, number: int, limit_s: float) -> bool:
        if self.is_running():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.record.processes[self.name][0], number)
        return wait_until(lambda: not self.is_running(), limit_s)

    def stop(self) -> None:
        if not self._end(signal.SIGTERM, STOP_WAIT_S):
            self.kill()

    def kill(self) -> None:
        if not self._end(signal.SIGKILL, KILL_WAIT_S):
            raise Failure(f"the {self.name} did not exit within {KILL_WAIT_S} s of SIGKILL")

    def log(self, lines: int) -> str:
        return run("tail", f"--lines={lines}", self.output) if self.output.exists() else ""


class Unit:
    """The broker under the package's systemd unit, which has the command."""

    def __init__(self, record: Record) -> None:
        self.is_lasting = not record.run

    def is_running(self) -> bool:
        return run("systemctl", "is-active", "corelog", check=False).split()[-1:] == ["active"]

    def start(self, _command: list[str]) -> None:
        if self.is_lasting:
            run("systemctl", "enable", "corelog")
        run("systemctl", "reset-failed", "corelog", check=False)
        run("systemctl", "start", "corelog")

    def stop(self) -> None:
        run("systemctl", "stop", "corelog")

    def kill(self) -> None:
        # These fail if the unit is not running or not installed. The stop cancels the restart that RestartSec has scheduled.
        for arguments in (["kill", "--signal=SIGKILL"], ["stop"], ["reset-failed"]):
            run("systemctl", *arguments, "corelog", check=False)
        if self.is_running():
            raise Failure("systemd did not stop the broker")

    def log(self, lines: int) -> str:
        return run("journalctl", "--unit=corelog", "--output=cat", f"--lines={lines}", check=False)


def broker_of(record: Record) -> Process | Unit:
    return Unit(record) if HAS_SYSTEMD else Process(record, "broker")


def reload_units() -> None:
    if HAS_SYSTEMD:
        run("systemctl", "daemon-reload")


def entries(folder: Path) -> list[str]:
    return sorted(set(os.listdir(folder)) - {"lost+found"}) if folder.is_dir() else []


def nearest_existing(path: Path) -> Path:
    return next(part for part in (path, *path.parents) if part.exists())


def unescaped(field: str) -> Path:
    return Path(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), field))


def mount_points(table: Path = Path("/proc/self/mounts")) -> set[Path]:
    """/etc/fstab has the same columns."""
    rows = [line.split() for line in table.read_text(errors="replace").splitlines()] if table.exists() else []
    return {unescaped(row[1]) for row in rows if len(row) > 1 and not row[0].startswith("#") and row[1].startswith("/")}


def is_filled(data: Path) -> bool:
    """A dead disk counts as empty."""
    with contextlib.suppress(OSError):
        return bool(entries(data))
    return False


def mount_of(data: Path, record: Record | None) -> Path:
    """Where the directory's disk is mounted, or should be."""
    listed, recorded = mount_points(FSTAB), {Path(record.mounts.get(str(data), "/") if record else "/")}
    # Files without the mount are leftovers below the mount point, unless the disk has left /etc/fstab or was never used.
    known = mount_points() | (listed & recorded if is_filled(data) else listed | recorded)
    return next((part for part in (data.resolve(), *data.resolve().parents) if part in known), Path("/"))


def mount_problems(request: Request, record: Record | None) -> Iterator[str]:
    """A broker that finds one of its directories notices the absence of the others itself."""
    used = split_paths(record.identity[DIRECTORIES]) if record else []
    mounted = {Path("/"), *mount_points()}
    finds_one = any(is_filled(data) and mount_of(data, record) in mounted for data in used)
    for data in request.with_metadata_dir(request.data_dir):
        mount = mount_of(data, record)
        if mount not in mounted and not (data in used and finds_one):
            yield f"the disk of {data} is not mounted; mount it at {mount}"


def mount_warnings(request: Request, record: Record | None) -> Iterator[str]:
    mounts = {mount_of(data, record) for data in request.with_metadata_dir(request.data_dir)}
    for mount in sorted(mounts - {Path("/"), *mount_points(FSTAB)}):
        yield f"{FSTAB} does not list {mount}; the broker needs that mount after a reboot"


def mount_assertions(mounts: Iterable[str]) -> str:
    """Without any of its disks, the broker would take the empty mount points for a new node's directories. One of these must hold."""
    paths = sorted(set(mounts))
    return "" if "/" in paths else "".join(f"AssertPathIsMountPoint=|{path.replace('%', '%%')}\n" for path in paths)


def space_problems(path: Path, needed_bytes: float, used_max: float, advice: str) -> Iterator[str]:
    disk = shutil.disk_usage(nearest_existing(path))
    room_bytes = max(0, used_max * (disk.used + disk.free) - disk.used)
    if room_bytes < needed_bytes:
        amounts = f"it has room for {room_bytes / 1e9:.1f} GB, but {needed_bytes / 1e9:.1f} GB are needed"
        yield f"the disk of {path} is too small: {amounts}{advice}"


def endpoint_problems(request: Request) -> Iterator[str]:
    advice = "set corelog_address to an IP address of this host that the other hosts reach"
    for host, port in map(host_and_port, request.endpoints.values()):
        try:
            address = resolve(host)
            # Debian resolves a host's own name to 127.0.1.1.
            if address.is_loopback and not request.alone:
                yield f"{host} is a loopback address here; {advice}"
                return
            socket.create_server((str(address), port), family=socket.AF_INET6 if address.version == 6 else socket.AF_INET).close()
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                yield f"cannot listen on {host}: {error.strerror}; {advice}"
                return
            yield f"port {port} is in use"


def new_directory_problems(data: Path) -> Iterator[str]:
    if any(os.path.lexists(part) and not part.is_dir() for part in (data, *data.parents)):
        yield f"the data directory {data} is not a directory"
    elif entries(data):
        yield f"the data directory {data} is not empty: it contains {entries(data)[0]}"
    if HAS_SYSTEMD and any(str(part) in HIDDEN_OR_READ_ONLY for part in (data.resolve(), *data.resolve().parents)):
        yield f"the systemd unit cannot write to {data}; set corelog_data_dir to a directory such as /srv/corelog"


def removed_directory_problems(data: Path, node_id: str) -> Iterator[str]:
    """A disk that is dead or unmounted may go."""
    with contextlib.suppress(OSError):
        if (data / "__metadata").exists():
            yield f"the data directory {data} holds the metadata log, and cannot be removed"
        elif any(re.search(r"-\d+$", name) for name in entries(data)):
            yield f"the data directory {data} still has replicas; run: corelog cluster drain {node_id} --log-dir {data} --yes"


def new_host_problems(request: Request) -> Iterator[str]:
    directories = request.with_metadata_dir(request.data_dir)
    patterns = [f"{prefix}/{name}" for prefix in ("/usr", "/usr/local") for name in INSTALLED_FILES]
    # Certificates next to the config, and drop-ins of the unit, are preparations and no installation.
    patterns += [str(CONFIG), "/var/lib/dpkg/info/corelog.list"]
    # Later steps stop and kill the unit by its name, wherever it is defined.
    patterns += [f"{folder}/corelog.service" for folder in UNIT_DIRECTORIES]
    found = [path for pattern in patterns for path in glob.glob(pattern)]
    if request.is_broker and entries(HOME) and all(HOME not in (data, *data.parents) for data in directories):
        found.append(str(HOME))
    if found:
        yield f"Corelog is already installed, and not by these playbooks: {found[0]} exists"
    if request.package_format == "deb" and not shutil.which("dpkg"):
        yield "dpkg is missing; use the tarball"
    yield from space_problems(Path("/usr"), INSTALLATION_BYTES, 1, "")
    if not request.is_broker:
        return
    for data in directories:
        yield from new_directory_problems(data)
    advice = "; lower --rate or --minutes, or set corelog_data_dir" if request.run else "; see corelog_disk_bytes_min"
    paths = split_paths(request.data_dir)
    devices = [nearest_existing(data).stat().st_dev for data in paths]
    for device, data in {device: paths[index] for index, device in enumerate(devices)}.items():
        yield from space_problems(data, request.disk_bytes_min * devices.count(device) / len(paths), DISK_USED_MAX, advice)


def release_problems(version: str) -> Iterator[str]:
    if (found := re.search(r"(\d+)\.(\d+)\.\d+", version)) and (int(found[1]), int(found[2])) < PREVIOUS_RELEASE:
        previous = "{}.{}.0".format(*PREVIOUS_RELEASE)
        yield f"Corelog {found[0]} is too old for a rolling upgrade; first upgrade with the package and the playbooks of {previous}"


def deployed_host_problems(request: Request, record: Record, is_running: bool) -> Iterator[str]:
    if record.run:
        yield "another reproduction uses this host; if it has ended, run scripts/machines clean"
    elif request.run:
        yield "Corelog is already installed: this host belongs to a deployed cluster"
    else:
        old, new = (set(split_paths(identity[DIRECTORIES])) for identity in (record.identity, request.identity))
        for name, value in request.identity.items():
            if name == DIRECTORIES and old & new:
                for data in sorted(new - old):
                    yield from new_directory_problems(data)
                for data in sorted(old - new):
                    yield from removed_directory_problems(data, request.node_id)
            elif record.identity[name] != value:
                yield f"the {name} cannot change from {record.identity[name]} to {value}"
        if request.action == "deploy" and record.package_hash not in ("", request.package_hash):
            yield "another package is installed; deploy with that package, or upgrade"
        if record.peer_step > 1 and not (request.peer_step or request.has_own_peer_certificate or request.alone):
            yield (
                "corelog_configs would drop the generated peer certificate, which the other brokers expect; to take it over, copy "
                "peer.security.protocol and listener.name.peer.* from /etc/corelog/server.properties into corelog_configs"
            )
        # After a failed restart, the next upgrade continues with that broker.
        if request.action == "upgrade" and not is_running and record.was_healthy:
            yield "the broker is not running; start it before the upgrade"
        if request.action == "upgrade" and is_running:
            yield from release_problems(run(request.program("corelog"), "--version", check=False))


def inspect(request: Request) -> None:
    record = Record.load()
    is_running = record is not None and broker_of(record).is_running()
    if record:
        problems = list(deployed_host_problems(request, record, is_running))
    elif request.action == "upgrade":
        problems = ["these playbooks have not deployed a broker on this host"]
    else:
        problems = list(new_host_problems(request))
    if not is_running:
        problems += endpoint_problems(request)
    if request.is_broker:
        problems += mount_problems(request, record)
    warnings = list(mount_warnings(request, record)) if request.is_broker and HAS_SYSTEMD and not request.run else []
    is_current = record is not None and (record.package_hash, record.config_hash) == (request.package_hash, request.config_hash)
    was_healthy = record is not None and record.was_healthy
    state = {"deployed": record is not None, "running": is_running, "current": is_current, "was_healthy": was_healthy}
    print(json.dumps({"problems": problems, "warnings": warnings, **state}))


@contextlib.contextmanager
def locked() -> Iterator[None]:
    """Makes a clean-up wait for a step that is still running, and makes two runs claim a host one after the other."""
    descriptor = os.open(STATE.parent, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


@locked()
def claim(request: Request) -> None:
    if RECORD.exists():
        record = Record.of(request)
    else:
        if problems := list(new_host_problems(request)):
            raise Failure(f"the host has changed since the check: {problems[0]}")
        STATE.mkdir(mode=0o700, exist_ok=True)
        record = Record(request.run, request.identity, has_entry(pwd.getpwnam), has_entry(grp.getgrnam))
    record.was_healthy = False
    record.save()


def configure_service(request: Request, record: Record) -> None:
    record.mounts = {str(data): str(mount_of(data, record)) for data in split_paths(request.identity[DIRECTORIES])}
    record.will_create(ENVIRONMENT)
    # The Debian package installs this file itself.
    needrestart = Path("/usr/local/share/corelog/needrestart.conf")
    if request.package_format == "tarball" and needrestart.exists() and not NEEDRESTART_CONFIG.exists():
        record.will_create(NEEDRESTART_CONFIG)
        NEEDRESTART_CONFIG.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(needrestart, NEEDRESTART_CONFIG)
    if HAS_SYSTEMD:
        record.will_create(DROP_IN)
        DROP_IN.parent.mkdir(exist_ok=True)
        # The broker waits for its mounts but does not require them, so it starts with a dead disk. RequiresMountsFor would prevent that.
        paths = {part for data in map(Path, [*record.mounts, *record.mounts.values()]) for part in (data, *data.parents)}
        mounts = " ".join(run("systemd-escape", "--path", "--suffix=mount", *sorted(paths)).split())
        unit = f"[Unit]\nAfter={mounts}\n{mount_assertions(record.mounts.values())}"
        # In a reproduction, a restart would hide a crash.
        DROP_IN.write_text(f"{unit}[Service]\nEnvironmentFile={ENVIRONMENT}\n" + ("Restart=no\n" if request.run else ""))
        reload_units()


@locked()
def install(request: Request) -> None:
    record = Record.of(request)
    record.will_create(CONFIG)
    if request.package_format == "deb":
        dpkg("--force-confold", "--install", PACKAGE)
    else:
        with tarfile.open(PACKAGE) as archive:
            record.will_create(*(Path("/usr/local", *Path(name).parts[1:]) for name in archive.getnames()))
        run("tar", "-xf", PACKAGE, "-C", "/usr/local", "--strip-components=1", "--no-overwrite-dir", "--keep-directory-symlink")
        if not has_entry(grp.getgrnam):
            run("groupadd", "--system", USER)
        if not has_entry(pwd.getpwnam):
            run("useradd", "--system", "--gid", USER, "--home-dir", HOME, "--no-create-home", "--shell", "/usr/sbin/nologin", USER)
        reload_units()
    PACKAGE.unlink()
    if not request.is_broker:
        return
    CONFIG.parent.mkdir(exist_ok=True)
    configure_service(request, record)
    # systemd would create HOME, or change its owner, without a record.
    used = split_paths(record.identity[DIRECTORIES]) if record.package_hash else []
    for folder in (HOME, *split_paths(request.data_dir), *split_paths(request.identity[DIRECTORIES])):
        # One of several disks may be dead or unmounted.
        if len(used) > 1 and folder in used:
            continue
        if folder.exists() and str(folder) not in record.created:
            status = folder.stat()
            record.owners.setdefault(str(folder), [status.st_uid, status.st_gid, status.st_mode & 0o7777])
        record.will_create(folder)
        folder.mkdir(mode=0o750, parents=True, exist_ok=True)
        shutil.chown(folder, USER, USER)
    record.identity[DIRECTORIES] = request.identity[DIRECTORIES]
    record.save()


def start_broker(request: Request, record: Record) -> None:
    broker_of(record).start([request.program("corelog"), "broker", "--config", str(CONFIG)])


def start_worker(request: Request, record: Record) -> None:
    worker, endpoint = Process(record, "worker"), request.endpoints["worker"]
    # The worker's --listen accepts no host name.
    host, port = host_and_port(endpoint)
    address = resolve(host)
    listen = f"[{address}]:{port}" if address.version == 6 else f"{address}:{port}"

    def is_listening() -> bool:
        with contextlib.suppress(OSError), socket.create_connection((str(address), port), POLL_S):
            return True
        return False

    worker.start([request.program("corelog-perf"), "worker", "--listen", listen])
    if not (wait_until(lambda: not worker.is_running() or is_listening(), WORKER_WAIT_S) and worker.is_running()):
        raise Failure(f"the worker does not listen on {endpoint}:\n{worker.log(FAILURE_LOG_LINES)}")


@locked()
def start(request: Request) -> None:
    record = Record.of(request)
    if request.is_broker:
        broker_of(record).stop()
        start_broker(request, record)
        record.package_hash, record.config_hash = request.package_hash, request.config_hash
        record.peer_step = request.peer_step
        record.save()
    if "worker" in request.endpoints:
        start_worker(request, record)


def health_command(request: Request, bootstrap: str, *arguments: str) -> list[str]:
    credentials = ["--command-config", request.command_config] if request.command_config else []
    return [request.program("corelog"), "cluster", "health", "--bootstrap", bootstrap, *credentials, *arguments]


def is_ready_elsewhere(request: Request) -> bool:
    """Whether the broker is ready, but not on its kafka endpoint. False if the admin listener has another address."""
    try:
        with contextlib.closing(http.client.HTTPConnection(*host_and_port(request.endpoints["admin"]), timeout=1)) as admin:
            admin.request("GET", "/readyz")
            if admin.getresponse().status != http.HTTPStatus.OK:
                return False
    except (OSError, http.client.HTTPException):
        return False
    try:
        socket.create_connection(host_and_port(request.endpoints["kafka"]), 1).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return False


def await_check(request: Request, *arguments: str) -> None:
    """Asks this broker, so that a pass also shows that it serves clients. Fails at once if it exits or listens elsewhere."""
    broker = broker_of(Record.of(request))
    command = health_command(request, request.endpoints["kafka"], *arguments, "--wait", "--timeout", request.health_timeout)
    with tempfile.TemporaryFile("w+") as output:
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as check:
            next_probe_s = time.monotonic() + ANSWER_WAIT_S
            while check.poll() is None:
                problem = None if broker.is_running() else "has exited"
                if not problem and time.monotonic() > next_probe_s:
                    next_probe_s = time.monotonic() + ANSWER_WAIT_S
                    problem = f"does not listen on {request.endpoints['kafka']}; correct listeners" if is_ready_elsewhere(request) else None
                if problem:
                    check.kill()
                    raise Failure(f"the broker {problem}:\n{broker.log(FAILURE_LOG_LINES)}")
                time.sleep(POLL_S)
        if check.returncode != 0:
            output.seek(0)
            raise Failure(f"'{' '.join(command)}' failed:\n{output.read()}\nThe broker's log ends with:\n{broker.log(FAILURE_LOG_LINES)}")


def await_health(request: Request) -> None:
    # The restart may be what repairs the access to the remote store.
    await_check(request, "--ignore-store")
    with locked():
        record = Record.of(request)
        if not record.was_healthy:
            record.was_healthy = True
            record.save()


def await_can_stop(request: Request) -> None:
    arguments = ["--can-stop", request.node_id, *(["--allow", request.allow_stop] if request.allow_stop else [])]
    if Record.of(request).was_healthy:
        await_check(request)
        await_check(request, *arguments)
        return
    # The broker's last change failed, so it may not answer, but it may hold replicas that others depend on. Any broker can tell.
    # Another exit code than 3 means that no broker answers or that this one never joined, so there is no service to protect.
    command = health_command(request, request.bootstrap, *arguments)
    if subprocess.run([*command, "--timeout", f"{ANSWER_WAIT_S}s"], stdin=subprocess.DEVNULL, capture_output=True).returncode == 3:
        run(*command, "--wait", "--timeout", request.health_timeout)


@locked()
def kill(request: Request) -> None:
    if not request.run:
        raise Failure("only a reproduction kills brokers")
    broker_of(Record.of(request)).kill()


@locked()
def revive(request: Request) -> None:
    record = Record.of(request)
    if not broker_of(record).is_running():
        start_broker(request, record)


def remove_unless_filled(path: Path) -> None:
    """A directory stays if it holds a file that the run did not create."""
    if path.is_dir() and not path.is_symlink():
        if not any(path.iterdir()) and not path.is_mount():
            path.rmdir()
    else:
        path.unlink(missing_ok=True)


@locked()
def clean(request: Request) -> None:
    """Without a run id in the request, removes any reproduction. Never removes a lasting cluster."""
    record = Record.load()
    if not record or not record.run or request.run not in ("", record.run):
        print(json.dumps({"removed": False}))
        return
    services = [Process(record, "worker"), *([broker_of(record)] if record.identity["node id"] else [])]
    for service in services:
        service.kill()
    log = "".join(service.log(SAVED_LOG_LINES) for service in services)
    for log_dir in record.identity[DIRECTORIES].split(","):
        if log_dir in record.created and os.path.exists(log_dir):
            shutil.rmtree(log_dir)
    if record.identity["package format"] == "deb":
        dpkg("--purge", "corelog")
    for path in reversed(record.created):
        remove_unless_filled(Path(path))
    reload_units()
    # A directory that stays must not belong to the deleted user, whose uid the next new user gets.
    for path in filter(os.path.isdir, record.created):
        os.chown(path, 0, 0)
    for path, (uid, gid, mode) in record.owners.items():
        with contextlib.suppress(FileNotFoundError):
            os.chown(path, uid, gid)
            os.chmod(path, mode)
    if not record.had_user and has_entry(pwd.getpwnam):
        run("userdel", USER)
    if not record.had_group and has_entry(grp.getgrnam):
        run("groupdel", USER)
    shutil.rmtree(STATE)
    print(json.dumps({"removed": True, "log": log}))


STEPS: dict[str, Callable[[Request], None]] = {
    "inspect": inspect,
    "claim": claim,
    "install": install,
    "start": start,
    "await-health": await_health,
    "await-can-stop": await_can_stop,
    "kill": kill,
    "revive": revive,
    "clean": clean,
}

if __name__ == "__main__":
    os.umask(0o022)
    os.environ["PATH"] += ":/usr/local/sbin:/usr/sbin:/sbin"
    try:
        STEPS[sys.argv[1]](Request(**json.loads(base64.b64decode(sys.argv[2]))))
    except (Failure, OSError) as failure:
        sys.exit(str(failure))
