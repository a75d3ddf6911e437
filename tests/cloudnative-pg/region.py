#!/usr/bin/python3
"""Runs one region of a CloudNativePG topology: etcd, the API server, the operator with its webhooks, and the pods.

A kubelet would change kernel settings, so this script starts the containers' commands and reports their status.
It needs root and a network namespace of its own, and works in the current directory. No pod runs while the file
`halted` exists there. The token `admin` may do anything, and `pointsman` nothing until it is given a role.

Usage: region.py ADDRESS KUBE_APISERVER OPERATOR_DIRECTORY
"""

import base64
import json
import os
import shlex
import shutil
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

Object = dict[str, Any]
ADDRESS, API_SERVER, OPERATOR = sys.argv[1], sys.argv[2], Path(sys.argv[3])
CORE = "/api/v1/namespaces/default"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
LIFETIME_SECONDS = 3600


def start(name: str, command: list[str], environment: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
    """Starts a program that ends with this script."""
    with Path(f"{name}.log").open("ab") as log:
        return subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *command],
            stdout=log,
            stderr=log,
            env={"PATH": "/usr/bin:/usr/sbin", **(environment or {})},
        )


def ask(method: str, path: str, body: Object | str | None = None) -> Object:
    kind = "merge-patch+json" if method == "PATCH" else "yaml"
    data = json.dumps(body) if isinstance(body, dict) else body
    request = urllib.request.Request(
        f"https://{ADDRESS}:6443{path}",
        data=data.encode() if data else None,
        headers={"Authorization": "Bearer admin", "Content-Type": f"application/{kind}"},
        method=method,
    )
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile="ca.crt"), timeout=60) as reply:
        return dict(json.load(reply))


def write_credentials() -> None:
    issue = "openssl req -x509 -newkey rsa:2048 -nodes"
    for command in [
        f"{issue} -subj /CN=ca -keyout ca.key -out ca.crt",
        f"{issue} -subj /CN=api -keyout apiserver.key -out apiserver.crt -CA ca.crt -CAkey ca.key "
        f"-addext subjectAltName=IP:{ADDRESS} -addext basicConstraints=CA:FALSE",
    ]:
        subprocess.run(command.split(), check=True, capture_output=True)
    Path("tokens.csv").write_text("admin,admin,admin,system:masters\npointsman,pointsman,pointsman\n")
    cluster = {"server": f"https://{ADDRESS}:6443", "certificate-authority": "ca.crt"}
    for user in ["admin", "pointsman"]:
        config = {
            "current-context": "it",
            "clusters": [{"name": "it", "cluster": cluster}],
            "users": [{"name": "it", "user": {"token": user}}],
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        }
        Path(f"{user}.kubeconfig").write_text(json.dumps(config))


def start_api() -> None:
    store = "http://127.0.0.1:2379"
    start("etcd", ["etcd", "--listen-client-urls", store, "--advertise-client-urls", store])
    options = f"""--etcd-servers={store} --bind-address={ADDRESS} --advertise-address={ADDRESS}
        --tls-cert-file=apiserver.crt --tls-private-key-file=apiserver.key --token-auth-file=tokens.csv
        --service-account-issuer=https://{ADDRESS} --service-account-key-file=ca.key
        --service-account-signing-key-file=ca.key --authorization-mode=RBAC --service-cluster-ip-range=10.254.0.0/24
        --disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection"""
    start("apiserver", [API_SERVER, *options.split()])
    for _ in range(240):
        try:
            ask("GET", CORE)
        except OSError:
            time.sleep(0.5)
        else:
            return
    sys.exit("the API server has not started")


