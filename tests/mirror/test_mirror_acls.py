"""No copy is readable before its ACLs are. Both clusters allow everyone where no ACL applies, unless a test says otherwise."""

import contextlib
import http.client

import pytest
from harness.apache_kafka import ApacheKafka
from harness.local_cluster import until
from harness.ports import reserve
from harness.secured import AUTHORIZER
from harness.suite import CACHE
from mirror_sides import CORELOG, SMALL, Pair, Side

# The test and the mirror use the plaintext listeners.
CLOSED = [*CORELOG, AUTHORIZER, "super.users=User:ANONYMOUS"]
OPEN = [*CLOSED, "allow.everyone.if.no.acl.found=true"]


class Secured(Side):
    def __init__(self, binary, folder, start_cluster, configs):
        (folder / "users").write_text("bob=password-of-bob\n")
        logins = ["sasl.enabled.mechanisms=SCRAM-SHA-512", f"sasl.scram.initial.users.file={folder}/users"]
        cluster = start_cluster(1, [*configs, *logins], sasl=True)
        super().__init__(binary, cluster.bootstrap)
        (properties := folder / "bob.properties").write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=bob\nsasl.password=password-of-bob\n"
        )
        self.bob = Side(binary, cluster.sasl_bootstrap, f"--command-config={properties}")

    def fill(self, *topics):
        for topic in topics:
            self.run(f"topic create {topic} --partitions 1")
            self.write(topic, ["secret"])

    def add(self, *rules):
        for rule in rules:
            self.run(f"acl add --principal User:{rule}")

    def bob_reads(self, topic):
        done = self.bob.run(f"consume {topic} --until-end", code=None)
        assert done.returncode == 0 or "TOPIC_AUTHORIZATION_FAILED" in done.stderr, done.stderr
        return done.returncode == 0

    def principals(self, name):
        return {acl["principal"].removeprefix("User:") for acl in self.json("acl list") if acl["name"] == name}


def await_refusal(pair, topic, remedy):
    until(f"{topic} is refused", lambda: remedy in str(pair.status(topic).get("unmirrored_topics")))
    assert topic not in [row["name"] for row in pair.target.json("topic list")]


@pytest.fixture(scope="class")
def start(binary, folder, start_cluster):
    return lambda configs: Secured(binary, folder, start_cluster, configs)


@pytest.fixture(scope="class")
def kafka(binary, folder):
    (folder / "kafka").mkdir()
    broker = ApacheKafka(CACHE / "kafka/libs", folder / "kafka", [*SMALL, *OPEN[len(CORELOG) :]])
    broker.start()
    yield Side(binary, broker.bootstrap)
    broker.kill9()


@pytest.fixture(scope="class")
def pair(folder, start):
    return Pair(folder, start(OPEN), start(OPEN))


