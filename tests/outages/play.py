"""Plays one trial. run.py starts it in new namespaces, which end all hosts and clients when it exits.

Arguments: IMAGE LOGS SEED TRIAL LAYOUT judged|timed|paired [PEER]
"""

import json
import logging
import os
import pickle
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

import by_hand
import front_proxies
import history
import infrastructure
import lifecycle
import maintenance
import meeting
import network
import pairs
import patroni
import pooler
import proxies
import real_clients
from application import POOL_SIZE, Clients, ServersInTurn, WebServer, order_by_name
from commands import StepError, expect, in_parallel, run, until
from evidence import Evidence, Failback, Page, Pool, Prediction, Role, printed_bound, question_bound
from hosts import CGROUPS, Host
from installation import InstallError, install
from judge import (
    ASSUMED_BOUND,
    POOL_DELAY,
    Flag,
    Outcome,
    Verdict,
    changed_roles,
    delays_of_real_clients,
    is_loss_reported,
    judge,
    judge_failback,
    judge_timed,
    measure,
)
from lab import Lab
from layouts import DATABASES, OFFICE, SERVICE_NAME, STANDBY, WEB_SERVERS, WRITER, Layout
from limits import FENCE_TIME, HARMLESS_PAUSE
from lived_in import APPLICATIONS, LivedIn
from on_call import Operator
from pager import Pager
from protocols import resolve_with_ttl
from scenarios import WRITER_IS_DOWN, WRITER_IS_SILENT, WRITER_REFUSES, WRITER_REGION_IS_LOST
from trials import Trial, select

VERDICT_FILE = "verdict.pickle"
# Long enough for the alerts of the history to arrive before the fault, and those of the outage before the repair.
SETTLING_TIME = 10
# Longer than the alerts with `for: 1m` need.
SHORTEST_WATCH = 90
# How long a timed trial watches a fault that moves no writer.
STALL_WATCH = 30
ACTIONS_MAX = 3
LOSS_REPORT_TIME = 90
# The time for the last standbys to follow, once the writer is back in its region.
ROLES_TIME = 90
# The events that move the writer to the other region and back.
# What a failover leaves behind outlasts its fault, and is therefore an incident of its own.
LEFT_BEHIND = (["lost_slots"], ["stale_replicas"])
ROUND_TRIPS = (history.failback, maintenance.upgraded_and_rebooted, lifecycle.standbys_created)


def errors_of(site: Host, commands: tuple[str, ...]) -> Iterator[str]:
    for command in commands:
        try:
            site.shell(command)
        except StepError as error:
            yield str(error)


def predict(sites: list[Host], is_region_lost: bool) -> Prediction:
    """What the first site predicts for the loss of the writer's host, or of its region."""
    # Each site tests when it is asked, so the last one has new results of all.
    expect("a site to answer", sites)
    outputs = [site.shell("pointsman workflow ready -o json || true") for site in reversed(sites)]
    workflows = json.loads(outputs[-1])
    if isinstance(workflows, dict):
        raise StepError(f"`workflow ready` failed: {workflows}")

    for rehearsal in (it for workflow in workflows for it in workflow.get("rehearsals", [])):
        logging.info("predicted: %s", rehearsal)
        if ("writer_of" not in rehearsal["lost"]) == is_region_lost:
            return Prediction(rehearsal["result"], rehearsal.get("why", ""), rehearsal.get("within_seconds"))
    return Prediction("none")


