"""Follows docs/how-to/run-on-kubernetes.md, while clients keep asking."""

import logging
import os
import time
from pathlib import Path

from clients import CONFIGURATION, EU, QUERY_INTERVAL, US, ZONE, Stream, ask, commands_of
from kubernetes_node import ETCD, apply, balance
from sandbox import NODE, SCRATCH, attempt, expect, shell, until, until_success, write

PAGE = "run-on-kubernetes"
ADDRESSES = ["192.0.2.53", "192.0.2.54", "192.0.2.55"]
FIRST = ADDRESSES[0]
POINTSMAN = "kubectl exec -n dns pointsman-0 -- /usr/bin/pointsman"
THREE_SITES = f'sites: [pointsman-0, pointsman-1, pointsman-2]\nstore: {{etcd: {{endpoints: ["{ETCD}"]}}}}\n'
SHOP, SHOP_ADDRESS = "shop.gtm.example.com", "192.0.2.80"


def helm(configuration: str, options: str = "", program: str = "helm") -> int:
    """Runs the page's `helm upgrade`, and returns its exit code."""
    directory = write("chart/pointsman.yaml", configuration).parent
    write("chart/gtm.example.com.zone", ZONE)
    command = commands_of(PAGE, "helm upgrade").replace("\\\n", "").splitlines()[0].strip().removeprefix("helm")
    command = command.replace("deploy/", f"{Path.cwd()}/deploy/")
    image = "--set image.repository=localhost/release,image.tag=latest,image.pullPolicy=Never"

    done = attempt(f"cd {directory}; {program} {command} {image} {options}")
    expect(f"success, or the end of a wait: {done.stdout}", done.returncode == 0 or "--timeout" in options)
    return done.returncode


def install(configuration: str, options: str = "", sites: int = 1, program: str = "helm") -> None:
    shell("kubectl delete namespace dns --ignore-not-found; kubectl create namespace dns")
    shell("kubectl label namespace dns pod-security.kubernetes.io/enforce=restricted")
    helm(configuration, f"{options} --set replicas={sites}", program)
    for number, address in enumerate(ADDRESSES[:sites]):
        balance("dns", f"pointsman-dns-{number}", address)
    until_answering(ADDRESSES[:sites])


def until_answering(addresses: list[str], answer: str = EU) -> None:
    until(f"{answer} from {addresses}", lambda: all(ask(it) == ask(it, over_tcp=True) == answer for it in addresses))


def until_rolled_out() -> None:
    shell("kubectl rollout status -n dns statefulset/pointsman --timeout 240s")


def change_an_address(configuration: str) -> None:
    with Stream(FIRST) as stream:
        helm(configuration.replace(f"eu: {EU}", "eu: 198.51.100.11"), "--reuse-values")
        until_answering([FIRST], "198.51.100.11")
        helm(configuration, "--reuse-values")
        until_answering([FIRST])
        time.sleep(1)
    expect(f"no lost query, not {len(stream.lost())}", not stream.lost())
    expect(f"two changes, not {stream.changes()}", stream.changes() == [EU, "198.51.100.11", EU])


def delete_the_pod() -> None:
    pod = shell("kubectl get -n dns pod/pointsman-0 -o jsonpath={.status.podIP}")
    with Stream(FIRST) as balanced, Stream(pod, port=5353) as direct:
        shell("kubectl delete -n dns pod/pointsman-0")
        until_answering([FIRST])

    last_answer = max(at for at, answer in direct.answers.items() if answer)
    needless = [at for at in balanced.lost() if at < last_answer - 2 * QUERY_INTERVAL]
    logging.info("the replacement of the pod has lost %.1f s of queries", len(balanced.lost()) * QUERY_INTERVAL)
    expect(f"no lost query while the daemon answers, not {len(needless)}", not needless)
    expect(f"no other answer than {EU}: {balanced.changes()}", balanced.changes() == [EU])


def restore_the_volume() -> None:
    shell(f"{POINTSMAN} dial www us=100 --reason trial")
    until_answering([FIRST], US)
    shell(f"{POINTSMAN} backup - >{SCRATCH}/backup.tar.gz")
    shell(f"{POINTSMAN} dial www eu=100 --reason trial")
    until_answering([FIRST])

    shell(commands_of(PAGE, "--set restore").replace("backup.tar.gz", f"{SCRATCH}/backup.tar.gz"))
    until_answering([FIRST], US)


