"""The IAM login of Amazon MSK, against mocks that verify signatures. No process here has AWS's own endpoints."""

import hashlib
import itertools
import json
import os
import subprocess

import pytest
from harness.broker import Corelog
from harness.certificates import Authority
from harness.local_cluster import run, until
from harness.suite import CACHE
from testkit.cluster import has
from testkit.msk import CONTAINER_TOKEN, SSO_TOKEN, WEB_TOKEN, Aws, Msk, secret_of

PACKAGE = "software.amazon.msk.auth.iam"
FORMS = {
    "AWS_MSK_IAM": [
        f"sasl.client.callback.handler.class={PACKAGE}.IAMClientCallbackHandler",
        f"sasl.jaas.config={PACKAGE}.IAMLoginModule required",
    ],
    "OAUTHBEARER": [
        f"sasl.login.callback.handler.class={PACKAGE}.IAMOAuthBearerLoginCallbackHandler",
        f"sasl.client.callback.handler.class={PACKAGE}.IAMOAuthBearerLoginCallbackHandler",
        "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required",
    ],
}
ROLE = "arn:aws:iam::123456789012:role"
USER_KEYS = {"AWS_ACCESS_KEY_ID": "AKIAUSER", "AWS_SECRET_ACCESS_KEY": secret_of("AKIAUSER")}
PROFILES = f"""\
[profile keys]
aws_access_key_id = AKIAPROFILE
aws_secret_access_key = {secret_of("AKIAPROFILE")}
[profile chained]
role_arn = {ROLE}/reader
source_profile = keys
external_id = shop
[profile node]
role_arn = {ROLE}/reader
role_session_name = nightly
credential_source = Ec2InstanceMetadata
[profile company]
sso_start_url = https://company.invalid
sso_region = eu-west-1
sso_account_id = 123456789012
sso_role_name = reader
"""


class Account:
    def __init__(self, folder, msk, authority):
        self.folder, self.msk, self.aws, self.authority = folder, msk, msk.aws, authority

    def properties(self, mechanism="AWS_MSK_IAM", options=""):
        lines = [f"bootstrap.servers={self.msk.address}", "security.protocol=SASL_SSL", f"sasl.mechanism={mechanism}"]
        lines += ["ssl.truststore.type=PEM", f"ssl.truststore.location={self.authority.certificate}", *FORMS[mechanism]]
        path = self.folder / f"{mechanism}.properties"
        path.write_text("\n".join(lines) + f" {options};\n")
        return path

    def command(self, *words, variables=()):
        """`env -i` keeps out the AWS variables of whoever runs the tests."""
        environment = {"PATH": os.environ["PATH"], **self.aws.environment(self.folder), **dict(variables)}
        return ["env", "-i", *(f"{name}={value}" for name, value in environment.items()), *map(str, words)]


@pytest.fixture
def account(binary, folder):
    authority = Authority(folder / "ca")
    with Aws() as aws, Msk(aws, authority.issue("msk")) as msk:
        settings = [f"advertised.listeners=PLAINTEXT://{msk.address}", "offsets.topic.num.partitions=1", "cores=1"]
        broker = Corelog(binary, folder, [*settings, "group.initial.rebalance.delay.ms=0"])
        msk.broker_port = broker.port
        broker.start()
        yield Account(folder, msk, authority)
        broker.stop()


