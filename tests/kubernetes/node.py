"""A Kubernetes cluster of one node: node.py FOLDER TOOLS. cluster.py starts it as the first process of new namespaces.

Its network has no link to the machine's. All its state is in memory, except the logs and volumes in FOLDER.
"""

import contextlib
import json
import os
import pathlib
import secrets
import signal
import ssl
import subprocess
import sys
import time
import urllib.request

ADDRESS, PODS, SERVICES = "10.88.0.1", "10.88.0.0/16", "10.96.0.0/24"
NAME, ZONE = "node", "zone-a"
STATE = pathlib.Path("/run/node")
# The kubelet would set these for the whole machine.
MASKED_SYSCTLS = "vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes"

SETUP = f"""
for folder in /run /var/lib /var/log; do mount -t tmpfs tmpfs $folder; done
mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir -p {STATE}/cni {STATE}/sysctl
for name in {MASKED_SYSCTLS}; do
    cat /proc/sys/$name >{STATE}/sysctl/${{name##*/}}
    mount --bind {STATE}/sysctl/${{name##*/}} /proc/sys/$name
done
echo nameserver {ADDRESS} >{STATE}/resolv.conf
mount --bind {STATE}/resolv.conf /etc/resolv.conf
mount --make-rshared /
hostname {NAME}
ip link set lo up
ip link add cni0 address 02:00:00:00:00:01 type bridge
ip address add {ADDRESS}/16 dev cni0
ip link set cni0 up
ip route add {SERVICES} dev cni0
openssl genrsa -out {STATE}/accounts.key 2048
"""

# containerd 1.6 allows io_uring in its default profile, and containerd 2 does not. Only that profile names adjtimex.
RUNC_WITHOUT_IO_URING = """#!/bin/sh
for argument; do
    if [ "$previous" = --bundle ] && grep -q adjtimex "$argument/config.json"; then
        sed -i -E 's/"io_uring_[a-z]+",//g' "$argument/config.json"
    fi
    previous=$argument
done
exec runc "$@"
"""

CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:test"
restrict_oom_score_adj = true
disable_cgroup = true
disable_apparmor = true
cni = {{bin_dir = "{tools}/debian/usr/lib/cni", conf_dir = "{state}/cni"}}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {{BinaryName = "{state}/runc"}}
"""

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    "volumePluginDir": "/var/lib/kubelet/volume-plugins",
    "enforceNodeAllocatable": [],
    "evictionHard": {"memory.available": "0%"},
    "oomScoreAdj": 0,
    "imageGCHighThresholdPercent": 100,
    "syncFrequency": "10s",
    **dict.fromkeys(["cgroupsPerQOS", "failSwapOn", "makeIPTablesUtilChains", "localStorageCapacityIsolation"], False),
}


def write(name, content):
    (STATE / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return STATE / name


def fetch(path, token):
    request = urllib.request.Request(f"https://{ADDRESS}:6443{path}", headers={"Authorization": f"Bearer {token}"})
    with urllib.request.urlopen(request, timeout=10, context=ssl.create_default_context(cafile=STATE / "pki/apiserver.crt")) as response:
        return response.read()


def dns_records(token):
    """What CoreDNS would answer."""
    headless = set()
    for service in json.loads(fetch("/api/v1/services", token))["items"]:
        name = "{name}.{namespace}.svc.cluster.local".format(**service["metadata"])
        if service["spec"]["clusterIP"] == "None":
            headless.add(name)
        else:
            yield f"{service['spec']['clusterIP']} {name}\n"
    for endpoints in json.loads(fetch("/apis/discovery.k8s.io/v1/endpointslices", token))["items"]:
        metadata = endpoints["metadata"]
        name = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc.cluster.local"
        for endpoint in endpoints["endpoints"] or []:
            if name in headless and endpoint["conditions"]["ready"]:
                yield f"{endpoint['addresses'][0]} {endpoint['hostname']}.{name} {name}\n"


def main(folder, tools):
    assert os.getpid() == 1 and not subprocess.check_output(["ip", "route"]), "this must run in new namespaces"
    environment = {"PATH": f"{tools}/bin:{tools}/debian/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin", "GOGC": "300"}
    subprocess.run(["sh", "-ec", SETUP], check=True, env=environment)

    def start(*command):
        with (folder / f"{command[0]}.log").open("w") as log:
            return subprocess.Popen(list(map(str, command)), stdout=log, stderr=log, env=environment)

    token = secrets.token_hex(16)
    access = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}:6443", "certificate-authority": "pki/apiserver.crt"}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    write("kubeconfig", access).chmod(0o600)
    kubeconfig = f"--kubeconfig={STATE}/kubeconfig"
    addresses = {"type": "host-local", "subnet": PODS, "gateway": ADDRESS, "routes": [{"dst": SERVICES}]}
    bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
    write("runc", RUNC_WITHOUT_IO_URING).chmod(0o755)
    start("containerd", "--config", write("containerd.toml", CONTAINERD.format(tools=tools, state=STATE)))
    start("etcd", f"--data-dir={STATE}/etcd", "--unsafe-no-fsync")
    start(
        "kube-apiserver",
        *("--etcd-servers=http://127.0.0.1:2379", f"--cert-dir={STATE}/pki", f"--advertise-address={ADDRESS}", f"--bind-address={ADDRESS}"),
        f"--token-auth-file={write('tokens', f'{token},admin,admin,system:masters')}",
        *(f"--service-account-{kind}-file={STATE}/accounts.key" for kind in ("key", "signing-key")),
        *("--service-account-issuer=https://kubernetes.default.svc", f"--service-cluster-ip-range={SERVICES}"),
        *("--authorization-mode=RBAC", "--kubelet-preferred-address-types=InternalIP", "--feature-gates=PodTopologyLabelsAdmission=true"),
    )
    while True:
        with contextlib.suppress(OSError):
            fetch("/readyz", token)
            break
        time.sleep(0.5)
    for image in folder.glob("images/*.tar"):
        subprocess.run(["ctr", "--namespace=k8s.io", "images", "import", image], check=True, env=environment)
    alone = (kubeconfig, "--leader-elect=false", "--secure-port=0")
    start("kube-controller-manager", *alone, f"--root-ca-file={STATE}/pki/apiserver.crt", "--pvclaimbinder-sync-period=2s")
    start("kube-scheduler", *alone)
    labels = f"--node-labels=topology.kubernetes.io/zone={ZONE}"
    start("kubelet", kubeconfig, f"--config={write('kubelet.json', KUBELET)}", f"--node-ip={ADDRESS}", labels)
    # With these zeros, kube-proxy leaves the machine's connection tracking alone.
    conntrack = ("--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0")
    start("kube-proxy", kubeconfig, "--proxy-mode=nftables", "--masquerade-all", "--oom-score-adj=0", *conntrack)
    hosts = write("hosts", "")
    only_hosts = ("--conf-file=/dev/null", "--no-resolv", "--no-hosts", f"--addn-hosts={hosts}", "--local=/#/")
    dns = start("dnsmasq", "--no-daemon", *only_hosts)
    # SIGHUP would kill dnsmasq before it has set up its signal handlers, which it does before it logs anything.
    while not (folder / "dnsmasq.log").stat().st_size:
        time.sleep(0.1)
    (folder / "started").touch()
    while True:
        with contextlib.suppress(OSError):
            if (records := "".join(dns_records(token))) != hosts.read_text():
                hosts.write_text(records)
                dns.send_signal(signal.SIGHUP)
        # The containers' shims are orphans.
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
        time.sleep(0.5)


if __name__ == "__main__":
    main(*map(pathlib.Path, sys.argv[1:]))