class Play:
    lab_type = Lab

    def __init__(self, trial: Trial, image: str, logs: Path) -> None:
        self.trial, self.lab = trial, self.lab_type(trial.scenario.system, trial.layout, trial.guards, image, logs)
        self.lab.hosts |= {node: Host(node, image, logs) for node in trial.scenario.spare_hosts}
        self.system = self.lab.system
        self.logs = logs
        self.pager, self.clients, self.operator = Pager(), Clients(self.system), Operator(self.lab)
        self.lab.ledger = self.clients.ledger
        self.web_servers = [
            WebServer(it, self.system, trial.health, self.lab.failing_web_servers) for it in WEB_SERVERS
        ]
        self.pool: Pool | None = None
        # Faults that last until the namespaces end.
        self.unrepaired = ExitStack()
        self.roles_before: dict[str, Role] = {}

    def set_up(self) -> None:
        network.start_router(is_even=self.trial.is_timed)
        network.attach(OFFICE)
        self.pager.start()
        self.start_web_servers()
        if prepare := self.trial.scenario.before_boot:
            prepare(self.lab)
        for host in self.lab.hosts.values():
            # `install` does this itself.
            is_left_to_install = host.node in self.system.servers and not self.trial.scenario.by_hand
            if self.trial.peer or not (host in self.lab.sites or is_left_to_install):
                run("systemctl", "--root", host.path("/"), "disable", "pointsman")
        in_parallel(Host.boot, list(self.lab.hosts.values()))
        infrastructure.start_dns(self.lab)
        logging.info("starting %s", self.system.name)
        self.system.start()
        self.start_service()
        until("the customer's first commit", self.clients.serving_region)
        if self.trial.scenario.pool:
            self.start_pool()

    def start_web_servers(self) -> None:
        for web_server in self.web_servers:
            web_server.start()

    def start_pool(self) -> None:
        # A resolver would give only what is left of the TTL.
        with network.inside(OFFICE):
            _, ttl = resolve_with_ttl(SERVICE_NAME, self.lab.sites[0].node)
        logging.info("the TTL is %s s", ttl)
        self.pool = Pool(POOL_SIZE, ttl)
        self.clients.start_pool()

    def start_service(self) -> None:
        if self.trial.scenario.by_hand:
            by_hand.install(self.lab)
        else:
            install(self.lab, self.trial.choices("order"), self.trial.scenario.adapt)
        self.clients.start(partial(order_by_name, self.web_servers))

    def bound(self) -> float | None:
        if not self.trial.guards and self.trial.scenario.unguarded_bound:
            return self.trial.scenario.unguarded_bound

        return printed_bound(self.check(), self.trial.guards, self.trial.scenario.bound)

    def question_bound(self) -> float | None:
        if self.trial.guards or self.trial.scenario.unguarded_bound:
            return None

        return question_bound(self.check())

    def check(self) -> str:
        site = self.lab.sites[0]
        return site.shell(f"POINTSMAN_SITE={site.node.name} pointsman check")

    def predict(self) -> Prediction | None:
        """None for a fault that is not rehearsed."""
        cause = self.trial.scenario.cause
        is_rehearsed = cause in (WRITER_REFUSES, WRITER_IS_SILENT, WRITER_IS_DOWN, WRITER_REGION_IS_LOST)
        if not is_rehearsed and self.trial.right is not Outcome.ELECTION:
            return None
        return predict(self.lab.sites, is_region_lost=cause == WRITER_REGION_IS_LOST)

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
        asks_within = self.question_bound()
        failed_commands = tuple(errors_of(site, scenario.commands))
        prediction = None if self.trial.peer else self.predict()
        if scenario.fails_back:
            until("all standbys to replicate", self.system.is_replicating)
            self.roles_before = self.log_roles()
        with scenario.during(self.lab):
            logging.info("FAULT: %s", scenario.name)
            fault = time.monotonic()
            with scenario.fault(self.lab):
                interruption = time.monotonic() - fault if scenario.interrupts else 0
                if interruption:
                    # The operator must not approve an earlier question while the customer reconnects.
                    time.sleep(HARMLESS_PAUSE)
                self.watch_outage(fault, bound or ASSUMED_BOUND)
                incidents = self.incidents()
                self.record_status()
                logging.info("REPAIR")
                repair = time.monotonic()
        self.watch_return(fault, repair)
        end = time.monotonic()
        # The clients continue, so the ledger must be copied before the rows are read.
        ledger, writer = list(self.clients.ledger), self.clients.writer()
        return Evidence(
            ledger=ledger,
            rows=self.rows(),
            attachments=self.system.attachments(writer) if writer else None,
            pages=list(self.pager.pages),
            actions=self.operator.actions,
            printed_bound=bound,
            question_bound=asks_within,
            planned_moves=2 * sum(event in ROUND_TRIPS for event in self.trial.events),
            fault=fault,
            repair=repair,
            end=end,
            failed_commands=failed_commands,
            interruption=interruption,
            prediction=prediction,
            pool=self.pool,
            is_loss_countable=self.system.logs_transactions,
            restarts=tuple(self.lab.restarts),
            loses_nothing=self.system.loses_nothing,
            stall=scenario.stall,
            is_clean=scenario.is_clean,
            hands_over=scenario.hands_over,
            incidents=incidents,
        )

    def play_timed(self, logs: Path) -> Evidence:
        """Only the outage, with etcd's leader beside the writer, at a random phase of the programs' loops."""
        infrastructure.move_etcd_leader(self.lab, next(it for it in self.lab.sites if it.node.place is WRITER.place))
        self.lab.until_calm()
        bound = self.bound()
        meeting.meet(logs, "installed")

        time.sleep(SETTLING_TIME + self.trial.choices("phase").uniform(0, patroni.DEFAULT_LOOP_WAIT))

        def has_moved() -> bool:
            return self.clients.serving_region() is STANDBY.place

        logging.info("FAULT: %s", self.trial.scenario.name)
        fault = time.monotonic()
        with self.trial.scenario.fault(self.lab):
            with suppress(StepError):
                if self.trial.right is Outcome.STAY:
                    time.sleep(STALL_WATCH)
                else:
                    until("the move", has_moved, ASSUMED_BOUND, interval=0.2)
            time.sleep(HARMLESS_PAUSE)
            end, ledger, rows = time.monotonic(), list(self.clients.ledger), self.rows()
            meeting.meet(logs, "measured")
        evidence = Evidence(ledger, rows, list(self.pager.pages), [], bound, 0, fault=fault, repair=end, end=end)
        return replace(evidence, loses_nothing=self.system.loses_nothing)

    def play_paired(self) -> Evidence:
        """Nobody intervenes. The trial ends without a repair, which would take as long as the faults."""
        self.lab.until_calm()
        time.sleep(SETTLING_TIME)

        logging.info("FAULT: %s", self.trial.scenario.name)
        fault = time.monotonic()
        self.unrepaired.enter_context(self.trial.scenario.fault(self.lab))
        end, ledger = time.monotonic(), list(self.clients.ledger)
        return Evidence(ledger, self.rows(), list(self.pager.pages), [], None, 0, fault=fault, repair=end, end=end)

    def play_failback(self, evidence: Evidence) -> Failback:
        """The clients keep their connections from the outage. After an election, the writer has no need to move."""
        logging.info("FAILBACK")
        self.log_roles()
        if self.clients.serving_region() is not WRITER.place:
            history.await_failback(self.lab)
        until("the customer to return", lambda: self.clients.serving_region() is WRITER.place)
        if self.pool:
            time.sleep(self.pool.ttl + POOL_DELAY + HARMLESS_PAUSE)

        regions = DATABASES if self.system.elects else {}
        peers = tuple(tuple(node.name for node in self.system.servers_in(region)) for region in regions)

        def is_restored() -> bool:
            return not changed_roles(self.roles_before, self.system.roles(), peers)

        # The judge flags roles that differ.
        with suppress(StepError):
            until("the earlier roles", is_restored, ROLES_TIME, interval=5)
        until("the customer to commit at the end", self.clients.writer)
        ledger = self.clients.ledger[len(evidence.ledger) :]
        rows = self.rows() or set()
        return Failback(ledger, evidence.rows or set(), rows, self.roles_before, self.log_roles(), peers, self.pool)

    def log_roles(self) -> dict[str, Role]:
        roles = self.system.roles()
        logging.info("roles:%s", "".join(f"\n    {name}: {role}" for name, role in roles.items()))
        return roles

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
        if self.trial.right is not Outcome.ELECTION:
            self.wait_for_loss_report(fault)

    def wait_for_loss_report(self, fault: float) -> None:
        acknowledged = {commit.order for commit in list(self.clients.ledger)}
        lost = len(acknowledged - (self.rows() or acknowledged))

        def is_reported() -> bool:
            return is_loss_reported(lost, self.pages_since(fault), self.system.logs_transactions)

        # The judge flags a missing report.
        with suppress(StepError):
            until("a report of the loss", is_reported, LOSS_REPORT_TIME)

    def pages_since(self, start: float) -> list[Page]:
        return [page for page in self.pager.pages if page.time > start]

    def rows(self) -> set[int] | None:
        writer = self.clients.writer()
        return self.system.orders(writer) if writer else None

    def incidents(self) -> dict[str, list[str]]:
        """Only of the sites that share their state. The others cannot tell one fault from several."""
        found = {}
        for site in self.lab.sites:
            with suppress(StepError, json.JSONDecodeError):
                status = json.loads(site.shell("timeout 5 pointsman status -o json || true"))
                if all(it["connected"] for it in status.get("sites", []) if it["here"]):
                    faults = [it for it in status.get("incidents", []) if it.get("alerts") not in LEFT_BEHIND]
                    found[site.node.name] = [it["impact"] for it in faults]
        logging.info("incidents: %s", found)
        return found

    def record_status(self) -> None:
        """Adds each site's view to its log of commands."""
        for site in self.lab.sites:
            with suppress(StepError):
                site.shell("date; for it in status 'workflow list'; do timeout 5 pointsman $it 2>&1 || true; done")

    def save_logs(self, logs: Path) -> None:
        self.log_roles()
        self.record_status()
        for host in self.lab.hosts.values():
            host.save_logs()
        offset = time.time() - time.monotonic()
        with (logs / "ledger.tsv").open("w") as file:
            for commit in list(self.clients.ledger):
                clock = datetime.fromtimestamp(commit.acknowledged + offset).time()
                client = "customer" if commit.by_name else "job" if commit.connection is None else "pool"
                print(clock, commit.order, commit.server.name, commit.client or client, sep="\t", file=file)


