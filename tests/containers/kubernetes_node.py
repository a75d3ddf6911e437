"""Starts a Kubernetes cluster of one node, with containerd and kube-proxy. It pulls no image."""

import json
import os
import secrets

from sandbox import CLIENT, NODE, SCRATCH, shell, start_on_node, until_success, write

PODS = "10.244.0.0/24"
VOLUMES = 6
ETCD = f"http://{NODE}:2379"


def write_json(name: str, document: object) -> str:
    return str(write(name, json.dumps(document)))


def apply(*objects: object) -> None:
    shell("kubectl apply -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def start_control_plane() -> str:
    """Returns the kubeconfig, which all components share."""
    token = secrets.token_hex(16)
    write("tokens.csv", f"{token},admin,admin,system:masters\n")
    shell(f"openssl genrsa -out {SCRATCH}/accounts.key")
    server = {"server": f"https://{NODE}:6443", "certificate-authority": f"{SCRATCH}/pki/apiserver.crt"}
    kubeconfig = os.environ["KUBECONFIG"] = write_json(
        "kubeconfig",
        {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "trial",
            "contexts": [{"name": "trial", "context": {"cluster": "trial", "user": "admin"}}],
            "clusters": [{"name": "trial", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": token}}],
        },
    )
    shell(f"chmod 600 {kubeconfig}")

    start_on_node(f"etcd --data-dir=/run/etcd --listen-client-urls={ETCD} --advertise-client-urls={ETCD}")
    start_on_node(f"""kube-apiserver --etcd-servers={ETCD} --advertise-address={NODE} --cert-dir=pki
        --token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range=10.96.0.0/24
        --service-account-issuer=https://kubernetes.default.svc --service-account-key-file=accounts.key
        --service-account-signing-key-file=accounts.key --kubelet-preferred-address-types=InternalIP""")
    until_success("kubectl get --raw /readyz")

    alone = f"--kubeconfig={kubeconfig} --leader-elect=false --secure-port=0"
    start_on_node(f"kube-scheduler {alone}")
    start_on_node(f"""kube-controller-manager {alone} --service-account-private-key-file=accounts.key
        --root-ca-file=pki/apiserver.crt --flex-volume-plugin-dir={SCRATCH}/plugins""")
    return kubeconfig


def start_runtime() -> None:
    # Unlike runc, crun can run without control groups.
    crun = write("crun", '#!/bin/sh\nexec crun --cgroup-manager=disabled "$@"\n')
    crun.chmod(0o755)
    addresses = {"type": "host-local", "subnet": PODS, "dataDir": "/run/ipam"}
    bridge = {"type": "bridge", "isDefaultGateway": True, "ipam": addresses}
    write_json("cni/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]})
    write(
        "containerd.toml",
        f"""
        version = 2
        root = "{SCRATCH}/containerd"
        disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "localhost/busybox:latest"
        disable_apparmor = true
        disable_cgroup = true
        restrict_oom_score_adj = true
        cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{SCRATCH}/cni"}}
        containerd.runtimes.runc = {{runtime_type = "io.containerd.runc.v2", options = {{BinaryName = "{crun}"}}}}
        """,
    )
    start_on_node("containerd --config=containerd.toml")
    until_success("ctr version")
    for image in ["release", "busybox"]:
        shell(f"podman save --quiet localhost/{image} | ctr --namespace k8s.io images import -")


def start_node(kubeconfig: str) -> None:
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [CLIENT],
        "volumePluginDir": f"{SCRATCH}/plugins",
        # A changed ConfigMap reaches its pods sooner than usual.
        "syncFrequency": "5s",
        # The node neither limits nor measures resources.
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "evictionHard": {"memory.available": "0%"},
        "failSwapOn": False,
        "imageGCHighThresholdPercent": 100,
        "localStorageCapacityIsolation": False,
    }
    start_on_node(f"""kubelet --config={write_json("kubelet.json", kubelet)} --kubeconfig={kubeconfig}
        --root-dir={SCRATCH}/kubelet --cert-dir=pki --node-ip={NODE} --oom-score-adj=0""")

    proxy = {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": kubeconfig},
        "clusterCIDR": PODS,
        # These would change the whole machine.
        "conntrack": {"maxPerCore": 0, "tcpCloseWaitTimeout": "0s", "tcpEstablishedTimeout": "0s"},
        "oomScoreAdj": 0,
    }
    start_on_node(f"kube-proxy --config={write_json('kube-proxy.json', proxy)}")
    until_success("kubectl wait node/node --for condition=Ready --timeout 1s; kubectl get serviceaccount default")


def provide_volumes() -> None:
    """The volumes are `local`, because the kubelet does not apply `fsGroup` to a `hostPath`."""
    any_node = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]
    for number in range(VOLUMES):
        path = SCRATCH / f"volumes/{number}"
        path.mkdir(parents=True)
        spec = {
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": any_node}},
        }
        apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"v{number}"}, "spec": spec})


def start_cluster() -> None:
    start_runtime()
    start_node(start_control_plane())
    provide_volumes()


def balance(namespace: str, service: str, address: str) -> None:
    """Gives a Service an address, as the controller of a load balancer would."""
    status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": address}]}}})
    shell(f"kubectl patch -n {namespace} service/{service} --subresource status --type merge -p '{status}'")
