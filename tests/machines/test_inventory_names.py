"""The playbooks report every name of an inventory that they do not read."""

import runpy

import pytest
from harness.suite import CHECKOUT

PLUGIN = CHECKOUT / "packaging/ansible/roles/corelog/filter_plugins/inventory_names.py"


def findings(variables, **groups):
    groups = {"all": ["a"], "brokers": ["a"], **groups}
    return runpy.run_path(str(PLUGIN))["inventory_names"]({"a": variables}, groups, ["corelog_port"])


def test_known_names_pass():
    variables = {"rack": 1, "corelog_port": 1, "ansible_host": 1, "inventory_hostname": 1, "corelog_nodes": 1}
    assert findings(variables) == {"errors": [], "warnings": []}


@pytest.mark.parametrize(
    ("name", "intended"),
    [
        ("Rack", "rack"),
        ("CORELOG_PORT", "corelog_port"),
        ("node.id", "node_id"),
        ("broker_id", "node_id"),
        ("Ansible_Host", "ansible_host"),
    ],
)
def test_another_spelling_of_a_variable_is_an_error(name, intended):
    assert findings({name: 1})["errors"] == [f"the variable '{name}' of a has no effect; name it '{intended}'"]


def test_another_spelling_of_a_group_is_an_error():
    assert findings({}, Load=["a"])["errors"] == ["the group 'Load' has no effect; name it 'load'"]


def test_names_that_other_playbooks_may_use_are_warnings_without_values():
    found = findings({"rack": "a", "RACK": "b", "db_password": "hunter2"}, all=["a", "web"])
    assert found["errors"] == []
    assert found["warnings"] == [
        "these hosts are in neither 'brokers' nor 'load', and are not used: web",
        "the playbooks do not read these variables: RACK (did you mean rack?), db_password",
    ]
