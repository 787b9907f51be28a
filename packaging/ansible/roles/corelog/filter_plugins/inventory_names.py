"""Finds the variables and groups of an inventory that the playbooks do not read. Ansible itself accepts any name.

Only names are looked at. A value may be a secret, or a template that cannot be evaluated here.
"""

import difflib
import re
from collections.abc import Callable, Iterable, Mapping
from typing import TypedDict

# The variables that have no entry in defaults/main.yml.
WITHOUT_DEFAULT = ["node_id", "rack", "corelog_address"]
GROUPS = ["brokers", "load"]
# Kafka's names for the same settings.
SYNONYMS = {"brokerid": "node_id", "brokerrack": "rack"}
# Ansible sets these, and those that start with "ansible_", for every host.
OF_ANSIBLE = re.compile(r"ansible_[a-z0-9_]+|inventory_(dir|file|hostname|hostname_short)|groups|group_names|playbook_dir|omit")
# The fact of tasks/nodes.yml.
OWN_FACT = "corelog_nodes"


class Findings(TypedDict):
    # Another spelling of a name whose own spelling is not set, so that the cluster would differ from the intended one.
    errors: list[str]
    # An inventory may also serve other playbooks.
    warnings: list[str]


def letters(name: str) -> str:
    return re.sub(r"[^a-z0-9]", "", name.lower())


def intended(name: str, known: Iterable[str]) -> str | None:
    """The known name that differs only in letter case or punctuation."""
    if name.lower().startswith("ansible_"):
        return name.lower()
    return next((own for own in known if letters(own) == letters(name)), SYNONYMS.get(letters(name)))


def inventory_names(hostvars: Mapping[str, Mapping[str, object]], groups: Mapping[str, list[str]], defaults: Iterable[str]) -> Findings:
    known = [*WITHOUT_DEFAULT, *defaults]
    findings = Findings(errors=[], warnings=[])
    for name in groups:
        if name not in GROUPS and name.lower() in GROUPS and not set(groups[name]) <= set(groups.get(name.lower(), [])):
            findings["errors"].append(f"the group '{name}' has no effect; name it '{name.lower()}'")
    hosts = list(dict.fromkeys(host for group in GROUPS for host in groups.get(group, [])))
    if others := [host for host in groups.get("all", []) if host not in hosts]:
        findings["warnings"].append(f"these hosts are in neither 'brokers' nor 'load', and are not used: {', '.join(others)}")
    misspelled: dict[tuple[str, str], list[str]] = {}
    unused = set()
    for host in hosts:
        names = set(hostvars[host])
        for name in sorted(names.difference(known)):
            if OF_ANSIBLE.fullmatch(name) or name == OWN_FACT:
                continue
            if (own := intended(name, known)) and own not in names:
                misspelled.setdefault((name, own), []).append(host)
            else:
                close = difflib.get_close_matches(name.lower(), known, n=1, cutoff=0.8)
                unused.add(f"{name} (did you mean {close[0]}?)" if close else name)
    for (name, own), its_hosts in misspelled.items():
        findings["errors"].append(f"the variable '{name}' of {', '.join(its_hosts)} has no effect; name it '{own}'")
    if unused:
        findings["warnings"].append(f"the playbooks do not read these variables: {', '.join(sorted(unused))}")
    return findings


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Findings]]:
        return {"corelog_inventory_names": inventory_names}