def test_each_source_of_credentials_logs_in_as_its_principal(binary, folder, account):
    (folder / ".aws/sso/cache").mkdir(parents=True)
    session = folder / f".aws/sso/cache/{hashlib.sha1(b'https://company.invalid').hexdigest()}.json"
    session.write_text(json.dumps({"accessToken": SSO_TOKEN, "expiresAt": "2200-01-01T00:00:00Z"}))
    (folder / ".aws/config").write_text(PROFILES)
    (folder / "web").write_text(f"{WEB_TOKEN}\n")
    (folder / "pod").write_text(CONTAINER_TOKEN)
    web = {"AWS_WEB_IDENTITY_TOKEN_FILE": folder / "web", "AWS_ROLE_ARN": f"{ROLE}/pod"}
    pod = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{account.aws.url}/pod", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": folder / "pod"}
    own_keys = f'awsRoleAccessKeyId="AKIAOPTION" awsRoleSecretAccessKey="{secret_of("AKIAOPTION")}"'
    account.aws.failures_left = 1
    for number, (options, variables, principal) in enumerate(
        [
            ("", USER_KEYS, "AKIAUSER"),
            ("", {"AWS_PROFILE": "keys"}, "AKIAPROFILE"),
            ('awsProfileName="chained"', USER_KEYS, "AKIAPROFILE as reader corelog shop"),
            ('awsProfileName="node"', {}, "instance as reader nightly"),
            (f'awsRoleArn="{ROLE}/admin" {own_keys} awsRoleSessionName=me awsRoleExternalId=id', USER_KEYS, "AKIAOPTION as admin me id"),
            (f'awsRoleArn="{ROLE}/admin" awsStsRegion="eu-west-1"', web, "web as pod corelog as admin aws-msk-iam-auth"),
            ("", {"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/task"}, "task"),
            ("", pod, "pod"),
            ("awsProfileName=company", {}, "sso"),
            ("", {"AWS_REGION": ""}, "instance"),
        ]
    ):
        file = account.properties(list(FORMS)[number % 2], options)
        said = run(*account.command(binary, "topic", "list", "--command-config", file, variables=variables))
        assert account.msk.logins.pop()[0] == principal and "does not apply: sasl" not in said, options

    for options, variables, cause in [
        ("", USER_KEYS | {"AWS_SECRET_ACCESS_KEY": "s3cr3t"}, "Access denied"),
        (f'awsRoleArn="{ROLE}/forbidden"', USER_KEYS, "cannot assume .*/forbidden.*AccessDenied"),
        ("", {"AWS_EC2_METADATA_DISABLED": "true"}, "no AWS credentials"),
    ]:
        command = account.command(binary, "topic", "list", "--command-config", account.properties(options=options), variables=variables)
        said = run(*command, code=1)
        has(said, cause)
        assert "s3cr3t" not in said
    assert account.msk.faults == ["wrong signature"]


def test_an_instance_whose_token_does_not_arrive_uses_imdsv1_unless_that_is_disabled(binary, account):
    account.aws.loses_instance_tokens = True
    words = [binary, "topic", "list", "--command-config", account.properties()]
    run(*account.command(*words, variables={"AWS_REGION": ""}))
    assert account.msk.logins.pop()[0] == "instance"
    has(run(*account.command(*words, variables={"AWS_EC2_METADATA_V1_DISABLED": "true"}), code=1), "no AWS credentials")


def benchmark_passes(binary, account, seconds, variables):
    load = "--rate 50msg/s --partitions 1 --producers 1 --consumers 1 --warmup 0s --baseline-seconds 0s --read-duration 0s"
    flags = [*load.split(), "--duration", f"{seconds}s", "--command-config", account.properties(), "--out", account.folder / "run"]
    has(run(*account.command(f"{binary}-perf", "run", *flags, variables=variables)), "Audit: passed")


def test_a_login_above_the_connection_rate_is_repeated(binary, account):
    account.msk.throttled = itertools.cycle([True, False])
    benchmark_passes(binary, account, 1, USER_KEYS)
    account.msk.throttled = itertools.chain([True] * 3, itertools.repeat(False))
    run(*account.command(binary, "topic", "list", "--command-config", account.properties(), variables=USER_KEYS))
    assert set(account.msk.faults) == {"too many connects"}


def test_a_connection_rate_that_stays_too_high_ends_a_command_with_that_cause(binary, account):
    account.msk.throttled = itertools.repeat(True)
    command = account.command(binary, "topic", "list", "--timeout", "5s", "--command-config", account.properties(), variables=USER_KEYS)
    has(run(*command, code=1), "Too many connects")


