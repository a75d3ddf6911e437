"""Plays one trial. run.py starts it in new namespaces, which end all hosts and clients when it exits.

Arguments: SEED TRIAL LAYOUT IMAGE LOGS [PEER]
"""

import json
import logging
import os
import pickle
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import history
import infrastructure
import network
import patroni
import proxies
from application import Clients, ServersInTurn, order_by_name, start_web_server
from commands import StepError, expect, in_parallel, run, until
from evidence import Evidence, Page, Prediction, printed_bound
from hosts import CGROUPS, Host
from installation import install
from judge import ASSUMED_BOUND, FENCE_TIME, HARMLESS_PAUSE, Flag, Verdict, judge, measure
from lab import Lab
from layouts import DATABASES, OFFICE, STANDBY, WEB_SERVERS, WRITER, Layout
from on_call import Operator
from pager import Pager
from scenarios import WRITER_IS_SILENT, WRITER_REFUSES, WRITER_REGION_IS_LOST
from trials import Trial, select

VERDICT_FILE = "verdict.pickle"
# Long enough for the alerts of the history to arrive before the fault, and those of the outage before the repair.
SETTLING_TIME = 10
# Longer than the alerts with `for: 1m` need.
SHORTEST_WATCH = 90
ACTIONS_MAX = 3
LOSS_REPORT_TIME = 90


def errors_of(site: Host, commands: tuple[str, ...]) -> Iterator[str]:
    for command in commands:
        try:
            site.shell(command)
        except StepError as error:
            yield str(error)


class Play:
    lab_type = Lab

    def __init__(self, trial: Trial, image: str, logs: Path) -> None:
        self.trial, self.lab = trial, self.lab_type(trial.layout, trial.guards, image, logs)
        self.pager, self.clients, self.operator = Pager(), Clients(), Operator(self.lab)

    def set_up(self) -> None:
        network.start_router()
        network.attach(OFFICE)
        self.pager.start()
        for node in WEB_SERVERS:
            start_web_server(node, self.trial.health, self.lab.failing_web_servers)
        if prepare := self.trial.scenario.before_boot:
            prepare(self.lab)
        for host in self.lab.hosts.values():
            if self.trial.peer or host not in self.lab.sites:
                run("systemctl", "--root", host.path("/"), "disable", "pointsman")
        in_parallel(Host.boot, list(self.lab.hosts.values()))
        infrastructure.start_dns(self.lab)
        infrastructure.start_postgresql(self.lab)
        self.start_service()
        until("the customer's first commit", self.clients.serving_region)

    def start_service(self) -> None:
        install(self.lab)
        self.clients.start(order_by_name)

    def bound(self) -> float | None:
        site = self.lab.sites[0]
        return printed_bound(site.shell(f"POINTSMAN_SITE={site.node.name} pointsman check"), self.trial.guards)

    def predict(self) -> Prediction | None:
        """None for a fault that is not rehearsed."""
        cause = self.trial.scenario.cause
        if cause not in (WRITER_REFUSES, WRITER_IS_SILENT, WRITER_REGION_IS_LOST):
            return None
        # Each site tests when it is asked, so the last one has new results of all.
        outputs = [site.shell("pointsman workflow ready -o json || true") for site in reversed(self.lab.sites)]
        for rehearsal in (it for workflow in json.loads(outputs[-1]) for it in workflow.get("rehearsals", [])):
            logging.info("predicted: %s", rehearsal)
            if ("writer_of" not in rehearsal["lost"]) == (cause == WRITER_REGION_IS_LOST):
                return Prediction(rehearsal["result"], rehearsal.get("why", ""), rehearsal.get("within_seconds"))
        return Prediction("none")

    def play_history(self) -> None:
        choices = self.trial.choices("events")
        for event in self.trial.events:
            logging.info("history: %s", event.__name__)
            event(self.lab, choices)
            self.lab.until_calm()
        until("the customer to commit after the history", lambda: self.clients.serving_region() is WRITER.place)
        time.sleep(SETTLING_TIME)

    def play_outage(self) -> Evidence:
        scenario, site = self.trial.scenario, self.lab.sites[0]
        bound = self.bound()
        failed_commands = tuple(errors_of(site, scenario.commands))
        prediction = None if self.trial.peer else self.predict()
        with scenario.during(self.lab):
            logging.info("FAULT: %s", scenario.name)
            fault = time.monotonic()
            with scenario.fault(self.lab):
                interruption = time.monotonic() - fault if scenario.interrupts else 0
                if interruption:
                    # The operator must not approve an earlier question while the customer reconnects.
                    time.sleep(HARMLESS_PAUSE)
                self.watch_outage(fault, bound or ASSUMED_BOUND)
                self.record_status()
                logging.info("REPAIR")
                repair = time.monotonic()
        self.watch_return(fault, repair)
        end = time.monotonic()
        self.clients.stop()
        return Evidence(
            ledger=self.clients.ledger,
            rows=self.rows(),
            pages=self.pager.pages,
            actions=self.operator.actions,
            printed_bound=bound,
            planned_moves=2 * self.trial.events.count(history.failback),
            fault=fault,
            repair=repair,
            end=end,
            failed_commands=failed_commands,
            interruption=interruption,
            prediction=prediction,
        )

    def play_failback(self, evidence: Evidence) -> None:
        logging.info("FAILBACK")
        self.clients = Clients(first_order=10**9)
        self.clients.start(order_by_name)
        history.await_failback(self.lab)
        until("the customer to return", lambda: self.clients.serving_region() is WRITER.place)
        self.clients.stop()
        committed = {commit.order for commit in self.clients.ledger} | (evidence.rows or set())
        expect("the failback to keep all commits", committed <= (self.rows() or set()))

    def watch_outage(self, fault: float, bound: float) -> None:
        """Returns when the clients have moved, have stayed for long enough, or have no prospect of a writer."""
        patience = bound + SETTLING_TIME
        while len(actions := self.operator.actions) <= ACTIONS_MAX:
            waited = time.monotonic() - (actions[-1].time if actions else fault)
            region = self.clients.serving_region()
            if waited > (max(bound, SHORTEST_WATCH) if region is WRITER.place else patience + SETTLING_TIME):
                return
            if region is None:
                self.operator.attend(self.pages_since(fault), is_overdue=waited > patience)
            elif region is STANDBY.place:
                time.sleep(SETTLING_TIME)
                return
            time.sleep(0.5)

    def watch_return(self, fault: float, repair: float) -> None:
        """A repair can cause a late failover or a second writer, and lets Pointsman count the lost commits."""
        time.sleep(max(0, repair + FENCE_TIME + HARMLESS_PAUSE - time.monotonic()))
        self.wait_for_loss_report(fault)

    def wait_for_loss_report(self, fault: float) -> None:
        acknowledged = {commit.order for commit in list(self.clients.ledger)}
        lost = len(acknowledged - (self.rows() or acknowledged))

        def is_reported() -> bool:
            return not lost or any((page.lost_commits or 0) >= lost for page in self.pages_since(fault))

        # The judge flags a missing report.
        with suppress(StepError):
            until("a report of the loss", is_reported, LOSS_REPORT_TIME)

    def pages_since(self, start: float) -> list[Page]:
        return [page for page in self.pager.pages if page.time > start]

    def rows(self) -> set[int] | None:
        if (region := self.clients.serving_region()) is None:
            return None
        query = "SELECT string_agg(id::text, ' ') FROM orders"
        return set(map(int, self.lab.hosts[DATABASES[region]].shell(infrastructure.PSQL, stdin=query).split()))

    def record_status(self) -> None:
        """Adds each site's view to its log of commands."""
        for site in self.lab.sites:
            with suppress(StepError):
                site.shell("date; for it in status 'workflow list'; do timeout 5 pointsman $it 2>&1 || true; done")

    def save_logs(self, logs: Path) -> None:
        self.record_status()
        for host in self.lab.hosts.values():
            host.save_logs()
        offset = time.time() - time.monotonic()
        with (logs / "ledger.tsv").open("w") as file:
            for commit in list(self.clients.ledger):
                clock = datetime.fromtimestamp(commit.acknowledged + offset).time()
                print(
                    clock,
                    commit.order,
                    commit.region.value,
                    "customer" if commit.by_name else "job",
                    sep="\t",
                    file=file,
                )