def start_application() -> None:
    container = {"name": "web", "image": "localhost/busybox", "imagePullPolicy": "Never"}
    labels = {"app": "web"}
    pods = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    deployment = {"selector": {"matchLabels": labels}, "template": pods}
    service = {"type": "LoadBalancer", "selector": labels, "ports": [{"port": 8080}]}
    declared = {"names": [SHOP], "policy": {"failover": ["eu"]}, "targetRef": {"kind": "Service", "name": "web"}}
    web = {"name": "web", "namespace": "default"}
    apply(
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": web, "spec": deployment},
        {"apiVersion": "v1", "kind": "Service", "metadata": web, "spec": service},
        {"apiVersion": "pointsman.io/v1alpha1", "kind": "GlobalService", "metadata": web, "spec": declared},
    )
    balance("default", "web", SHOP_ADDRESS)


def scale_to_zero() -> None:
    """The name has no other region, so its clients keep the address."""
    start_application()
    until("the declared name", lambda: ask(FIRST, SHOP) == SHOP_ADDRESS)
    shell("kubectl rollout status deployment/web --timeout 120s")
    is_withdrawn = "kubectl get globalservice/web | grep 'no ready endpoints'"
    until("ready endpoints", lambda: attempt(is_withdrawn).returncode != 0)

    with Stream(FIRST, SHOP) as stream:
        shell("kubectl scale deployment/web --replicas 0")
        until_success(is_withdrawn)
        time.sleep(1)
    expect(f"the same address, not {stream.changes()}", stream.changes() == [SHOP_ADDRESS] and not stream.lost())


def name_the_quota() -> None:
    shell("kubectl create quota few --hard pods=1; kubectl scale deployment/web --replicas 1")
    shell("kubectl create role scale --verb '*' --resource deployments,deployments/scale,pods,hpa")
    shell("kubectl create rolebinding scale --role scale --serviceaccount dns:pointsman")
    shell(f"{POINTSMAN} workflow run prescale --from us --to eu --reason trial")
    until_success(f"{POINTSMAN} workflow show prescale | grep 'exceeded quota: few'")


def one_site_survives_routine_events() -> None:
    cluster = "eu: {kubernetes: {namespace: default, replicas: {deployment/web: 3}}, layers"
    configuration = CONFIGURATION.replace("mode: answer", "mode: act").replace("eu: {layers", cluster)
    configuration += f"global_services: {{regions: [eu], claims: [{{namespaces: [default], names: [{SHOP}]}}]}}\n"
    configuration += "workflows: [{file: prescale.yaml}]\n"
    workflow = write("prescale.yaml", "version: 1\nname: prescale\nstages: {raise: {agent: capacity, timeout: 15s}}\n")

    options = f"--set rbac.watch=true,service.sites[0].nodePort=30053 --set-file 'files.prescale\\.yaml={workflow}'"
    install(configuration, options)
    expect("answers on the node port", ask(NODE, port=30053) == ask(NODE, port=30053, over_tcp=True) == EU)
    change_an_address(configuration)
    for step in [delete_the_pod, scale_to_zero, name_the_quota, restore_the_volume]:
        logging.info("  %s", step.__name__)
        step()


def a_refused_change_of_ports_stops_at_one_site() -> None:
    """It uses Helm 3, which has lost TCP when a port moved."""
    configuration, program = CONFIGURATION + THREE_SITES, os.environ["HELM_3"]
    install(configuration, sites=len(ADDRESSES), program=program)
    until_rolled_out()

    moved = configuration.replace(":5353", ":1053")
    with Stream(ADDRESSES[0]) as first, Stream(ADDRESSES[1]) as second:
        code = helm(moved.replace(", strict: true", ""), "--reuse-values --wait --timeout 60s", program)
    expect("`helm --wait` to fail", code != 0)
    expect("the other sites to keep answering", not first.lost() and not second.lost())
    is_ready = "kubectl wait -n dns pod/pointsman-2 --for condition=Ready --timeout 1s"
    expect("the replaced pod not to be ready", attempt(is_ready).returncode != 0)

    helm(moved, "--reuse-values", program)
    shell("kubectl delete -n dns pod/pointsman-2")
    until_rolled_out()
    until_answering(ADDRESSES)

    # A restart with a saved configuration that has the right ports is no reason to be unready.
    helm(moved.replace(", strict: true", ""), "--reuse-values", program)
    shell("kubectl delete -n dns pod/pointsman-2")
    until_success(is_ready)
    until_answering(ADDRESSES)
