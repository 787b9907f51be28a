"""Checks the files in packaging/monitoring/ against each other and against the docs."""

import re

from files import CHECKOUT, CONFIG_FILE, DASHBOARD, DASHBOARD_FILE, PAGE, QUERIES, RULES, RULES_FILE
from harness.local_cluster import run
from prometheus import program


def test_promtool_accepts_the_rules_and_the_sample_config() -> None:
    run(program("promtool"), "check", "rules", "--lint-fatal", RULES_FILE)
    assert f"{len(RULES)} rules found" in run(program("promtool"), "check", "config", CONFIG_FILE)


def test_every_alert_has_a_summary_a_severity_and_a_section_of_the_operations_guide() -> None:
    headings = re.findall(r"^#+ (.*)", (CHECKOUT / "docs/operations.md").read_text(), re.MULTILINE)
    sections = {"docs/operations.md#" + re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}
    for name, rule in RULES.items():
        assert rule["labels"]["severity"] in ("critical", "warning") and rule["annotations"]["summary"], name
        assert rule["annotations"]["runbook"] in sections, name


def test_the_docs_list_every_alert_with_its_severity_and_delay() -> None:
    listed = re.findall(r"^\| \[(Corelog\w+)\]\((\S+)\) \| (\w+) \| (\w+) \|", PAGE.read_text(), re.MULTILINE)
    defined = [
        (name, rule["annotations"]["runbook"].removeprefix("docs/"), rule["labels"]["severity"], rule.get("for", "none"))
        for name, rule in RULES.items()
    ]
    assert sorted(listed) == sorted(defined), set(listed) ^ set(defined)


def test_the_dashboard_is_what_its_script_prints() -> None:
    is_current = run(CHECKOUT / "scripts/build-dashboard") == DASHBOARD_FILE.read_text()
    assert is_current, "run: scripts/build-dashboard >packaging/monitoring/dashboard.json"
    assert len(QUERIES) == sum("targets" in panel for panel in DASHBOARD["panels"]), "two panels have the same title"