def install_operator() -> None:
    for definition in (OPERATOR / "definitions").iterdir():
        ask("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition.read_text())
    rule = {"apiGroups": ["postgresql.cnpg.io"], "apiVersions": ["v1"], "resources": ["clusters"]}
    for kind, verb in [("mutating", "mutate"), ("validating", "validate")]:
        webhook = {
            "name": f"{verb}.cnpg.io",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "rules": [{**rule, "operations": ["CREATE", "UPDATE"]}],
            "clientConfig": {
                "url": f"https://{ADDRESS}:9443/{verb}-postgresql-cnpg-io-v1-cluster",
                "caBundle": base64.b64encode(Path("ca.crt").read_bytes()).decode(),
            },
        }
        path = f"/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations"
        ask("POST", path, {"metadata": {"name": "cnpg"}, "webhooks": [webhook]})
    Path("operator").mkdir()
    for architecture in ["amd64", "arm64"]:
        Path(f"operator/manager_{architecture}").symlink_to(OPERATOR / "manager")


def start_operator() -> subprocess.Popen[bytes]:
    environment = {
        "KUBECONFIG": "admin.kubeconfig",
        "WEBHOOK_CERT_DIR": str(Path.cwd()),
        "OPERATOR_NAMESPACE": "kube-system",
        "OPERATOR_IMAGE_NAME": "example.com/operator:1",
    }
    return start("operator", [str(OPERATOR / "manager"), "controller"], environment)


def start_container(name: str, spec: Object) -> subprocess.Popen[bytes]:
    """Runs a container's command on this machine's /usr. Only the volume outlives it, and it is never deleted."""
    claim = ask("GET", f"{CORE}/persistentvolumeclaims")["items"][0]["metadata"]
    ask("PATCH", f"{CORE}/persistentvolumeclaims/{claim['name']}/status", {"status": {"phase": "Bound"}})
    volume = Path(f"volume-{claim['uid']}")
    volume.mkdir(exist_ok=True)
    shutil.chown(volume, "postgres", "postgres")
    container = spec["containers"][0]
    environment = {
        **{variable["name"]: variable.get("value", "") for variable in container["env"]},
        "APP_USERNAME": "app",
        "KUBERNETES_SERVICE_HOST": ADDRESS,
        "KUBERNETES_SERVICE_PORT": "6443",
        "PATH": "/usr/lib/postgresql/15/bin:/usr/bin:/usr/sbin",
    }
    account = "var/run/secrets/kubernetes.io/serviceaccount"
    script = f"""
        mkdir -p root && mount -t tmpfs tmpfs root && cd root
        mkdir -p usr etc dev proc tmp run controller var/lib/postgresql/data {account}
        cp ../ca.crt {account} && printf admin >{account}/token && printf default >{account}/namespace
        touch controller/manager && chown -R postgres: . && ln -s usr/bin usr/lib usr/lib64 .
        for directory in usr etc dev; do mount --bind -o ro /$directory $directory; done
        mount -t tmpfs tmpfs dev/shm && mount -t proc proc proc
        mount --bind ../{volume} var/lib/postgresql/data
        mount --bind {shlex.quote(str(OPERATOR / "manager"))} controller/manager
        chroot --userspec=postgres:postgres . {shlex.join(container["command"] + container.get("args", []))}
        exit"""
    isolate = ["unshare", "--mount", "--ipc", "--pid", "--kill-child"]
    return start(name, [*isolate, "sh", "-ec", script], environment)


def run_jobs() -> None:
    for job in ask("GET", JOBS)["items"]:
        if not job["status"].get("succeeded") and start_container("job", job["spec"]["template"]["spec"]).wait() == 0:
            now = time.strftime("%FT%TZ", time.gmtime())
            conditions = [{"type": kind, "status": "True"} for kind in ["SuccessCriteriaMet", "Complete"]]
            status = {"succeeded": 1, "startTime": now, "completionTime": now, "conditions": conditions}
            ask("PATCH", f"{JOBS}/{job['metadata']['name']}/status", {"status": status})


def run_pods(running: dict[str, subprocess.Popen[bytes]]) -> None:
    pods = {pod["metadata"]["uid"]: pod for pod in ask("GET", f"{CORE}/pods")["items"]}
    is_halted = Path("halted").exists()
    for uid, process in list(running.items()):
        if is_halted or uid not in pods or process.poll() is not None:
            process.kill()
            running.pop(uid).wait()
    for uid, pod in pods.items():
        if uid not in running and not is_halted:
            running[uid] = start_container("pod", pod["spec"])
        probe = ["/usr/lib/postgresql/15/bin/pg_isready", "-q", "-h", ADDRESS, "-U", "app"]
        ready = str(subprocess.run(probe, check=False).returncode == 0)
        if all(condition["status"] != ready for condition in pod["status"].get("conditions", [])):
            conditions = [{"type": kind, "status": ready} for kind in ["Ready", "ContainersReady"]]
            status = {"phase": "Running", "podIP": ADDRESS, "podIPs": [{"ip": ADDRESS}], "conditions": conditions}
            ask("PATCH", f"{CORE}/pods/{pod['metadata']['name']}/status", {"status": status})


def main() -> None:
    os.environ["no_proxy"] = "*"
    write_credentials()
    start_api()
    install_operator()
    operator = start_operator()
    running: dict[str, subprocess.Popen[bytes]] = {}
    for _ in range(LIFETIME_SECONDS):
        # It exits if its definitions are not served yet.
        if operator.poll() is not None:
            operator = start_operator()
        try:
            run_jobs()
            run_pods(running)
        except (urllib.error.HTTPError, IndexError) as error:
            # The operator may have removed an object since it was listed.
            print(error, file=sys.stderr)
        time.sleep(1)


if __name__ == "__main__":
    main()