class ProxyPlay(Play):
    def __init__(self, trial: Trial, image: str, logs: Path) -> None:
        super().__init__(trial, image, logs)
        self.lab.hosts |= {node: Host(node, image, logs) for node in proxies.UNITS_OF}
        self.load = proxies.Load(self.lab)

    def start_service(self) -> None:
        install(self.lab, self.trial.choices("order"), proxies.publish)
        self.clients.start(partial(order_by_name, self.web_servers))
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


class PooledPlay(Play):
    def __init__(self, trial: Trial, image: str, logs: Path) -> None:
        super().__init__(trial, image, logs)
        self.proxy = Host(proxies.DATABASE_PROXY, image, logs)
        self.lab.hosts[self.proxy.node] = self.proxy
        self.customer = pooler.PooledCustomer()

    def start_service(self) -> None:
        install(self.lab, self.trial.choices("order"), partial(pooler.add_agent, self.proxy))
        pooler.install(self.lab)
        self.clients.start(self.customer.order)

    def play_timed(self, logs: Path) -> Evidence:
        return self.with_errors(partial(super().play_timed, logs))

    def play_outage(self) -> Evidence:
        return self.with_errors(super().play_outage)

    def with_errors(self, play: Callable[[], Evidence]) -> Evidence:
        before = self.customer.errors
        return replace(play(), pooled_errors=self.customer.errors - before)


