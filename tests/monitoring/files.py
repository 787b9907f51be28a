"""The files in packaging/monitoring/."""

import json
from pathlib import Path

import yaml

CHECKOUT = Path(__file__).resolve().parents[2]
FOLDER = CHECKOUT / "packaging/monitoring"
RULES_FILE, CONFIG_FILE, DASHBOARD_FILE = (FOLDER / name for name in ("alerts.yml", "prometheus.yml", "dashboard.json"))
PAGE = CHECKOUT / "docs/monitoring.md"

RULES = {rule["alert"]: rule for group in yaml.safe_load(RULES_FILE.read_text())["groups"] for rule in group["rules"]}
DASHBOARD = json.loads(DASHBOARD_FILE.read_text())
QUERIES = {panel["title"]: [target["expr"] for target in panel["targets"]] for panel in DASHBOARD["panels"] if "targets" in panel}
