"""Records the API of a checkout in a folder, and compares a checkout with that folder."""

import pathlib

from .rules import breaks
from .rustdoc import Build, Crate, Workspace
from .surface import Facts, Surface

ROOT_CRATE = "corelog"
FEATURE = "simulation"
RELEASED, RELEASED_WITH_FEATURE = "released.tsv", "released-simulation.tsv"
# The second file holds only the differences from the first. A simulated field can remove an auto trait.
ABSENT = "absent"
GROWING_ENUMS, ADDITIONS = "growing-enums.txt", "additions.txt"


def workspaces(plain_build: Build, feature_build: Build) -> tuple[Workspace, Workspace]:
    """Returns the crates without and with the feature. Only the crates that declare the feature are documented twice."""
    plain = Workspace(set(plain_build.members), lambda name: Crate(plain_build.document(name)))

    def load_with_feature(name: str) -> Crate:
        return Crate(feature_build.document(name, FEATURE)) if feature_build.has_feature(name, FEATURE) else plain.crate(name)

    return plain, Workspace(plain.members, load_with_feature)


def read_lines(file: pathlib.Path) -> list[str]:
    return [line for line in file.read_text().splitlines() if line and not line.startswith("#")]


def read_facts(file: pathlib.Path) -> Facts:
    return {(subject, aspect): value for subject, aspect, value in (line.split("\t") for line in read_lines(file))}


def record(folder: pathlib.Path, commit: str, plain: Workspace, with_feature: Workspace) -> None:
    facts, feature_facts = Surface(plain, ROOT_CRATE).facts, Surface(with_feature, ROOT_CRATE).facts
    feature_facts = dict.fromkeys(facts, ABSENT) | feature_facts
    for name, entries in ((RELEASED, set(facts.items())), (RELEASED_WITH_FEATURE, feature_facts.items() - facts.items())):
        lines = [f"{subject}\t{aspect}\t{value}\n" for (subject, aspect), value in sorted(entries)]
        (folder / name).write_text(f"# Written by scripts/check-api --record {commit}. Do not edit.\n" + "".join(lines))


def compare(folder: pathlib.Path, plain: Workspace, with_feature: Workspace) -> list[str]:
    """Returns one message for each problem."""
    facts = read_facts(folder / RELEASED)
    feature_facts = {key: value for key, value in (facts | read_facts(folder / RELEASED_WITH_FEATURE)).items() if value != ABSENT}
    problems: set[str] = set()
    additions: set[str] = set()
    for workspace, released in ((plain, facts), (with_feature, feature_facts)):
        surface = Surface(workspace, ROOT_CRATE, released)
        problems.update(breaks(released, surface.facts, read_lines(folder / GROWING_ENUMS)))
        problems.update(f"{name}: a new hidden member, which the next release would freeze" for name in surface.hidden_additions)
        additions |= surface.additions
    listed = set(read_lines(folder / ADDITIONS))
    problems.update(f"{name}: new in the API, and not listed in {ADDITIONS}" for name in additions - listed)
    problems.update(f"{name}: listed in {ADDITIONS}, but not new in the API" for name in listed - additions)
    return sorted(problems)
