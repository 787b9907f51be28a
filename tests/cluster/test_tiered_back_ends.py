"""Tiered storage on each kind of bucket, with right and wrong credentials."""

import contextlib
import os
import subprocess
import types

import pytest
from harness.certificates import Authority
from harness.command_line import REFUSED
from harness.local_cluster import until
from harness.object_store import BUCKET, ENVIRONMENT, HOST, NO_ADMIN, SeaweedFS, TlsProxy
from harness.suite import CHECKOUT
from harness.tiered_topic import QUICK, TieredTopic, log_of, preflight
from testkit.other_clouds import Azurite, GoogleMock

pytestmark = pytest.mark.long


def configs_of(store, suffix):
    endpoint = [f"remote.storage.endpoint={store.endpoint}"] if store.url.startswith("s3://") else []
    return ["remote.log.storage.system.enable=true", f"remote.storage.url={store.url}{suffix}", *endpoint, *QUICK]


@contextlib.contextmanager
def exported(variables):
    before = dict(os.environ)
    os.environ.update(variables)
    try:
        yield
    finally:
        os.environ.update(before)


class BackEnd:
    """A subclass has the fixture `store`, which exports the store's endpoint and credentials."""

    def test_preflight_passes_or_names_a_wrong_key_or_a_missing_bucket(self, binary, folder, store):
        configs = configs_of(store, "/preflight")
        assert (passed := preflight(binary, folder, configs))["status"] == "ok", passed
        denied = preflight(binary, folder, configs, **store.wrong_credentials)
        assert "access is denied" in denied["found"] and not [secret for secret in store.secrets if secret in str(denied)]
        assert "the bucket does not exist" in preflight(binary, folder, configs_of(store, "-missing"))["found"]
        assert not store.keys()

    def test_a_missing_bucket_is_logged_and_evicts_nothing(self, start_cluster, store):
        topic = TieredTopic(cluster := start_cluster(1, configs_of(store, "-missing")), "orders")
        topic.write(25)
        until("the bucket is named", lambda: "the bucket does not exist" in log_of(cluster))
        until("the stall is measured", lambda: cluster.of_shards(1, "remote_upload_stall_seconds"))
        described = topic.describe()
        assert (described["local_start_offset"], described["remote_bytes"]) == (0, 0) and described["upload_lag_bytes"] > 2_000_000
        topic.corelog.fails("topic restore --list", REFUSED, "the bucket does not exist")
        topic.expect_all()
        cluster.script("stop")

    def test_records_outlast_a_wrong_key_and_are_read_restored_and_deleted(self, start_cluster, store):
        with exported(store.wrong_credentials):
            cluster = start_cluster(1, configs_of(store, "/a/b=c"))
            # Each segment has two parts.
            topic = TieredTopic(cluster, "orders", "--set segment.bytes=10050000")
            topic.write(205)
            until("the denial is logged", lambda: "access is denied" in log_of(cluster))
            assert topic.describe()["local_start_offset"] == 0
            shown = topic.corelog.run("topic restore --list", code=REFUSED).stderr
        cluster.script("restart", 1)
        topic.await_evicted(200)
        topic.expect_all()
        topic.corelog.run("topic restore orders --as copy")
        copy = TieredTopic(cluster, "copy", None)
        assert copy.read([0])[0] == {offset: key for offset, key in topic.keys[0].items() if offset < 200}
        for name in ("orders", "copy"):
            topic.corelog.run(f"topic delete {name}")
        until("only the identity is left", lambda: all("/identity/" in key for key in list(store.keys())))
        shown += log_of(cluster) + topic.corelog.run("config describe --broker 1 --all").stdout + cluster.page(1, "/metrics")
        assert not [secret for secret in store.secrets if secret in shown]
        assert not cluster.of_shards(1, "remote_delete_errors_total")


class TestS3OverHttps(BackEnd):
    @pytest.fixture(scope="class")
    @staticmethod
    def store(folder):
        identity = Authority(folder / "ca").issue("store")
        with SeaweedFS(folder / "seaweedfs") as server, TlsProxy(server.port, identity.keystore) as proxy:
            os.environ.update(ENVIRONMENT | NO_ADMIN, AWS_CA_BUNDLE=str(identity.authority))
            yield types.SimpleNamespace(
                url=f"s3://{BUCKET}",
                endpoint=f"https://{HOST}:{proxy.port}",
                wrong_credentials={"AWS_SECRET_ACCESS_KEY": "wrong-secret"},
                secrets=[*NO_ADMIN.values(), "wrong-secret"],
                keys=server.keys,
            )

    def test_a_private_ca_must_be_named(self, binary, folder, store):
        configs, authority = configs_of(store, "/ca"), os.environ["AWS_CA_BUNDLE"]
        assert "AWS_CA_BUNDLE" in preflight(binary, folder, configs, AWS_CA_BUNDLE="")["found"]
        assert preflight(binary, folder, configs, AWS_CA_BUNDLE="", SSL_CERT_FILE=authority)["status"] == "ok"


class TestAzurite(BackEnd):
    @pytest.fixture(scope="class")
    @staticmethod
    def store(folder):
        subprocess.run([CHECKOUT / "scripts/install-test-peers", "--azurite"], check=True)
        with contextlib.closing(Azurite(folder)) as server:
            os.environ.update(server.environment)
            yield server


class TestGoogleMock(BackEnd):
    @pytest.fixture(scope="class")
    @staticmethod
    def store(folder):
        with contextlib.closing(GoogleMock(folder)) as server:
            os.environ.update(server.environment)
            yield server
            assert not server.uploads