def test_a_benchmark_outlasts_throttled_renewals(binary, account):
    account.aws.lifetime_s, account.aws.grace_s = 2, 600
    account.msk.throttled = itertools.cycle([False, False, True, True, False])
    benchmark_passes(binary, account, 4, {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{account.aws.url}/pod-identity"})
    assert set(account.msk.faults) == {"too many connects", "the principal changed"}


def test_a_renewal_as_another_principal_moves_to_a_new_connection(binary, folder, account):
    account.aws.lifetime_s, account.aws.grace_s = 2, 600
    pod = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{account.aws.url}/pod-identity"}
    benchmark_passes(binary, account, 4, pod)
    (folder / "line").write_text("first\n")
    flags = ["--command-config", account.properties()]
    produce = account.command(binary, "produce", "orders", "--create", "-f", folder / "line", *flags, variables=USER_KEYS)
    run(*produce)
    account.msk.faults.clear()
    consume = account.command(binary, "consume", "orders", "--from", "earliest", "-n", "2", *flags, variables=pod)
    with subprocess.Popen(consume, stdout=subprocess.PIPE, text=True) as consumer:
        try:
            until("a renewal is refused", lambda: account.msk.faults)
            run(*produce)
            assert consumer.communicate()[0] == "first\nfirst\n" and consumer.returncode == 0
        finally:
            consumer.kill()
    assert set(account.msk.faults) == {"the principal changed"}


@pytest.mark.long
@pytest.mark.parametrize("mechanism", FORMS)
def test_long_connections_outlast_their_credentials(binary, folder, account, start_cluster, mechanism):
    account.aws.lifetime_s = 12
    perf, file, target = f"{binary}-perf", account.properties(mechanism, f'awsRoleArn="{ROLE}/admin"'), start_cluster(1).bootstrap
    (folder / "driver.yaml").write_text(json.dumps({"commonConfig": file.read_text()}))
    (folder / "line").write_text("first\n")
    produce = account.command(binary, "produce", "orders", "--create", "-f", folder / "line", "--command-config", file)
    run(*produce)
    load = "--rate 50msg/s --partitions 1 --producers 1 --consumers 1 --warmup 0s --duration 30s --baseline-seconds 0s --read-duration 0s"
    commands = [
        [binary, "mirror", "run", "--source-config", file, "--topics", "orders", "-b", target],
        [perf, "capture", "--command-config", file, "--duration", "30s", "--out", folder / "capture"],
    ]
    with subprocess.Popen(account.command(*commands[0])) as mirror, subprocess.Popen(account.command(*commands[1])) as capture:
        try:
            benchmark = account.command(perf, "run", "--driver", folder / "driver.yaml", *load.split(), "--out", folder / "run")
            has(run(*benchmark), "Audit: passed")
            assert capture.wait() == 0
            run(*produce)
            until("both records are copied", lambda: run(binary, "consume", "orders", "--until-end", "-b", target).count("first") == 2)
        finally:
            mirror.kill()
    assert json.loads((folder / "capture/capture.json").read_text())["complete"]
    assert set(account.msk.renewals) >= {"corelog-perf", "corelog-perf-capture", "corelog-mirror"}
    assert not account.msk.faults


@pytest.mark.long
@pytest.mark.parametrize("mechanism", FORMS)
def test_the_library_of_aws_sends_the_same_fields_and_passes_the_same_check(binary, account, mechanism):
    assert (CACHE / "msk-signer").exists(), "run scripts/install-test-peers --old-kafka"
    file, java = account.properties(mechanism), ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
    java += ["-cp", f"{CACHE}/kafka/libs/*:{CACHE}/msk-signer/libs/*", "org.apache.kafka.tools.TopicCommand"]
    keys = account.aws.issue("session", "Token")
    variables = {"AWS_ACCESS_KEY_ID": keys["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"]}
    variables["AWS_SESSION_TOKEN"] = keys["Token"]
    run(*account.command(*java, "--list", "--bootstrap-server", account.msk.address, "--command-config", file, variables=variables))
    theirs = set(account.msk.logins)
    account.msk.logins.clear()
    run(*account.command(binary, "topic", "list", "--command-config", file, variables=variables))
    assert set(account.msk.logins) == theirs and len(theirs) == 1 and not account.msk.faults
