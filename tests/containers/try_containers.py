"""Runs the named trials, or all of them. run.sh starts this in its own namespaces."""

import logging
import sys

import with_kubelet
import with_podman
from clients import serve_regions
from kubernetes_node import start_cluster
from sandbox import SCRATCH, TrialError, attempt, connect_node, protect_machine

WITH_PODMAN = [with_podman.the_page_works_as_written]
WITH_KUBELET = [with_kubelet.one_site_survives_routine_events, with_kubelet.a_refused_change_of_ports_stops_at_one_site]
DIAGNOSIS = "kubectl get pods -A; kubectl get events -n dns | tail; kubectl logs -n dns pointsman-0 --tail 20"


def main(names: list[str]) -> int:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s", datefmt="%X")
    known = [trial.__name__ for trial in WITH_PODMAN + WITH_KUBELET]
    if not set(names) <= set(known):
        logging.error("the trials are: %s", " ".join(known))
        return 2
    chosen = [trial for trial in WITH_PODMAN + WITH_KUBELET if trial.__name__ in (names or known)]

    protect_machine()
    connect_node()
    serve_regions()
    with_podman.build_images()

    failures = 0
    has_cluster = False
    for trial in chosen:
        if trial in WITH_KUBELET and not has_cluster:
            start_cluster()
            has_cluster = True

        logging.info("%s", trial.__name__)
        try:
            trial()
        except TrialError:
            failures += 1
            logging.exception("%s", attempt(DIAGNOSIS if has_cluster else "podman logs pointsman").stdout)

    logging.info("%d of %d trials have failed; the logs were in %s", failures, len(chosen), SCRATCH)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
