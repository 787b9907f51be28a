"""Prints how far the generated peer TLS is turned on for this host's broker, and whether the host has the certificate. Runs as root."""

import json
from pathlib import Path

RECORD = Path("/var/lib/corelog-ansible/record.json")
KEY_STORE = Path("/etc/corelog/ansible-peer.pem")

if __name__ == "__main__":
    record = json.loads(RECORD.read_text()) if RECORD.exists() else {}
    # A broker that was never started is no member of the cluster yet.
    step = record.get("peer_step", 0) if record.get("package_hash") else None
    print(json.dumps({"step": step, "has_certificate": KEY_STORE.exists()}))