class ProxyPlay(Play):
    def __init__(self, trial: Trial, image: str, logs: Path) -> None:
        super().__init__(trial, image, logs)
        self.lab.hosts |= {node: Host(node, image, logs) for node in proxies.UNITS_OF}
        self.load = proxies.Load(self.lab)

    def start_service(self) -> None:
        install(self.lab, proxies.publish)
        self.clients.start(order_by_name)
        proxies.install(self.lab)

    def play_history(self) -> None:
        self.lab.until_calm()
        self.load.start()
        logging.info("history: the proxies reload")
        proxies.reload(self.lab)
        super().play_history()

    def play_outage(self) -> Evidence:
        evidence = replace(super().play_outage(), proxy_clients=self.load.evidence())
        proxies.log_figures(evidence.proxy_clients)
        return evidence


class PatroniPlay(Play):
    lab_type = patroni.PatroniLab

    def start_service(self) -> None:
        patroni.install(self.lab)
        self.clients.start(ServersInTurn().order)

    def bound(self) -> None:
        """Patroni prints none."""

    def play_history(self) -> None:
        """Patroni's times depend on where in its loop the fault begins, so the seed chooses that."""
        time.sleep(SETTLING_TIME + self.trial.choices("phase").uniform(0, patroni.DEFAULT_LOOP_WAIT))

    def wait_for_loss_report(self, fault: float) -> None:
        """Patroni sends none."""

    def record_status(self) -> None:
        with suppress(StepError):
            self.lab.hosts[STANDBY].shell("date; timeout 5 patronictl -c /etc/patroni/config.yml list 2>&1")


PEERS = {"patroni": PatroniPlay}


def main(seed: str, name: str, layout: str, image: str, directory: str, peer: str | None = None) -> None:
    if os.getpid() != 1:
        sys.exit("a trial needs its own namespaces; start it with `make outages`")
    logging.basicConfig(level=logging.INFO, format="%(asctime)s.%(msecs)03d %(message)s", datefmt="%H:%M:%S")
    (trial,) = select(int(seed), [name], Layout(layout), peer)
    logs = Path(directory)
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    # The hosts' systemd sees only the trial's own control group.
    run("umount", "--lazy", CGROUPS)
    run("mount", "-t", "cgroup2", "cgroup2", CGROUPS)
    own = ProxyPlay if trial.scenario.proxies else Play
    play = (PEERS[peer] if peer else own)(trial, image, logs)
    try:
        logging.info("setting up %s in %s, with the health endpoint %s", name, layout, trial.health.value)
        play.set_up()
        play.play_history()
        evidence = play.play_outage()
        verdict = judge(evidence, trial.right, trial.scenario.cause) if trial.right else Verdict({}, measure(evidence))
        if trial.scenario.fails_back and not peer and not verdict.findings:
            play.play_failback(evidence)
    except StepError as error:
        verdict = Verdict({Flag.ERROR: str(error)})
    finally:
        play.save_logs(logs)
    for flag, finding in verdict.findings.items():
        logging.info("%s: %s", flag, finding)
    (logs / VERDICT_FILE).write_bytes(pickle.dumps(verdict))


if __name__ == "__main__":
    main(*sys.argv[1:])
