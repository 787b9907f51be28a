"""The SASL mechanisms, and a client's config for each."""

import time

from harness.local_cluster import until
from testkit.sasl_wire import (
    OAUTHBEARER,
    PLAIN,
    SECRET,
    SHA_256,
    SHA_512,
)

ALL = [PLAIN, SHA_256, SHA_512, OAUTHBEARER]
ENABLE_ALL = "sasl.enabled.mechanisms=" + ",".join(ALL)


def logged(broker, text):
    until(f"the log has {text!r}", lambda: text in broker.log_path.read_text())


def librdkafka_config(broker, mechanism, user="alice", password=SECRET, token=""):
    config = {"bootstrap.servers": broker.sasl, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "log_level": 0}
    if mechanism == OAUTHBEARER:
        return config | {"oauth_cb": lambda _: (token, time.time() + 600)}
    return config | {"sasl.username": user, "sasl.password": password}