class LivedInPlay(Play):
    def start_web_servers(self) -> None:
        for web_server in self.web_servers:
            web_server.start(behind_proxy=True)
        front_proxies.start(self.lab.hosts[APPLICATIONS], self.lab.layout, self.logs)

    def start_pool(self) -> None:
        super().start_pool()
        real_clients.start(self.lab.hosts[APPLICATIONS], self.clients, self.web_servers, self.logs)

    def play_outage(self) -> Evidence:
        evidence = super().play_outage()
        for client, delay in delays_of_real_clients(evidence).items():
            logging.info("%s: the first commit at the new writer was %+.1f s from the customer's", client, delay)
        return evidence


class PatroniPlay(Play):
    lab_type = patroni.PatroniLab

    def start_service(self) -> None:
        patroni.install(self.lab, self.trial.peer or "patroni")
        self.clients.start(ServersInTurn().order)

    def bound(self) -> None:
        """Patroni prints none."""

    def play_history(self) -> None:
        """Patroni's times depend on where in its loop the fault begins, so the seed chooses that."""
        time.sleep(SETTLING_TIME + self.trial.choices("phase").uniform(0, patroni.DEFAULT_LOOP_WAIT))

    def wait_for_loss_report(self, fault: float) -> None:
        """Patroni sends none."""

    def incidents(self) -> dict[str, list[str]]:
        return {}

    def record_status(self) -> None:
        with suppress(StepError):
            self.lab.hosts[STANDBY].shell(f"date; timeout 5 {patroni.PATRONICTL} list 2>&1")