class TestMirrorAcls:
    def test_a_copy_has_the_readers_of_its_original_and_the_targets_topics_keep_theirs(self, pair):
        source, target, topics = pair.source, pair.target, ["a-denied", "a-others", "a-pay-1", "a-public"]
        source.fill(*topics)
        target.fill("a-pay-own")
        source.add("* --topic a-denied --operation Read", "bob --topic a-denied --operation Read --deny")
        source.add("ann --topic a-others --operation Read", "ann --topic a-pay- --prefixed --operation Read")
        source.add("ann --group a-group --operation Read")
        source.commit("a-group", "a-public", 1)
        with pair.mirroring("a-.*"):
            pair.await_copy("a-.*", len(topics))
            pair.await_commit("a-group", "a-public", 1)
        assert [topic for topic in [*topics, "a-pay-own"] if target.bob_reads(topic)] == ["a-public", "a-pay-own"]
        assert "GROUP_AUTHORIZATION_FAILED" in target.bob.refusal("group describe a-group")
        assert not target.bob_reads("__corelog_mirror")

    @pytest.mark.long
    def test_later_topics_and_acls_follow_until_the_promotion_and_the_operators_own_stay(self, pair):
        source, target = pair.source, pair.target
        source.fill("b-first")
        with pair.mirroring("b-.*"):
            pair.await_copy("b-.*")
            target.add("own --topic b-first --operation Read")
            source.add("bob --topic b- --prefixed --operation Read")
            until("the grant arrives", lambda: target.bob_reads("b-first"))
            source.run("acl remove --principal User:bob --topic b- --prefixed --yes")
            until("the revocation arrives", lambda: not target.bob_reads("b-first"))
            source.add("ann --topic b- --prefixed --operation Read")
            source.fill("b-later")
            pair.await_copy("b-.*", 2)
            assert not target.bob_reads("b-later")
            # The script's prefixed ACL makes the mirror's literal ones unnecessary.
            target.add("ann --topic b- --prefixed --operation Read")
            pair.promote("b-later")
            source.add("late --topic b- --prefixed --operation Read")
            until("the open copy follows", lambda: target.principals("b-first") == {"own", "late"})
            assert target.principals("b-later") == set()

    @pytest.mark.long
    def test_a_copy_stays_closed_when_its_original_is_deleted_with_its_acls(self, pair):
        pair.source.fill("c")
        pair.source.add("ann --topic c --operation Read")
        with pair.mirroring("c"):
            pair.await_copy("c")
            pair.source.run("acl remove --topic c --yes")
            until("the removal arrives", lambda: "ann" not in pair.target.principals("c"))
            pair.source.run("topic delete c")
            pair.await_stop("c", "source_deleted")
        assert not pair.target.bob_reads("c")

    @pytest.mark.long
    def test_records_return_only_to_a_source_that_denies_the_same_clients(self, pair):
        pair.source.fill("d")
        pair.copy("d")
        pair.promote("d")
        pair.target.add("* --topic d --operation Read", "bob --topic d --operation Read --deny")
        pair.target.write("d", ["later"])
        assert "the source lets User:bob read it" in pair.target.refusal("mirror back --topics d")
        assert pair.source.values("d") == ["secret"]
        pair.source.add("* --topic d --operation Read", "bob --topic d --operation Read --deny")
        pair.target.run("mirror back --topics d")
        assert pair.source.values("d") == ["secret", "later"]

    def test_the_sources_login_goes_to_no_address_that_only_the_state_topic_names(self, pair):
        pair.source.fill("e")
        as_bob, login = Pair(pair.folder, pair.source.bob, pair.target), f"--source-config {pair.folder}/bob.properties"
        with as_bob.mirroring("e", login):
            as_bob.await_copy("e")
        assert "pass --source" in pair.target.refusal(f"mirror promote --topics e {login}")
        pair.promote("e", f"{login} --groups e --source {as_bob.source.bootstrap}")

    def test_the_metrics_of_clusters_with_logins_are_open_only_on_a_named_address(self, pair):
        (port,) = reserve(1)
        login = f"--source-config {pair.folder}/bob.properties"
        for source, target, flags in ((pair.source.bob, pair.target, login), (pair.source, pair.target.bob, "")):
            line = f"mirror run --source {source.bootstrap} --topics f --metrics :{port} {flags}"
            assert f"--metrics 127.0.0.1:{port}" in target.run(line, code=2).stderr
        pair.source.fill("f")
        with pair.mirroring("f", f"--metrics 127.0.0.1:{port}"):
            pair.await_copy("f")
            for host, status in (("localhost", 200), ("rebound.example", 403)):
                with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as page:
                    page.request("GET", "/metrics", headers={"Host": host})
                    assert page.getresponse().status == status


@pytest.mark.long
class TestUnequalClusters:
    def test_schemas_wait_for_the_prefixed_acls_of_subjects_and_bring_the_literal_ones(self, pair):
        pair.source.create("_schemas", "cleanup.policy=compact")
        pair.source.add("ann --topic orders-value --operation Read", "ann --topic secret- --prefixed --operation Read")
        with pair.mirroring("_schemas"):
            await_refusal(pair, "_schemas", "corelog migrate script")
            pair.target.add("ann --topic secret- --prefixed --operation Read")
            pair.await_copy("_schemas")
        assert pair.target.principals("orders-value") == {"ann"}

    def test_a_wildcard_closes_the_copy_but_no_other_topic(self, pair):
        pair.source.fill("wild")
        pair.target.fill("own")
        pair.source.add("ann --topic * --operation Read")
        pair.copy("wild")
        assert (pair.target.bob_reads("wild"), pair.target.bob_reads("own")) == (False, True)

    def test_a_topic_without_acls_stays_closed_if_only_the_target_allows_everyone(self, pair, start):
        closed = Pair(pair.folder, start(CLOSED), pair.target)
        closed.source.fill("for-super-users")
        closed.copy("for-super-users")
        assert not closed.target.bob_reads("for-super-users")
        closed.promote("for-super-users")
        assert not closed.target.bob_reads("for-super-users")

    def test_a_source_that_hides_its_acls_is_not_copied_to_a_target_that_allows_everyone(self, pair):
        pair.source.fill("hidden")
        pair.source.add("bob --topic hidden --operation All", "ann --cluster --operation Describe")
        as_bob, login = Pair(pair.folder, pair.source.bob, pair.target), f"--source-config {pair.folder}/bob.properties"
        with as_bob.mirroring("hidden", login):
            await_refusal(as_bob, "hidden", "Describe on the cluster")
            pair.source.add("bob --cluster --operation Describe")
            as_bob.await_copy("hidden")

    def test_a_target_without_an_authorizer_gets_a_protected_topic_only_with_the_flag(self, pair, start):
        plain = Pair(pair.folder, pair.source, start(CORELOG))
        plain.source.fill("guarded")
        plain.source.add("ann --topic guarded --operation Read")
        with plain.mirroring("guarded"):
            await_refusal(plain, "guarded", "--skip-acls")
        with plain.mirroring("guarded", "--skip-acls"):
            plain.await_copy("guarded")
            plain.promote("guarded")


