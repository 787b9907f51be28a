"""Reads the files in packaging/monitoring/, and checks them against each other and against the docs."""

import json
import re
from pathlib import Path

import yaml
from harness.local_cluster import run
from prometheus import program

CHECKOUT = Path(__file__).resolve().parents[2]
FOLDER = CHECKOUT / "packaging/monitoring"
RULES_FILE, CONFIG_FILE, DASHBOARD_FILE = (FOLDER / name for name in ("alerts.yml", "prometheus.yml", "dashboard.json"))
PAGE = CHECKOUT / "docs/monitoring.md"

RULES = {rule["alert"]: rule for group in yaml.safe_load(RULES_FILE.read_text())["groups"] for rule in group["rules"]}
DASHBOARD = json.loads(DASHBOARD_FILE.read_text())
QUERIES = {panel["title"]: [target["expr"] for target in panel["targets"]] for panel in DASHBOARD["panels"] if "targets" in panel}


def promtool_accepts_the_rules_and_the_sample_config() -> None:
    run(program("promtool"), "check", "rules", "--lint-fatal", RULES_FILE)
    assert f"{len(RULES)} rules found" in run(program("promtool"), "check", "config", CONFIG_FILE)


def every_alert_has_a_summary_a_severity_and_a_section_of_the_operations_guide() -> None:
    headings = re.findall(r"^#+ (.*)", (CHECKOUT / "docs/operations.md").read_text(), re.MULTILINE)
    sections = {"docs/operations.md#" + re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}
    for name, rule in RULES.items():
        assert rule["labels"]["severity"] in ("critical", "warning") and rule["annotations"]["summary"], name
        assert rule["annotations"]["runbook"] in sections, name


def the_docs_list_every_alert_with_its_severity_and_delay() -> None:
    listed = re.findall(r"^\| \[(Corelog\w+)\]\((\S+)\) \| (\w+) \| (\w+) \|", PAGE.read_text(), re.MULTILINE)
    defined = [
        (name, rule["annotations"]["runbook"].removeprefix("docs/"), rule["labels"]["severity"], rule.get("for", "none"))
        for name, rule in RULES.items()
    ]
    assert sorted(listed) == sorted(defined), set(listed) ^ set(defined)


def the_dashboard_is_what_its_script_prints() -> None:
    is_current = run(CHECKOUT / "scripts/build-dashboard") == DASHBOARD_FILE.read_text()
    assert is_current, "run: scripts/build-dashboard >packaging/monitoring/dashboard.json"
    assert len(QUERIES) == sum("targets" in panel for panel in DASHBOARD["panels"]), "two panels have the same title"


CHECKS = [
    promtool_accepts_the_rules_and_the_sample_config,
    every_alert_has_a_summary_a_severity_and_a_section_of_the_operations_guide,
    the_docs_list_every_alert_with_its_severity_and_delay,
    the_dashboard_is_what_its_script_prints,
]