PEERS = dict.fromkeys(patroni.SETTINGS, PatroniPlay)


def play_type(trial: Trial) -> type[Play]:
    if trial.peer:
        return PEERS[trial.peer]
    if trial.scenario.proxies:
        return ProxyPlay
    if trial.scenario.pauses_pgbouncer:
        return PooledPlay
    if issubclass(trial.scenario.system, LivedIn):
        return LivedInPlay
    return Play


def prepare_namespaces() -> None:
    if os.getpid() != 1:
        sys.exit("a trial needs its own namespaces; start it with `make outages` or `make chaos`")
    logging.basicConfig(level=logging.INFO, format="%(asctime)s.%(msecs)03d %(message)s", datefmt="%H:%M:%S")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    # The hosts' systemd sees only the trial's own control group.
    run("umount", "--lazy", CGROUPS)
    run("mount", "-t", "cgroup2", "cgroup2", CGROUPS)


def main(image: str, directory: str, seed: str, name: str, layout: str, mode: str, peer: str | None = None) -> None:
    prepare_namespaces()
    if mode == "paired":
        (trial,) = (it for it in pairs.paired_trials(["*"], int(seed)) if it.name == name)
    else:
        (trial,) = select(int(seed), [name], Layout(layout), peer)
    trial = replace(trial, is_timed=mode == "timed")
    logs = Path(directory)
    play = play_type(trial)(trial, image, logs)
    verdict = Verdict({})
    try:
        logging.info("setting up %s in %s, with the health endpoint %s", name, layout, trial.health.value)
        play.set_up()
        if trial.is_timed:
            evidence = play.play_timed(logs)
            verdict = Verdict({}, measure(evidence)) if peer else judge_timed(evidence, trial.right or Outcome.MOVE)
        elif trial.is_paired:
            verdict = Verdict({}, measure(play.play_paired()))
        else:
            play.play_history()
            evidence = play.play_outage()
            right = trial.right
            verdict = judge(evidence, right, trial.scenario.cause) if right else Verdict({}, measure(evidence))
            if trial.scenario.fails_back and not peer and Flag.NO_RECOVERY not in verdict.findings:
                verdict = verdict.with_findings(judge_failback(play.play_failback(evidence)))
    except StepError as error:
        verdict = verdict.with_findings(
            {Flag.NOT_INSTALLED if isinstance(error, InstallError) else Flag.ERROR: str(error)}
        )
    finally:
        play.clients.stop()
        play.save_logs(logs)
    for flag, finding in verdict.findings.items():
        logging.info("%s: %s", flag, finding)
    (logs / VERDICT_FILE).write_bytes(pickle.dumps(verdict))


if __name__ == "__main__":
    main(*sys.argv[1:])