@pytest.mark.long
class TestFromKafka:
    """Kafka hides whether it allows everyone, so a copy without ACLs is locked."""

    @pytest.fixture(scope="class")
    @staticmethod
    def pair(folder, kafka, start):
        return Pair(folder, kafka, start(OPEN))

    def test_a_copy_without_acls_opens_at_the_promotion(self, pair):
        pair.source.run("acl add --principal User:ann --topic k-private --operation Read")
        for topic in ("k-private", "k-public"):
            pair.source.create(topic)
        pair.copy("k-.*", 2)
        assert (pair.target.bob_reads("k-private"), pair.target.bob_reads("k-public")) == (False, False)
        pair.promote("k-.*")
        assert (pair.target.bob_reads("k-private"), pair.target.bob_reads("k-public")) == (False, True)

    def test_a_running_mirror_does_not_lock_the_group_of_a_promoted_topic_again(self, pair):
        for topic in ("l-first", "l-second"):
            pair.source.create(topic)
            pair.source.write(topic, ["a", "b"])
            pair.source.commit("l-group", topic, 1)
        with pair.mirroring("l-.*"):
            pair.await_commit("l-group", "l-second", 1)
            assert pair.target.principals("l-group") == {"corelog-mirror-nobody"}
            pair.promote("l-first")
            pair.source.commit("l-group", "l-second", 2)
            pair.await_commit("l-group", "l-second", 2)
            pair.target.bob.run("consume l-first --group l-group --until-end")

    def test_a_forced_promotion_names_the_locks_that_it_leaves(self, pair):
        pair.source.create("m")
        pair.source.commit("m-group", "m", 0)
        with pair.mirroring("m"):
            pair.await_commit("m-group", "m", 0)
        [warning] = [text for text in pair.promote("m", "--force")["warnings"] if "acl remove" in text]
        assert "--topic m; --group m-group" in warning
        pair.target.run(warning.split("`")[1].removeprefix("corelog ") + " --topic m --group m-group")
        pair.target.bob.run("consume m --group m-group --until-end")


@pytest.mark.long
class TestBrokersThatDisagree:
    @staticmethod
    def reconfigure(side, cluster, node, change):
        file = cluster.folder / f"node-{node}/server.properties"
        file.write_text(change(file.read_text()))
        cluster.script("stop", node)
        cluster.script("restart", node)
        until("the broker is back", lambda: side.run(f"config describe --broker {node}", code=None).returncode == 0)

    def test_a_source_allows_everyone_only_if_all_its_brokers_do(self, binary, folder, start, start_cluster):
        cluster = start_cluster(3, OPEN)
        pair = Pair(folder, Side(binary, cluster.bootstrap), start(OPEN))
        self.reconfigure(pair.source, cluster, 3, lambda text: text.replace(OPEN[-1], ""))
        pair.source.run("topic create closed --partitions 1 --replication-factor 1")
        pair.copy("closed")
        assert not pair.target.bob_reads("closed")

    def test_a_broker_without_an_authorizer_does_not_hide_that_the_target_allows_everyone(self, binary, folder, start, start_cluster):
        cluster = start_cluster(3, OPEN)
        pair = Pair(folder, start(CLOSED), Side(binary, cluster.bootstrap))
        self.reconfigure(pair.target, cluster, 1, lambda text: "\n".join(line for line in text.splitlines() if line not in OPEN[-3:]))
        pair.source.create("closed")
        pair.copy("closed")
        assert "closed" in [acl["name"] for acl in pair.target.json("acl list")]
