"""Checkouts share their dependencies and test peers through the user's cache, and install packages with the distribution's tool."""

import os
import shutil
import subprocess

import pytest
from harness.suite import CHECKOUT


def shell(script, folder, cwd=None, **variables):
    sources = "; ".join(f"source '{CHECKOUT}/scripts/{name}.sh'" for name in ("user_cache", "dependency_cache", "system_packages"))
    environment = os.environ | {"XDG_CACHE_HOME": str(folder / "the cache"), "CARGO_TARGET_DIR": "target"} | variables
    command = [shutil.which("bash"), "-euo", "pipefail", "-c", f"{sources}; {script}"]
    return subprocess.run(command, cwd=cwd or folder, env=environment, capture_output=True, text=True, check=False)


def test_an_entry_is_filled_once_for_its_inputs_and_again_after_a_failure(folder):
    def fill(version, command="true"):
        done = shell(f'install() {{ echo ran; {command}; }}; fill_entry "$(entry_path peer <(echo {version}))" install', folder)
        return done.returncode, done.stdout.strip()

    assert [fill(1, "false; true"), fill(1), fill(1), fill(2), fill(1)] == [(1, "ran"), (0, "ran"), (0, ""), (0, "ran"), (0, "")]


def test_a_new_checkout_compiles_its_own_code_and_no_dependency(folder):
    for name in ("second", "first"):
        (folder / name / "src").mkdir(parents=True)
        manifest = '[workspace]\n[package]\nname = "corelog"\nedition = "2024"\n[dependencies]\ncrc32fast = "1"\n'
        (folder / name / "Cargo.toml").write_text(manifest)
        (folder / name / "src/main.rs").write_text(f'fn main() {{ print!("{name}") }}')
    script = "cargo generate-lockfile --offline; restore_dependencies; cargo run --offline --color=never; save_dependencies tests"
    runs = [shell(script, folder, folder / name) for name in ("first", "second")]
    assert [(run.returncode, run.stdout, "Compiling crc32fast" in run.stderr) for run in runs] == [
        (0, "first", True),
        (0, "second", False),
    ], runs


@pytest.mark.parametrize(
    ("tool", "packages"),
    [("apt-get", "build-essential git"), ("dnf", "gcc gcc-c++ make git"), ("zypper", "gcc gcc-c++ make git"), ("pacman", "base-devel git")],
)
def test_packages_are_installed_with_the_distributions_tool_and_names(tool, packages, folder):
    script = f'PATH=; {tool}() {{ :; }}; say() {{ :; }}; as_root() {{ echo "$*" >&2; }}; install_packages build-essential git'
    command = shell(script, folder).stderr.splitlines()[-1]
    assert tool in command.split() and command.endswith(packages)


@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(3 * 3600)
def test_a_fresh_clone_passes_its_tests_with_an_empty_cache(folder):
    subprocess.run(["git", "clone", "--quiet", CHECKOUT, folder / "clone"], check=True)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("CORELOG_", "PYTEST_", "PYTHONPATH"))}
    subprocess.run([folder / "clone/scripts/test"], env=environment | {"XDG_CACHE_HOME": str(folder / "cache")}, check=True)
