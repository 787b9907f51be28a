"""TLS, logins and ACLs on the admin listener."""

import base64
import http.client
import json
import ssl
from concurrent.futures import ThreadPoolExecutor

from harness.certificates import Authority
from harness.local_cluster import LocalCluster, run, until

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
USERS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_root="root:secret" user_ann="ann-secret" user_unset="";'


def get(cluster, path, context, login=None):
    host, port = cluster.admins[1].split(":")
    connection = http.client.HTTPSConnection(host, int(port), context=context, timeout=30)
    headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {}
    connection.request("GET", path, headers=headers)
    response = connection.getresponse()
    return response.status, response.read().decode()


def tls_settings(authority):
    return [f"ssl.keystore.location={authority.issue('node').keystore}", f"ssl.truststore.location={authority.certificate}"]


def test_the_console_shows_only_what_the_acls_allow(binary, folder):
    authority = Authority(folder / "ca")
    context = ssl.create_default_context(cafile=authority.certificate)
    settings = [*tls_settings(authority), AUTHORIZER, "super.users=User:root;User:ANONYMOUS", "admin.security.protocol=SASL_SSL"]
    settings += ["listener.name.admin.sasl.enabled.mechanisms=PLAIN", f"listener.name.admin.plain.sasl.jaas.config={USERS}"]
    settings += ["admin.records.visible=true"]
    with LocalCluster(binary, folder / "cluster", 1, settings) as cluster:

        def corelog(*words):
            return run(binary, *words, "-b", cluster.bootstrap)

        def ann(path):
            return get(cluster, path, context, "ann:ann-secret")

        def allow(operation, *resource):
            corelog("acl", "add", "--allow", "--principal", "User:ann", "--operation", operation, *resource)

        for topic in ("shown", "private"):
            corelog("topic", "create", topic)
        assert [get(cluster, path, context)[0] for path in ("/healthz", "/readyz")] == [200, 200]
        for path in ("/", "/metrics", "/api/topics", "/nowhere"):
            assert get(cluster, path, context)[0] == 401, path
            assert get(cluster, path, context, "ann:wrong")[0] == 401, path
        assert [ann(path)[0] for path in ("/", "/metrics", "/api/topics", "/api/node", "/nowhere")] == [200, 403, 200, 403, 404]
        assert get(cluster, "/", context, "unset:")[0] == 401
        with ThreadPoolExecutor(48) as clients:
            logins = (["ann:wrong"] * 23 + ["root:root:secret"]) * 4
            statuses = list(clients.map(lambda login: get(cluster, "/metrics", context, login)[0], logins))
        assert statuses == ([401] * 23 + [200]) * 4, f"failed logins must not lock out others: {statuses}"
        status, verdict = get(cluster, "/can-stop", context)
        assert status == 503 and "single_replica" in verdict and '"topic"' not in verdict, verdict
        assert "(hidden)" in ann("/can-stop")[1] and "private" not in ann("/can-stop")[1]
        assert "private" in get(cluster, "/can-stop", context, "root:root:secret")[1]

        allow("describe", "--cluster")
        allow("describe", "--topic", "shown")
        until("the ACLs apply", lambda: ann("/api/topics/shown")[0] == 200)
        assert "corelog_admin_refusals_total" in ann("/metrics")[1]
        for path in ("/api/topics", "/api/partitions", "/topics"):
            assert "shown" in ann(path)[1] and "private" not in ann(path)[1], path
        assert json.loads(ann("/api/topics/shown")[1])["configs"] == []
        assert ann("/api/topics/private") == ann("/api/topics/missing") and ann("/api/topics/private")[0] == 403
        assert [ann(path)[0] for path in ("/api/topics/shown/hot", "/api/group?id=g")] == [403, 403]
        assert json.loads(get(cluster, "/api/topics/private", context, "root:root:secret")[1])["configs"]
        assert [ann(f"{prefix}/topics/shown/records")[0] for prefix in ("", "/api")] == [403, 403]
        allow("read", "--topic", "shown")
        until("Read gives access to the records", lambda: ann("/api/topics/shown/records")[0] == 200)
        assert "ann-secret" not in cluster.path(1, "broker.log").read_text()


def test_a_client_certificate_is_a_login_that_health_checks_do_not_need(binary, folder):
    authority = Authority(folder / "ca")
    settings = [*tls_settings(authority), "admin.security.protocol=SSL", "listener.name.admin.ssl.client.auth=required"]
    with LocalCluster(binary, folder / "cluster", 1, settings) as cluster:
        context = ssl.create_default_context(cafile=authority.certificate)
        assert [get(cluster, path, context)[0] for path in ("/healthz", "/metrics", "/")] == [200, 403, 403]
        context.load_cert_chain(authority.issue("viewer").keystore)
        assert [get(cluster, path, context)[0] for path in ("/metrics", "/")] == [200, 200]
